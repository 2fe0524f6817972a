// The place Cluster: renders the node's messages as they arrive.

import { ask, reportSignedOut } from "./api.js";
import { showCluster } from "./cluster.js";
import { announce, find, mark, write } from "./html.js";
import { showLevels, sums } from "./levels.js";
import { Link } from "./link.js";
import { forgetEvents, showEvents, showLatest, showProject } from "./project.js";
import { showRollouts } from "./rollout-card.js";
import { summary } from "./rollout-state.js";
import { token } from "./storage.js";
import { leadership, verdict } from "./verdict.js";
import { clock, span } from "./words.js";

/** @import {Cluster, Head, Latest, Level, Refusal, Rollout, Shown, Versions, Visit} from "./types.js" */

/**
 * The last message of each kind.
 * @typedef {{cluster?: Cluster, overview?: {rollouts: Rollout[], releases: Latest[]}, project?: Versions}} Told
 * @typedef {keyof typeof STATES} State
 */

/** Service levels change slowly, and each refresh queries every node. */
const LEVELS_EVERY_MS = 15_000;

/** A hidden page closes its stream after this time, because a node allows only a few. */
const HIDDEN_FOR_MS = 60_000;

/** Delays announcements, so that a screen reader gets the result of a change and not each step. */
const SETTLED_AFTER_MS = 700;

const STATES = { asking: "Asking", live: "Live", lost: "Lost", paused: "Paused", refused: "Refused" };

/** @type {(visit: Visit) => Shown} */
export function clusterPlace(visit) {
  return { view: find("cluster-template").content.firstElementChild.cloneNode(true), onShown: () => new ClusterView(visit).open() };
}

class ClusterView {
  /** @type {Told} */
  #told = {};
  /** @type {Level[]} */
  #levels = [];
  /** @type {State} */
  #state = "asking";
  #lost = { since: 0, why: "", isFromNode: false };
  /** Announcements for screen readers. The last one on a subject wins.
   * @type {Map<string, string>} */
  #unsaid = new Map();
  #timers = { settled: 0, hidden: 0 };

