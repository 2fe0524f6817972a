// The place Flags: finds the environment of the address, and shows its list, one object, or a comparison.

import { nameOf } from "../html.js";
import { noEnvironment } from "../settings/environments.js";
import { recall, remember } from "../storage.js";
import { compareView } from "./compare.js";
import { flagView } from "./flag.js";
import { showFrame } from "./frame.js";
import { listView } from "./list.js";
import { openReview } from "./review.js";
import { Watch } from "./watch.js";

/** @import {Page, ProjectVisit, Shown} from "../types.js" */
/** @import {Environment} from "./environment.js" */

/**
 * Without a name in the address, it is the one that was open last, or else one that is not production. Absent if the project has none.
 * @param {ProjectVisit} visit
 * @returns {Environment | undefined}
 */
export function addressedEnvironment({ session, project, address }) {
  const name = address.get("environment");
  const found = session.at(`${project.name}/${name ?? recall(`environment of ${project.name}`)}`);
  if (name && !found) throw Object.assign(new Error(`there is no environment ${project.name}/${name} that you may read`), { status: 404 });
  if (found) remember(`environment of ${project.name}`, found.name);
  return found ?? session.environmentsOf(project.name)[0];
}

/** @type {(visit: ProjectVisit) => Promise<Shown>} */
export async function flagsPlace(visit) {
  const { session, project, address, signal } = visit;
  const environment = addressedEnvironment(visit);
  if (!environment) return { view: noEnvironment(visit) };
  if (!address.has("environment")) history.replaceState(null, "", environment.address(Object.fromEntries(address)));
  const watch = new Watch(environment, await environment.list({ limit: 1 }), signal);
  const siblings = session.environmentsOf(project.name).filter((other) => other !== environment);
  /** @type {Page} */
  const page = { ...visit, environment, siblings, watch };
  const view = await (address.has("id") ? flagView : address.has("from") ? compareView : listView)(page);
  const onShown = () => {
    showFrame(page);
    openAskedReview(page);
  };
  return { view, where: environment.path, watch, onShown };
}

/** Another place asks for a review through the address. A reload does not open it again.
 * @param {Page} page */
function openAskedReview(page) {
  const { environment, address, watch } = page;
  const [id, restored] = [address.get("id"), Number(address.get("restore"))];
  if (!id || !(address.has("review") || restored)) return;
  history.replaceState(null, "", environment.address({ id }));
  const name = nameOf(id);
  const edit = /** @type {const} */ ({ kind: "restore", version: restored });
  if (restored) openReview(page, { title: `Restore ${name}`, changes: [{ id, name, role: "flag", version: watch.version, edit }] });
  else if (environment.unsent.length > 0) openReview(page);
}
