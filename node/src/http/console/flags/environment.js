// The environment in the page's address, and the queries about its objects.

import { ask } from "../api.js";

const address = new URLSearchParams(location.search);

export const project = address.get("project");
export const environment = address.get("environment");

/** The path of a route of this environment. */
export const route = (name) => `../${name}/${encodeURIComponent(project)}/${encodeURIComponent(environment)}`;

/** The newest version that this page has published. */
export const own = { version: 0 };

export const addressOf = (id) => `?${new URLSearchParams({ project, environment, ...(id && { id }) })}`;

/** Never answers from before the page's own change, which a follower may not have applied yet. */
export async function query(parameters) {
  const answer = await ask(`${route("objects")}?${new URLSearchParams(parameters)}`);
  const isBehind = !parameters.version && answer.release.version < own.version;
  return isBehind ? query({ ...parameters, version: own.version }) : answer;
}

/**
 * A value that an operator or a guard took away on purpose. Answers of older nodes have no `pins`.
 * @typedef {{id: string, version: number, time_ms: number, text: string}} Pin
 */

/**
 * @param {{pins?: Pin[]}} answer
 * @param {string} id
 * @returns {Pin[]}
 */
export const pinsOf = ({ pins = [] }, id) => pins.filter((pin) => pin.id === id);

/** Null if the version lacks the object, or is no longer kept. */
export async function objectAt(id, version) {
  try {
    return (await query({ id, version })).object;
  } catch (error) {
    if (error.status === 404) return null;
    throw error;
  }
}

/** Reads what this tab keeps about the environment across reloads. */
export const recall = (name) => JSON.parse(sessionStorage.getItem(`${name} ${project}/${environment}`));

export function remember(name, value) {
  const key = `${name} ${project}/${environment}`;
  try {
    sessionStorage.setItem(key, JSON.stringify(value));
  } catch {
    // The value exceeds the browser's quota, and a reload must not bring an older one back.
    sessionStorage.removeItem(key);
  }
}
