// What a queued change waits for.

import { moment, tag } from "../html.js";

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
    rollout: "waits for the running rollout",
  }[waits_for];
}