  /** @param {Visit} visit */
  constructor(visit) {
    const { session, signal } = visit;
    this.visit = visit;
    this.link = new Link({ hear: this.#hear.bind(this), turn: this.#turn.bind(this) });
    if (!visit.project) write(find("no-versions"), "There is no project yet.");
    find("pause").onclick = () => (this.#state === "paused" ? this.open() : this.#close("paused"));
    find("become-publisher").onclick = async () => {
      if (!(await session.signInAgain("Sign in as a publisher"))) return;
      find("rollouts-panel").focus();
      this.open();
    };
    const onVisibility = () => {
      clearTimeout(this.#timers.hidden);
      if (document.hidden) this.#timers.hidden = setTimeout(() => this.#state === "paused" || this.#close("asking"), HIDDEN_FOR_MS);
      else if (this.#state === "asking") this.open();
    };
    document.addEventListener("visibilitychange", onVisibility, { signal });
    const intervals = [
      setInterval(() => this.#state === "lost" && this.#showState(), 1_000),
      setInterval(() => this.#askLevels(), LEVELS_EVERY_MS),
    ];
    signal.addEventListener("abort", () => {
      this.link.close();
      [...intervals, ...Object.values(this.#timers)].forEach(clearTimeout);
    });
  }

  open() {
    this.#turn("asking");
    this.link.open(this.visit.project?.name, token());
  }

  /** @param {State} state */
  #close(state) {
    this.link.close();
    this.#turn(state);
  }

  /** A stale node answers, but cannot check a token that it does not know. */
  get #trouble() {
    return this.#lost.isFromNode ? "This node cannot show the cluster now" : "This node does not answer";
  }

  /** @type {(about: string, news: any) => void} */
  #hear(about, news) {
    const before = this.#told;
    const { cluster, project, overview } = (this.#told = { ...before, [about]: news });
    if (!cluster || this.visit.signal.aborted) return;
    const { leader, text } = leadership(cluster.status);
    if (about === "cluster") {
      showCluster(news);
      if (before.cluster && leadership(before.cluster.status).text !== text) this.#say(about, `${text}.`);
      mark(find("shown"), "empty", "");
    }
    if (about === "events") showEvents(news);
    if (about === "project" && before.project) this.#sayChanged(before.project, news);
    // Only a leader knows the hold of a rollout, so one without a hold must not look healthy while no leader answers.
    const stands_still = !leader || cluster.freshness.stale;
    if (overview) {
      const { session } = this.visit;
      const rollouts = overview.rollouts.map((rollout) => ({ ...rollout, stands_still }));
      showRollouts(find("rollouts"), rollouts, session);
      find("rollouts-panel").hidden = rollouts.length === 0;
      find("become-publisher").hidden = rollouts.every((it) => session.at(`${it.project}/${it.environment}`)?.rights.may_publish);
      showLatest(overview.releases, cluster.now_ms);
    }
    if (project) {
      const environments = project.environments.map((it) => ({ ...it, rollout: it.rollout && { ...it.rollout, stands_still } }));
      showProject({ ...project, environments }, cluster.status.nodes, cluster.now_ms);
    }
    this.#showState();
  }

  /** @type {(next: State, why?: Refusal & {isFromNode?: boolean}) => void} */
  #turn(next, why) {
    if (this.visit.signal.aborted) return;
    if (why?.status === 401) return void reportSignedOut(why);
    const last = this.#state;
    if (why) {
      const before = last === "lost" && this.#trouble;
      this.#lost = { since: before ? this.#lost.since : Date.now(), why: why.message, isFromNode: Boolean(why.isFromNode) };
      if (this.#trouble !== before) this.#say("link", `${this.#trouble}.`);
    }
    if (next === "live" && last === "lost") this.#say("link", "This node answers again.");
    this.#state = next;
    if (next === "live" && last !== "live") {
      // Each connection begins with the recent events.
      forgetEvents();
      this.#askLevels();
    }
    this.#showState();
  }

  #showState() {
    const [state, { cluster, overview }, { since, why, isFromNode }] = [this.#state, this.#told, this.#lost];
    const known = cluster ? verdict(cluster, overview?.rollouts, this.#levels) : { text: "Asking the cluster…" };
    const { text, tone } = state === "lost" || state === "refused" ? { text: this.#trouble, tone: "bad" } : known;
    write(find("headline"), text);
    mark(find("headline"), "tone", tone);
    // The tab's title has a verdict only while the page is live.
    document.title = `${state === "live" || state === "lost" ? text : "Not live"} – Meridian`;
    const node = cluster?.status.nodes.find(({ id }) => id === cluster.status.answered_by);
    write(find("link"), state === "live" && node ? `Live from ${node.region}, node ${node.id}` : STATES[state]);
    mark(find("cluster"), "link", state);
    write(find("pause"), state === "paused" ? "Resume updates" : "Pause updates");
    const fact = `has ${isFromNode ? "refused" : "not answered"} since ${clock(since)}, ${span(Date.now() - since)} ago`;
    const lost = `This node ${fact}: ${why}. Trying again.${node ? " What you see is from then." : ""} Every other node has this page too.`;
    write(find("notice"), state === "lost" ? lost : state === "refused" ? `Refused: ${why}.` : "");
  }

  /** @type {(about: string, text: string) => void} */
  #say(about, text) {
    this.#unsaid.set(about, text);
    clearTimeout(this.#timers.settled);
    this.#timers.settled = setTimeout(() => {
      announce([...this.#unsaid.values()].join(" "));
      this.#unsaid.clear();
    }, SETTLED_AFTER_MS);
  }

  /** @type {(before: Versions, now: Versions) => void} */
  #sayChanged(before, { environments }) {
    /** @param {Head} environment */
    const state = ({ name, version, rollout }) => `${name} is at version ${version}${rollout ? `, rollout ${summary(rollout).text}` : ""}.`;
    const old = new Set(before.environments.map(state));
    const news = environments.filter((it) => it.version > 0 && !old.has(state(it))).map(state);
    if (news.length > 0) this.#say("project", news.join(" "));
  }

  async #askLevels() {
    if (this.#state !== "live") return;
    // The console's own listener has no such route, and the admin listener's takes no sign-in.
    const levels = await ask("../slo", { secret: token() }).catch(() => null);
    if (this.visit.signal.aborted) return;
    find("levels-panel").hidden = !levels;
    if (levels) showLevels(levels);
    this.#levels = levels ? sums(levels) : [];
    this.#showState();
  }
}
