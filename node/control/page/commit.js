// Sends each change once. If its answer is lost, the page settles the request id, so that the cluster either has made the
// change or never will. Only that id is stored, so nothing can send the change again.

import { showAlerts } from "./alerts.js";
import { ask } from "./api.js";
import { oneAtATime } from "./html.js";
import { owner, recall, remember } from "./storage.js";

/** @import {Session} from "./session.js" */
/** @import {Refusal} from "./types.js" */

/**
 * `what` begins a sentence, as in "Your change of checkout in live". `draft` names the unpublished changes that it ends.
 * @typedef {{what: string, draft?: {path: string, ids: string[]}}} Subject
 * @typedef {Subject & {request_id: string, time_ms: number}} Doubt
 * @typedef {{is_done: boolean, version: number | null}} Settled
 */

const DOUBTS = "doubts";

/** The cluster remembers a fixed number of requests, so after this time a missing one may have been made. */
const REMEMBERED_MS = 3_600_000;

/** The requests that `commit` still waits for.
 * @type {Set<string>} */
const underWay = new Set();

/** @type {() => Doubt[]} */
const doubts = () => recall(DOUBTS) ?? [];

/** @param {Doubt} doubt */
function forget(doubt) {
  const others = doubts().filter(({ request_id }) => request_id !== doubt.request_id);
  remember(DOUBTS, others);
}

/** A UUID without hyphens. `crypto.randomUUID` does not exist on plain HTTP. */
const requestId = () => Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @type {(doubt: Doubt) => Promise<Settled | null>} */
const settle = ({ request_id }) => ask("outcome", { body: JSON.stringify({ request_id }) }).catch(() => null);

/**
 * Rejects with `inDoubt` if the change may have been made, and the page then goes on asking. Any other error means that it was not.
 * @param {string} path
 * @param {(request_id: string) => string} bodyOf
 * @param {Subject} subject
 * @returns {Promise<{answer?: any, version?: number | null}>} Has only the version if the change was made and its answer was lost.
 */
export async function commit(path, bodyOf, subject) {
  const doubt = { ...subject, request_id: requestId(), time_ms: Date.now() };
  remember(DOUBTS, [...doubts(), doubt]);
  underWay.add(doubt.request_id);
  try {
    const answer = await ask(path, { body: bodyOf(doubt.request_id), principal: owner() });
    forget(doubt);
    return { answer };
  } catch (error) {
    const { status } = /** @type {Refusal} */ (error);
    const isRefused = status !== undefined && (status < 500 || status === 503);
    const settled = isRefused ? null : await settle(doubt);
    if (!isRefused && !settled) throw Object.assign(/** @type {Refusal} */ (error), { inDoubt: true });
    forget(doubt);
    if (settled?.is_done) return { version: settled.version };
    throw isRefused ? error : new Error("the connection failed, and the cluster confirms that the request has not arrived");
  } finally {
    underWay.delete(doubt.request_id);
    showDoubts();
  }
}

function showDoubts() {
  const open = doubts().filter(({ request_id }) => !underWay.has(request_id));
  showAlerts(
    "doubts",
    open.map(({ what }) => ({ text: `${what} may or may not have been made. The page is finding out, and never sends it again.` })),
  );
}

/** Returns a function that asks about the changes in doubt. Each result stays until the person dismisses it.
 * @param {Session} session */
export const settler = (session) =>
  oneAtATime(async () => {
    showDoubts();
    for (const doubt of doubts().filter(({ request_id }) => !underWay.has(request_id))) {
      const settled = await settle(doubt);
      if (!settled) return;
      forget(doubt);
      if (settled.is_done && doubt.draft) session.at(doubt.draft.path)?.dropPublished(doubt.draft.ids, doubt.time_ms, settled.version);
      showDoubts();
      const dismiss = () => showAlerts(doubt.request_id, []);
      showAlerts(doubt.request_id, [{ text: `${doubt.what} ${fate(doubt, settled)}.`, tone: "odd", dismiss }]);
    }
  });

/** @type {(doubt: Doubt, settled: Settled) => string} */
function fate({ time_ms }, { is_done, version }) {
  if (is_done) return version ? `was made, as version ${version}` : "was made";
  return Date.now() - time_ms < REMEMBERED_MS ? "was not made, and never will be" : "is too old to look up: check Activity";
}
