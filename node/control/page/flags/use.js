// Whether applications still use the flags of an environment. The verdicts are those of `meridian flag unused`, from all nodes.

import { allObjects, ask, withQuery } from "../api.js";
import { h, since } from "../html.js";

/** @import {Parameters} from "../api.js" */
/** @import {Listing} from "../types.js" */
/** @import {Environment} from "./environment.js" */

/** @typedef {{id: string, verdict: string, why: string, last_used_ms: number | null}} Use */

/** The command's default. */
const PERIOD_MS = 30 * 86_400_000;

export const VERDICTS = [
  { value: "not_seen", label: "Not seen in 30 days" },
  { value: "maybe_in_pages", label: "Maybe in pages" },
  { value: "no_evidence", label: "No evidence" },
  { value: "used", label: "Used in 30 days" },
];

/** @type {(environment: Environment) => Promise<Map<string, Use>>} */
export async function usesIn(environment) {
  /** @type {Use[]} */
  const all = [];
  for (;;) {
    const { flags, more } = await ask(withQuery(environment.route("console/use"), { period_ms: PERIOD_MS, after: all.at(-1)?.id }));
    all.push(...flags);
    if (!more) return new Map(all.map((use) => [use.id, use]));
  }
}

/** Like `Environment.list`, with only the objects that `keep` chooses. The node cannot filter by use.
 * @type {(environment: Environment, parameters: Parameters & {limit: number}, keep: (id: string) => boolean) => Promise<Listing>} */
export async function listOnly(environment, parameters, keep) {
  const page = await environment.list(parameters);
  const all = page.more ? await allObjects(environment.route("objects"), { ...parameters, version: page.release?.version }) : page.objects;
  const kept = all.filter(({ id }) => keep(id));
  return { ...page, objects: kept.slice(0, parameters.limit), total: kept.length, more: kept.length > parameters.limit };
}

/** @param {Use} use */
export function useNote({ verdict, why, last_used_ms }) {
  if (verdict === "used" && last_used_ms) return since(last_used_ms);
  return h("span", { title: why }, VERDICTS.find(({ value }) => value === verdict)?.label);
}
