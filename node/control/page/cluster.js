// The cluster view: summary, figures, problems, nodes and traffic.
// @ts-nocheck

import { each, fill, find, make, withCode, write, writeWithCode } from "./dom.js";
import { drawRing } from "./ring.js";
import { answers, isPressing, leadership, locatedSubject, voters } from "./verdict.js";
import { count, list, rate, sentence, several, span } from "./words.js";

const MAX_SOURCES = 12;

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

function showFacts(status, leader) {
  const { all, current } = voters(status.nodes);
  const staleness = status.nodes.map(({ staleness_ms }) => staleness_ms);
  const facts = [
    ["Term", leader ? count(leader.term) : "–"],
    ["Current voters", `${current} of ${all}`],
    ["Fresh within", staleness.length > 0 && !staleness.includes(null) ? span(Math.max(...staleness)) : "unknown"],
    ["Streams", count(status.nodes.reduce((sum, { streams }) => sum + streams, 0))],
  ];
  const fact = () => make("div", {}, make("dt"), make("dd"));
  each(find("facts"), facts, ([name]) => name, fact, (element, [name, value]) => {
    write(element.firstElementChild, name);
    write(element.lastElementChild, value);
  });
}

/** Leaves out what the page says elsewhere: a hold or a pause has its card, and the table has the silent nodes of a lost quorum. */
function showProblems({ nodes }, all) {
  const repeated = voters(nodes).isLost ? ["rollouts", "pauses", "leader", "members"] : ["rollouts", "pauses"];
  const diagnoses = all.filter(({ subject }) => !repeated.includes(subject)).map((it) => ({ ...it, subject: locatedSubject(it, nodes) }));
  const warnings = diagnoses.filter((it) => !isPressing(it));
  showDiagnoses(find("problems"), diagnoses.filter(isPressing));
  showDiagnoses(find("warnings"), warnings);
  find("warnings-fold").hidden = warnings.length === 0;
  write(find("warnings-count"), several(warnings.length, "warning"));
}

function showDiagnoses(ul, diagnoses) {
  const item = () => make("li", {}, make("b"), make("span"), make("small"));
  each(ul, diagnoses, ({ subject }, index) => `${subject} ${index}`, item, (element, { subject, seen, advice, runbook }) => {
    write(element.firstChild, subject);
    const link = runbook ? [" ", make("a", { href: `../runbooks/${runbook.split("/").at(-1)}` }, "Runbook")] : [];
    [withCode(seen), [...withCode(sentence(advice)), ...link]].forEach((parts, index) => {
      const [old, now] = [element.children[index + 1], make("span", {}, ...parts)];
      // An unchanged link keeps the focus.
      if (old.textContent !== now.textContent) old.replaceChildren(now);
    });
  });
  ul.hidden = diagnoses.length === 0;
}

function columns(leader) {
  const known = (node, value) => (answers(node) ? value : "–");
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

function state(node) {
  if (!answers(node)) return { text: "no answer", note: node.problem, tone: "bad" };
  if (node.service !== "serving") return { text: node.service, tone: "odd" };
  if (!node.healthy) return { text: "limited", note: node.problem, tone: "odd" };
  return "serves";
}

function showTraffic({ sources, uncounted }, note) {
  const columns = [
    { label: "Source", of: describeSource },
    { label: "Admitted", kind: "right", of: (it) => rate(it.admitted_per_second) },
    { label: "Refused", kind: "right", of: describeRefusals },
  ];
  const keyOf = ({ environment, key, address }) => `${environment} ${key} ${address}`;
  fill(find("traffic"), columns, sources.slice(0, MAX_SOURCES), keyOf);
  find("no-traffic").hidden = sources.length > 0;
  const more = sources.length > MAX_SOURCES ? ["the command `meridian limit show` lists more"] : [];
  const notes = [...(note ? [note] : []), ...uncounted.map((fact) => `not counted: ${fact}`), ...more];
  writeWithCode(find("traffic-notes"), notes.map(sentence).join(" "));
  find("traffic-notes").hidden = notes.length === 0;
}

function describeSource({ environment, key, key_label, address, nodes }) {
  const name = key && `key ${key}${key_label ? ` (${key_label})` : ""}`;
  if (address) return { text: address, note: `${name ?? "without a valid key"}, on ${list(nodes)}` };
  return key ? { text: name, note: environment } : { text: environment ?? "Without a valid key", note: "in total" };
}

function describeRefusals({ refused_per_second, refused_streams_per_second: streams, refused_light_per_second: light, limits }) {
  const notes = [light > 0 && `${rate(light)} light`, streams > 0 && `${rate(streams)} streams`, limits.length > 0 && `by ${list(limits)}`];
  return { text: rate(refused_per_second + streams), note: notes.filter(Boolean).join(", "), tone: light > 0 ? "bad" : undefined };
}
