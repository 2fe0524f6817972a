// The headline of the cluster. It says "all is well" only if the page knows that. Nothing here needs a browser.

import { list, several } from "./words.js";

/** @import {Cluster, Diagnosis, Level, Member, Rollout} from "./types.js" */

/** A node that does not answer has no service.
 * @type {(node: Member) => boolean} */
export const answers = ({ service }) => service !== null;

/** @type {(diagnosis: Diagnosis) => boolean} */
export const isPressing = ({ severity }) => severity === "needs_human";

/** @type {(nodes: Member[]) => string} */
const regionsOf = (nodes) => list([...new Set(nodes.map(({ region }) => region))]);

/** @type {(diagnosis: Diagnosis, nodes: Member[]) => Member[]} */
const affected = (diagnosis, nodes) => nodes.filter(({ id }) => diagnosis.nodes?.includes(id));

/** @type {(what: string, regions: string) => string} */
const located = (what, regions) => (regions ? `${what} in ${regions}` : what);

/** The subject of a diagnosis, with the regions that have the problem.
 * @type {(diagnosis: Diagnosis, nodes: Member[]) => string} */
export const locatedSubject = (diagnosis, nodes) => located(diagnosis.subject, regionsOf(affected(diagnosis, nodes)));

/** @param {Member[]} nodes */
export function voters(nodes) {
  const all = nodes.filter(({ role }) => role === "voter");
  const silent = all.filter((node) => !answers(node));
  const current = all.filter(({ healthy }) => healthy).length;
  return { all: all.length, current, silent, isLost: all.length > 0 && 2 * silent.length >= all.length };
}

/** Describes the leader, or why there is none.
 * @type {(status: {nodes: Member[]}) => {leader?: Member, text: string}} */
export function leadership({ nodes }) {
  if (nodes.length === 0) return { text: "This node is not in a cluster yet" };
  const { isLost, silent } = voters(nodes);
  if (isLost) return { text: `This node does not reach ${regionsOf(silent)}: it serves reads, and a change needs a majority` };
  const leader = nodes.find((node) => node.is_leader);
  return { leader, text: leader ? `${leader.region} leads` : "No leader: reads continue, nothing can be published" };
}

/**
 * Names the regions that are in trouble, and the leader only if there are none.
 * @param {Cluster} cluster
 * @param {Rollout[]} [rollouts] The running ones. Absent until the node has sent them.
 * @param {Level[]} [levels] The sums that the page shows.
 * @returns {{text: string, tone?: string}}
 */
export function verdict({ status: { nodes }, diagnoses, freshness }, rollouts, levels = []) {
  const { leader, text } = leadership({ nodes });
  if (!leader) return { text, tone: "bad" };
  const problems = diagnoses.filter(isPressing);
  const troubled = problems.flatMap((problem) => affected(problem, nodes));
  const limited = nodes.filter((node) => !node.healthy && !troubled.includes(node));
  const held = rollouts?.filter(({ hold }) => hold) ?? [];
  const rejected = diagnoses.filter(({ subject }) => subject === "rejections");
  const heldIn = new Set(held.flatMap((rollout) => currentRegions(rollout, nodes)));
  const alerting = levels.filter(({ alert }) => alert);
  const parts = [
    problems.length > 0 && located(several(problems.length, "problem"), regionsOf(troubled)),
    held.length > 0 && located(`${several(held.length, "rollout")} held`, list([...heldIn])),
    rejected.length > 0 && `${several(rejected.length, "version")} rejected by clients`,
    limited.length > 0 && located(`${several(limited.length, "node")} limited`, regionsOf(limited)),
  ].filter(Boolean);
  if (parts.length > 0) return { text: parts.join(", "), tone: problems.length > 0 ? "bad" : "odd" };
  if (freshness.stale) return { text: "This node is out of date", tone: "bad" };
  if (alerting.length > 0) {
    const tone = alerting.some(({ alert }) => alert === "page") ? "bad" : "odd";
    return { text: `${text}, ${several(alerting.length, "service level is", "service levels are")} at risk`, tone };
  }
  return { text: rollouts ? `${text}, all is well` : text };
}

/** The last stage has the regions that no other names.
 * @type {(rollout: Rollout, nodes: Member[]) => string[]} */
function currentRegions({ stage, stages }, nodes) {
  if (stage < stages.length) return stages[stage - 1].regions;
  return nodes.map(({ region }) => region).filter((region) => !stages.some(({ regions }) => regions.includes(region)));
}
