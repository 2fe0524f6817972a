// The place Pending: the rollouts and the queued changes of a project, and the page of each.

import { activityItem, searchActivity } from "../activity.js";
import { withQuery } from "../api.js";
import { addressedEnvironment } from "../flags/place.js";
import { environmentTag, failure, h, icon, oneAtATime, redraw, since } from "../html.js";
import { showRollouts } from "../rollout-card.js";
import { count, person, sentence } from "../words.js";
import { followedEntry } from "./entry.js";
import { kindTag, waitsFor } from "./state.js";

/** @import {Environment} from "../flags/environment.js" */
/** @import {Child} from "../html.js" */
/** @import {ProjectVisit, Queued, Rollout, Shown} from "../types.js" */

/** @type {(visit: ProjectVisit) => Promise<Shown>} */
export async function pendingPlace(visit) {
  const { project, address } = visit;
  const environment = address.has("environment") ? addressedEnvironment(visit) : undefined;
  await project.poll();
  if (project.error) throw project.error;
  const [change, rollout] = ["change", "rollout"].map((name) => Number(address.get(name)));
  if (environment && change) return { view: changeView(visit, environment, change), where: environment.path };
  if (environment && rollout) return { view: await rolloutView(visit, environment, rollout), where: environment.path };
  return { view: overview(visit, environment) };
}

/** @type {(environment: Environment, title: string, ...content: Child[]) => HTMLElement} */
const detailPage = (environment, title, ...content) =>
  h(
    "div",
    {},
    h("a", { class: "back", href: withQuery("pending.html", { project: environment.project }) }, icon("back"), "All pending"),
    h("div", { class: "title" }, h("div", { class: "name" }, h("h1", {}, title), environmentTag(environment))),
    h("div", { class: "stack" }, content),
  );

/** @type {(visit: ProjectVisit, environment: Environment, number: number) => HTMLElement} */
function changeView({ project, signal }, environment, number) {
  const isIt = (/** @type {Queued} */ entry) => entry.number === number;
  function gone() {
    const pending = project.pendingIn(environment.name);
    const dropped = pending?.dropped.find(isIt);
    const text = dropped
      ? `“${dropped.message}” by ${person(dropped.by)} was dropped: ${dropped.why}.`
      : "It has left the queue. Activity shows what was published.";
    return h(
      "div",
      { class: "panel blank" },
      h("p", {}, text),
      h("a", { href: environment.addressIn("activity.html") }, "Open the activity"),
      pending?.rollout
        ? h(
            "a",
            { href: environment.addressIn("pending.html", { rollout: pending.rollout }) },
            `Follow the rollout of version ${pending.rollout}`,
          )
        : null,
    );
  }
  return detailPage(environment, `Change ${number}`, followedEntry({ project, environment }, signal, isIt, gone));
}

/** A panel that follows the rollouts that `load` gives.
 * @type {(visit: ProjectVisit, load: () => Promise<(Rollout | null)[]>) => HTMLElement} */
function rolloutPanel({ session, project, signal }, load) {
  const [problem, cards] = [h("div"), h("div")];
  const panel = h(
    "section",
    { class: "panel", "aria-labelledby": "rollouts-title", hidden: true },
    h("h2", { id: "rollouts-title" }, "Rollouts"),
    problem,
    cards,
  );
  const show = oneAtATime(async () => {
    try {
      const rollouts = (await load()).filter((rollout) => rollout !== null);
      showRollouts(cards, rollouts, session);
      redraw(problem);
      panel.hidden = rollouts.length === 0;
    } catch (error) {
      redraw(problem, failure(error));
      panel.hidden = false;
    }
  });
  project.addEventListener("answer", show, { signal });
  show();
  return panel;
}

