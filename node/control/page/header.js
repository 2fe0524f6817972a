// The bar at the top: the project, the five places, and the person.

import { isSignedIn, withQuery } from "./api.js";
import { find, redraw, select, write } from "./html.js";
import { count } from "./words.js";

/** @import {Visit} from "./types.js" */

/** Keeps the bar current until the visit ends.
 * @type {(visit: Visit, place: string) => void} */
export function showHeader({ session, project, signal, go }, place) {
  function showSession() {
    const names = session.facts.projects.map(({ name }) => ({ value: name, label: name }));
    const choose = (/** @type {string} */ project) => go(withQuery(place || "./", { project }));
    redraw(
      find("projects"),
      names.length > 0 && select(names, project?.name ?? "", choose, { "aria-label": "Project", "data-key": "project" }),
    );
    write(find("operator"), isSignedIn() ? session.facts.operator : session.principal === "" ? "Open to all readers" : "");
    write(find("sign"), isSignedIn() ? "Sign out" : "Sign in");
  }
  const showCount = () => write(find("pending-count"), project?.pendingCount ? count(project.pendingCount) : "");

  for (const link of find("places").children) {
    link.setAttribute("href", withQuery(link.dataset.place || "./", { project: project?.name }));
    link.ariaCurrent = link.dataset.place === place ? "page" : null;
  }
  find("places").hidden = find("sign").hidden = false;
  session.addEventListener("change", showSession, { signal });
  project?.addEventListener("news", showCount, { signal });
  showSession();
  showCount();
}

export function clearHeader() {
  find("places").hidden = find("sign").hidden = true;
  for (const link of find("places").children) link.removeAttribute("href");
  for (const id of ["projects", "operator", "pending-count"]) redraw(find(id));
}
