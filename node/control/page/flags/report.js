// The contents of the review: what users get before and after, a refusal, or a conflict.

import { count, duration, list, person, sentence, several } from "../words.js";
import { rampPlan, waitsFor } from "../pending/state.js";
import { action } from "./changes.js";
import { checkbox, h, moment, nameOf, since, tag } from "../html.js";
import { changedLines } from "./lines.js";

/** @import {Change} from "./changes.js" */
/** @import {Child} from "../html.js" */
/** @import {Changed, Finding, Model, Outcome, Pin, Queued} from "../types.js" */

/** Keeps the page responsive after a very large edit. */
const MAX_DIFF_LINES = 5_000;

/** A description names so many of the flags that a change reaches. */
const MAX_DESCRIBED_DEPENDENTS = 10;

/** Whether the regions that the rollout has not reached will get something else than the others.
 * @type {(outcome: Outcome) => boolean} */
export const isPartial = ({ changed, warnings }) =>
  warnings.some(({ rule }) => rule === "stop/waits") || changed.some(({ after, elsewhere }) => elsewhere && elsewhere.after !== after);

/** @type {(ramp: NonNullable<Queued["ramp"]>) => string} */
function firstStep({ shares: [now], check }) {
  const waits = [now > 0 && `the current ${now} % has baked`, check && "the check has passed"].filter((it) => typeof it === "string");
  return waits.length > 0 ? `The first step comes when ${list(waits)}.` : "The first step comes now, or after a running rollout.";
}

/** When users get a change.
 * @type {(outcome: Outcome) => string} */
export function timing(outcome) {
  const { blocks_for_ms, rollout, queued, freshness } = outcome;
  if (freshness?.stale) return "Unknown. It can be published only if a majority of the voters still reach each other.";
  if (queued?.change?.ramp && queued.change.waits_for !== "approval") return firstStep(queued.change.ramp);
  if (queued?.change && queued.change.waits_for !== "rollout") return `It ${waitsFor(queued.change)}.`;
  if (queued) {
    const begins = queued.begins_in_ms ? `, in ${duration(queued.begins_in_ms)} at the earliest` : "";
    return `It waits in the queue until the rollout of version ${queued.behind_version} is done${begins}.`;
  }
  if (blocks_for_ms === 0 && isPartial(outcome)) return "Each region gets all of it only when the running rollout reaches that region.";
  if (blocks_for_ms === 0) return `It goes to all regions immediately.${rollout ? " The running rollout continues with it." : ""}`;
  return `It goes in stages: ${rollout}. Other changes wait for at least ${duration(blocks_for_ms)}.`;
}

/** @type {(before: string, after: string, labels?: string[]) => HTMLElement} */
export function beforeAndAfter(before, after, labels = ["Before", "After"]) {
  const words = changedLines(before.replaceAll(" ", "\n"), after.replaceAll(" ", "\n"));
  /** The words that only this side has are bold.
   * @type {(label: string, sign: string) => HTMLElement} */
  const side = (label, sign) => {
    const own = words.filter((word) => word[0] === " " || word[0] === sign);
    return h(
      "div",
      {},
      h("dt", {}, label),
      h("dd", {}, own.flatMap((word) => [" ", word[0] === sign ? h("b", {}, word.slice(1)) : word.slice(1)]).slice(1)),
    );
  };
  return h("dl", { class: "before-after" }, side(labels[0], "-"), side(labels[1], "+"));
}

/** @type {(name: string, marks: Child[], tool: Child, ...content: (Child | Child[])[]) => HTMLElement} */
export const card = (name, marks, tool, ...content) =>
  h("li", { class: "change" }, h("div", { class: "row" }, h("h3", { class: "name" }, h("bdi", {}, name), marks), tool), ...content);

/**
 * @param {Changed} changed
 * @param {Change | undefined} change
 * @param {Pin[]} pins
 * @param {{tool: Child, choice: Child, isStopped: boolean}} parts
 */
export function changedCard(changed, change, pins, { tool, choice, isStopped }) {
  const { id, effect, description, before, after, elsewhere, switch: flip } = changed;
  const stop = flip === "on" && !change?.resume && pins.find((pin) => pin.id === id && pin.cause === "off");
  const isDeleted = change?.edit?.kind === "delete";
  const marks = [
    change?.edit && tag(isDeleted ? "Deleted" : action(change), isDeleted ? "bad" : ""),
    change?.resume && tag("Resumed"),
    flip === "on" && tag("Switches it ON", "odd"),
    isStopped ? tag("Stopped", "bad") : flip === "off" && !isDeleted && tag("Off", "bad"),
  ];
  // The browser refuses to submit the form without this tick.
  const tick =
    stop &&
    checkbox(
      [
        `Switch it on, although ${person(stop.by)} ${stop.gives ? "stopped it" : "switched it off"} `,
        since(stop.time_ms),
        stop.reason && `: ${stop.reason}`,
      ],
      { required: true, form: "decision" },
    );
  return card(
    change?.name ?? nameOf(id),
    marks,
    tool,
    choice,
    h("p", {}, h("bdi", {}, description || sentence(effect))),
    elsewhere && h("b", {}, "In the regions that the rollout has reached"),
    (elsewhere || before !== after) && beforeAndAfter(before || "does not exist", after || "does not exist"),
    elsewhere && h("b", {}, "In the other regions"),
    elsewhere && beforeAndAfter(elsewhere.before || "does not exist", elsewhere.after || "does not exist"),
    change?.edit && "note" in change.edit && change.edit.note && h("small", { class: "odd" }, change.edit.note),
    dependentsOf(changed),
    tick && h("div", { class: "notice" }, tick),
  );
}

