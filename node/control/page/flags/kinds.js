// The tabs of the list: one for each kind of flag, one for the segments, and one for the rest.

import { spaced } from "../html.js";

/** @import {Listing} from "../types.js" */
/** @typedef {{label: string, role: string, kind: string, count: number}} Tab An empty `kind` stands for all of the role. */

/** The kind that people mean by "flag". It comes first, even if a project has more experiments. */
export const isPlainFlag = (/** @type {string} */ kind) => /flag|feature/.test(kind);

/** The console says "segment" also where a format has another word, such as flagd's "evaluator".
 * @type {(object: {kind: string, role: string}) => string} */
export const kindLabel = ({ kind, role }) => (role === "segment" ? role : spaced(kind));

/**
 * @param {Listing["counts"]} counts
 * @param {boolean} hasRules Whether flags and segments can be created in the format, so that their tabs are there when empty.
 * @returns {Tab[]}
 */
export function tabsOf(counts, hasRules) {
  /** @type {(label: string, role: string) => Tab} */
  const whole = (label, role) => ({ label, role, kind: "", count: counts.reduce((sum, it) => sum + (it.role === role ? it.count : 0), 0) });
  const flags = counts.filter(({ role }) => role === "flag");
  flags.sort((a, b) => Number(isPlainFlag(b.kind)) - Number(isPlainFlag(a.kind)) || b.count - a.count);
  const labelled = flags.map((it, index) => {
    const label = index === 0 && isPlainFlag(it.kind) ? "Flags" : `${spaced(it.kind).replace(/^./, (first) => first.toUpperCase())}s`;
    return { ...it, label };
  });
  const [first, ...others] = labelled.length > 1 ? labelled : [whole("Flags", "flag")];
  const tabs = [first, whole("Segments", "segment"), ...others, whole(hasRules ? "Other" : "Objects", "other")];
  const shown = tabs.filter(({ role, count }) => count > 0 || (hasRules && role !== "other"));
  return shown.length > 0 ? shown : [first];
}
