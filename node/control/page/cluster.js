// The cluster view: summary, figures, problems, nodes and traffic.

import { each, find, h, write, writeWithCode } from "./html.js";
import { drawRing } from "./ring.js";
import { fill } from "./table.js";
import { answers, isPressing, leadership, locatedSubject, voters } from "./verdict.js";
import { count, list, rate, sentence, several, span } from "./words.js";

/** @import {Cell, Column} from "./table.js" */
/** @import {Cluster, Diagnosis, Member, Source} from "./types.js" */

const MAX_SOURCES = 12;

/** @type {(cluster: Cluster) => void} */
export function showCluster({ status, diagnoses, traffic, traffic_note, freshness }) {
  const leader = status.nodes.find((node) => node.is_leader);
  write(find("cluster-id"), `Cluster ${status.cluster_id}`);
  // Without a leader the headline says more.
  write(find("stale"), freshness.stale && leadership(status).leader ? sentence(freshness.text) : "");
  showFacts(status, leader);
  showProblems(status, diagnoses);
  drawRing(find("ring"), status.nodes, leader);
  fill(find("nodes"), columns(leader), status.nodes, ({ id }) => id);
  showTraffic(traffic, traffic_note);
}

/** @type {(status: Cluster["status"], leader?: Member) => void} */
function showFacts(status, leader) {
  const { all, current } = voters(status.nodes);
  const staleness = status.nodes.map(({ staleness_ms }) => staleness_ms ?? Infinity);
  const facts = [
    ["Term", leader ? count(leader.term) : "–"],
    ["Current voters", `${current} of ${all}`],
    ["Fresh within", staleness.length > 0 && !staleness.includes(Infinity) ? span(Math.max(...staleness)) : "unknown"],
    ["Streams", count(status.nodes.reduce((sum, { streams }) => sum + streams, 0))],
  ];
  const blank = (/** @type {string[]} */ [name]) => h("div", {}, h("dt", {}, name), h("dd"));
  const nameOf = (/** @type {string[]} */ [name]) => name;
  each(find("facts"), facts, nameOf, blank, (element, [, value]) => write(element.children[1], value));
}

/** Leaves out what the page says elsewhere: a hold or a pause has its card, and the table has the silent nodes of a lost quorum.
 * @type {(status: Cluster["status"], all: Diagnosis[]) => void} */
function showProblems({ nodes }, all) {
  const repeated = voters(nodes).isLost ? ["rollouts", "pauses", "leader", "members"] : ["rollouts", "pauses"];
  const diagnoses = all.filter(({ subject }) => !repeated.includes(subject)).map((it) => ({ ...it, subject: locatedSubject(it, nodes) }));
  const warnings = diagnoses.filter((it) => !isPressing(it));
  showDiagnoses(find("problems"), diagnoses.filter(isPressing));
  showDiagnoses(find("warnings"), warnings);
  find("warnings-fold").hidden = warnings.length === 0;
  write(find("warnings-count"), several(warnings.length, "warning"));
}

/** @type {(ul: HTMLElement, diagnoses: Diagnosis[]) => void} */
function showDiagnoses(ul, diagnoses) {
  /** @param {Diagnosis} diagnosis */
  const blank = ({ subject, runbook }) => {
    const link = runbook && [" ", h("a", { href: `../runbooks/${runbook.split("/").at(-1)}` }, "Runbook")];
    return h("li", {}, h("b", {}, subject), h("span"), h("small", {}, h("span"), link));
  };
  /** @type {(diagnosis: Diagnosis, index: number) => string} */
  const keyOf = ({ subject, runbook }, index) => `${subject} ${runbook} ${index}`;
  each(ul, diagnoses, keyOf, blank, (item, { seen, advice }) => {
    const [fact, remedy] = item.querySelectorAll("span");
    writeWithCode(fact, seen);
    writeWithCode(remedy, sentence(advice));
  });
  ul.hidden = diagnoses.length === 0;
}

/** @type {(leader?: Member) => Column<Member>[]} */
function columns(leader) {
  /** @type {(node: Member, value: string) => string} */
  const known = (node, value) => (answers(node) ? value : "–");
  /** @param {Member} node */
  const away = (node) => {
    const trip = leader?.vitals?.round_trips.find((trip) => trip.node === node.id);
    return trip ? span(trip.micros / 1_000) : "–";
  };
  return [
    { label: "Region", of: ({ region, id, zone }) => ({ text: region, note: `node ${id}, zone ${zone}` }) },
    { label: "Role", of: (node) => (node.is_leader ? { text: "leader", tone: "leader" } : node.role) },
    { label: "State", of: state },
    { label: "Term", kind: "right", of: (node) => known(node, count(node.term)) },
    { label: "Applied", kind: "right", of: (node) => known(node, count(node.applied_index)) },
    { label: "Lag", kind: "right", of: (node) => known(node, count(node.lag)) },
    { label: "Fresh within", kind: "right", of: (node) => (node.staleness_ms === null ? "–" : span(node.staleness_ms)) },
    { label: "From leader", kind: "right", of: away },
    { label: "Streams", kind: "right", of: (node) => known(node, count(node.streams)) },
  ];
}

/** @type {(node: Member) => Cell} */
function state(node) {
  if (!answers(node)) return { text: "no answer", note: node.problem, tone: "bad" };
  if (node.service !== "serving") return { text: node.service ?? "", tone: "odd" };
  if (!node.healthy) return { text: "limited", note: node.problem, tone: "odd" };
  return "serves";
}

/** @type {(traffic: Cluster["traffic"], note: string | null) => void} */
function showTraffic({ sources, uncounted }, note) {
  /** @type {Column<Source>[]} */
  const columns = [
    { label: "Source", of: describeSource },
    { label: "Admitted", kind: "right", of: (it) => rate(it.admitted_per_second) },
    { label: "Refused", kind: "right", of: describeRefusals },
  ];
  fill(find("traffic"), columns, sources.slice(0, MAX_SOURCES), ({ environment, key, address }) => `${environment} ${key} ${address}`);
  find("no-traffic").hidden = sources.length > 0;
  const more = sources.length > MAX_SOURCES ? ["the command `meridian limit show` lists more"] : [];
  const notes = [...(note ? [note] : []), ...uncounted.map((fact) => `not counted: ${fact}`), ...more];
  writeWithCode(find("traffic-notes"), notes.map(sentence).join(" "));
  find("traffic-notes").hidden = notes.length === 0;
}

/** @type {(source: Source) => Cell} */
function describeSource({ environment, key, key_label, address, nodes }) {
  const name = key && `key ${key}${key_label ? ` (${key_label})` : ""}`;
  if (address) return { text: address, note: `${name ?? "without a valid key"}, on ${list(nodes)}` };
  return name ? { text: name, note: environment ?? "" } : { text: environment ?? "Without a valid key", note: "in total" };
}

/** @type {(source: Source) => Cell} */
function describeRefusals({ refused_per_second, refused_streams_per_second: streams, refused_light_per_second: light, limits }) {
  const notes = [light > 0 && `${rate(light)} light`, streams > 0 && `${rate(streams)} streams`, limits.length > 0 && `by ${list(limits)}`];
  return { text: rate(refused_per_second + streams), note: notes.filter(Boolean).join(", "), tone: light > 0 ? "bad" : undefined };
}
