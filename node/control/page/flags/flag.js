// The page of one object: who gets it, its switch, and the tabs.

import { followedEntry } from "../pending/entry.js";
import { underWay } from "../rollout-state.js";
import { count, list, person, sentence, several } from "../words.js";
import { action, stopOf, UNNUMBERED } from "./changes.js";
import { environmentsTab } from "./environments.js";
import { historyTab } from "./history.js";
import { audience, button, h, icon, nameOf, redraw, showProblems, since, tag } from "../html.js";
import { isPlainFlag, kindLabel } from "./kinds.js";
import { ownerNotice } from "./owner.js";
import { openRampForm } from "./ramp.js";
import { openReview } from "./review.js";
import { rulesForm } from "./rules.js";
import { safeValueNote } from "./safe-value.js";
import { Subject } from "./subject.js";
import { trialPanel } from "./trial.js";

/** @import {Change} from "./changes.js" */
/** @import {Page} from "../types.js" */

/** A holdout can have thousands of referrers. */
const MAX_REFERENCES = 200;

/** @param {Page} page */
export async function flagView(page) {
  const { environment, watch, address, signal } = page;
  const subject = new Subject(page, address.get("id") ?? "");
  await subject.load();
  const { id, object, change } = subject;
  if (id.startsWith(UNNUMBERED)) {
    // Once it is published or discarded, this address names nothing.
    const leave = () => subject.change || page.go(environment.address({ role: "segment" }));
    environment.addEventListener("draft", () => setTimeout(leave), { signal });
    setTimeout(leave);
  }
  const hasRules = Boolean(object?.rules || subject.preview?.rules || (change?.edit && "model" in change.edit));
  const tabs = [
    { name: "rules", label: "Rules", isThere: hasRules, show: rulesTab },
    { name: "json", label: "JSON", isThere: !hasRules && Boolean(subject.found || change), show: jsonTab },
    { name: "history", label: "History", isThere: true, show: historyTab },
    { name: "environments", label: "Environments", isThere: page.siblings.length > 0, show: environmentsTab },
    { name: "json", label: "JSON", isThere: hasRules, show: jsonTab },
  ].filter(({ isThere }) => isThere);
  const chosen = tabs.find(({ name }) => name === address.get("tab")) ?? tabs[0];
  const links = tabs.map(({ name, label }) =>
    h(
      "a",
      { href: environment.address({ id, tab: name }), "aria-current": name === chosen.name && "page", "data-key": `tab ${name}` },
      label,
    ),
  );

  const top = h("div", { class: "stack" });
  const effect = h("div", { class: "effect panel", role: "status" });
  let drawn = "";
  const showTop = () => {
    const parts = heading(page, subject);
    const text = parts.map((part) => part && part.textContent).join();
    // A click that ends an edit must find the same button when the mouse is released.
    if (text !== drawn) redraw(top, parts);
    drawn = text;
  };
  const showEffect = () => {
    redraw(effect, effectOf(page, subject));
    showTop();
  };
  subject.addEventListener("checked", showEffect);
  watch.addEventListener("news", showTop, { signal });
  environment.addEventListener("sent", showTop, { signal });
  showEffect();

  const back = h("a", { class: "back", href: environment.address(environment.recall("filters") ?? {}) }, icon("back"), "All flags");
  return h(
    "div",
    { class: "flag" },
    back,
    top,
    effect,
    followedEntry(page, signal, ({ ids }) => ids.includes(id)),
    h("nav", { class: "tabs", "aria-label": "Parts of the flag" }, links),
    await chosen.show(page, subject),
  );
}

/**
 * A change that is published alone, so that no unfinished edit holds it up.
 * @type {(subject: Subject, fields: Partial<Change>) => Change[]}
 */
const alone = ({ id, object, found }, fields) => [
  { id, name: object?.name ?? id, role: object?.role ?? "other", version: found?.release.version ?? 0, ...fields },
];

/** The regions that a staged stop has reached. Empty unless other regions still have the object on.
 * @type {(page: Page, subject: Subject) => string} */
const stoppedOnlyIn = ({ watch }, { object }) =>
  object?.enabled === false && object.elsewhere ? list(watch.news.regions) || "some regions" : "";

