// A colleague has changed an object since the person began to edit it. Only a field that both have changed needs a decision.

import { button, h } from "../html.js";
import { list } from "../words.js";
import { isNumbered } from "./changes.js";
import { isSame, mergeModels, mergeTexts } from "./merge.js";
import { beforeAndAfter } from "./report.js";

/** @import {Child} from "../html.js" */
/** @import {Session} from "../session.js" */
/** @import {Changed, Finding, Found} from "../types.js" */
/** @import {Change} from "./changes.js" */

/**
 * The change as it applies to the `found` version. `next` is null if that has it all already.
 * @param {Change} change
 * @param {Found | null} found
 * @param {Session} session
 * @param {"mine" | "theirs"} [prefer]
 * @returns {{next: Change | null, conflicts: string[]} | null} Null for a change of the whole object, such as a copy.
 */
export function rebased(change, found, session, prefer = "mine") {
  const { edit, base } = change;
  if (!found?.object || !base) return null;
  const { rules, text } = found.object;
  const moved = { ...change, version: found.release.version, base: { rules, text } };
  if (edit?.kind === "text") {
    const { merged, conflicts } = mergeTexts({ base: base.text, mine: edit.text, theirs: text, prefer });
    return { next: merged === text ? null : { ...moved, edit: { kind: "text", text: merged } }, conflicts };
  }
  if (edit?.kind !== "rules" || !base.rules || !rules) return null;
  const hasNames = Boolean(session.abilities(found.format)?.names_variants);
  const { merged, conflicts } = mergeModels({ base: base.rules, mine: edit.model, theirs: rules, prefer }, hasNames);
  return { next: isSame(merged, rules) ? null : { ...moved, edit: { kind: "rules", model: merged } }, conflicts };
}

/**
 * @param {{change: Change, findings: Finding[], fields: string[], preview: Changed | null}} conflict `fields` is empty for the whole object.
 * @param {Record<"theirs" | "mine", () => void>} take
 * @returns {Child[]}
 */
export function conflictReport({ change, findings, fields, preview }, take) {
  const title =
    fields.length > 0
      ? `You and a colleague have both changed ${list(fields)} of ${change.name}.`
      : `${change.name} has changed since you saw it.`;
  const facts = findings.map(({ message }) => h("p", {}, h("bdi", {}, message)));
  const notice = h("div", { class: "notice", role: "alert" }, h("b", {}, title), facts);
  if (isNumbered(change)) {
    const text = "Its number now belongs to another segment, so your copies would reach the wrong users. Discard them, and copy again.";
    return [notice, h("p", {}, text), h("div", { class: "buttons" }, button("Discard the copies", take.theirs))];
  }
  const effect =
    fields.length > 0
      ? "Your choice concerns only that. All other edits of both of you stay."
      : "“Take theirs” discards your change, and “Keep mine” replaces theirs.";
  return [
    notice,
    preview && preview.before !== preview.after && beforeAndAfter(preview.before, preview.after, ["Theirs", "Yours"]),
    h("p", {}, `${effect} You review the result before you publish.`),
    h("div", { class: "buttons" }, button("Take theirs", take.theirs), button("Keep mine", take.mine)),
  ];
}
