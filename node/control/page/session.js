// Who uses the page, which projects and environments they see, and what they may do in each.

import { ask, isSignedIn } from "./api.js";
import { Environment } from "./flags/environment.js";
import { signInDialog } from "./sign-in.js";
import { claim, offerToNextOwner, owner } from "./storage.js";

/** @import {SessionFacts} from "./types.js" */

/** Sends the event `change` when the node's answer differs from the last one. */
export class Session extends EventTarget {
  /** @type {SessionFacts} */
  facts = { operator: "", principal: "", may_administer: false, projects: [], formats: [], opaque_formats: [] };
  /** Empty for an onlooker, and null until the node has answered.
   * @type {string | null} */
  principal = null;
  /** @type {Map<string, Environment>} */
  #environments = new Map();

  async load() {
    /** @type {SessionFacts} */
    const facts = await ask("session");
    const principal = isSignedIn() ? facts.principal : "";
    if (principal !== this.principal) {
      // Another tab has changed the sign-in, so nothing of the last person may stay.
      if (this.principal !== null && owner() !== "") return location.reload();
      claim((this.principal = principal));
    }
    if (JSON.stringify(facts) === JSON.stringify(this.facts)) return;
    this.facts = facts;
    const all = facts.projects.flatMap(({ name: project, environments }) =>
      environments.map((rights) => {
        const path = `${project}/${rights.name}`;
        return Object.assign(this.#environments.get(path) ?? new Environment(path, rights), { rights });
      }),
    );
    this.#environments = new Map(all.map((environment) => [environment.path, environment]));
    this.dispatchEvent(new Event("change"));
  }

  /** @type {(name: string | null) => SessionFacts["projects"][0] | undefined} */
  project = (name) => this.facts.projects.find((project) => project.name === name);

  /** @type {(path: string) => Environment | undefined} */
  at = (path) => this.#environments.get(path);

  /** In the order in which changes go through them.
   * @type {(project: string) => Environment[]} */
  environmentsOf = (project) =>
    [...this.#environments.values()].filter((it) => it.project === project).sort((a, b) => Number(a.isProduction) - Number(b.isProduction));

  /** What the form may offer in a format. Absent if it has no rules.
   * @type {(format?: string | null) => import("./types.js").Abilities | undefined} */
  abilities = (format) => this.facts.formats.find(({ name }) => name === format)?.form;

  /** Asks for a sign-in with more rights, and keeps the person's work. Resolves to whether they signed in.
   * @param {string} title */
  async signInAgain(title) {
    offerToNextOwner();
    const isSignedIn = await signInDialog(title);
    if (isSignedIn) await this.load();
    claim(this.principal ?? "");
    return isSignedIn;
  }
}
