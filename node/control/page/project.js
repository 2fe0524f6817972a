// The project view: the versions that each region serves, and live events.
// @ts-nocheck

import { each, fill, find, make, mark, write } from "./dom.js";
import { begins, isRunning, stageOf, summary } from "./rollout-state.js";
import { answers } from "./verdict.js";
import { ago, clock, date, person, several } from "./words.js";

/** The number of events that the page keeps. */
const EVENTS = 200;

/** More changes would push the regions out of view. */
const LATEST = 4;

/** `nodes` says where each is; `now_ms` is the node's clock. */
export function showProject({ name, environments, served }, nodes, now_ms) {
  const regions = Object.entries(Object.groupBy(nodes, ({ region }) => region));
  const inRegion = ([region, nodes]) => ({
    label: region,
    kind: "right",
    lively: true,
    of: (environment) => {
      const versions = nodes.map(({ id }) => served[id]?.[environment.name]).filter((version) => version !== undefined);
      const silent = nodes.filter((node) => !answers(node)).map(({ id }) => id);
      const { version, rollout } = environment;
      const stage = isRunning(rollout) && stageOf(rollout, region);
      if (!stage || stage <= rollout.stage) return against(version, versions, silent);
      return { note: `stage ${stage}, ${begins(rollout, stage)}`, ...against(rollout.from_version, versions, silent) };
    },
  });
  const flags = `flags.html?project=${name}`;
  const rollouts = { label: "Rollout", kind: "wide", of: ({ rollout }) => (rollout ? summary(rollout) : "–") };
  const columns = [
    { label: "Environment", of: ({ name }) => ({ text: name, link: `${flags}&environment=${name}` }) },
    newest(now_ms),
    ...(environments.some(({ rollout }) => rollout) ? [rollouts] : []),
    ...regions.map(inRegion),
  ];
  fill(find("versions"), columns, environments, (environment) => environment.name);
  write(find("no-versions"), environments.length === 0 ? `${name} has no environment yet.` : "");
  for (const id of ["versions-project", "events-project"]) write(find(id), name);
}

/** Compares the versions on a region's nodes with the newest one that it may serve. */
function against(newest, served, silent) {
  if (served.length === 0) return { text: "–", note: "no answer", tone: "odd" };
  const oldest = Math.min(...served);
  if (newest === 0) return { text: "–", note: "nothing yet" };
  if (oldest >= newest && silent.length > 0) return { text: String(oldest), note: `no answer from node ${silent.join(", ")}`, tone: "odd" };
  if (oldest >= newest) return { text: String(oldest) };
  return { text: oldest === 0 ? "–" : String(oldest), note: `behind ${newest}`, tone: "odd" };
}

function newest(now_ms) {
  return {
    label: "Newest",
    kind: "wide",
    of: ({ version, newest }) => {
      if (!newest) return "not published";
      const { author, message, time_ms } = newest;
      return { text: `${version}${message ? `: ${message}` : ""}`, note: `${ago(now_ms - time_ms)} by ${person(author)}` };
    },
  };
}

/** The newest releases of all projects. */
export function showLatest(releases, now_ms) {
  const path = ({ project, environment }) => `${project}/${environment}`;
  const create = (release) => {
    const { project, environment, version, message } = release;
    const link = make("a", { href: `activity.html?${new URLSearchParams({ project, environment })}` }, path(release));
    return make("li", {}, link, make("span", { title: message }, message || `version ${version}`), make("small"));
  };
  each(find("latest"), releases.slice(0, LATEST), (release) => `${path(release)} ${release.version}`, create, (item, { version, author, time_ms }) => {
    write(item.lastChild, `version ${version} by ${person(author)}, ${ago(now_ms - time_ms)}`);
  });
  find("latest-panel").hidden = releases.length === 0;
}

let events = [];
let arrived = 0;

export function forgetEvents() {
  events = [];
  showEvents({ events: [], skipped: 0 });
}

/** Newest first. */
export function showEvents({ events: came, skipped }) {
  const gap = skipped > 0 ? [{ key: ++arrived, skipped }] : [];
  events = [...came.map((event) => ({ key: ++arrived, ...event })).reverse(), ...gap, ...events].slice(0, EVENTS);
  each(find("events"), events, ({ key }) => key, line, () => {});
  find("events").hidden = events.length === 0;
  find("no-events").hidden = events.length > 0;
}

function line(event) {
  if (event.skipped) return make("li", { class: "gap" }, `${several(event.skipped, "event")} came too fast to be shown`);
  const { time_ms, kind, environment, name, who, detail, node } = event;
  const time = make("time", { datetime: new Date(time_ms).toISOString(), title: date(time_ms) }, clock(time_ms));
  const what = make("span", { class: "what" }, make("b", {}, name), environment && ` in ${environment}`, detail && `: ${detail}`);
  const where = make("span", { class: "who" }, [who, node && `node ${node}`].filter(Boolean).join(", "));
  const item = make("li", {}, time, make("span", { class: "kind" }, kind), what, where);
  mark(item, "kind", kind);
  return item;
}
