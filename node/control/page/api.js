// Requests to the node. A pasted token stays in this tab, and a sign-in's token in a cookie that scripts cannot read.
// The node takes either only with a header that other sites cannot send.
// @ts-nocheck

const TOKEN = "operator-token";

/** The node gives up on a call earlier. */
const TIMEOUT_MS = 30_000;

/** The pauses before each repeat of a change. They cover an election. */
const PAUSES_MS = [250, 1_000];

/** The statuses with which the cluster refuses a change. */
const DECISIONS = [400, 404, 409];

/** The most objects that the node lists at once. */
const PAGE_SIZE = 1_000;

export const token = () => sessionStorage.getItem(TOKEN);
export const keepToken = (secret) => sessionStorage.setItem(TOKEN, secret);
export const forgetToken = () => sessionStorage.removeItem(TOKEN);

const hasSession = () => /(^|; )meridian-signed-in=/.test(document.cookie);
export const isSignedIn = () => Boolean(token()) || hasSession();

/**
 * The headers of every request.
 * @param {string | null} secret A pasted token, which wins over the session.
 * @returns {Record<string, string>}
 */
export const credentials = (secret) => ({ "meridian-console": "1", ...(secret ? { authorization: `Bearer ${secret}` } : {}) });

/**
 * Forgets the pasted token, and ends the session of all tabs.
 * @returns {Promise<void>} Rejects if the cluster may still accept the session's token.
 */
export async function signOut() {
  forgetToken();
  if (!hasSession()) return;
  await ask("sign-out", { body: "{}" }).catch((error) => {
    if (error.status !== 401) throw new Error(`the cluster has not ended your session: ${error.message}`);
  });
}

/** A UUID without hyphens. `crypto.randomUUID` does not exist on plain HTTP. */
export function requestId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * Sends a GET, or a POST of the JSON text `body`. An error has the node's `status` and the fields of its refusal, if it answered.
 * @param {string} path
 * @param {{body?: string, secret?: string | null}} [options]
 */
export async function ask(path, { body, secret = token() } = {}) {
  const headers = credentials(secret);
  let response, json;
  try {
    response = await fetch(path, { method: body ? "POST" : "GET", headers, body, signal: AbortSignal.timeout(TIMEOUT_MS) });
    json = await response.json();
  } catch {
    throw new Error("the node does not answer");
  }
  if (response.ok) return json;
  throw Object.assign(new Error(json.error), json, { status: response.status });
}

/**
 * All objects of a version whose switch is on, or all whose switch is off.
 * @param {string} route
 * @param {number} version
 * @param {boolean} enabled
 * @returns {Promise<import("./flags/types.js").Row[]>}
 */
export async function objectsBySwitch(route, version, enabled) {
  const rows = [];
  for (;;) {
    const { objects, more } = await ask(`${route}?${new URLSearchParams({ version, enabled, limit: PAGE_SIZE, offset: rows.length })}`);
    rows.push(...objects);
    if (!more) return rows;
  }
}

/**
 * Sends a change whose `body` has a request id, and repeats it if the answer is lost. An error with `inDoubt` means that
 * the change may have been made. Only a decision of the cluster ends the doubt.
 */
export async function commit(path, body, inDoubt = false) {
  for (let attempt = 0; ; attempt += 1) {
    try {
      return await ask(path, { body });
    } catch (error) {
      if (DECISIONS.includes(error.status)) throw error;
      const isLost = !error.status || (error.status >= 500 && error.status !== 503);
      inDoubt ||= isLost;
      if (!isLost || attempt === PAUSES_MS.length) throw Object.assign(error, { inDoubt });
    }
    await new Promise((resolve) => setTimeout(resolve, PAUSES_MS[attempt]));
  }
}
