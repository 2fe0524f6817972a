// The place Pending: the rollouts and the queued changes of a project, and the page of each.

import { pendingMark, rowsOf, rowsPanel } from "../activity-rows.js";
import { withQuery } from "../api.js";
import { addressedEnvironment } from "../flags/place.js";
import { environmentTag, failure, h, icon, moment, oneAtATime, redraw, since, write } from "../html.js";
import { count, person, sentence } from "../words.js";
import { followedEntry } from "./entry.js";
import { rolloutPanel, rolloutParts } from "./rollout.js";
import { kindTag, waitsFor } from "./state.js";

/** @import {Environment} from "../flags/environment.js" */
/** @import {Child} from "../html.js" */
/** @import {Activity, ProjectVisit, Queued, Shown} from "../types.js" */

/** @type {(visit: ProjectVisit) => Promise<Shown>} */
export async function pendingPlace(visit) {
  const { project, address } = visit;
  const environment = address.has("environment") ? addressedEnvironment(visit) : undefined;
  await project.poll();
  if (project.error) throw project.error;
  const [change, rollout] = ["change", "rollout"].map((name) => Number(address.get(name)));
  if (environment && change) return { view: changeView(visit, environment, change), where: environment.path };
  if (environment && rollout) {
    const parts = await rolloutParts(visit, environment, rollout);
    return { view: detailPage(environment, `Rollout of version ${rollout}`, ...parts), where: environment.path };
  }
  return { view: overview(visit, environment) };
}

/** @type {(environment: Environment, title: string, ...content: Child[]) => HTMLElement} */
const detailPage = (environment, title, ...content) =>
  h(
    "div",
    {},
    h("a", { class: "back", href: withQuery("pending.html", { project: environment.project }) }, icon("back"), "All pending"),
    h("div", { class: "title" }, h("div", { class: "name" }, h("h1", {}, title), environmentTag(environment))),
    h("div", { class: "stack" }, content),
  );

/** @type {(visit: ProjectVisit, environment: Environment, number: number) => HTMLElement} */
function changeView({ session, project, signal }, environment, number) {
  const isIt = (/** @type {Queued} */ entry) => entry.number === number;
  const [outcome, past] = [h("p", { class: "panel blank" }, "Checking…"), h("div")];
  let drawn = "";
  const show = oneAtATime(async () => {
    const pending = project.pendingIn(environment.name);
    if (pendingMark(pending) === drawn) return;
    drawn = pendingMark(pending);
    try {
      const rows = await rowsOf(environment, { change: number });
      write(outcome, pending?.queue.some(isIt) ? "Checking…" : outcomeOf(number, rows, pending?.dropped.find(isIt)));
      redraw(past, rowsPanel(session, environment, rows));
    } catch (error) {
      redraw(past, failure(error));
      drawn = "";
    }
  });
  project.addEventListener("news", show, { signal });
  show();
  return detailPage(environment, `Change ${number}`, followedEntry({ project, environment }, signal, isIt, outcome), past);
}

/** What has become of a change that is not in the queue.
 * @type {(number: number, rows: Activity[], dropped?: Queued) => string} */
function outcomeOf(number, rows, dropped) {
  const end = rows.find(({ action }) => action === "drop-queued" || action === "release-queued");
  const named = (/** @type {string} */ author) => `Change ${number} by ${person(author)}`;
  if (dropped) return `${named(dropped.by)} was dropped on ${moment(dropped.halted_ms ?? dropped.time_ms)}: ${person(dropped.why ?? "")}.`;
  if (!end) return `Change ${number} is not in the queue, and the audit log has no outcome for this number.`;
  if (end.action === "drop-queued") return `${named(end.author)} was dropped on ${moment(end.time_ms)}: ${person(end.what)}.`;
  return `${named(end.author)} was published on ${moment(end.time_ms)}.`;
}

/** @type {(environment: Environment, entry: Queued, isDropped: boolean) => HTMLElement} */
function entryItem(environment, entry, isDropped) {
  const { number, message, by, time_ms, halted_ms, why } = entry;
  const link = h(
    "a",
    { href: environment.addressIn("pending.html", { change: number }), "data-key": `${environment.name} ${number}` },
    h("bdi", {}, message),
  );
  return h(
    "li",
    {},
    h(
      "div",
      {},
      h("p", { class: "words" }, environmentTag(environment), link),
      h(
        "small",
        {},
        h("b", {}, person(by)),
        isDropped
          ? [" · Dropped ", since(halted_ms ?? time_ms), `: ${person(why ?? "")}.`]
          : [" · ", since(time_ms), ` · ${sentence(`it ${waitsFor(entry)}`)}`],
      ),
    ),
    !isDropped && h("div", {}, kindTag(entry)),
  );
}

/** @type {(visit: ProjectVisit, only?: Environment) => HTMLElement} */
function overview(visit, only) {
  const { session, project, signal } = visit;
  const pending = () =>
    project.news.environments.flatMap((news) => {
      const environment = session.at(`${project.name}/${news.name}`);
      return environment && (!only || environment === only) ? [{ ...news, environment }] : [];
    });
  async function runningRollouts() {
    const rollouts = [];
    // One after the other, because the node answers only a few requests of a token at once.
    for (const { environment, rollout } of pending()) if (rollout) rollouts.push(await environment.rollout());
    return rollouts;
  }
  const lists = h("div", { class: "stack" });
  /** @type {(title: string, items: HTMLElement[]) => HTMLElement | false} */
  const section = (title, items) =>
    items.length > 0 &&
    h(
      "section",
      { class: "panel flush", "aria-label": title },
      h("h2", {}, title, h("span", { class: "count" }, count(items.length))),
      h("ul", { class: "history" }, items),
    );
  function show() {
    const all = pending();
    /** @type {(keep: (entry: Queued) => boolean) => HTMLElement[]} */
    const items = (keep) =>
      all.flatMap(({ environment, queue }) => queue.filter(keep).map((entry) => entryItem(environment, entry, false)));
    const needsPerson = (/** @type {Queued} */ { waits_for }) => waits_for === "approval" || waits_for === "resume";
    const dropped = all.flatMap(({ environment, dropped }) => dropped.map((entry) => entryItem(environment, entry, true)));
    redraw(
      lists,
      all.every(({ rollout, queue }) => !rollout && queue.length === 0) && nothingPending(project.name),
      section("Waiting for a person", items(needsPerson)),
      section(
        "Scheduled and queued",
        items((entry) => !needsPerson(entry)),
      ),
      section("Dropped in the last week", dropped),
    );
  }
  project.addEventListener("version", show, { signal });
  session.addEventListener("change", show, { signal });
  show();
  const all = only && h("a", { class: "button", href: withQuery("pending.html", { project: project.name }) }, "All environments");
  return h(
    "div",
    {},
    h("div", { class: "title" }, h("div", { class: "name" }, h("h1", {}, "Pending"), only && environmentTag(only)), all),
    h("div", { class: "stack" }, rolloutPanel(visit, runningRollouts), lists),
  );
}

/** @param {string} project */
const nothingPending = (project) =>
  h(
    "div",
    { class: "panel blank" },
    h("h2", {}, "Nothing is pending"),
    h("p", {}, "Rollouts, requests for approval, schedules and ramps appear here. Each begins on the page of a flag."),
    h("a", { class: "button", href: withQuery("flags.html", { project }) }, "Open the flags"),
  );
