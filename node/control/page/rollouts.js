// The running rollouts of all projects, and the dialog in which an operator changes one.

import { commit, objectsBySwitch, requestId } from "./api.js";
import { each, find, make, mark, withCode, write, writeWithCode } from "./dom.js";
import { count, duration, list, person, sentence, several, stoppedBy } from "./words.js";

/** A slow node must not hold up an abort for longer. */
const CHECK_TIMEOUT_MS = 10_000;

const ACTIONS = {
  pause: { label: "Pause", effect: () => "No further region gets it until you resume. The guards can still revert it." },
  resume: { label: "Resume", effect: ({ stage }) => `Stage ${stage} bakes on from where it stopped.` },
  advance: {
    label: "Advance",
    effect: ({ stage, stages }) =>
      stages[stage] ? `It goes to ${regions(stages[stage])} now, whatever the guards see.` : "The rollout ends now, and the guards stop watching.",
  },
  abort: { label: "Abort", effect: ({ from_version }) => `All regions get the document of version ${from_version} at once, as a new version.` },
};

export const isRunning = (rollout) => ["baking", "paused"].includes(rollout?.state);

const regions = (stage) => list(stage.regions) || "all other regions";

/** The stage of a region, from 1. */
export const stageOf = ({ stages }, region) => stages.findIndex(({ regions }) => regions.includes(region)) + 1 || stages.length;

/** When a later stage begins. The stage after the last one is the end. */
export function begins({ state, hold, confirm, stage, stages, baked_ms }, later) {
  const left_ms = stages.slice(stage - 1, later - 1).reduce((sum, { bake_ms }) => sum + bake_ms, 0) - baked_ms;
  if (confirm) return "when an operator advances";
  if (state === "paused") return `${duration(left_ms)} after the pause`;
  if (hold) return left_ms > 0 ? `in ${duration(left_ms)} at the earliest` : "when the hold ends";
  return `in ${duration(left_ms)}`;
}

/** The state of a running or ended rollout, as a cell of a table. */
export function summary(rollout) {
  const { state, stage, stages, version, hold, reason, operator, confirm, baked_ms, bake_ms, dry_run } = rollout;
  const place = `stage ${stage} of ${stages.length}`;
  const why = [state === "reverted" ? "" : operator, reason].filter(Boolean).join(": ");
  if (state === "done") return { text: "done", note: dry_run };
  if (!isRunning(rollout)) return { text: `${version} ${state} in ${place}`, note: why, tone: "bad" };
  if (state === "paused") return { text: `paused in ${place}`, note: why, tone: "odd" };
  if (hold) return { text: `held in ${place}`, note: hold, tone: "odd" };
  if (confirm && baked_ms >= bake_ms) return { text: `waits in ${place}`, note: "an operator has to advance it", tone: "odd" };
  return { text: place, note: `done ${begins(rollout, stages.length + 1)}` };
}

export function showRollouts(running) {
  const hadFocus = find("rollouts").contains(document.activeElement);
  const create = () => find("rollout-card").content.firstElementChild.cloneNode(true);
  const keyOf = ({ project, environment }) => `${project}/${environment}`;
  each(find("rollouts"), running, keyOf, create, (card, { rollout, may_publish }) => showCard(card, rollout, may_publish));
  find("rollouts-panel").hidden = running.length === 0;
  find("become-publisher").hidden = running.every(({ may_publish }) => may_publish);
  if (hadFocus && document.activeElement === document.body) find("main").focus();
}

function showCard(card, rollout, mayPublish) {
  const { project, environment, version, newest_version, message, author, policy, state, stage, stages, dry_run } = rollout;
  const part = (selector) => card.querySelector(selector);
  const { text, note, tone } = summary(rollout);
  const switched = newest_version === version ? "" : ` (now ${newest_version})`;
  write(part("h3"), `${project}/${environment}, version ${version}${switched}: ${text}`);
  write(part(".about"), `${message && `“${message}” `}by ${person(author)}, policy ${policy}`);
  writeWithCode(part(".why"), tone ? `${state === "paused" ? "Paused by" : "It waits:"} ${note}` : "");
  write(part(".watched"), dry_run && sentence(dry_run));
  write(part(".next"), `Next: ${stages[stage] ? regions(stages[stage]) : "the end"}, ${begins(rollout, stage + 1)}.`);
  mark(card, "tone", tone);

  const item = () => make("li", {}, make("b"), make("progress", { "aria-hidden": "true" }), make("span"), make("small"), make("small"));
  each(part("ol"), stages.map((_, index) => index + 1), String, item, (item, number) => showStage(item, rollout, number));

  // Pause and Resume are one button, so that it keeps the focus.
  const actions = mayPublish ? [state === "paused" ? "resume" : "pause", "advance", "abort"] : [];
  each(part(".buttons"), actions, (_, index) => index, () => make("button", { type: "button" }), (button, action) => {
    write(button, ACTIONS[action].label);
    button.ariaLabel = `${ACTIONS[action].label} the rollout of ${project}/${environment}`;
    button.className = action === "abort" ? "danger" : "";
    button.onclick = () => askReason(rollout, action);
  });
}

