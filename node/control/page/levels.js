// The service level view: error budgets and burn rates.
// @ts-nocheck

import { fill, find } from "./dom.js";
import { list } from "./words.js";

const NAMES = {
  reads: "Reads answered",
  latency: "Reads in time",
  freshness: "Fresh",
  propagation: "Versions on time",
  reachability: "Reachable",
  changes: "Changes possible",
};

const TONES = { page: "bad", ticket: "odd" };

/** Renders `GET /slo`: the sum of all regions, and the places that burn their budget too fast. */
export function showLevels({ objectives, levels }) {
  const inAll = ({ slo, target }) => ({ target, ...levels.find((level) => level.slo === slo && !level.region && !level.project) });
  const burns = ({ slo }) => (level) => level.slo === slo && level.region && !level.project && level.burn_rates["1h"] >= 1;
  const where = (row) => list(levels.filter(burns(row)).map(({ region }) => region));
  const burn = (window) => ({
    label: `Burn, ${window}`,
    kind: "right",
    of: ({ burn_rates }) => `${burn_rates[window].toFixed(1)}×`,
  });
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
      of: ({ budget_left, alert }) => ({ text: percent(budget_left, 0), note: alert, tone: TONES[alert] }),
    },
    burn("1h"),
    burn("6h"),
  ];
  fill(find("levels"), columns, objectives.map(inAll), ({ slo }) => slo);
}

/** Rounds down, so that only a perfect ratio shows as 100 %. The epsilon absorbs floating-point error. */
function percent(ratio, digits) {
  return `${Math.floor(ratio * 10 ** (digits + 2) + 1e-6) / 10 ** digits} %`;
}
