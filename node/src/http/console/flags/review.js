// The review dialog: resolves conflicts, shows a dry run, publishes, and undoes.

import { ask, commit, isSignedIn, requestId } from "../api.js";
import { announce, find, make, write } from "../dom.js";
import { signIn } from "../sign-in.js";
import { person, sentence } from "../words.js";
import { firstConflict, flips } from "./compare.js";
import { draft, setChange } from "./draft.js";
import { environment, own, project, query, recall, remember, route } from "./environment.js";
import { load } from "./list.js";
import { buttons, conflict, dryRun, refusal, switchesUnchecked, timing } from "./report.js";
import { requestBody } from "./text.js";

const [dialog, now, reason] = ["review", "now", "reason"].map(find);

/**
 * What the dialog is about: the `changes`, the version `base` that they were checked against, and the `overrides` of refusals.
 * An undo also has the version that it `undoes`, and whether that `isStaged`.
 */
let plan = null;

/** The request whose outcome is not known yet. The page sends no other until it is. */
let sent = recall("sent");

/** Counts checks, because an earlier one may be answered later. */
let checks = 0;

const isSwitch = (change) => "enabled" in change;

/** Asks again for the outcome of a request from before a reload. */
export function resumeInDoubt() {
  if (sent) open(sent.plan);
}

function open(next) {
  plan = sent?.plan ?? { overrides: {}, ...next };
  write(find("review-title"), `${plan.undoes ? `Undo version ${plan.undoes} of` : "Check your changes to"} ${project}/${environment}`);
  if (plan.undoes) reason.value = `undo version ${plan.undoes}`;
  now.checked = Boolean(plan.isUrgent);
  find("now-field").hidden = !now.checked;
  find("object").close();
  dialog.showModal();
  show([make("p", {}, "Checking…")]);
  if (sent) send(true);
  else check();
}

function show(content, { hasForm = false, mayPublish = false } = {}) {
  find("report").replaceChildren(...content);
  find("decision").hidden = !hasForm;
  find("publish").disabled = !mayPublish;
  if (!dialog.contains(document.activeElement) || !document.activeElement.checkVisibility()) find("review-title").focus();
}

function body(text, fields) {
  const reasons = { message: text, now_reason: now.checked ? text : "", reason: reason.required ? text : "" };
  return requestBody(plan.changes, { based_on_version: plan.base, ...reasons, ...plan.overrides, ...fields });
}

/** Each change has a version of its own and a request has one, so the page first compares each object with the newest. */
async function check() {
  const turn = ++checks;
  find("publish").disabled = true;
  reason.required = now.checked || Object.keys(plan.overrides).length > 0;
  try {
    const newest = await query({ limit: 1 });
    const base = newest.release.version;
    const found = await firstConflict(plan.changes, base);
    if (turn !== checks) return;
    plan.base = base;
    if (found) return showConflict(found, newest);
    const flipped = await flips(plan.changes, base);
    if (turn !== checks) return;
    const answer = await ask(`${route("objects")}?dry_run`, { body: body("dry run") });
    if (turn !== checks) return;
    if (!answer.release) return finish(answer);
    if (answer.blocks_for_ms > 0) find("now-field").hidden = false;
    show(dryRun(answer, flipped), { hasForm: true, mayPublish: true });
    announce(`Checked. ${timing(answer)}`);
  } catch (error) {
    if (turn !== checks) return;
    if (!(error.status >= 500 && plan.changes.every(isSwitch))) return showRefusal(error);
    // Other readers can fill the queue of dry runs, and must not keep a kill switch out.
    plan.base ??= Math.min(...plan.changes.map(({ version }) => version));
    find("now-field").hidden = false;
    const text = `The check is not possible now: ${error.message}. You can publish your switches without it.`;
    show([refusal(text), switchesUnchecked(plan.changes), buttons(["Check again", check])], { hasForm: true, mayPublish: true });
  }
}

/**
 * @param {import("./compare.js").Conflict} found
 * @param {import("./report.js").Newest} newest
 */
function showConflict(found, newest) {
  const { change, onTop } = found;
  const resolve = (kept) => () => {
    plan.changes = plan.changes.map((other) => (other === change ? kept : other)).filter(Boolean);
    if (!plan.undoes) setChange(change.id, kept);
    load();
    if (plan.changes.length > 0) check();
    else conclude("Their change stays. Nothing was published.");
  };
  const ways = buttons(["Take theirs", resolve(null)], ["Put mine on top", resolve(onTop)]);
  show(conflict(found, newest, ways));
}

