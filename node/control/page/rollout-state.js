// Where a rollout is, in the words that all places use. Nothing here needs a browser.

import { duration, list, person, sentence } from "./words.js";

/** @import {Rollout, Stage} from "./types.js" */

/** @type {(rollout: Rollout | null) => boolean} */
export const isRunning = (rollout) => rollout?.state === "baking" || rollout?.state === "paused";

/** @type {(stage: Stage) => string} */
export const regions = (stage) => list(stage.regions) || "all other regions";

/** Whether all nodes of a stage have answered that they serve its target version.
 * @type {(stage: Stage) => boolean} */
export const hasTarget = ({ nodes, serves, target }) => nodes === 0 || serves === target;

/** The stage of a region, from 1.
 * @type {(rollout: Rollout, region: string) => number} */
export const stageOf = ({ stages }, region) => stages.findIndex(({ regions }) => regions.includes(region)) + 1 || stages.length;

/** When a later stage begins. The stage after the last one is the end.
 * @type {(rollout: Rollout, later: number) => string} */
export function begins({ state, hold, confirm, stage, stages, baked_ms, stands_still }, later) {
  const left_ms = stages.slice(stage - 1, later - 1).reduce((sum, { bake_ms }) => sum + bake_ms, 0) - baked_ms;
  if (stands_still) return "not begun";
  if (confirm) return "when an operator advances";
  if (state === "paused") return `${duration(left_ms)} after the pause`;
  if (hold) return left_ms > 0 ? `in ${duration(left_ms)} at the earliest` : "when the hold ends";
  return `in ${duration(left_ms)}`;
}

/**
 * The state of a running or ended rollout, as a cell of a table.
 * @param {Rollout} rollout
 * @returns {{text: string, note?: string, tone?: string, why?: string}} `why` explains a wait, and stands once on a page.
 */
export function summary(rollout) {
  const { state, stage, stages, version, hold, reason, operator, confirm, baked_ms, bake_ms, dry_run, stands_still } = rollout;
  const place = `stage ${stage} of ${stages.length}`;
  const cause = [state === "reverted" ? "" : person(operator), reason].filter(Boolean).join(": ");
  if (state === "done") return { text: "done", note: dry_run };
  if (!isRunning(rollout)) return { text: `${version} ${state} in ${place}`, note: cause, tone: "bad" };
  if (stands_still)
    return { text: `stands still in ${place}`, why: "Without a leader no stage ends, and no guard can roll it back.", tone: "bad" };
  if (state === "paused") return { text: `paused in ${place}`, why: `Paused by ${cause}`, tone: "odd" };
  // The stage's result has the reason without the commands for which a page has buttons.
  if (hold) return { text: `held in ${place}`, why: sentence(stages[stage - 1].result.replace(/^held: /, "")), tone: "odd" };
  if (confirm && baked_ms >= bake_ms) return { text: `waits in ${place}`, why: "An operator has to advance it.", tone: "odd" };
  return { text: place, note: `done ${begins(rollout, stages.length + 1)}` };
}

/**
 * How far the newest state of an object has come. Empty unless a running rollout carries it.
 * @param {Rollout | null} rollout
 * @param {string} id
 */
export function underWay(rollout, id) {
  if (!rollout) return "";
  const { stage, stages, carries = [], carries_total = 0 } = rollout;
  const isCarried = carries.includes(id);
  if (!isCarried && carries.length === carries_total) return "";
  const begun = stages.slice(0, stage);
  const targets = stage < stages.length ? list(begun.flatMap(({ regions }) => regions)) : "all regions";
  const served = stage < stages.length ? `${isCarried ? "So far" : "Perhaps"} only in ${targets}` : "In all regions";
  const where = begun.every(hasTarget) ? served : `On its way to ${targets}`;
  return `${where}, ${summary(rollout).text}`;
}
