// The environments of a project with their approvals, and the page of a project that has none.

import { confirm } from "../confirm.js";
import { button, h, icon, tag } from "../html.js";
import { askToCreate, askToDelete, change, deletedPanel, override, thenShow } from "./steps.js";

/** @import {Environment} from "../flags/environment.js" */
/** @import {ProjectVisit} from "../types.js" */

/** @param {ProjectVisit} visit */
const mayAdminister = ({ session, project }) => Boolean(session.project(project.name)?.may_administer);

/** @param {ProjectVisit} visit */
const newButton = (visit) =>
  mayAdminister(visit) && button([icon("add"), "New environment"], () => askToCreate(visit, visit.project.name), { class: "main" });

/** @type {(visit: ProjectVisit, heading?: "h1" | "h2") => HTMLElement} */
export function noEnvironment(visit, heading = "h1") {
  const way = newButton(visit);
  const text = way
    ? "An environment, such as staging or production, has its own flags and SDK keys."
    : `Ask an admin of ${visit.project.name} to create one.`;
  return h("div", { class: "panel blank" }, h(heading, {}, "No environment yet"), h("p", {}, text), way);
}

/** @type {(visit: ProjectVisit, environment: Environment) => void} */
function askForApprovals(visit, { project, name, path, rights }) {
  const is_on = !rights.needs_approvals;
  const state = is_on ? "on" : "off";
  const accept = override("Turn them on although only an admin can stop those flags", "no-switch");
  async function send() {
    const action = { set_approvals: { is_on, accept_unknown_values: accept.isTicked() } };
    await change({ project, environment: name }, action, `Turning approvals ${state} in ${path}`).catch(accept.offer);
    return thenShow(visit, `Approvals are ${state} in ${name}.`);
  }
  const effect = is_on
    ? "Each change then needs a second person, unless it only moves users to a flag's safe value. A stop never waits."
    : "One publisher can then change flags alone. Requests that wait for an approval keep waiting.";
  confirm({ title: `Turn approvals ${state} in ${path}`, label: `Turn ${state}`, effect, content: [accept.field], isDanger: !is_on, send });
}

/** @type {(visit: ProjectVisit, environment: Environment) => HTMLElement} */
function item(visit, environment) {
  const { project, name, rights, isProduction } = environment;
  const approvals = h("input", {
    type: "checkbox",
    role: "switch",
    class: "switch",
    checked: rights.needs_approvals,
    disabled: !rights.may_administer,
    "aria-label": `Approvals in ${name}`,
    "data-key": `approvals ${name}`,
    // The switch moves only when the node has made the change.
    onclick: (event) => {
      event.preventDefault();
      askForApprovals(visit, environment);
    },
  });
  const remove = () => askToDelete(visit, { project, environment: name });
  return h(
    "li",
    {},
    h("p", { class: "words" }, h("a", { href: environment.address() }, name), isProduction && tag("Real users", "production")),
    h(
      "div",
      { class: "buttons" },
      h("label", { class: "switched" }, approvals, "Approvals"),
      h("a", { class: "button", href: environment.addressIn("settings.html"), "aria-label": `SDK keys of ${name}` }, "SDK keys"),
      mayAdminister(visit) && button("Delete", remove, { class: "danger", "aria-label": `Delete ${name}` }),
    ),
  );
}

/** @param {ProjectVisit} visit */
export async function environmentsTab(visit) {
  const { session, project } = visit;
  const items = session.environmentsOf(project.name).map((environment) => item(visit, environment));
  const hint = `With approvals on, a change needs a second person.${mayAdminister(visit) ? "" : " Only an admin changes these settings."}`;
  const list = [
    h("div", { class: "row" }, h("p", { class: "empty" }, hint), newButton(visit)),
    h("section", { class: "panel flush", "aria-label": "Environments" }, h("ul", { class: "history" }, items)),
  ];
  const deleted = deletedPanel(visit, (it) => it.project === project.name && it.environment !== "", mayAdminister(visit));
  return h("div", { class: "stack" }, items.length > 0 ? list : noEnvironment(visit, "h2"), deleted);
}
