// Asks the node the same question again and again, and knows whether the last answer can be trusted.

import { oneAtATime } from "./html.js";
import { clock, sentence } from "./words.js";

/** @import {Freshness} from "./types.js" */

/** The page polls, because a stream would hold one of the listener's few connections. */
const POLL_INTERVAL_MS = 2_000;

/** A node that hangs is reported after this time, long before the request gives up. */
const SILENT_AFTER_MS = 6_000;

/**
 * Sends the event `answer` after each answer, `news` also after a failure, and `version` if the answer's `mark` has changed.
 * @template {{freshness: Freshness}} News
 */
export class Poller extends EventTarget {
  /** @type {Error | null} */
  error = null;
  #answeredAt = Date.now();

  /**
   * @param {News} news The first answer.
   * @param {{load: () => Promise<News>, mark: (news: News) => unknown}} source
   * @param {AbortSignal} signal Ends the polling.
   */
  constructor(news, source, signal) {
    super();
    this.news = news;
    this.source = source;
    const poll = () => document.hidden || this.poll();
    const timer = setInterval(poll, POLL_INTERVAL_MS);
    document.addEventListener("visibilitychange", poll, { signal });
    signal.addEventListener("abort", () => clearInterval(timer));
    if (signal.aborted) clearInterval(timer);
  }

  /** Why the page may show something else than users get. Empty if there is no such reason. */
  get doubt() {
    if (this.error) return `${sentence(this.error.message)} What you see is from ${clock(this.#answeredAt)}.`;
    const { stale, text } = this.news.freshness;
    return stale ? `${sentence(text.replace(/\.$/, ""))} Without a leader nothing can be published, not even a kill switch.` : "";
  }

  poll = oneAtATime(async () => {
    const mark = () => JSON.stringify([this.source.mark(this.news), this.error === null]);
    const silence = setTimeout(() => this.#report(new Error("the node does not answer")), SILENT_AFTER_MS);
    try {
      const news = await this.source.load();
      const before = mark();
      this.news = news;
      this.#answeredAt = Date.now();
      this.#report(null);
      this.dispatchEvent(new Event("answer"));
      if (mark() !== before) this.dispatchEvent(new Event("version"));
    } catch (error) {
      this.#report(/** @type {Error} */ (error));
    }
    clearTimeout(silence);
  });

  /** @param {Error | null} error */
  #report(error) {
    this.error = error;
    this.dispatchEvent(new Event("news"));
  }
}
