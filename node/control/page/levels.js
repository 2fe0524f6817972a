// The service level view: error budgets and burn rates.

import { find } from "./html.js";
import { fill } from "./table.js";
import { list } from "./words.js";

/** @import {Column} from "./table.js" */
/** @import {Level, Levels} from "./types.js" */
/** @typedef {Level & {target: number}} Sum */

/** @type {Record<string, string>} */
const NAMES = {
  reads: "Reads answered",
  latency: "Reads in time",
  freshness: "Fresh",
  propagation: "Versions on time",
  reachability: "Reachable",
  changes: "Changes possible",
};

const TONES = { page: "bad", ticket: "odd" };

/** The level of each objective in all regions and projects.
 * @type {(answer: Levels) => Sum[]} */
export const sums = ({ objectives, levels }) =>
  objectives.flatMap(({ slo, target }) =>
    levels.filter((it) => it.slo === slo && !it.region && !it.project).map((it) => ({ ...it, target })),
  );

/** Renders `GET /slo`: the sum of all regions, and the places that burn their budget too fast.
 * @type {(answer: Levels) => void} */
export function showLevels(answer) {
  const burning = answer.levels.filter(({ project, burn_rates }) => !project && burn_rates["1h"] >= 1);
  /** @type {(row: Sum) => string} */
  const where = (row) => list(burning.flatMap(({ slo, region }) => (slo === row.slo && region ? region : [])));
  /** @type {(window: string) => Column<Sum>} */
  const burn = (window) => ({ label: `Burn, ${window}`, kind: "right", of: ({ burn_rates }) => `${burn_rates[window].toFixed(1)}×` });
  /** @type {Column<Sum>[]} */
  const columns = [
    { label: "Level", of: (row) => ({ text: NAMES[row.slo] ?? row.slo, note: where(row) && `burns in ${where(row)}` }) },
    {
      label: "Good",
      kind: "right",
      of: ({ good_ratio, target }) => ({ text: good_ratio === null ? "–" : percent(good_ratio, 3), note: `of ${percent(target, 3)}` }),
    },
    {
      label: "Budget left",
      kind: "right",
      of: ({ budget_left, alert }) => ({ text: percent(budget_left, 0), note: alert, tone: alert && TONES[alert] }),
    },
    burn("1h"),
    burn("6h"),
  ];
  fill(find("levels"), columns, sums(answer), ({ slo }) => slo);
}

/** Rounds down, so that only a perfect ratio shows as 100 %. The epsilon absorbs floating-point error.
 * @type {(ratio: number, digits: number) => string} */
function percent(ratio, digits) {
  return `${Math.floor(ratio * 10 ** (digits + 2) + 1e-6) / 10 ** digits} %`;
}
