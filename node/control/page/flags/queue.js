// The changes that wait for a rollout: what each does, and the way to withdraw it.

import { ask, commit, requestId } from "../api.js";
import { list, person, sentence, several } from "../words.js";
import { openDialog, toast } from "./dialog.js";
import { button, failure, h, nameOf, redraw, since } from "./html.js";
import { beforeAndAfter, difference } from "./report.js";

/** @import {Changed, Page, Queued, Refusal} from "./types.js" */

/** Links to each queued object, because the list of flags lacks a new one.
 * @param {Page} page */
export function openQueue(page) {
  const items = page.watch.news.queue.map(({ ids, by, message }) =>
    h("li", {}, h("a", { href: page.environment.address({ id: ids[0] }) }, h("bdi", {}, message)), ` by ${person(by)}`),
  );
  openDialog(page, "Queued changes", h("ul", { class: "stack" }, items));
}

/**
 * @param {Page} page
 * @param {Queued} queued
 * @param {() => void} [onDone]
 */
export function queuedCard({ environment, session, watch }, { ids, by, message, time_ms, paused }, onDone) {
  const route = environment.route("console/queue");
  const preview = h("div", { class: "stack" });
  const problem = h("div", { hidden: true });
  ask(`${route}?${new URLSearchParams({ id: ids[0] })}`).then(
    (answer) => redraw(preview, previewOf(answer)),
    (error) => redraw(preview, failure(error)),
  );
  /** @type {(action: object | string, result: string) => Promise<void>} */
  async function send(action, result) {
    try {
      await commit(route, JSON.stringify({ action, request_id: requestId() }));
      toast(result);
      await watch.poll();
      onDone?.();
    } catch (error) {
      const isGone = /** @type {Refusal} */ (error).status === 404;
      redraw(problem, failure(isGone ? new Error("it has left the queue: look at the history") : error));
      problem.hidden = false;
    }
  }
  const withdraw = () => send({ remove: ids[0] }, `The queued change of ${list(ids.map(nameOf))} is withdrawn.`);
  const resume = () => send("resume", "The queue continues.");
  const allPaused = several(watch.news.queue.filter((it) => it.paused).length, "paused change");
  return h(
    "section",
    { class: "queued panel stack", "aria-label": "Queued change" },
    h(
      "div",
      { class: "row" },
      h(
        "div",
        {},
        h("p", {}, h("b", {}, `A change by ${person(by)} ${paused ? "is paused in the queue" : "waits for the running rollout"}`)),
        h("small", {}, h("bdi", {}, message), ", ", since(time_ms)),
      ),
      session.may_publish &&
        h("div", { class: "buttons" }, paused && button(`Resume ${allPaused}`, resume), button("Withdraw", withdraw, { class: "danger" })),
    ),
    problem,
    preview,
  );
}

/** @param {{changed: Pick<Changed, "id" | "effect" | "before" | "after">[], diff: string}} preview */
function previewOf({ changed, diff }) {
  if (changed.length === 0) return [h("p", { class: "empty" }, "It changes nothing any more.")];
  const words = changed.flatMap(({ id, effect, before, after }) => [
    changed.length > 1 && h("b", {}, h("bdi", {}, nameOf(id))),
    before || after ? beforeAndAfter(before || "does not exist", after || "does not exist") : h("p", {}, sentence(effect)),
  ]);
  const open = changed.some(({ before, after }) => before === after);
  return [...words, h("details", { open }, h("summary", {}, "Difference in JSON"), difference(diff.trimEnd().split("\n")))];
}
