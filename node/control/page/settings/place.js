// The place Settings: its tabs.

import { withQuery } from "../api.js";
import { h } from "../html.js";
import { environmentsTab } from "./environments.js";
import { keysTab } from "./keys.js";
import { projectsTab } from "./projects.js";

/** @import {ProjectVisit, Shown} from "../types.js" */

const TABS = [
  { name: "keys", label: "SDK keys", show: keysTab },
  { name: "environments", label: "Environments", show: environmentsTab },
  { name: "projects", label: "Projects", show: projectsTab },
];

/** @type {(visit: ProjectVisit) => Promise<Shown>} */
export async function settingsPlace(visit) {
  const chosen = TABS.find(({ name }) => name === visit.address.get("tab")) ?? TABS[0];
  const links = TABS.map(({ name, label }) => {
    const href = withQuery("settings.html", { project: visit.project.name, tab: name });
    return h("a", { href, "aria-current": name === chosen.name && "page", "data-key": `tab ${name}` }, label);
  });
  const tabs = h("nav", { class: "tabs", "aria-label": "Settings" }, links);
  return { view: h("div", { class: "settings" }, h("div", { class: "title" }, h("h1", {}, "Settings")), tabs, await chosen.show(visit)) };
}
