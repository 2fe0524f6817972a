// An environment: its addresses, the questions about its objects, and the person's unpublished changes.

import { ask } from "../api.js";
import { requestBody, SETTINGS, unsendable } from "./changes.js";

/** @import {Change} from "./changes.js" */
/** @import {Found, Listing, Outcome, Refusal, Rollout} from "./types.js" */
/** @typedef {Record<string, string | number | null | undefined>} Parameters */

/**
 * `unconfirmed` names the nodes and edges that may not have it, and `clients` counts. Each is null if there are none.
 * @typedef {{verdict: string, unconfirmed: string | null, clients: string | null, is_counting: boolean}} Arrival
 */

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

/** @type {(parameters: Parameters) => URLSearchParams} */
const encoded = (parameters) =>
  new URLSearchParams(Object.entries(parameters).flatMap(([name, value]) => (value ? [[name, String(value)]] : [])));

/** Sends the event `draft` when the unpublished changes change. The tab keeps them across reloads and sign-ins. */
export class Environment extends EventTarget {
  /** The newest version that this page has published. */
  ownVersion = 0;
  /** False while the browser refuses to store the draft. */
  isDraftStored = true;

  /** @param {string} path `project/environment` */
  constructor(path) {
    super();
    this.path = path;
    const [project, name] = path.split("/");
    this.project = project;
    this.name = name;
    this.isProduction = isProduction(this.name);
    /** By id. Only `setChange` writes it.
     * @type {Map<string, Change>} */
    this.draft = new Map(this.recall("changes"));
  }

  /** @type {(parameters?: Parameters) => string} */
  address = (parameters) => `?${encoded({ project: this.project, environment: this.name, ...parameters })}`;

  /** @type {(name: string) => string} */
  route = (name) => `../${name}/${encodeURIComponent(this.project)}/${encodeURIComponent(this.name)}`;

  /**
   * Never answers from before the page's own change, which a follower may not have applied yet.
   * @param {Parameters} parameters
   * @returns {Promise<any>}
   */
  async #objects(parameters) {
    const answer = await ask(`${this.route("objects")}?${encoded(parameters)}`);
    const isBehind = !parameters.version && (answer.release?.version ?? 0) < this.ownVersion;
    return isBehind ? this.#objects({ ...parameters, version: this.ownVersion }) : answer;
  }

  /** @type {(parameters: Parameters) => Promise<Listing>} */
  list = (parameters) => this.#objects({ ...parameters, allow_empty: "true" });

  /** The running rollout.
   * @type {() => Promise<Rollout | null>} */
  rollout = () => ask(this.route("console/rollout"));

  /** The node's verdict on a kill switch.
   * @type {(version: number) => Promise<Arrival>} */
  lookAtArrival = (version) => ask(`${this.route("console/arrival")}?${encoded({ version })}`);

  /**
   * Asks for a few seconds while the verdict is pending.
   * @param {number} version
   */
  async arrival(version) {
    const until = Date.now() + ARRIVAL_PATIENCE_MS;
    for (;;) {
      const arrival = await this.lookAtArrival(version);
      if (arrival.verdict !== "pending" || Date.now() >= until) return arrival;
      await new Promise((resolve) => setTimeout(resolve, ARRIVAL_POLL_INTERVAL_MS));
    }
  }

  /**
   * @param {string} id
   * @param {number} [version]
   * @returns {Promise<Found | null>} Null if the version lacks the object, or is no longer kept.
   */
  find(id, version) {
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
    return ask(`${this.route("objects")}?dry_run`, { body: requestBody(changes, fields) });
  }

  /** The changes of the object, and of the segments and settings that it may use.
   * @type {(id: string) => Change[]} */
  changesFor = (id) =>
    [...this.draft.values()].filter((change) => [id, SETTINGS].includes(change.id) || (change.role === "segment" && change.edit));

  /**
   * @param {string} id
   * @param {Change | null} change Null, or a change of nothing, discards it.
   */
  setChange(id, change) {
    if (change?.edit || change?.active !== undefined) this.draft.set(id, change);
    else this.draft.delete(id);
    this.isDraftStored = this.remember("changes", [...this.draft]);
    this.dispatchEvent(new Event("draft"));
  }

  /** @type {(name: string) => any} */
  recall(name) {
    return JSON.parse(sessionStorage.getItem(`${name} ${this.path}`) ?? "null");
  }

  /** @type {(name: string, value: unknown) => boolean} */
  remember(name, value) {
    const key = `${name} ${this.path}`;
    try {
      sessionStorage.setItem(key, JSON.stringify(value));
      return true;
    } catch {
      // The value exceeds the browser's quota, and a reload must not bring an older one back.
      sessionStorage.removeItem(key);
      return false;
    }
  }
}