/** @type {(changed: Changed) => HTMLElement | false} */
export function dependentsOf({ dependents, dependents_total: total }) {
  const reached = dependents.map(nameOf).join(", ") + (total > dependents.length ? `, and ${count(total - dependents.length)} more` : "");
  return (
    total > MAX_DESCRIBED_DEPENDENTS &&
    h("details", {}, h("summary", {}, `This also changes ${several(total, "flag")}`), h("p", {}, reached))
  );
}

/** @type {(warnings: Finding[]) => HTMLElement | false} */
export const warningsNotice = (warnings) =>
  warnings.length > 0 && h("div", { class: "notice" }, h("b", {}, several(warnings.length, "warning")), findingsOf(warnings));

/** @type {(findings: Finding[]) => HTMLElement} */
export const findingsOf = (findings) =>
  h(
    "ul",
    { class: "findings" },
    findings.map(({ path, field, message }) =>
      h("li", {}, placeOf(field), sentence(message), !field && path && path !== "$" && [" ", h("code", {}, path)]),
    ),
  );

/** What to do if the node reaches no majority. */
export const quorumAdvice = () =>
  h(
    "p",
    { class: "notice" },
    "This node may only be cut off, so open the console of another region. If no node reaches a majority, ",
    h("a", { href: "../runbooks/quorum-lost.md" }, "bring a voter back"),
    ". Applications keep their last flags until then.",
  );

/** The warnings that say what else a stop does to users or colleagues, or what it fails to do.
 * @type {(finding: Finding) => boolean} */
const standsOut = ({ rule }) => ["objects/opens", "queue/dropped"].includes(rule) || (rule.startsWith("stop/") && rule !== "stop/guessed");

/**
 * A person who stops a flag is in a hurry. So only side effects stand out, and the rest is folded, because it has commands.
 * @param {Finding[]} warnings
 */
export function stopWarnings(warnings) {
  const effects = warnings.filter(standsOut);
  const others = warnings.filter((warning) => !standsOut(warning));
  const lines = effects.map(({ message }) => h("p", {}, sentence(message)));
  return {
    notice: lines.length > 0 && h("div", { class: "notice" }, lines),
    folded: others.length > 0 && h("details", {}, h("summary", {}, "Notes for developers"), findingsOf(others)),
  };
}

/** `rules[1].share` is in the second rule.
 * @type {(field?: string) => string} */
function placeOf(field = "") {
  const [, index] = /^rules\[(\d+)\]/.exec(field) ?? [];
  return index ? `Rule ${Number(index) + 1}: ` : "";
}

/** Whether the sentences say all that a change does. They leave out descriptions, applications and the inside of values.
 * @type {(changed: Changed, change?: Change) => boolean} */
function isTold({ before, after }, change) {
  const { edit, base } = change ?? {};
  if (before === after) return false;
  if (!edit || edit.kind === "delete" || !before) return true;
  const rest = (/** @type {Model} */ model) => JSON.stringify({ ...model, rules: [], otherwise: null });
  return edit.kind === "rules" && Boolean(base?.rules && rest(base.rules) === rest(edit.model));
}

/** @type {(outcome: Outcome, changes: Change[]) => boolean} */
export const areTold = ({ changed }, changes) =>
  changed.every((it) =>
    isTold(
      it,
      changes.find(({ id }) => id === it.id),
    ),
  );

/** `open` unfolds the difference in JSON.
 * @type {(outcome: Outcome, open: boolean, when?: string) => HTMLElement[]} */
export function logistics(outcome, open, when = "When") {
  const entry = outcome.queued?.change;
  const readers = outcome.targets.map(({ name, keys }) => `${name || "applications that read all flags"} (${several(keys, "SDK key")})`);
  const ends = entry?.steps[1]?.not_before_ms;
  const lines = outcome.diff.trimEnd().split("\n");
  return [
    h(
      "dl",
      { class: "facts" },
      h("dt", {}, when),
      h("dd", {}, timing(outcome)),
      entry?.ramp ? [h("dt", {}, "Steps"), h("dd", {}, rampPlan(entry))] : null,
      ends ? [h("dt", {}, "Off again"), h("dd", {}, moment(ends))] : null,
      h("dt", {}, "Read by"),
      h("dd", {}, list(readers) || "No SDK key reads it."),
    ),
    h("details", { open }, h("summary", {}, "Difference in JSON"), difference(lines)),
  ];
}

/**
 * Renders the lines of a unified diff. They keep their `+` or `-`, so that colour is not needed.
 * @param {string[]} lines
 */
export function difference(lines) {
  const shown = lines.slice(0, MAX_DIFF_LINES).map((line, index) => {
    if (line.startsWith("--- ")) return null;
    if (line.startsWith("+++ ")) return h("b", {}, line.slice(4));
    if (line.startsWith("@@ -")) return !lines[index - 1]?.startsWith("+++ ") && h("span", {}, " …");
    return h(line[0] === "+" ? "ins" : line[0] === "-" ? "del" : "span", {}, line);
  });
  return h(
    "pre",
    { class: "diff" },
    shown,
    lines.length > MAX_DIFF_LINES && h("b", {}, `and ${several(lines.length - MAX_DIFF_LINES, "more line")}`),
  );
}

/** @type {(text: string, ...more: Child[]) => HTMLElement} */
export const refusal = (text, ...more) => h("div", { class: "refusal", role: "alert" }, h("p", {}, text), ...more);
