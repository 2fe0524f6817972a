// Follows an environment: its newest version, its rollout, and whether the node's answers can be trusted.

import { hasTarget, summary } from "../rollout-state.js";
import { clock, sentence } from "../words.js";
import { oneAtATime } from "./html.js";

/** @import {Environment} from "./environment.js" */
/** @import {Listing, Refusal, Rollout} from "./types.js" */

/** The page polls, because a stream would hold one of the listener's few connections. */
const POLL_INTERVAL_MS = 2_000;

/** A node that hangs is reported after this time, long before the request gives up. */
const SILENT_AFTER_MS = 6_000;

/** Sends the event `news` after each poll, and `version` if the objects or the state of their rollout may have changed. */
export class Watch extends EventTarget {
  /** @type {Refusal | null} */
  error = null;
  /** @type {Rollout | null} */
  rollout = null;
  /** Why `rollout` may be out of date.
   * @type {Refusal | null} */
  rolloutError = null;
  #answeredAt = Date.now();
  /** The nodes and edges that may not have the newest kill switch. */
  #withoutStop = "";
  /** All nodes and edges have confirmed this version. */
  #confirmedVersion = 0;

  /**
   * @param {Environment} environment
   * @param {Listing} news The first answer.
   * @param {AbortSignal} signal Ends the polling.
   */
  constructor(environment, news, signal) {
    super();
    this.environment = environment;
    this.news = news;
    const poll = () => document.hidden || this.poll();
    const timer = setInterval(poll, POLL_INTERVAL_MS);
    document.addEventListener("visibilitychange", poll, { signal });
    signal.addEventListener("abort", () => clearInterval(timer));
    this.#pollRollout();
  }

  get version() {
    return this.news.release?.version ?? 0;
  }

  /** Why the page may show other flags than users get. Empty if there is no such reason. */
  get doubt() {
    if (this.error?.status === 401) return `Your sign-in has ended. What you see is from ${clock(this.#answeredAt)}.`;
    if (this.error) return `${sentence(this.error.message)} What you see is from ${clock(this.#answeredAt)}.`;
    const { stale, text } = this.news.freshness;
    return stale
      ? `${sentence(text.replace(/\.$/, ""))} Without a leader nothing can be published, not even a kill switch.`
      : this.#withoutStop;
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

  #pollStop = oneAtATime(async () => {
    const version = Math.max(0, ...this.news.pins.filter(({ gives }) => gives).map((pin) => pin.version));
    const arrival = version > this.#confirmedVersion ? await this.environment.lookAtArrival(version).catch(() => null) : null;
    if (arrival?.is_counting) return;
    if (arrival && !arrival.unconfirmed) this.#confirmedVersion = version;
    this.#withoutStop = arrival?.unconfirmed ? sentence(arrival.unconfirmed) : "";
    this.dispatchEvent(new Event("news"));
  });

  poll = oneAtATime(async () => {
    /** @type {(news: Listing) => string} */
    const mark = ({ release, regions, pins, queue, last_changes_pending, faults_pending }) =>
      String([release?.version, regions, pins.length, queue.length, last_changes_pending, faults_pending]);
    const before = mark(this.news);
    const silence = setTimeout(() => this.#report(new Error("the node does not answer")), SILENT_AFTER_MS);
    try {
      this.news = await this.environment.list({ limit: 1 });
      this.#answeredAt = Date.now();
      const hadError = this.error !== null;
      this.#report(null);
      this.#pollRollout();
      this.#pollStop();
      if (hadError || mark(this.news) !== before) this.dispatchEvent(new Event("version"));
    } catch (error) {
      this.#report(/** @type {Refusal} */ (error));
    }
    clearTimeout(silence);
  });

  /** @param {Refusal | null} error */
  #report(error) {
    this.error = error;
    this.dispatchEvent(new Event("news"));
  }
}
