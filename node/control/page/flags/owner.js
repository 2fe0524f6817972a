// Tells that git or a mirror owns an environment, because an edit on the page then differs from its source.

import { copyable, h } from "../html.js";

/** @import {Changed, Listing} from "../types.js" */

const WORDS = {
  git: ["Git owns this environment. ", "An edit here stays, and its pipeline refuses a commit that conflicts with it."],
  mirror: ["A mirror owns this environment. ", "Edit at its source. An edit here stays pinned until the source has the same change."],
};

/** @type {(owner: Listing["owner"]) => HTMLElement | undefined} */
export const ownerNotice = (owner) =>
  owner &&
  h("p", { class: "notice" }, h("span", {}, h("b", {}, WORDS[owner][0]), `${WORDS[owner][1]} You can still stop and resume flags.`));

/** The edited objects as the file in git has to have them.
 * @type {(changed: Changed[]) => HTMLElement[]} */
export function textsToCommit(changed) {
  return changed.flatMap(({ id, text }) => {
    if (!text) return [];
    return h("details", {}, h("summary", {}, "The text to commit for ", h("bdi", {}, id)), copyable(`The text of ${id}`, text));
  });
}
