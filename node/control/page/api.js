// Requests to the node. A pasted token stays in this tab, and a sign-in's token in a cookie that scripts cannot read.
// The node takes either only with a header that other sites cannot send.

import { forgetToken, token } from "./storage.js";

/** @import {Refusal, Row} from "./types.js" */
/** @typedef {Record<string, string | number | null | undefined>} Parameters */

/** The node gives up on a call earlier. */
const TIMEOUT_MS = 30_000;

/** The most objects that the node lists at once. */
const PAGE_SIZE = 1_000;

const hasSession = () => /(^|; )meridian-signed-in=/.test(document.cookie);
export const isSignedIn = () => Boolean(token()) || hasSession();

/** The headers of every request. A pasted token wins over the session.
 * @type {(secret: string | null) => Record<string, string>} */
export const credentials = (secret) => ({ "meridian-console": "1", ...(secret ? { authorization: `Bearer ${secret}` } : {}) });

/** Leaves out the parameters without a value.
 * @type {(path: string, parameters?: Parameters) => string} */
export function withQuery(path, parameters = {}) {
  const given = Object.entries(parameters).flatMap(([name, value]) => (value ? [[name, String(value)]] : []));
  return given.length > 0 ? `${path}?${new URLSearchParams(given)}` : path;
}

/** Ends the sign-in of all tabs. Rejects if the cluster may still accept its token. */
export async function signOut() {
  forgetToken();
  if (!hasSession()) return;
  await ask("sign-out", { body: "{}", secret: null }).catch((/** @type {Refusal} */ error) => {
    if (error.status !== 401) throw new Error(`the cluster has not ended your session: ${error.message}`);
  });
}

/** Makes the page forget all that it shows, and ask for a sign-in.
 * @type {(refusal: Refusal) => boolean} */
export const reportSignedOut = (refusal) => dispatchEvent(new CustomEvent("signed-out", { detail: refusal }));

/**
 * Sends a GET, or a POST of the JSON text `body`. An error has the node's `status` and the fields of its refusal, if it answered.
 * @param {string} path
 * @param {{body?: string, secret?: string | null, principal?: string}} [options] `secret` replaces the tab's token.
 * @returns {Promise<any>}
 */
export async function ask(path, { body, secret, principal } = {}) {
  const headers = { ...credentials(secret === undefined ? token() : secret), ...(principal ? { "meridian-principal": principal } : {}) };
  let response, json;
  try {
    response = await fetch(path, { method: body ? "POST" : "GET", headers, body, signal: AbortSignal.timeout(TIMEOUT_MS) });
    json = await response.json();
  } catch {
    throw new Error("the node does not answer");
  }
  if (response.ok) return json;
  const refusal = Object.assign(new Error(json.error), json, { status: response.status });
  if (response.status === 401 && secret === undefined) reportSignedOut(refusal);
  throw refusal;
}

/** All objects that the parameters select. They should name a version, so that the pages fit together.
 * @type {(route: string, parameters: Parameters) => Promise<Row[]>} */
export async function allObjects(route, parameters) {
  /** @type {Row[]} */
  const rows = [];
  for (;;) {
    const { objects, more } = await ask(withQuery(route, { ...parameters, limit: PAGE_SIZE, offset: rows.length }));
    rows.push(...objects);
    if (!more) return rows;
  }
}