/** @type {(visit: ProjectVisit, environment: Environment, version: number) => Promise<HTMLElement>} */
async function rolloutView(visit, environment, version) {
  const panel = rolloutPanel(visit, async () => [await environment.rollout(version)]);
  const { rows } = await searchActivity(environment.project, { environment: environment.name, version });
  const items = rows.map((row) => activityItem(visit.session, environment.project, row));
  const changes =
    items.length > 0 ? h("ol", { class: "history" }, items) : h("p", { class: "blank" }, `${environment.path} has no version ${version}.`);
  return detailPage(
    environment,
    `Rollout of version ${version}`,
    panel,
    h("section", { class: "panel flush", "aria-label": "Changes" }, changes),
  );
}

/** @type {(environment: Environment, entry: Queued, isDropped: boolean) => HTMLElement} */
function entryItem(environment, entry, isDropped) {
  const { number, message, by, time_ms, why } = entry;
  const link = h(
    "a",
    { href: environment.addressIn("pending.html", { change: number }), "data-key": `${environment.name} ${number}` },
    h("bdi", {}, message),
  );
  return h(
    "li",
    {},
    h(
      "div",
      {},
      h("p", { class: "words" }, environmentTag(environment), link),
      h(
        "small",
        {},
        h("b", {}, person(by)),
        " · ",
        since(time_ms),
        ` · ${sentence(isDropped ? `dropped: ${why}` : `it ${waitsFor(entry)}`)}`,
      ),
    ),
    !isDropped && h("div", {}, kindTag(entry)),
  );
}

/** @type {(visit: ProjectVisit, only?: Environment) => HTMLElement} */
function overview(visit, only) {
  const { session, project, signal } = visit;
  const pending = () =>
    project.news.environments.flatMap((news) => {
      const environment = session.at(`${project.name}/${news.name}`);
      return environment && (!only || environment === only) ? [{ ...news, environment }] : [];
    });
  async function runningRollouts() {
    const rollouts = [];
    // One after the other, because the node answers only a few requests of a token at once.
    for (const { environment, rollout } of pending()) if (rollout) rollouts.push(await environment.rollout());
    return rollouts;
  }
  const lists = h("div", { class: "stack" });
  /** @type {(title: string, items: HTMLElement[]) => HTMLElement | false} */
  const section = (title, items) =>
    items.length > 0 &&
    h(
      "section",
      { class: "panel flush", "aria-label": title },
      h("h2", {}, title, h("span", { class: "count" }, count(items.length))),
      h("ul", { class: "history" }, items),
    );
  function show() {
    const all = pending();
    /** @type {(keep: (entry: Queued) => boolean) => HTMLElement[]} */
    const items = (keep) =>
      all.flatMap(({ environment, queue }) => queue.filter(keep).map((entry) => entryItem(environment, entry, false)));
    const needsPerson = (/** @type {Queued} */ { waits_for }) => waits_for === "approval" || waits_for === "resume";
    const dropped = all.flatMap(({ environment, dropped }) => dropped.map((entry) => entryItem(environment, entry, true)));
    redraw(
      lists,
      all.every(({ rollout, queue }) => !rollout && queue.length === 0) && nothingPending(project.name),
      section("Waiting for a person", items(needsPerson)),
      section(
        "Scheduled and queued",
        items((entry) => !needsPerson(entry)),
      ),
      section("Dropped in the last week", dropped),
    );
  }
  project.addEventListener("version", show, { signal });
  session.addEventListener("change", show, { signal });
  show();
  const all = only && h("a", { class: "button", href: withQuery("pending.html", { project: project.name }) }, "All environments");
  return h(
    "div",
    {},
    h("div", { class: "title" }, h("div", { class: "name" }, h("h1", {}, "Pending"), only && environmentTag(only)), all),
    h("div", { class: "stack" }, rolloutPanel(visit, runningRollouts), lists),
  );
}

/** @param {string} project */
const nothingPending = (project) =>
  h(
    "div",
    { class: "panel blank" },
    h("h2", {}, "Nothing is pending"),
    h(
      "p",
      {},
      "Rollouts, requests for approval, schedules and ramps appear here. To request or schedule a change, edit a flag and review it.",
    ),
    h("a", { class: "button", href: withQuery("flags.html", { project }) }, "Open the flags"),
  );
