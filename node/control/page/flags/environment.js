// An environment: its addresses, the questions about its objects, and the person's unpublished changes.

import { ask, withQuery } from "../api.js";
import { doubts } from "../commit.js";
import { recall, remember } from "../storage.js";
import { requestBody, UNNUMBERED, unsendable } from "./changes.js";

/** @import {Change} from "./changes.js" */
/** @import {Parameters} from "../api.js" */
/** @import {Arrival, Found, Keys, Listing, Outcome, Refusal, Rights, Rollout} from "../types.js" */

/** An edge takes two seconds to confirm a version. */
const ARRIVAL_PATIENCE_MS = 3_000;

const ARRIVAL_POLL_INTERVAL_MS = 300;

const REHEARSAL = /^(dev|develop|development|local|test|testing|qa|uat|ci|stage|staging|stg|preview|sandbox|(pre|non)prod(uction)?)\d*$/;

/**
 * A name that does not say otherwise counts as production, because that is the cheaper mistake.
 * @param {string} name
 */
export function isProduction(name) {
  const words = name.replace(/(pre|non)[-_.]prod/, "$1prod").split(/[-_.]/);
  return words.some((word) => /^(prod|live)/.test(word)) || !words.some((word) => REHEARSAL.test(word));
}

/** Sends the event `draft` when the unpublished changes change, and `sent` when their `isSent` may have. The tab keeps them across reloads. */
export class Environment extends EventTarget {
  /** The newest version that this page has published. */
  ownVersion = 0;
  /** False while the browser refuses to store the draft. */
  isDraftStored = true;

  /**
   * @param {string} path `project/environment`
   * @param {Rights} rights The session keeps them current.
   */
  constructor(path, rights) {
    super();
    this.rights = rights;
    this.path = path;
    const [project, name] = path.split("/");
    this.project = project;
    this.name = name;
    this.isProduction = isProduction(this.name);
    /** By id. Only `setChange` writes it.
     * @type {Map<string, Change>} */
    this.draft = new Map(this.recall("changes"));
    addEventListener("doubts", () => this.#markSent());
    this.#markSent();
  }

  #markSent() {
    const sent = doubts().flatMap(({ draft }) => (draft?.path === this.path ? draft.ids : []));
    for (const change of this.draft.values()) change.isSent = sent.includes(change.id);
    this.dispatchEvent(new Event("sent"));
  }

  /** The changes that the person can still publish or discard. */
  get unsent() {
    return [...this.draft.values()].filter(({ isSent }) => !isSent);
  }

  /** @type {(parameters?: Parameters) => string} */
  address = (parameters) => this.addressIn("flags.html", parameters);

  /** @type {(place: string, parameters?: Parameters) => string} */
  addressIn = (place, parameters) => withQuery(place, { project: this.project, environment: this.name, ...parameters });

  /** @type {(name: string) => string} */
  route = (name) => `../${name}/${encodeURIComponent(this.project)}/${encodeURIComponent(this.name)}`;

  /**
   * Never answers from before the page's own change, which a follower may not have applied yet.
   * @param {Parameters} parameters
   * @returns {Promise<any>}
   */
  async #objects(parameters) {
    const answer = await ask(withQuery(this.route("objects"), parameters));
    const isBehind = !parameters.version && (answer.release?.version ?? 0) < this.ownVersion;
    return isBehind ? this.#objects({ ...parameters, version: this.ownVersion }) : answer;
  }

  /** @type {(parameters: Parameters) => Promise<Listing>} */
  list = (parameters) => this.#objects({ ...parameters, allow_empty: "true" });

  /** The running rollout, or the last one if it has this version.
   * @type {(version?: number) => Promise<Rollout | null>} */
  rollout = (version) => ask(withQuery(this.route("console/rollout"), { version }));

  /** @type {() => Promise<Keys>} */
  keys = () => ask(this.route("console/keys"));

  /** The node's verdict on a version.
   * @type {(version: number, isStop: boolean) => Promise<Arrival>} */
  lookAtArrival = (version, isStop) => ask(withQuery(this.route("console/arrival"), { version, stop: String(isStop) }));

  /**
   * Asks for a few seconds while the verdict is pending.
   * @param {number} version
   * @param {boolean} isStop
   */
  async arrival(version, isStop) {
    const until = Date.now() + ARRIVAL_PATIENCE_MS;
    for (;;) {
      const arrival = await this.lookAtArrival(version, isStop);
      if (arrival.verdict !== "pending" || Date.now() >= until) return arrival;
      await new Promise((resolve) => setTimeout(resolve, ARRIVAL_POLL_INTERVAL_MS));
    }
  }

  /**
   * @param {string} id
   * @param {number} [version]
   * @returns {Promise<Found | null>} Null if the version lacks the object, or is no longer kept.
   */
  async find(id, version) {
    if (id.startsWith(UNNUMBERED)) return null;
    return this.#objects({ id, version }).catch((/** @type {Refusal} */ error) => (error.status === 404 ? null : Promise.reject(error)));
  }

  /**
   * @param {Change[]} changes
   * @param {object} fields
   * @returns {Promise<Outcome>}
   */
  async dryRun(changes, fields) {
    const findings = changes.flatMap(unsendable);
    if (findings.length > 0) throw Object.assign(new Error("a change is not complete"), { status: 400, findings });
    const unnumbered = changes.find(({ id }) => id.startsWith(UNNUMBERED));
    /** The node has answered with the number that the segment would get now.
     * @type {<T extends {id?: string}>(part: T) => T} */
    const drafted = (part) =>
      unnumbered && /^segment\/\d+$/.test(part.id ?? "") && !changes.some(({ id }) => id === part.id)
        ? { ...part, id: unnumbered.id, stored_id: part.id }
        : part;
    /** @type {Outcome} */
    const outcome = await ask(`${this.route("objects")}?dry_run`, { body: requestBody(changes, fields) }).catch(
      (/** @type {Refusal} */ error) => Promise.reject(Object.assign(error, { findings: error.findings?.map(drafted) })),
    );
    return { ...outcome, changed: outcome.changed.map(drafted) };
  }

  /** The changes of the object, and of the segments that it may use.
   * @type {(id: string) => Change[]} */
  changesFor = (id) => [...this.draft.values()].filter((change) => change.id === id || (change.role === "segment" && change.edit));

  /**
   * @param {string} id
   * @param {Change | null} change Null, or a change without an edit, discards it. So a stop is never part of a draft.
   */
  setChange(id, change) {
    if (this.draft.get(id)?.isSent) return;
    if (change?.edit) this.draft.set(id, change);
    // The reason may be about this change alone.
    else if (this.draft.delete(id)) this.remember("reason", "");
    this.isDraftStored = this.remember("changes", [...this.draft]);
    this.dispatchEvent(new Event("draft"));
  }

  /** Removes what a request has published from the draft.
   * @type {(ids: string[], version?: number | null) => void} */
  dropPublished(ids, version) {
    this.ownVersion = Math.max(this.ownVersion, version ?? 0);
    for (const id of ids) this.setChange(id, null);
  }

  /** @type {(name: string) => any} */
  recall(name) {
    return recall(`${name} ${this.path}`);
  }

  /** @type {(name: string, value: unknown) => boolean} */
  remember(name, value) {
    return remember(`${name} ${this.path}`, value);
  }
}
