// The dialogs that create, delete and restore a project or an environment.

import { ask, withQuery } from "../api.js";
import { commit } from "../commit.js";
import { confirm } from "../confirm.js";
import { afterDialogs, toast } from "../dialog.js";
import { button, checkbox, failure, h, moment, redraw, since } from "../html.js";
import { person } from "../words.js";

/** @import {Deleted, Refusal, Visit} from "../types.js" */
/** @typedef {{project: string, environment?: string}} Owner */

/** @type {(owner: Owner) => string} */
const pathOf = ({ project, environment }) => (environment ? `${project}/${environment}` : project);

/** `what` names the change in a message about a lost answer.
 * @type {(owner: Owner, action: object | string, what: string) => ReturnType<typeof commit>} */
export const change = ({ project, environment }, action, what) =>
  commit("settings", (request_id) => JSON.stringify({ action, project, environment, request_id }), { what });

/** Shows the result of a change, at this address or else at the same one.
 * @type {(visit: Visit, result: string, address?: string) => () => Promise<void>} */
export const thenShow =
  ({ session, signal, go }, result, address) =>
  async () => {
    toast(result);
    await session.load().catch(() => {});
    await afterDialogs(signal, () => go(address ?? location.href));
  };

/** A tick that overrides a refusal. It appears only after the node has refused for this reason.
 * @type {(label: string, reason: string) => {field: HTMLElement, isTicked: () => boolean, offer: (error: Refusal) => never}} */
export function override(label, reason) {
  const field = checkbox(label, {});
  field.hidden = true;
  const offer = (/** @type {Refusal} */ error) => {
    if (error.reason === reason) field.hidden = false;
    throw error;
  };
  return { field, isTicked: () => field.querySelector(":checked") !== null, offer };
}

/** Creates an environment in `project`, or else a project.
 * @type {(visit: Visit, project?: string) => void} */
export function askToCreate(visit, project) {
  const noun = project ? "environment" : "project";
  const name = h("input", {
    required: true,
    autocomplete: "off",
    autocapitalize: "off",
    placeholder: project ? "Like production" : "Like shop",
  });
  async function send() {
    const owner = project ? { project, environment: name.value.trim() } : { project: name.value.trim() };
    await change(owner, "create", `The new ${noun} ${pathOf(owner)}`);
    const place = location.pathname.endsWith("/settings.html") ? "settings.html" : "flags.html";
    return thenShow(
      visit,
      `The ${noun} ${pathOf(owner)} is created.`,
      withQuery(place, { ...owner, tab: place === "settings.html" ? "environments" : "" }),
    );
  }
  const effect = project
    ? `It has its own flags, history and SDK keys within ${project}.`
    : "A project holds the environments of one product or team.";
  confirm({ title: `New ${noun}`, label: `Create ${noun}`, effect, content: [h("label", { class: "field" }, "Name", name)], send });
}

/** @type {(visit: Visit, owner: Owner) => void} */
export function askToDelete(visit, owner) {
  const path = pathOf(owner);
  const force = override("Delete it although clients may still read it", "in-use");
  /** @param {string} reason */
  async function send(reason) {
    await change(owner, { delete: { reason, force: force.isTicked() } }, `The deletion of ${path}`).catch(force.offer);
    return thenShow(visit, `${path} is deleted.`, owner.environment ? undefined : "settings.html?tab=projects");
  }
  const effect = `Its ${owner.environment ? "SDK keys" : "tokens"} stop working. You can restore it here for some time.`;
  confirm({ title: `Delete ${path}`, label: "Delete", effect, content: [force.field], isDanger: true, reason: "required", send });
}

/** The deleted projects or environments that `keep` chooses. It fills itself, because the node first waits for its leader.
 * @type {(visit: Visit, keep: (deleted: Deleted) => boolean, mayRestore: boolean) => HTMLElement} */
export function deletedPanel(visit, keep, mayRestore) {
  /** @param {Deleted} deleted */
  function item(deleted) {
    const { by, reason, time_ms, kept_until_ms } = deleted;
    const path = pathOf(deleted);
    const send = () => change(deleted, "undelete", `The restoration of ${path}`).then(() => thenShow(visit, `${path} is restored.`));
    const restore = () =>
      confirm({ title: `Restore ${path}`, label: "Restore", effect: "It returns as it was, and its keys and tokens work again.", send });
    const facts = h(
      "small",
      {},
      `Deleted by ${person(by)}, `,
      since(time_ms),
      reason && `: ${reason}`,
      ` · kept until ${moment(kept_until_ms)}`,
    );
    return h(
      "li",
      {},
      h("div", {}, h("p", { class: "words" }, path), facts),
      mayRestore && button("Restore", restore, { "aria-label": `Restore ${path}` }),
    );
  }
  const place = h("div");
  /** @param {Deleted[]} all */
  const show = (all) =>
    all.some(keep) &&
    redraw(
      place,
      h(
        "section",
        { class: "panel flush", "aria-label": "Deleted" },
        h("h2", {}, "Deleted"),
        h("ul", { class: "history" }, all.filter(keep).map(item)),
      ),
    );
  ask("deleted").then(show, (error) => redraw(place, failure(error)));
  return place;
}
