// Words the refusals of a change, because the node's messages name options of commands. Nothing here needs a browser.

import { sentence } from "../words.js";

/** @import {Finding, Refusal} from "../types.js" */

/**
 * What the person was doing. `isCheck` says that the dry run was refused, and not the publish.
 * @typedef {{environment: string, isCheck: boolean, isNow: boolean, onlyStops: boolean, accepted: string[]}} Situation
 */

/**
 * @typedef {object} Advice
 * @property {string} text
 * @property {"check" | "undo" | "now" | "override" | "unchecked" | "runbook" | "sign-in" | "correct"} way What the review offers.
 * @property {{again?: boolean, accept?: string[]}} [overrides] The fields that "override" adds to the request.
 */

/** @typedef {(refusal: {fact: string, reason?: string, findings: Finding[]}, situation: Situation) => Advice | null} Wording */

/**
 * The first of these that a refusal offers is worded. The page ignores all other remedies.
 * @type {Record<string, Wording>}
 */
const REMEDIES = {
  abort: ({ fact }) => ({ text: fact, way: "undo" }),
  wait: afterRollout,
  narrow: afterRollout,
  now: ({ fact }) => ({ text: `${fact} Publish it separately, or choose “All regions now”.`, way: "now" }),
  again: ({ fact, reason }) => ({
    text: reason === "reverted-before" ? "The same change was rolled out before, and rolled back." : fact,
    way: "override",
    overrides: { again: true },
  }),
  accept: ({ findings }, { accepted }) => ({
    text: "This change looks like a mistake.",
    way: "override",
    overrides: { accept: [...accepted, ...findings.map(({ rule }) => rule.replace(/.*\//, ""))] },
  }),
};

/** @type {Wording} */
function afterRollout({ fact, reason }, { isNow }) {
  const next = isNow ? "Queue your change instead of “All regions now”." : "Check again to queue your change.";
  return reason === "rollout-running" ? { text: `${fact} ${next}`, way: "check" } : null;
}

/** @type {(refusal: Refusal, situation: Situation) => Advice} */
export function adviceFor(refusal, situation) {
  const { message, fact = message, reason = "", remedies = [], findings = [], status = 500 } = refusal;
  const text = sentence(message);
  // Other readers can fill the queue of dry runs, and must not keep a stop out.
  if (situation.isCheck && status >= 500 && situation.onlyStops)
    return { text: `The check is not possible now: ${message}. You can stop without it.`, way: "unchecked" };
  if (refusal.quorum_lost) return { text, way: "runbook" };
  if (!situation.isCheck && status === 503)
    return { text: `Try again, or use the console of another node. This one says: ${message}.`, way: "check" };
  if (reason === "approval-needed" && !situation.onlyStops) {
    const next = situation.isNow ? "Request one instead of “All regions now”." : "Check again to request one.";
    return { text: `${situation.environment} needs approvals. ${next}`, way: "check" };
  }
  for (const [remedy, wording] of Object.entries(REMEDIES)) {
    const advice = remedies.includes(remedy) && wording({ fact: sentence(fact), reason, findings }, situation);
    if (advice) return advice;
  }
  if (status === 403) return { text: `${text} Your changes are kept.`, way: "sign-in" };
  return findings.some(({ field }) => field) ? { text: "Correct this first.", way: "correct" } : { text, way: "check" };
}
