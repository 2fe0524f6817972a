// The project view: the versions that each region serves, and live events.

import { each, find, h, write } from "./html.js";
import { begins, isRunning, stageOf, summary } from "./rollout-state.js";
import { fill } from "./table.js";
import { answers } from "./verdict.js";
import { ago, clock, date, person, several } from "./words.js";

/** @import {Cell, Column} from "./table.js" */
/** @import {Head, Latest, LiveEvent, Member, Versions} from "./types.js" */

/** The number of events that the page keeps. */
const EVENTS = 200;

/** More changes would push the regions out of view. */
const LATEST = 4;

/** `nodes` says where each is; `now_ms` is the node's clock.
 * @type {(project: Versions, nodes: Member[], now_ms: number) => void} */
export function showProject({ name, environments, served }, nodes, now_ms) {
  const regions = [...Map.groupBy(nodes, ({ region }) => region)];
  /** @type {(region: [string, Member[]]) => Column<Head>} */
  const inRegion = ([region, nodes]) => ({
    label: region,
    kind: "right",
    lively: true,
    of: (environment) => {
      const versions = nodes.map(({ id }) => served[id]?.[environment.name]).filter((version) => version !== undefined);
      const silent = nodes.filter((node) => !answers(node)).map(({ id }) => id);
      const { version, rollout } = environment;
      const stage = rollout && isRunning(rollout) && stageOf(rollout, region);
      if (!stage || stage <= rollout.stage) return against(version, versions, silent);
      return { note: `stage ${stage}, ${begins(rollout, stage)}`, ...against(rollout.from_version, versions, silent) };
    },
  });
  const flags = `flags.html?project=${name}`;
  /** @type {Column<Head>} */
  const rollouts = { label: "Rollout", kind: "wide", of: ({ rollout }) => (rollout ? summary(rollout) : "–") };
  /** @type {Column<Head>[]} */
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

/** Compares the versions on a region's nodes with the newest one that it may serve.
 * @type {(newest: number, served: number[], silent: number[]) => Exclude<Cell, string>} */
function against(newest, served, silent) {
  if (served.length === 0) return { text: "–", note: "no answer", tone: "odd" };
  const oldest = Math.min(...served);
  if (newest === 0) return { text: "–", note: "nothing yet" };
  if (oldest >= newest && silent.length > 0) return { text: String(oldest), note: `no answer from node ${silent.join(", ")}`, tone: "odd" };
  if (oldest >= newest) return { text: String(oldest) };
  return { text: oldest === 0 ? "–" : String(oldest), note: `behind ${newest}`, tone: "odd" };
}

/** @type {(now_ms: number) => Column<Head>} */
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

/** The newest releases of all projects.
 * @type {(releases: Latest[], now_ms: number) => void} */
export function showLatest(releases, now_ms) {
  /** @type {(release: Latest) => string} */
  const path = ({ project, environment }) => `${project}/${environment}`;
  /** @param {Latest} release */
  const create = (release) => {
    const { project, environment, version, message } = release;
    const link = h("a", { href: `activity.html?${new URLSearchParams({ project, environment })}` }, path(release));
    return h("li", {}, link, h("span", { title: message }, message || `version ${version}`), h("small"));
  };
  const keyOf = (/** @type {Latest} */ release) => `${path(release)} ${release.version}`;
  each(find("latest"), releases.slice(0, LATEST), keyOf, create, (item, { version, author, time_ms }) => {
    write(item.children[2], `version ${version} by ${person(author)}, ${ago(now_ms - time_ms)}`);
  });
  find("latest-panel").hidden = releases.length === 0;
}

export function forgetEvents() {
  find("events").replaceChildren();
  showEvents({ events: [], skipped: 0 });
}

/** Newest first.
 * @type {(news: {events: LiveEvent[], skipped: number}) => void} */
export function showEvents({ events, skipped }) {
  /** @type {HTMLElement} */
  const lines = find("events");
  if (skipped > 0) lines.prepend(h("li", { class: "gap" }, `${several(skipped, "event")} came too fast to be shown`));
  lines.prepend(...events.map(line).reverse());
  for (const old of [...lines.children].slice(EVENTS)) old.remove();
  lines.hidden = lines.children.length === 0;
  find("no-events").hidden = !lines.hidden;
}

/** @type {(event: LiveEvent) => HTMLElement} */
function line({ time_ms, kind, environment, name, who, detail, node }) {
  const time = h("time", { datetime: new Date(time_ms).toISOString(), title: date(time_ms) }, clock(time_ms));
  const what = h("span", { class: "what" }, h("b", {}, name), environment && ` in ${environment}`, detail && `: ${detail}`);
  const where = h("span", { class: "who" }, [who, node && `node ${node}`].filter(Boolean).join(", "));
  return h("li", { "data-kind": kind }, time, h("span", { class: "kind" }, kind), what, where);
}
