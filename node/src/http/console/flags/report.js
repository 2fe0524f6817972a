// The contents of the review dialog: the result of a dry run, a refusal, or a conflict.

import { make, named } from "../dom.js";
import { date, duration, person, sentence, several } from "../words.js";
import { pinsOf } from "./environment.js";

/** Keeps the page responsive after a very large edit. */
const MAX_DIFF_LINES = 5_000;

const part = (title, ...content) => make("div", {}, make("h3", {}, title), ...content);
const items = (all, content) => make("ul", {}, ...all.map((item) => make("li", {}, ...content(item))));
const findingsOf = (findings) => items(findings, ({ path, message }) => [sentence(message), " ", make("code", {}, named(path === "$" ? "" : path))]);

/** A row of buttons, from pairs of label and action. */
export function buttons(...pairs) {
  return make("div", { class: "buttons" }, ...pairs.map(([label, onclick]) => Object.assign(make("button", { type: "button" }, label), { onclick })));
}

export function timing({ blocks_for_ms, rollout }) {
  if (blocks_for_ms === 0) return `All regions get it at once.${rollout ? " The running rollout goes on with it." : ""}`;
  const until = new Date(Date.now() + blocks_for_ms).toLocaleString("en-GB", { weekday: "long", hour: "2-digit", minute: "2-digit" });
  return `It goes in stages: ${rollout}. It blocks other changes for at least ${duration(blocks_for_ms)}, until ${until}.`;
}

/** @type {(id: string, enabled?: boolean) => HTMLElement} */
const subject = (id, enabled) => make("b", {}, named(id), enabled === undefined ? "" : ` goes ${enabled ? "on" : "off"}`);

/**
 * Warnings come first, so that no long list of changes hides them.
 * @param {object} answer
 * @param {Map<string, boolean>} flips
 */
export function dryRun(answer, flips) {
  const { changed, targets, warnings, diff } = answer;
  const reached = ({ name, keys }) => [name ? named(name) : "Applications that read all flags", `: ${several(keys, "SDK key")}`];
  return [
    ...(warnings.length > 0 ? [make("div", { class: "notice" }, part("Warnings", findingsOf(warnings)))] : []),
    part("What changes", items(changed, ({ id, effect }) => [subject(id, flips.get(id)), `: ${effect}`])),
    make("div", { class: "pair" }, part("Who gets it", targets.length > 0 ? items(targets, reached) : "No SDK key reads it."), part("When", make("p", {}, timing(answer)))),
    part("Difference", difference(diff)),
  ];
}

/** @param {import("./compare.js").Change[]} switches */
export const switchesUnchecked = (switches) => part("What changes", items(switches, ({ id, enabled }) => [subject(id, enabled)]));

/** Renders a unified diff. Lines keep their `+` or `-`, so that colour is not needed. */
function difference(diff) {
  const lines = diff.trimEnd().split("\n");
  const shown = lines.slice(0, MAX_DIFF_LINES).flatMap((line, index) => {
    if (line.startsWith("--- ")) return [];
    if (line.startsWith("+++ ")) return make("b", {}, named(line.slice(4)));
    if (line.startsWith("@@ -")) return lines[index - 1]?.startsWith("+++ ") ? [] : make("span", {}, " …");
    return make({ "+": "ins", "-": "del" }[line[0]] ?? "span", {}, line);
  });
  if (lines.length > MAX_DIFF_LINES) shown.push(make("b", {}, `and ${several(lines.length - MAX_DIFF_LINES, "more line")}`));
  return make("pre", { class: "diff" }, ...shown);
}

export function refusal(text, findings = []) {
  return make("div", { class: "refusal", role: "alert" }, make("p", {}, text), findingsOf(findings));
}

/**
 * Who, why and when.
 * @param {import("./environment.js").Pin} pin
 */
export const pinned = ({ text, time_ms }) => make("p", {}, named(text), ` (${date(time_ms)})`);

/**
 * The node's answer about the newest version.
 * @typedef {object} Newest
 * @property {{version: number, author: string, message: string, time_ms: number}} release
 * @property {import("./environment.js").Pin[]} [pins]
 */

/**
 * The buttons stand above the two texts, which can be longer than the window.
 * @param {import("./compare.js").Conflict} found
 * @param {Newest} newest
 * @param {HTMLElement} ways
 */
export function conflict({ change, theirs, mine, keptSwitch }, newest, ways) {
  const side = (title, text, other) => {
    const shared = new Set(other?.split("\n"));
    const lines = (text ?? "deleted").split("\n").map((line) => make(shared.has(line) ? "span" : "mark", {}, line));
    return part(title, make("pre", { class: "diff" }, ...lines));
  };
  const { version, author, message, time_ms } = newest.release;
  const pins = pinsOf(newest, change.id).filter((pin) => pin.version > change.version);
  // The newest release need not be the one that changed this object, so the sentence does not claim it.
  const release = make("p", {}, `The newest version, ${version}, is by `, named(person(author)), message && ": ", named(message), ` (${date(time_ms)})`);
  const headline = make("p", {}, make("b", {}, named(change.id)), " has changed since you saw it. Nothing was published.");
  const kept = keptSwitch === null ? "" : `, and leaves it switched ${keptSwitch ? "on" : "off"} as they did`;
  const onTop = "enabled" in change ? `keeps their text and switches it ${change.enabled ? "on" : "off"}` : `replaces their text with yours${kept}`;
  return [
    make("div", { class: "notice", role: "alert" }, headline, ...(pins.length > 0 ? pins.map(pinned) : [release])),
    make("p", {}, `“Take theirs” discards your change. “Put mine on top” ${onTop}. You check the result before you publish.`),
    ways,
    make("div", { class: "pair" }, side(`Theirs, version ${version}`, theirs, mine), side("Yours", mine, theirs)),
  ];
}
