// The card of a rollout, with the version that the nodes of each stage have said they serve.

import { withQuery } from "./api.js";
import { each, h, mark, write, writeWithCode } from "./html.js";
import { begins, isRunning, regions, summary } from "./rollout-state.js";
import { showSteps } from "./rollout-steps.js";
import { count, duration, person, sentence, several } from "./words.js";

/** @import {Session} from "./session.js" */
/** @import {Rollout} from "./types.js" */

/** Updates the cards in `place`, and leaves the focus where it is.
 * @type {(place: HTMLElement, rollouts: Rollout[], session: Session) => void} */
export function showRollouts(place, rollouts, session) {
  const pathOf = (/** @type {Rollout} */ { project, environment }) => `${project}/${environment}`;
  each(place, rollouts, pathOf, blankCard, (card, rollout) => {
    showCard(card, rollout);
    showSteps(part(card, ".buttons"), rollout, session.at(pathOf(rollout))?.rights);
  });
}

const blankCard = () =>
  h(
    "article",
    { class: "rollout stack" },
    h("div", {}, h("h3", {}, h("a")), h("p", { class: "about empty" })),
    h("p", { class: "why notice" }),
    h("p", { class: "watched notice" }),
    h("ol", { "aria-label": "Stages" }),
    h("div", { class: "row" }, h("p", { class: "next" }), h("div", { class: "buttons" })),
  );

/** @type {(card: HTMLElement, selector: string) => HTMLElement} */
const part = (card, selector) => /** @type {HTMLElement} */ (card.querySelector(selector));

/** @type {(card: HTMLElement, rollout: Rollout) => void} */
function showCard(card, rollout) {
  const { project, environment, version, newest_version, message, author, policy, stage, stages, dry_run, stands_still } = rollout;
  const { text, why, note, tone } = summary(rollout);
  const moves = isRunning(rollout) && !stands_still;
  const switched = newest_version === version ? "" : ` (now ${newest_version})`;
  write(part(card, "a"), `${project}/${environment}, version ${version}${switched}: ${isRunning(rollout) ? text : rollout.state}`);
  part(card, "a").setAttribute("href", withQuery("pending.html", { project, environment, rollout: version }));
  write(part(card, ".about"), `${message && `“${message}” `}by ${person(author)}, policy ${policy}`);
  // The top of the page says why all rollouts stand still.
  writeWithCode(part(card, ".why"), (moves ? why : !isRunning(rollout) && note) || "");
  write(part(card, ".watched"), moves && dry_run ? sentence(dry_run) : "");
  write(part(card, ".next"), moves ? `Next: ${stages[stage] ? regions(stages[stage]) : "the end"}, ${begins(rollout, stage + 1)}.` : "");
  mark(card, "tone", tone);

  const item = () => h("li", {}, h("b"), h("progress", { "aria-hidden": "true" }), h("span"), h("small"), h("small"));
  const numbers = isRunning(rollout) ? stages.map((_, index) => index + 1) : [];
  each(part(card, "ol"), numbers, String, item, (item, number) => showStage(item, rollout, number));
}

/** @type {(item: HTMLElement, rollout: Rollout, number: number) => void} */
function showStage(item, rollout, number) {
  const { stage: current, stages, state, hold, bake_ms, baked_ms, stands_still } = rollout;
  const stage = stages[number - 1];
  const [title, progress, time, serves, result] = item.children;
  item.ariaCurrent = number === current ? "step" : null;
  write(title, `${number}. ${regions(stage)}`);
  progress.setAttribute("value", String(number === current ? baked_ms / bake_ms : Number(number < current)));
  if (number === current) write(time, stands_still ? "verdict unknown" : `${duration(baked_ms)} of ${duration(bake_ms)} baked`);
  else write(time, number < current ? "passed" : stands_still ? "not begun" : `begins ${begins(rollout, number)}`);
  const all = several(stage.clients ?? 0, "client");
  const clients = number > current ? all : `${count(stage.updated_clients ?? 0)} of ${all}`;
  const served = stage.serves === null ? "served version unknown" : `serves version ${stage.serves}`;
  const target = stage.serves === stage.target ? "" : `, target ${stage.target}`;
  write(serves, stage.nodes === 0 ? "no nodes" : `${served}${stage.serves !== null && stage.clients ? ` to ${clients}` : ""}${target}`);
  const isToldAbove = number === current && (stands_still || (hold && state !== "paused"));
  write(result, isToldAbove ? "" : stage.result);
}
