// The SDK keys of an environment.

import { confirm } from "../confirm.js";
import { addressedEnvironment } from "../flags/place.js";
import { button, failure, h, icon, moment, oneAtATime, redraw, select, since, tag } from "../html.js";
import { list } from "../words.js";
import { noEnvironment } from "./environments.js";
import { showNewKey } from "./new-key.js";
import { change, thenShow } from "./steps.js";

/** @import {Environment} from "../flags/environment.js" */
/** @import {Key, Keys, ProjectVisit} from "../types.js" */

const KINDS = [
  { value: "service", label: "A service on a server" },
  { value: "public", label: "A web page or an app, which only gets results" },
  { value: "job", label: "A job that ends by itself" },
  { value: "canary", label: "A canary, which gets rollouts first" },
];

/** @type {(visit: ProjectVisit, environment: Environment, reload: () => void) => void} */
function askForKey(visit, environment, reload) {
  const { project, name, path } = environment;
  const label = h("input", {
    required: true,
    pattern: ".*\\S.*",
    maxlength: "100",
    autocomplete: "off",
    placeholder: "Like orders-service",
  });
  const kind = select(KINDS, KINDS[0].value, () => {}, {});
  const targets = h("input", { autocomplete: "off", placeholder: "All applications" });
  async function send() {
    const names = targets.value.split(",").map((target) => target.trim());
    const key = { label: label.value.trim(), kind: kind.value, targets: names.filter(Boolean) };
    const { answer } = await change({ project, environment: name }, { create_key: key }, `The new key ${key.label} of ${path}`);
    reload();
    if (!answer)
      return thenShow(visit, `The key ${key.label} was created, but its secret was lost on the way. Revoke it, and create another.`);
    return () => showNewKey(visit, environment, { ...key, ...answer });
  }
  /** @type {(text: string, control: HTMLElement) => HTMLElement} */
  const field = (text, control) => h("label", { class: "field" }, text, control);
  const content = [field("Name", label), field("Used by", kind), field("Reads the flags of", targets)];
  confirm({ title: `New SDK key for ${path}`, label: "Create key", content, send });
}

/** @type {(visit: ProjectVisit, environment: Environment, key: Key, missing: number[]) => HTMLElement} */
function item(visit, environment, key, missing) {
  const { id, label, prefix, kind, targets, created_at_ms, expires_at_ms, last_used_at_ms } = key;
  const name = label || id;
  const unused = missing.length > 0 ? `no use is known, but node ${missing.join(", ")} does not answer` : "never used";
  const use = () => (last_used_at_ms ? ["last used ", since(last_used_at_ms)] : [unused]);
  const send = () =>
    change({ project: environment.project }, { revoke_key: id }, `The revocation of the key ${name}`).then(() =>
      thenShow(visit, `The key ${name} is revoked.`),
    );
  const revoke = () =>
    confirm({
      title: `Revoke the key ${name} of ${environment.path}`,
      label: "Revoke",
      effect: "Its clients get no more changes, not even kill switches, and new ones get no flags. You cannot undo this.",
      content: [h("p", { class: last_used_at_ms ? "notice" : "empty" }, `${prefix}…: `, use())],
      isDanger: true,
      send,
    });
  const facts = [targets.length > 0 && ` · reads ${list(targets)}`, expires_at_ms !== null && ` · expires ${moment(expires_at_ms)}`];
  return h(
    "li",
    {},
    h(
      "div",
      {},
      h("p", { class: "words" }, h("bdi", {}, name), h("code", { class: "empty" }, `${prefix}…`), kind !== "service" && tag(kind)),
      h("small", {}, "Created ", since(created_at_ms), " · ", use(), facts),
    ),
    environment.rights.may_administer &&
      button("Revoke", revoke, { class: "danger", "aria-label": `Revoke ${name}`, "data-key": `revoke ${id}` }),
  );
}

/** @param {ProjectVisit} visit */
export async function keysTab(visit) {
  const { session, project, signal, go } = visit;
  const environment = addressedEnvironment(visit);
  if (!environment) return noEnvironment(visit, "h2");
  const { may_administer } = environment.rights;
  const panel = h("section", { class: "panel flush", "aria-label": "SDK keys" });
  const advice = may_administer
    ? "An application needs one to read flags. A new key comes with the code that connects it."
    : "Ask an admin to create one.";
  /** @param {Keys} answer */
  const content = ({ keys, missing_nodes }) =>
    keys.length === 0
      ? h("div", { class: "blank" }, h("h2", {}, `No SDK key in ${environment.name} yet`), h("p", {}, advice))
      : h(
          "ul",
          { class: "history" },
          keys.toReversed().map((key) => item(visit, environment, key, missing_nodes)),
        );
  const load = oneAtATime(async () => {
    const next = await environment.keys().then(content, failure);
    // An unchanged button stays under the pointer.
    if (next.textContent !== panel.textContent) redraw(panel, next);
  });
  project.addEventListener("answer", load, { signal });
  await load();
  const names = session.environmentsOf(project.name).map(({ name }) => ({ value: name, label: name }));
  const choice = select(names, environment.name, (name) => go(environment.addressIn("settings.html", { environment: name })), {
    "data-key": "environment",
  });
  const create = may_administer && button([icon("add"), "New SDK key"], () => askForKey(visit, environment, load), { class: "main" });
  return h("div", { class: "stack" }, h("div", { class: "row" }, h("label", { class: "switched" }, "Environment", choice), create), panel);
}