/** @type {(page: Page, subject: Subject) => (HTMLElement | false | undefined)[]} */
function heading(page, subject) {
  const { id, object, change, found } = subject;
  const name = object?.name ?? change?.name ?? nameOf(id);
  const onlyIn = stoppedOnlyIn(page, subject);
  const label = onlyIn ? "Stop in all regions now" : object?.role === "segment" ? "Switch off" : "Stop for everybody";
  const stop = () => openReview(page, { title: `${label}: ${name}`, changes: alone(subject, { active: false }) });
  const start = () => openReview(page, { title: `Switch on: ${name}`, changes: alone(subject, { active: true }) });
  const resume = () => openReview(page, { title: `Resume: ${name}`, changes: alone(subject, { resume: true }) });
  const isStopped = Boolean(stopOf(found?.pins));
  const isEnding = Boolean(stopOf(found?.pins)?.ends_with);
  // The next publish can switch on a flag that is only off.
  const canStop = object && object.enabled !== null && (!isStopped || onlyIn !== "" || isEnding);
  const model = object?.role === "flag" && object.enabled !== false && !isStopped && !change && object.rules;
  const pins = (found?.pins ?? []).map((pin) =>
    h("p", { class: "notice" }, icon("pin"), h("span", {}, h("b", {}, "Pinned "), since(pin.time_ms), ": ", h("bdi", {}, pin.text))),
  );
  return [
    h(
      "div",
      { class: "title" },
      h(
        "div",
        {},
        h(
          "div",
          { class: "name" },
          h("h1", {}, h("bdi", {}, name)),
          object && !isPlainFlag(object.kind) && tag(kindLabel(object)),
          (isStopped || object?.enabled === false) &&
            (onlyIn || isEnding ? tag(isStopped ? "Partly stopped" : "Partly off", "odd") : tag(isStopped ? "Stopped" : "Off", "bad")),
          object?.needs_stop_value && tag("No safe value", "odd"),
          change && tag(action(change), "odd"),
        ),
        object?.description && h("p", { class: "empty" }, object.description),
        object && safeValueNote(object),
      ),
      h(
        "div",
        { class: "buttons" },
        change && !change.isSent && button("Discard changes", () => page.environment.setChange(id, null), { "data-key": "switch" }),
        isStopped && button("Resume", () => resume(), { "data-key": "switch" }),
        !isStopped && object?.enabled === false && button("Switch on", () => start(), { "data-key": "switch" }),
        model &&
          button("Start a ramp", () => openRampForm(page, subject.object?.rules ?? model, alone(subject, {})[0]), { "data-key": "ramp" }),
        canStop && button([icon("stop"), label], () => stop(), { class: "danger", "data-key": "switch" }),
      ),
    ),
    onlyIn !== "" &&
      h(
        "p",
        { class: "notice" },
        h("span", {}, h("b", {}, "It is still ON in the other regions. "), `The change goes in stages, and has reached only ${onlyIn}.`),
      ),
    object?.fault
      ? h("p", { class: "notice" }, h("span", {}, h("b", {}, "Nodes cannot evaluate this flag: "), h("bdi", {}, object.fault)))
      : false,
    ...pins.slice(-1),
    pins.length > 1 && h("details", {}, h("summary", {}, several(pins.length - 1, "earlier pin")), ...pins.slice(0, -1).reverse()),
    ownerNotice(page.watch.news.owner),
  ];
}

/** @type {(page: Page, subject: Subject) => import("../html.js").Child[]} */
function effectOf(page, subject) {
  const { object, change, preview, problems, warnings, found } = subject;
  const onlyIn = stoppedOnlyIn(page, subject);
  const progress = !onlyIn && !stopOf(found?.pins) && underWay(page.watch.rollout, subject.id);
  const elsewhere = page.watch.news.regions.length > 0 ? " The other regions serve the rules from before the rollout." : "";
  const who = object?.role === "segment" ? "Members now" : onlyIn ? `Users in ${onlyIn} get now` : "Users get now";
  const published = object
    ? object.summary && audience(object)
    : h("span", { class: "empty" }, change || found ? "Not published" : "It does not exist here. Its history can restore it.");
  const after = preview?.rules?.summary || preview?.after || preview?.effect;
  const blocked = problems.length > 0 && h("span", { class: "empty" }, "Not ready to publish");
  const notes = (preview?.rules ?? object?.rules)?.notes ?? [];
  return [
    published && h("p", {}, h("small", {}, who), published),
    change && published && icon("arrow"),
    change && h("p", { class: "after" }, h("small", {}, "With your changes"), blocked || h("bdi", {}, after ?? "the same")),
    subject.isBehind && h("small", { class: "note odd" }, "A colleague has changed it. The form shows that once you leave its fields."),
    progress && h("small", { class: "note odd" }, `${progress}.${elsewhere}`),
    ...notes.map((note) => h("small", { class: "note" }, onlyIn ? `In ${onlyIn}: ${note}` : note)),
    onlyIn && h("small", { class: "note odd" }, "Users in the other regions still get it by the rules from before the rollout."),
    ...warnings.map(({ message }) => h("small", { class: "note odd" }, sentence(message))),
  ];
}

