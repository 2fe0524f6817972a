// The console's entry point: renders the node's messages as they arrive.

import { ask, forgetToken, isSignedIn, keepToken, signOut, token } from "./api.js";
import { showCluster } from "./cluster.js";
import "./colours.js";
import { announce, find, mark, write } from "./dom.js";
import { showLevels } from "./levels.js";
import { Link } from "./link.js";
import { forgetEvents, showEvents, showLatest, showProject, showProjects } from "./project.js";
import { summary } from "./rollout-state.js";
import { showRollouts } from "./rollouts.js";
import { offerIssuers, signIn } from "./sign-in.js";
import { leadership, verdict } from "./verdict.js";
import { clock, span } from "./words.js";

/** Service levels change slowly, and each refresh queries every node. */
const LEVELS_EVERY_MS = 15_000;

/** A hidden page closes its stream after this time, because a node allows only a few. */
const HIDDEN_FOR_MS = 60_000;

/** Delays announcements, so that a screen reader gets the result of a change and not each step. */
const SETTLED_AFTER_MS = 700;

const STATES = { asking: "Asking", live: "Live", lost: "Lost", paused: "Paused", refused: "Signed out" };

/** The last message of each kind. */
let told = {};
let state = "asking";
let lost = { since: 0, why: "", isFromNode: false };

/** A stale node answers, but cannot check a token that it does not know. */
const trouble = () => (lost.isFromNode ? "This node cannot show the cluster now" : "This node does not answer");

const link = new Link({ hear, turn });
/** The project in the URL. Empty means the first one. */
const asked = () => new URLSearchParams(location.search).get("project");

function open() {
  // A new stream begins with the recent events.
  forgetEvents();
  turn("asking");
  link.open(asked(), token());
}

function hear(about, news) {
  const before = told;
  told = { ...told, [about]: news };
  const { cluster, projects, project, overview } = told;
  if (about === "cluster") {
    showCluster(cluster);
    const { text } = leadership(cluster.status);
    if (before.cluster && leadership(before.cluster.status).text !== text) say(about, `${text}.`);
    mark(find("shown"), "empty", "");
  }
  if (about === "events") showEvents(news);
  if (about === "project" && before.project) sayChanged(before.project, project);
  if (overview && cluster) showRollouts(overview.rollouts.map(withLeadership));
  if (overview && cluster) showLatest(overview.releases, cluster.now_ms);
  if (projects && about.startsWith("project")) showProjects(projects, project?.name);
  if (project) showProject({ ...project, environments: project.environments.map(withLeadership) }, cluster.status.nodes, cluster.now_ms);
  showState();
}

/** Only a leader knows the hold of a rollout, so one without a hold must not look healthy while no leader answers. */
function withLeadership(environment) {
  const { status, freshness } = told.cluster;
  const stands_still = !leadership(status).leader || freshness.stale;
  return { ...environment, rollout: environment.rollout && { ...environment.rollout, stands_still } };
}

/** The tab's title has a verdict only while the page is live. */
function showVerdict() {
  const known = told.cluster && verdict(told.cluster, told.overview?.rollouts.map(({ rollout }) => rollout));
  const { text, tone } = state === "lost" ? { text: trouble(), tone: "bad" } : (known ?? { text: "Asking the cluster…" });
  write(find("headline"), text);
  mark(find("headline"), "tone", tone);
  document.title = `${state === "live" || state === "lost" ? text : "Not live"} – Meridian`;
}

function turn(next, why) {
  // An authenticated operator may still be allowed to see another project.
  if (next === "refused" && why.status !== 401 && asked()) {
    notice(`${why.message}. Shown is another project.`);
    history.replaceState(null, "", location.pathname);
    return open();
  }
  if (next === "lost") {
    const before = state === "lost" && trouble();
    lost = { since: before ? lost.since : Date.now(), why: why.message, isFromNode: Boolean(why.isFromNode) };
    if (trouble() !== before) say("link", `${trouble()}.`);
  }
  if (next === "live" && state === "lost") {
    say("link", "This node answers again.");
    notice("");
  }
  if (next === "refused") refuse(why);
  const comes = next === "live" && state !== "live";
  state = next;
  showState();
  if (comes) askLevels();
}

