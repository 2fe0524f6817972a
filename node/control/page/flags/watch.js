// Follows an environment: its newest version, and its rollout.

import { oneAtATime } from "../html.js";
import { Poller } from "../poller.js";
import { hasTarget, summary } from "../rollout-state.js";

/** @import {Listing, Refusal, Rollout} from "../types.js" */
/** @import {Environment} from "./environment.js" */

/** Also sends the event `version` if the state of the rollout may have changed.
 * @extends {Poller<Listing>} */
export class Watch extends Poller {
  /** @type {Rollout | null} */
  rollout = null;
  /** Why `rollout` may be out of date.
   * @type {Refusal | null} */
  rolloutError = null;

  /**
   * @param {Environment} environment
   * @param {Listing} news The first answer.
   * @param {AbortSignal} signal Ends the polling.
   */
  constructor(environment, news, signal) {
    /** @param {Listing} news */
    const mark = (news) => [
      news.release?.version,
      news.regions,
      news.pins.length,
      news.queue.length,
      news.last_changes_pending,
      news.faults_pending,
    ];
    super(news, { load: () => environment.list({ limit: 1 }), mark }, signal);
    this.environment = environment;
    this.addEventListener("answer", this.#pollRollout);
    this.#pollRollout();
  }

  get version() {
    return this.news.release?.version ?? 0;
  }

  /** Apart from the poll of the objects, because a silent member delays it by a second. */
  #pollRollout = oneAtATime(async () => {
    /** A view may have drawn the newest objects beside the rollout from before them, so a change of `carries` is news too.
     * @type {(rollout: Rollout | null) => string} */
    const mark = (rollout) =>
      JSON.stringify(rollout && [summary(rollout).text, rollout.stages.map(hasTarget), rollout.carries, rollout.carries_total]);
    const before = mark(this.rollout);
    try {
      this.rollout = this.news.rollout && (await this.environment.rollout());
      this.rolloutError = null;
    } catch (error) {
      this.rolloutError = /** @type {Refusal} */ (error);
    }
    this.dispatchEvent(new Event("news"));
    if (mark(this.rollout) !== before) this.dispatchEvent(new Event("version"));
  });
}