/** @type {(page: Page, subject: Subject, form: HTMLElement) => HTMLElement} */
function lockedWhileSent({ environment, signal }, subject, form) {
  const lock = h("fieldset", { role: "none" }, form);
  const show = () => (lock.disabled = Boolean(subject.change?.isSent));
  environment.addEventListener("sent", show, { signal });
  show();
  return lock;
}

/** @type {(page: Page, subject: Subject) => Promise<HTMLElement>} */
async function rulesTab(page, subject) {
  const [form, trial] = await Promise.all([rulesForm(page, subject), trialPanel(page, subject)]);
  return h(
    "div",
    { class: "columns" },
    lockedWhileSent(page, subject, form),
    h("div", { class: "stack" }, trial, aboutPanel(page, subject)),
  );
}

/** @type {(page: Page, subject: Subject) => HTMLElement} */
function jsonTab(page, subject) {
  const text = h("textarea", {
    rows: "22",
    spellcheck: "false",
    autocapitalize: "off",
    "data-key": "text",
    oninput: () => subject.setEdit(text.value === subject.object?.text ? undefined : { kind: "text", text: text.value }),
  });
  const hint = h("small");
  const form = h("div", { id: "json", class: "panel holder" }, h("label", { class: "field" }, "Definition, as JSON", text), hint);
  const show = () => {
    const edit = subject.change?.edit;
    text.value = edit && "text" in edit ? edit.text : ((edit && subject.preview?.text) ?? subject.object?.text ?? "");
    // An edit of the text would replace a change that it does not show.
    // A merged text has a colleague's edits, which would count as the person's own.
    const isShown = edit?.kind === "rules" && subject.preview?.text && !subject.isMerged;
    text.readOnly = edit ? !(edit.kind === "text" || isShown) : !subject.object;
    redraw(
      hint,
      text.readOnly && edit ? "Publish or discard your change before you edit this text." : "An edit here leaves the switch as it is.",
    );
  };
  const showChecked = () =>
    showProblems(
      form,
      subject.problems.map(({ message }) => ({ field: "text", message })),
    );
  subject.addEventListener("replaced", show);
  subject.addEventListener("checked", showChecked);
  show();
  showChecked();
  return h("div", { class: "columns" }, lockedWhileSent(page, subject, form), aboutPanel(page, subject));
}

/** @type {(page: Page, subject: Subject) => HTMLElement} */
function aboutPanel(page, subject) {
  const panel = h("section", { class: "panel about stack", "aria-label": "About" });
  /** @type {(title: string, ids: string[]) => HTMLElement | false} */
  const links = (title, ids) => {
    const all = [...new Set(ids)];
    const items = all
      .slice(0, MAX_REFERENCES)
      .map((id) => h("li", {}, h("a", { href: page.environment.address({ id }) }, h("bdi", {}, nameOf(id)))));
    return (
      all.length > 0 &&
      h("div", {}, h("h2", {}, title, h("span", { class: "count" }, count(all.length))), h("ul", { "aria-label": title }, items))
    );
  };
  const show = () => {
    const { found, object, preview } = subject;
    const code = (object?.rules ?? preview?.rules)?.code;
    const last = object?.last_change;
    const remove = () => openReview(page, { title: `Delete ${object?.name}`, changes: alone(subject, { edit: { kind: "delete" } }) });
    redraw(
      panel,
      links("Flags inside", object?.nested ?? []),
      links("Used by", found?.to_it.map(({ from }) => from) ?? []),
      links("Uses", found?.from_it.map(({ to }) => to).filter((to) => !to.startsWith("target/")) ?? []),
      code &&
        h(
          "div",
          {},
          h("h2", {}, "In your code"),
          h(
            "pre",
            {},
            code.split(/(?<=\()/).flatMap((part) => [part, h("wbr")]),
          ),
          h(
            "p",
            { class: "connect" },
            h("a", { href: page.environment.addressIn("settings.html"), "data-key": "connect" }, "Connect an SDK"),
          ),
        ),
      object &&
        h(
          "div",
          { class: "row" },
          h(
            "small",
            {},
            last && h("p", {}, `Changed by ${person(last.author)}, `, since(last.time_ms)),
            object.role === "flag" &&
              h("p", {}, object.last_used_ms ? ["Last used ", since(object.last_used_ms)] : "No use is known to this node"),
          ),
          button("Delete", remove, { class: "danger", "data-key": "delete" }),
        ),
    );
  };
  let shownVersion = subject.object?.last_change?.version;
  const showChange = () => {
    if (shownVersion !== subject.object?.last_change?.version) show();
    shownVersion = subject.object?.last_change?.version;
  };
  subject.addEventListener("replaced", show);
  subject.addEventListener("checked", showChange);
  show();
  return panel;
}
