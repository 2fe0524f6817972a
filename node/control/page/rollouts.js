// The cards of the running rollouts of all projects.

import { each, find, make, mark, write, writeWithCode } from "./dom.js";
import { begins, regions, summary } from "./rollout-state.js";
import { showSteps } from "./rollout-steps.js";
import { count, duration, person, sentence, several } from "./words.js";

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
  const { project, environment, version, newest_version, message, author, policy, stage, stages, dry_run, stands_still } = rollout;
  const part = (selector) => card.querySelector(selector);
  const { text, why, tone } = summary(rollout);
  const switched = newest_version === version ? "" : ` (now ${newest_version})`;
  write(part("h3"), `${project}/${environment}, version ${version}${switched}: ${text}`);
  write(part(".about"), `${message && `“${message}” `}by ${person(author)}, policy ${policy}`);
  // The top of the page says why all rollouts stand still.
  writeWithCode(part(".why"), stands_still ? "" : (why ?? ""));
  write(part(".watched"), dry_run && sentence(dry_run));
  write(part(".next"), stands_still ? "" : `Next: ${stages[stage] ? regions(stages[stage]) : "the end"}, ${begins(rollout, stage + 1)}.`);
  mark(card, "tone", tone);

  const item = () => make("li", {}, make("b"), make("progress", { "aria-hidden": "true" }), make("span"), make("small"), make("small"));
  each(part("ol"), stages.map((_, index) => index + 1), String, item, (item, number) => showStage(item, rollout, number));

  showSteps(part(".buttons"), rollout, mayPublish);
}

function showStage(item, rollout, number) {
  const { stage: current, stages, state, hold, bake_ms, baked_ms, stands_still } = rollout;
  const stage = stages[number - 1];
  const [title, progress, time, serves, result] = item.children;
  item.ariaCurrent = number === current ? "step" : null;
  write(title, `${number}. ${regions(stage)}`);
  progress.value = number === current ? baked_ms / bake_ms : Number(number < current);
  if (number === current) write(time, stands_still ? "verdict unknown" : `${duration(baked_ms)} of ${duration(bake_ms)} baked`);
  else write(time, number < current ? "passed" : stands_still ? "not begun" : `begins ${begins(rollout, number)}`);
  const clients = number > current ? several(stage.clients, "client") : `${count(stage.updated_clients)} of ${several(stage.clients, "client")}`;
  const served = stage.serves === null ? "served version unknown" : `serves version ${stage.serves}`;
  const target = stage.serves === stage.target ? "" : `, target ${stage.target}`;
  write(serves, stage.nodes === 0 ? "no nodes" : `${served}${stage.serves !== null && stage.clients > 0 ? ` to ${clients}` : ""}${target}`);
  const isToldAbove = number === current && (stands_still || (hold && state !== "paused"));
  write(result, isToldAbove ? "" : stage.result);
}