function showState() {
  showVerdict();
  const status = told.cluster?.status;
  const node = status?.nodes.find(({ id }) => id === status.answered_by);
  write(find("link"), state === "live" && node ? `Live from ${node.region}, node ${node.id}` : STATES[state]);
  mark(document.documentElement, "link", state);
  find("shown").hidden = state === "refused";
  find("sign-in").hidden = state !== "refused";
  find("sign-out").hidden = state === "refused" || !isSignedIn();
  write(find("pause"), state === "paused" ? "Resume updates" : "Pause updates");
  if (state === "lost") {
    const old = node ? " What you see is from then." : "";
    const since = `${clock(lost.since)}, ${span(Date.now() - lost.since)} ago`;
    const fact = lost.isFromNode ? `has refused since ${since}` : `has not answered since ${since}`;
    notice(`This node ${fact}: ${lost.why}. Trying again.${old} Every other node has this page too.`);
  }
}

function notice(text) {
  write(find("notice"), text);
  find("notice").hidden = text === "";
}

function refuse({ status, message }) {
  const tried = isSignedIn();
  // An ended session would keep an open console from being read.
  if (status === 401 && !token()) signOut().catch(() => {});
  forgetToken();
  offerIssuers(find("issuers"), find("refusal"));
  told = {};
  notice("");
  write(find("stale"), "");
  write(find("refusal"), tried || status !== 401 ? `Refused: ${message}.` : "");
  find("token").value = "";
  // Only a field that is shown takes the focus.
  find("sign-in").hidden = false;
  find("token").focus();
}

const unsaid = new Map();
let settled = 0;

/** Queues an announcement for screen readers. The last one on a subject wins. */
function say(about, text) {
  unsaid.set(about, text);
  clearTimeout(settled);
  settled = setTimeout(() => {
    announce([...unsaid.values()].join(" "));
    unsaid.clear();
  }, SETTLED_AFTER_MS);
}

function sayChanged(before, { name, environments }) {
  if (before.name !== name) return;
  const state = ({ name, version, rollout }) => `${name} is at version ${version}${rollout ? `, rollout ${summary(rollout).text}` : ""}.`;
  const old = new Set(before.environments.map(state));
  const news = environments.filter(({ version }) => version > 0).map(state).filter((text) => !old.has(text));
  if (news.length > 0) say("project", news.join(" "));
}

async function askLevels() {
  if (state !== "live") return;
  const levels = await ask("../slo").catch(() => null);
  find("levels-panel").hidden = !levels;
  if (levels) showLevels(levels);
}

find("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  keepToken(find("token").value.trim());
  open();
});

find("become-publisher").addEventListener("click", async () => {
  if (!(await signIn("Sign in as a publisher"))) return;
  find("rollouts-panel").focus();
  open();
});

find("sign-out").addEventListener("click", async () => {
  link.close();
  const failure = await signOut().catch((error) => error);
  turn("refused", failure ?? { status: 401 });
});

find("pause").addEventListener("click", () => {
  if (state === "paused") return open();
  link.close();
  turn("paused");
});

function change() {
  const { cluster, projects } = told;
  told = { cluster, projects };
  open();
}

find("project").addEventListener("change", ({ target }) => {
  history.pushState(null, "", `?${new URLSearchParams({ project: target.value })}`);
  change();
});
addEventListener("popstate", change);

let hidden = 0;
document.addEventListener("visibilitychange", () => {
  clearTimeout(hidden);
  if (document.hidden) {
    hidden = setTimeout(() => state !== "paused" && state !== "refused" && (link.close(), turn("asking")), HIDDEN_FOR_MS);
  } else if (state === "asking") {
    open();
  }
});

setInterval(() => state === "lost" && showState(), 1_000);
setInterval(askLevels, LEVELS_EVERY_MS);
open();
