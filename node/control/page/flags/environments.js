// One object in each environment of the project, with the way to copy it there.

import { person } from "../words.js";
import { WITH_AUDIENCE, alsoCopies, compare, copy, notCopied } from "./compare.js";
import { audience, button, checkbox, failure, h, oneAtATime, redraw, since, tag } from "../html.js";
import { underWayNote } from "./rollout.js";

/** @import {Environment} from "./environment.js" */
/** @import {Subject} from "./subject.js" */
/** @import {Page} from "../types.js" */

/** @type {(page: Page, subject: Subject) => Promise<HTMLElement>} */
export async function environmentsTab(page, subject) {
  const { environment, siblings, watch, signal } = page;
  const list = h("ul", { class: "cards" });
  const load = oneAtATime(async () => {
    const cards = [];
    // One after the other, because the node answers only a few requests of a token at once.
    for (const other of [environment, ...siblings]) cards.push(await card(page, subject, other));
    redraw(list, cards);
  });
  watch.addEventListener("version", load, { signal });
  await load();
  return list;
}

/** @type {(page: Page, subject: Subject, other: Environment) => Promise<HTMLElement>} */
async function card(page, { id, object: own, change }, other) {
  const { environment } = page;
  const title = h(
    "h2",
    {},
    h("a", { href: other.address({ id }) }, other.name),
    other.isProduction && tag("Real users", "production"),
    other === environment && tag("This one"),
  );
  const item = h("li", { class: "panel stack", "data-real": other.isProduction }, title);
  try {
    const [found, rollout] = await Promise.all([other.find(id), other.rollout()]);
    const object = found?.object;
    const last = object?.last_change;
    item.append(
      h(
        "div",
        {},
        h("p", { class: "large" }, object ? audience(object) : h("span", { class: "empty" }, "Not there")),
        underWayNote(rollout, id),
        last && h("small", {}, `Changed by ${person(last.author)}, `, since(last.time_ms)),
      ),
    );
    if (other === environment || !own) return item;
    // With the audience, because the node refuses to prepare a copy without it that would replace a live rule.
    const { differences, differing = [] } = await compare(environment, other, [id], true);
    const difference = differences.find((it) => it.id === id);
    const problem = h("div");
    let withAudience = false;
    const onclick = async () => {
      try {
        await copy(environment, other, [id], withAudience);
        await page.go(other.address({ id, review: "now" }));
      } catch (error) {
        redraw(problem, failure(error));
      }
    };
    const way = difference && [
      alsoCopies(difference),
      differing.length > 0 && h("small", { class: "odd" }, notCopied(differing)),
      change && h("small", { class: "odd" }, "The copy has what is published here, without your changes."),
      (object || (own.enabled && own.role === "flag")) &&
        checkbox(
          object
            ? [WITH_AUDIENCE, h("small", {}, "Otherwise a new rule arrives at 0 %, and percentages stay as they are.")]
            : ["Switch it on there", h("small", {}, "Otherwise it arrives off, or with its safe value.")],
          { onchange: () => (withAudience = !withAudience) },
        ),
      problem,
      button(`Copy to ${other.name}`, onclick, { "data-key": `copy ${other.name}` }),
    ];
    item.append(h("div", { class: "stack way" }, way ?? h("small", {}, `It has the same rules as ${environment.name}.`)));
  } catch (error) {
    // In another format the flag has another id, so the card must not say that it is missing.
    redraw(item, title, failure(error));
  }
  return item;
}
