// Follows a project: what is pending in its environments, and whether their kill switches have arrived.

import { showAlerts } from "./alerts.js";
import { ask } from "./api.js";
import { oneAtATime } from "./html.js";
import { Poller } from "./poller.js";
import { list, sentence, several } from "./words.js";

/** @import {Session} from "./session.js" */
/** @import {Arrival, Pending, ProjectNews} from "./types.js" */

/**
 * A version whose arrival the page asks about. `doubts` counts the answers in a row that had a warning.
 * @typedef {{name: string, version: number, isStop: boolean, isOver?: boolean, warning?: string, doubts?: number}} Followed
 */

/** More bars would hide the page. */
const MAX_WARNINGS = 2;
const MAX_NAMED = 4;

/** @extends {Poller<ProjectNews>} */
export class ProjectWatch extends Poller {
  /** The newest stop of each environment, and the last version that this page has published there.
   * @type {Map<string, Followed>} */
  #followed = new Map();

  /**
   * @param {Session} session
   * @param {string} name
   * @param {AbortSignal} signal
   */
  constructor(session, name, signal) {
    const load = () => ask(`pending/${encodeURIComponent(name)}`);
    // The end of a bake moves with the node's clock.
    const mark = (/** @type {ProjectNews} */ news) =>
      JSON.stringify(news.environments, (key, value) => (key === "wait_ends_ms" ? 0 : value));
    super({ environments: [], freshness: { stale: false, age_ms: null, text: "" } }, { load, mark }, signal);
    this.session = session;
    this.name = name;
    this.signal = signal;
    this.addEventListener("answer", this.#askArrivals, { signal });
    signal.addEventListener("abort", () => showAlerts("arrival", []));
    this.poll();
  }

  /** @type {(environment: string) => Pending | undefined} */
  pendingIn = (environment) => this.news.environments.find(({ name }) => name === environment);

  get pendingCount() {
    return this.news.environments.reduce((sum, { rollout, queue }) => sum + queue.length + Number(rollout !== null), 0);
  }

  /** @type {(name: string, version: number) => void} */
  follow = (name, version) => void this.#followed.set(`own ${name}`, { name, version, isStop: false });

  #askArrivals = oneAtATime(async () => {
    for (const { name, version, newest_stop } of this.news.environments) {
      const stop = this.#followed.get(`stop ${name}`);
      if (newest_stop === null) this.#followed.delete(`stop ${name}`);
      else if (stop?.version !== newest_stop)
        this.#followed.set(`stop ${name}`, { ...stop, name, version: newest_stop, isStop: true, isOver: false });
      if ((this.#followed.get(`own ${name}`)?.version ?? version) < version) this.#followed.delete(`own ${name}`);
    }
    const open = [...this.#followed.values()].filter(({ isOver }) => !isOver);
    this.#showWarnings();
    // One after the other, because the node answers only a few requests of a token at once.
    for (const followed of open.sort((a, b) => (a.doubts ?? 0) - (b.doubts ?? 0))) {
      const environment = this.session.at(`${this.name}/${followed.name}`);
      const arrival = await environment?.lookAtArrival(followed.version, followed.isStop).catch(() => null);
      if (this.signal.aborted) return;
      if (arrival) judge(followed, arrival);
      this.#showWarnings();
    }
  });

  #showWarnings() {
    const warned = [...this.#followed.values()].filter(({ name, warning }) => warning && this.pendingIn(name));
    const texts = [...Map.groupBy(warned, ({ warning }) => warning)].map(([warning, all]) => {
      const names = all.length > MAX_NAMED ? several(all.length, "environment") : list(all.map(({ name }) => name));
      return `In ${names}: ${warning}`;
    });
    if (texts.length > MAX_WARNINGS) texts.push(`${several(texts.splice(MAX_WARNINGS).length, "more warning")}: see Cluster.`);
    showAlerts(
      "arrival",
      texts.map((text) => ({ text })),
    );
  }
}

/** @type {(followed: Followed, arrival: Arrival) => void} */
function judge(followed, { verdict, unconfirmed, clients, is_counting }) {
  if (is_counting) return;
  const problem = verdict === "rejected" ? `clients reject version ${followed.version}${clients ? `: ${clients}` : ""}` : unconfirmed;
  followed.doubts = problem ? (followed.doubts ?? 0) + 1 : 0;
  // A healthy node can lag behind the first answer.
  followed.warning = problem && followed.doubts > 1 ? sentence(problem) : "";
  followed.isOver = verdict === "ended" || (!problem && (followed.isStop || verdict === "reached"));
  if (followed.isOver) followed.warning = "";
}