/** The node's messages name options of commands, so the page words the common refusals itself. */
function showRefusal({ message, reason: cause, findings, status }) {
  const override = (fields) => () => {
    Object.assign(plan.overrides, fields);
    check();
  };
  let [text, ways] = [sentence(message), [["Check again", check]]];
  if (cause === "rollout-running") {
    text = `${sentence(message.replace(/: (wait with|switch it|take it back) .*$/s, ""))} Wait until it is done, or ${now.checked ? "only flip its switch" : "choose “All regions now”"}.`;
    find("now-field").hidden = false;
  } else if (cause === "reverted-before") {
    [text, ways] = ["The same change was rolled out before, and taken back.", [["Go on anyway", override({ again: true })]]];
  } else if (cause === "unaccepted-change") {
    const accept = [...(plan.overrides.accept ?? []), ...findings.map(({ rule }) => rule.split("/").at(-1))];
    [text, ways] = ["This change looks like a mistake:", [["Go on anyway", override({ accept })]]];
  } else if (cause === "invalid-document") {
    [text, ways] = ["Applications could not use this. Close this window, and correct your edit:", []];
  } else if (status === 401 || status === 403) {
    ways = [["Use another token", async () => (await becomePublisher()) && check()]];
  }
  if (plan.isStaged && status === 409) ways.unshift([`Abort the rollout of version ${plan.undoes}`, abort]);
  show([refusal(`Nothing was published. ${text}`, findings), buttons(...ways)], { hasForm: !find("now-field").hidden });
}

async function becomePublisher() {
  return (await signIn("Sign in to publish")) && dispatchEvent(new Event("signed-in"));
}

/** Undoes an edit that is still on its way, which no change of objects can do. */
function abort() {
  const fields = { action: "abort", version: plan.undoes, reason: reason.value || "undo", request_id: requestId() };
  setSent({ plan, route: "rollout", body: JSON.stringify(fields) });
  send(false);
}

function setSent(request) {
  remember("sent", (sent = request));
}

async function send(isRepeat) {
  const request = sent;
  show([make("p", {}, "Publishing…")]);
  const { answer, error } = await commit(route(request.route), request.body, isRepeat).then((answer) => ({ answer }), (error) => ({ error }));
  if (request !== sent) return;
  if (error && !dialog.open) dialog.showModal();
  if (error?.inDoubt) {
    const again = async () => (![401, 403].includes(error.status) || (await becomePublisher())) && send(true);
    const text = `${sentence(error.message)} Your change may have been published. Asking again is safe: it is never published twice.`;
    return show([refusal(text), buttons(["Ask again", again])]);
  }
  setSent(null);
  if (error) return error.reason === "object-conflict" ? check() : showRefusal(error);
  if (request.route === "objects") return finish(answer);
  own.version = answer.rollout.newest_version + 1;
  conclude(`The rollout of version ${plan.undoes} is aborted. All regions get what they had before it.`);
}

function finish(answer) {
  const { release, newest_version, changed, blocks_for_ms } = answer;
  // The person may have changed an object again while the answer was on its way.
  for (const change of plan.changes) if (JSON.stringify(draft.get(change.id)) === JSON.stringify(change)) setChange(change.id, null);
  if (!release) return conclude("All of this is so already. Nothing was published.");
  own.version = newest_version;
  const opposite = ({ id, enabled }) => ({ id, version: newest_version, ...(enabled === undefined ? { as_in_version: plan.base } : { enabled: !enabled }) });
  const changes = plan.changes.filter(({ id }) => changed.some((other) => other.id === id)).map(opposite);
  const isStaged = blocks_for_ms > 0;
  const undo = { changes, undoes: release.version, isStaged, isUrgent: now.checked || (isStaged && changes.every(isSwitch)) };
  // The opposite of a switch that differed by region would reach regions that never had it.
  const canUndo = changes.length > 0 && !plan.changes.some(({ differs }) => differs);
  conclude(`Version ${release.version} is published by ${person(release.author)}. ${timing(answer)}`, canUndo && undo);
}

function conclude(text, undo) {
  dialog.close();
  reason.value = "";
  write(find("published-text"), text);
  Object.assign(find("undo"), { hidden: !undo, onclick: () => open(undo) });
  find("published").hidden = false;
  find("published").focus();
  announce(text);
  load();
}

for (const id of ["check", "object-check"]) find(id).addEventListener("click", () => open({ changes: [...draft.values()] }));
now.addEventListener("change", check);
find("review-close").addEventListener("click", () => dialog.close());
dialog.addEventListener("close", () => {
  if (plan.undoes) reason.value = "";
});
find("decision").addEventListener("submit", async (event) => {
  event.preventDefault();
  if (!isSignedIn() && !(await becomePublisher())) return;
  setSent({ plan, route: "objects", body: body(reason.value.trim(), { request_id: requestId() }) });
  send(false);
});
