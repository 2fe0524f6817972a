// The projects that the person may read, and the page of a cluster that has none.

import { withQuery } from "../api.js";
import { button, h, icon } from "../html.js";
import { several } from "../words.js";
import { askToCreate, askToDelete, deletedPanel } from "./steps.js";

/** @import {Visit} from "../types.js" */

/** @param {Visit} visit */
const newButton = (visit) =>
  visit.session.facts.may_administer && button([icon("add"), "New project"], () => askToCreate(visit), { class: "main" });

/** @param {Visit} visit */
const deleted = (visit) => deletedPanel(visit, ({ environment }) => !environment, visit.session.facts.may_administer);

/** @param {Visit} visit */
export function noProject(visit) {
  const way = newButton(visit);
  const text = way
    ? "A project holds the environments and flags of one product or team."
    : "Ask an administrator to create one, or to give you access.";
  return h(
    "div",
    { class: "stack" },
    h("div", { class: "panel blank" }, h("h1", {}, "No project yet"), h("p", {}, text), way),
    deleted(visit),
  );
}

/** @param {Visit} visit */
export async function projectsTab(visit) {
  const { projects, may_administer } = visit.session.facts;
  const items = projects.map(({ name: project, environments }) => {
    const link = h("a", { href: withQuery("settings.html", { project, tab: "environments" }) }, project);
    const remove = button("Delete", () => askToDelete(visit, { project }), { class: "danger", "aria-label": `Delete ${project}` });
    return h(
      "li",
      {},
      h("div", {}, h("p", { class: "words" }, link), h("small", {}, several(environments.length, "environment"))),
      may_administer && environments.length === 0 && remove,
    );
  });
  const hint = may_administer
    ? "A project can be deleted once it has no environment."
    : "Only an admin of the whole cluster creates and deletes projects.";
  return h(
    "div",
    { class: "stack" },
    h("div", { class: "row" }, h("p", { class: "empty" }, hint), newButton(visit)),
    h("section", { class: "panel flush", "aria-label": "Projects" }, h("ul", { class: "history" }, items)),
    deleted(visit),
  );
}
