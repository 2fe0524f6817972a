// Asks for a decision when the leader cannot merge a change with a colleague's.

import { button, h } from "../html.js";
import { sentence } from "../words.js";
import { isNumbered } from "./changes.js";
import { beforeAndAfter, difference } from "./report.js";

/** @import {Child} from "../html.js" */
/** @import {Finding, Outcome} from "../types.js" */
/** @import {Change, Side} from "./changes.js" */

/**
 * @param {{change: Change, finding: Finding, mine: Outcome | null}} conflict `mine` is the dry run of “Keep mine”.
 * @param {(side: Side) => void} keep
 * @returns {Child[]}
 */
export function conflictReport({ change, finding, mine }, keep) {
  const notice = h(
    "div",
    { class: "notice", role: "alert" },
    h("b", {}, `You and a colleague have both changed ${change.name}.`),
    h("p", {}, h("bdi", {}, sentence(`it ${finding.message}`))),
  );
  const theirs = () => keep("theirs");
  if (isNumbered(change)) {
    const text = "Its number now belongs to another segment, so your copies would reach the wrong users. Discard them, and copy again.";
    return [notice, h("p", {}, text), h("div", { class: "buttons" }, button("Discard the copies", theirs))];
  }
  const { before = "", after = "" } = mine?.changed.find(({ id }) => id === change.id) ?? {};
  const effect = isDecidedByField(change)
    ? "Your choice decides what conflicts, and the rules count as one field. All other edits of both of you stay."
    : "“Take theirs” discards your change, and “Keep mine” replaces theirs.";
  return [
    notice,
    before !== after && beforeAndAfter(before || "deleted", after || "deleted", ["Theirs", "Yours"]),
    mine?.diff &&
      h("details", { open: true }, h("summary", {}, "From theirs to yours, in JSON"), difference(mine.diff.trimEnd().split("\n"))),
    h("p", {}, `${effect} You review the result before you publish.`),
    h(
      "div",
      { class: "buttons" },
      button("Take theirs", theirs),
      button("Keep mine", () => keep("mine")),
    ),
  ];
}

/** Otherwise the change is about the whole object.
 * @type {(change: Change) => boolean} */
export const isDecidedByField = ({ edit, isNew }) => !isNew && ["rules", "text", "copy"].includes(edit?.kind ?? "");