function showStage(item, rollout, number) {
  const { stage: current, stages, bake_ms, baked_ms } = rollout;
  const stage = stages[number - 1];
  const [title, progress, time, serves, result] = item.children;
  item.ariaCurrent = number === current ? "step" : null;
  write(title, `${number}. ${regions(stage)}`);
  progress.value = number === current ? baked_ms / bake_ms : Number(number < current);
  if (number === current) write(time, `${duration(baked_ms)} of ${duration(bake_ms)} baked`);
  else write(time, number < current ? "passed" : `begins ${begins(rollout, number)}`);
  const clients = number > current ? several(stage.clients, "client") : `${count(stage.updated_clients)} of ${several(stage.clients, "client")}`;
  write(serves, `serves version ${stage.serves}${stage.clients > 0 ? ` to ${clients}` : ""}`);
  write(result, stage.result);
}

/**
 * The stopped objects that are on in the version to which an abort returns. Pins alone do not tell, because a stop
 * in all regions is in that version too, and a whole publish stops a flag without a pin.
 */
async function liftedStops({ project, environment, newest_version, from_version }) {
  const rows = (version, enabled) => objectsBySwitch(`../objects/${project}/${environment}`, version, enabled);
  const [off, offBefore] = await Promise.all([rows(newest_version, false), rows(from_version, false)]);
  const before = new Map(offBefore.map((row) => [row.id, row]));
  // A flag that is only off can still reach users, through the default in an application's code.
  const newer = off.filter(({ id, stopped }) => !before.has(id) || (stopped && !before.get(id).stopped));
  if (newer.length === 0) return [];
  // The abort removes an object that the rollout has added.
  for (const row of await rows(from_version, true)) before.set(row.id, row);
  return newer.filter(({ id }) => before.has(id));
}

/** What the operator has to tick before an abort. The browser refuses to submit the form without the tick. */
async function abortNotice(rollout) {
  const tick = (label) => make("label", { class: "box" }, make("input", { type: "checkbox", required: "" }), make("span", {}, label));
  const timeout = new Promise((_, reject) => setTimeout(reject, CHECK_TIMEOUT_MS, new Error("the node is too slow")));
  try {
    const stops = await Promise.race([liftedStops(rollout), timeout]);
    if (stops.length === 0) return [];
    const items = stops.map((row) => make("li", {}, make("b", {}, make("bdi", {}, row.name)), `, stopped${stoppedBy(row)}`));
    return [
      make("p", {}, `The abort switches ${several(stops.length, "stopped flag")} back ON in all regions:`),
      make("ul", {}, ...items),
      tick(`Switch ${stops.length === 1 ? "it" : "them"} back on`),
    ];
  } catch (error) {
    return [make("p", {}, `This page cannot find out whether the abort switches a stopped flag back on: ${error.message}.`), tick("Abort anyway")];
  }
}

/** Stays until the operator dismisses it, because the rollout's card is gone by then. */
function showAborted({ project, environment }, warnings) {
  const texts = warnings?.map(({ message }) => sentence(message)) ?? ["This node lags, so it cannot tell whether that has lifted a stop."];
  if (texts.length === 0) return;
  const [title, lines] = find("aborted").children;
  write(title, `The rollout of ${project}/${environment} is aborted.`);
  lines.replaceChildren(...texts.map((text) => make("li", {}, ...withCode(text))));
  find("aborted").hidden = false;
  find("aborted").focus();
}

/** The request names the version and the stage that the operator saw, so that a late one changes nothing. */
function askReason(rollout, action) {
  const { project, environment, version, stage } = rollout;
  const { label, effect } = ACTIONS[action];
  const [dialog, reason, refusal] = ["step", "step-reason", "step-refusal"].map(find);
  write(find("step-title"), `${label} the rollout of ${project}/${environment}, version ${version}`);
  write(find("step-effect"), effect(rollout));
  write(find("step-send"), label);
  find("step-send").className = action === "abort" ? "main danger" : "main";
  write(refusal, "");
  Object.assign(reason, { value: "", readOnly: false });
  // A late answer for an earlier dialog goes into an element that is no longer shown.
  const stops = make("div", { class: "stack" });
  find("step-stops").replaceChildren(stops);
  if (action === "abort") write(stops, "Checking for stopped flags…");
  const checked =
    action === "abort" &&
    abortNotice(rollout).then((notice) => {
      stops.replaceChildren(...notice);
      stops.classList.add("notice");
    });
  let request_id = requestId();
  dialog.onsubmit = async (event) => {
    event.preventDefault();
    await checked;
    if (!dialog.open || !stops.isConnected || !event.target.reportValidity()) return;
    // A repeat must be the same request.
    const isRepeat = reason.readOnly;
    reason.readOnly = true;
    try {
      const body = JSON.stringify({ action, reason: reason.value, version, stage, request_id });
      const { warnings } = await commit(`../rollout/${project}/${environment}`, body, isRepeat);
      dialog.close();
      if (action === "abort") showAborted(rollout, warnings);
    } catch (error) {
      if (error.inDoubt) return write(refusal, `The answer was lost, so this may be done. “${label}” asks again, and never does it twice.`);
      write(refusal, `Nothing was changed: ${error.message}.`);
      reason.readOnly = false;
      request_id = requestId();
    }
  };
  dialog.showModal();
}

find("step-cancel").addEventListener("click", () => find("step").close());
find("aborted-dismiss").addEventListener("click", () => {
  find("aborted").hidden = true;
  find("main").focus();
});
