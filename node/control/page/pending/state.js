// What a queued change waits for, and the plan of a ramp.

import { moment, tag } from "../html.js";
import { duration } from "../words.js";

/** @import {Queued} from "../types.js" */

/** @type {(entry: Queued) => HTMLElement} */
export function kindTag({ waits_for, ramp, steps }) {
  if (waits_for === "resume") return tag("Paused", "bad");
  if (waits_for === "approval") return tag("Needs approval", "odd");
  return tag(ramp ? "Ramp" : steps[0]?.not_before_ms ? "Scheduled" : "Queued", "good");
}

/** Continues "It …".
 * @type {(entry: Queued) => string} */
export function waitsFor({ waits_for, wait_ends_ms, why, ramp, steps }) {
  const until = wait_ends_ms ? ` until ${moment(wait_ends_ms)}` : "";
  const begins = steps[0]?.not_before_ms;
  return {
    resume: `is paused${why ? `: ${why}` : ""}`,
    approval: `waits for a colleague's approval${begins ? `, and then until ${moment(begins)}` : ""}`,
    time: `waits${until}`,
    bake: `bakes${until}`,
    check: `waits for the check ${ramp?.check}`,
    rollout: "begins as soon as no rollout runs",
  }[waits_for];
}

/** A ramp repeats its last percentage, so that this bakes and is checked too. No user gets anything from that step.
 * @type {(entry: Queued) => boolean} */
export const endsWithRepeat = ({ ramp }) => ramp !== null && ramp.shares.at(-1) === ramp.shares.at(-2);

/** Empty unless the change is a ramp.
 * @type {(entry: Queued) => string} */
export function rampPlan(entry) {
  if (!entry.ramp) return "";
  const { shares, bake_ms, check } = entry.ramp;
  const route = (endsWithRepeat(entry) ? shares.slice(0, -1) : shares).map((share) => `${share} %`).join(" → ");
  const guard = check ? `, and must pass the check “${check}”.` : ". No check guards it.";
  return `The ramp is ${route}. Each step bakes for ${duration(bake_ms)}${guard}`;
}
