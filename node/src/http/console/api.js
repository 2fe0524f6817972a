// Requests to the node. The operator's token stays in this tab and travels in a header, so other sites cannot use it.

const TOKEN = "operator-token";

/** The node gives up on a call earlier. */
const TIMEOUT_MS = 30_000;

/** The pauses before each repeat of a change. They cover an election. */
const PAUSES_MS = [250, 1_000];

/** The statuses with which the cluster refuses a change. */
const DECISIONS = [400, 404, 409];

export const token = () => sessionStorage.getItem(TOKEN);
export const keepToken = (secret) => sessionStorage.setItem(TOKEN, secret);
export const forgetToken = () => sessionStorage.removeItem(TOKEN);

/** A UUID without hyphens. `crypto.randomUUID` does not exist on plain HTTP. */
export function requestId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Sends a GET, or a POST of the JSON text `body`. An error has the node's `status`, `reason` and `findings`, if it answered. */
export async function ask(path, { body, secret = token() } = {}) {
  const headers = secret ? { authorization: `Bearer ${secret}` } : {};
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
