// Sends each change once. If its answer is lost, the page settles the request id, so that the cluster either has made the
// change or never will. Only that id is stored, so nothing can send the change again. A bar shows the change until then.

import { showAlerts } from "./alerts.js";
import { ask } from "./api.js";
import { oneAtATime } from "./html.js";
import { owner, recall, remember } from "./storage.js";
import { sentence } from "./words.js";

/** @import {Session} from "./session.js" */
/** @import {Refusal} from "./types.js" */

/**
 * `what` begins a sentence, as in "Your change of checkout in live". `draft` names the unpublished changes that it ends.
 * @typedef {{what: string, draft?: {path: string, ids: string[]}}} Subject
 * @typedef {Subject & {request_id: string, time_ms: number}} Doubt
 * @typedef {{is_done: boolean, version: number | null}} Settled
 */

/** What a dialog says while it waits. */
export const SENT = "Waiting for the cluster… Closing this dialog does not cancel what has been sent.";

const DOUBTS = "doubts";

/** The cluster remembers a fixed number of requests, so after this time a missing one may have been made. */
const REMEMBERED_MS = 3_600_000;

/** A healthy cluster answers sooner, so that no bar flashes at each change. */
const SLOW_MS = 700;

/** The requests that `commit` still waits for, and whether each is slow.
 * @type {Map<string, boolean>} */
const underWay = new Map();

/** The changes that have been sent, and whose outcome is not known. The window gets the event `doubts` when they change.
 * @type {() => Doubt[]} */
export const doubts = () => recall(DOUBTS) ?? [];

/** @param {Doubt[]} all */
function keep(all) {
  remember(DOUBTS, all);
  dispatchEvent(new Event("doubts"));
}

/** @type {(doubt: Doubt) => void} */
const forget = (doubt) => keep(doubts().filter(({ request_id }) => request_id !== doubt.request_id));

/** A UUID without hyphens. `crypto.randomUUID` does not exist on plain HTTP. */
const requestId = () => Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @type {(doubt: Doubt) => Promise<Settled | null>} */
const settle = ({ request_id }) => ask("outcome", { body: JSON.stringify({ request_id }) }).catch(() => null);

/**
 * Rejects with `inDoubt` if the change may have been made, and the page then goes on asking. Any other error means that it was not.
 * The caller's dialog shows the outcome. If the person has closed it by then, a bar does.
 * @param {string} path
 * @param {(request_id: string) => string} bodyOf
 * @param {Subject} subject
 * @returns {Promise<{answer?: any, version?: number | null}>} Has only the version if the change was made and its answer was lost.
 */
export async function commit(path, bodyOf, subject) {
  const doubt = { ...subject, request_id: requestId(), time_ms: Date.now() };
  const dialog = [...document.querySelectorAll("dialog")].at(-1);
  keep([...doubts(), doubt]);
  underWay.set(doubt.request_id, false);
  const slow = setTimeout(() => {
    underWay.set(doubt.request_id, true);
    showDoubts();
  }, SLOW_MS);
  try {
    const result = await send(path, bodyOf(doubt.request_id), doubt);
    if (!dialog?.open) showOutcome(doubt, fate(doubt, { is_done: true, version: result.version ?? null }));
    return result;
  } catch (error) {
    const { message, fact = message, inDoubt, status } = /** @type {Refusal} */ (error);
    // After a 401 the page shows nothing but the sign-in.
    if (!dialog?.open && !inDoubt && status !== 401) showOutcome(doubt, `was not made: ${fact}`);
    throw error;
  } finally {
    clearTimeout(slow);
    underWay.delete(doubt.request_id);
    showDoubts();
  }
}

/** @type {(path: string, body: string, doubt: Doubt) => ReturnType<typeof commit>} */
async function send(path, body, doubt) {
  try {
    const answer = await ask(path, { body, principal: owner() });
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
  }
}

function showDoubts() {
  const shown = doubts().filter(({ request_id }) => underWay.get(request_id) !== false);
  const alerts = shown.map(({ what, request_id }) => ({
    text: underWay.has(request_id)
      ? `${what} has been sent, and may still be made. The page is waiting for the answer.`
      : `${what} may or may not have been made. The page is finding out, and never sends it again.`,
  }));
  showAlerts("doubts", alerts);
}

/** It stays until the person dismisses it, because they may have looked away.
 * @type {(doubt: Doubt, outcome: string) => void} */
function showOutcome({ what, request_id }, outcome) {
  showAlerts(request_id, [{ text: sentence(`${what} ${outcome}`), tone: "odd", dismiss: () => showAlerts(request_id, []) }]);
}

/** Returns a function that asks about the changes in doubt.
 * @param {Session} session */
export const settler = (session) =>
  oneAtATime(async () => {
    showDoubts();
    for (const doubt of doubts().filter(({ request_id }) => !underWay.has(request_id))) {
      const settled = await settle(doubt);
      if (!settled) return;
      forget(doubt);
      if (settled.is_done && doubt.draft) session.at(doubt.draft.path)?.dropPublished(doubt.draft.ids, settled.version);
      showDoubts();
      showOutcome(doubt, fate(doubt, settled));
    }
  });

/** @type {(doubt: Doubt, settled: Settled) => string} */
function fate({ time_ms }, { is_done, version }) {
  // The cluster may only have queued it.
  if (is_done) return version ? `was made, as version ${version}` : "was accepted";
  return Date.now() - time_ms < REMEMBERED_MS ? "was not made, and never will be" : "is too old to look up: check Activity";
}
