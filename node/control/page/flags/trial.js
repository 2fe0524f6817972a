// "Try a user": what one user gets and by which rule, as published and with the person's changes. The node evaluates.

import { ask } from "../api.js";
import { sentence } from "../words.js";
import { requestBody } from "./changes.js";
import { countryCode } from "./countries.js";
import { each, failure, h, icon, oneAtATime, redraw } from "../html.js";
import { attributeLabel, COUNTRY, countryList } from "./values.js";

/** @import {Change} from "./changes.js" */
/** @import {Subject} from "./subject.js" */
/** @import {Page, Trial} from "../types.js" */

/** @type {Record<string, string>} */
const EXAMPLES = { boolean: "true or false", version: "Like 2.4.0", time: "Like 2027-01-31T09:00:00Z" };

/** Only a name becomes a code. A code stays as it is typed, because an application that sends `de` does not match `DE`.
 * @type {(typed: string) => string} */
const triedCountry = (typed) => (typed.trim().length > 3 ? countryCode(typed) : typed).trim();

/** @type {(page: Page, subject: Subject) => Promise<HTMLElement>} */
export async function trialPanel(page, subject) {
  const { environment } = page;
  /** The same user meets each flag of the environment.
   * @type {Map<string, string>} */
  const user = new Map(environment.recall("user"));
  const inputs = h("div", { class: "attributes" });
  const results = h("div", { class: "results", "aria-live": "polite" });

  /** @param {{name: string, kind: string, label: string}} attribute */
  function field({ name, kind, label }) {
    const oninput = () => {
      environment.remember("user", [...user.set(name, input.value)]);
      evaluate();
    };
    const input = h("input", {
      value: user.get(name),
      list: name === COUNTRY && countryList(),
      // The node's sentences use the format's name for the id.
      placeholder: kind === "id" ? name : EXAMPLES[kind],
      autocomplete: "off",
      spellcheck: "false",
      oninput,
    });
    return h("label", { class: "field", title: name }, label, input);
  }

  /** The node makes a trial's changes on the newest version as they are.
   * @type {(change: Change) => Change[]} */
  function merged(change) {
    if (change.id !== subject.id || !subject.isMerged) return [change];
    if (!subject.preview) return [];
    const { text } = subject.preview;
    return [text ? { ...change, edit: { kind: "text", text } } : change];
  }

  const evaluate = oneAtATime(async () => {
    const given = [...user]
      .filter(([, value]) => value.trim())
      .map(([name, value]) => [name, name === COUNTRY ? triedCountry(value) : value.trim()]);
    const changes = subject.problems.length > 0 ? [] : environment.changesFor(subject.id).flatMap(merged);
    const asked = JSON.stringify({ id: subject.preview?.stored_id ?? subject.id, context: Object.fromEntries(given) });
    const body = changes.length > 0 ? `${asked.slice(0, -1)},"changes":${requestBody(changes)}}` : asked;
    try {
      /** @type {{published: Trial | null, changed: Trial | null}} */
      const { published, changed } =
        subject.object || (subject.change && changes.length > 0) ? await ask(environment.route("evaluate"), { body }) : {};
      const read = new Map([published, changed].flatMap((trial) => trial?.attributes ?? []).map((it) => [it.name, it]));
      const id = [...read.values()].find(({ kind }) => kind === "id")?.name;
      const attributes = [...read.values()].map((it) => ({
        ...it,
        label: attributeLabel(it.name, /^user|^targeting/.test(id ?? "") ? id : undefined),
      }));
      if (subject.problems.length === 0 || !inputs.firstChild) each(inputs, attributes, ({ name }) => name, field);
      const waits = subject.problems.length > 0 && h("small", {}, "Complete your changes to try them.");
      const country = read.has(COUNTRY) ? (user.get(COUNTRY) ?? "").trim() : "";
      const code =
        triedCountry(country) !== country &&
        h("small", {}, `${country} is tried as ${triedCountry(country)}, which applications must send.`);
      redraw(
        results,
        code,
        changed && result("With your changes", changed, true),
        published && result("Published", published, !changed),
        waits,
      );
    } catch (error) {
      redraw(results, failure(error));
    }
  });

  subject.addEventListener("checked", evaluate);
  await evaluate();
  return h(
    "section",
    { class: "panel trial stack", "aria-labelledby": "trial-title" },
    h("h2", { id: "trial-title" }, "Try a user"),
    inputs,
    results,
  );
}

/** @type {(title: string, trial: Trial, hasRules: boolean) => HTMLElement} */
function result(title, { gets, because, rules, outcome, value }, hasRules) {
  const group = { class: "result", role: "group", "aria-label": title };
  const steps = rules
    .filter((rule) => rule.result !== "not_reached" && rule.because !== because)
    .map((rule) =>
      h(
        "li",
        { "data-result": rule.result },
        icon(rule.result === "yes" ? "yes" : "no"),
        h("span", {}, h("b", {}, `Rule ${rule.number}: `), rule.because),
      ),
    );
  return h("div", group, answer(title, { gets, because, outcome, value }), hasRules && h("ul", {}, steps));
}

/** @type {(title: string, answer: Pick<Trial, "gets" | "because" | "outcome" | "value">) => HTMLElement[]} */
function answer(title, { gets, because, outcome, value }) {
  const tone = outcome === "cannot_tell" ? "odd" : value === true ? "good" : "";
  return [h("p", { class: "row" }, h("span", {}, title), h("b", { class: `tag gets ${tone}` }, gets)), h("small", {}, sentence(because))];
}
