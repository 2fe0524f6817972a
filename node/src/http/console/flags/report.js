// The contents of the review dialog: the result of a dry run, a refusal, or a conflict.

import { make, named } from "../dom.js";
import { duration, sentence, several } from "../words.js";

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

export function dryRun(answer, changes) {
  const { changed, targets, warnings, diff } = answer;
  const switched = (id) => ({ true: " goes on", false: " goes off" })[changes.find((change) => change.id === id)?.enabled] ?? "";
  const reached = ({ name, keys }) => [name ? named(name) : "Applications that read all flags", `: ${several(keys, "SDK key")}`];
  return [
    part("What changes", items(changed, ({ id, effect }) => [make("b", {}, named(id)), `${switched(id)}: ${effect}`])),
    ...(warnings.length > 0 ? [make("div", { class: "notice" }, part("Warnings", findingsOf(warnings)))] : []),
    make("div", { class: "pair" }, part("Who gets it", targets.length > 0 ? items(targets, reached) : "No SDK key reads it."), part("When", make("p", {}, timing(answer)))),
    part("Difference", difference(diff)),
  ];
}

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

/** Both texts side by side. Null stands for an object that does not exist. */
export function conflict(id, version, theirs, mine, isSwitch) {
  const side = (title, text, other) => {
    const shared = new Set(other?.split("\n"));
    const lines = (text ?? "deleted").split("\n").map((line) => make(shared.has(line) ? "span" : "mark", {}, line));
    return part(title, make("pre", { class: "diff" }, ...lines));
  };
  const onTop = isSwitch ? "keeps their change and sets your switch" : "replaces their text with yours";
  return [
    make("p", { class: "notice", role: "alert" }, make("b", {}, named(id)), " has changed since you saw it. Nothing was published."),
    make("div", { class: "pair" }, side(`Theirs, version ${version}`, theirs, mine), side("Yours", mine, theirs)),
    make("p", {}, `“Take theirs” discards your change. “Put mine on top” ${onTop}. You check the result before you publish.`),
  ];
}
