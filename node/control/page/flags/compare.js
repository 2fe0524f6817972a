// Compares two environments, and copies objects. The view belongs to the destination, and has its colour and its draft.

import { ask } from "../api.js";
import { count, list, several } from "../words.js";
import { button, checkbox, failure, h, icon, nameOf, oneAtATime, redraw, select, tag } from "../html.js";
import { openReview } from "./review.js";
import { underWayNote } from "./rollout.js";

/** @import {Environment} from "./environment.js" */
/** @import {Comparison, CopyRemark, Difference, Page, Refusal, Rollout} from "../types.js" */

/** Keeps the address of the request short. */
const MAX_COPIES = 100;

/** From a rehearsal to production, whichever of them is open.
 * @type {(page: Page) => string} */
export function compareAddress({ environment, siblings }) {
  const other = siblings.find(({ isProduction }) => isProduction !== environment.isProduction) ?? siblings[0];
  return environment.isProduction ? environment.address({ from: other.name }) : other.address({ from: environment.name });
}

/** The label of the choice that the command calls `--on`. */
export const WITH_AUDIENCE = "Also copy who gets it";

/** @type {(source: Environment, destination: Environment, ids?: string[], withAudience?: boolean) => Promise<Comparison>} */
export function compare(source, destination, ids = [], withAudience = false) {
  const query = new URLSearchParams([["to", destination.path], ...ids.map((id) => ["id", id]), ["on", String(withAudience)]]);
  return ask(`${source.route("compare")}?${query}`);
}

/**
 * Adds copies, and the segments that they lack, to the destination's draft.
 * @param {Environment} source
 * @param {Environment} destination
 * @param {string[]} ids
 * @param {boolean} withAudience Whether percentages, named users and the switch of a new flag come too, and live rules may be replaced.
 */
export async function copy(source, destination, ids, withAudience) {
  if (ids.length > MAX_COPIES) throw new Error(`choose at most ${MAX_COPIES} at a time`);
  // One request, because the node numbers the segments that come along.
  const compared = await compare(source, destination, ids, withAudience).catch(async (/** @type {Refusal} */ error) => {
    if (withAudience || error.status !== 400) throw error;
    await compare(source, destination, ids, true);
    throw new Error(`${error.message}. To do that, choose “${WITH_AUDIENCE}”`);
  });
  const { copies = [], differing = [], remarks = [], differences, destination_version: version, format } = compared;
  /** @type {import("./changes.js").Change[]} */
  const changes = copies.map(({ id, text }) => {
    const found = differences.find((it) => it.id === id);
    const drafted = destination.draft.get(id);
    if (drafted?.isSent) throw new Error(`your change of ${drafted.name} in ${destination.name} has been sent: wait for its outcome`);
    if (drafted?.edit && !(drafted.edit.kind === "copy" && drafted.edit.text === text)) {
      throw new Error(`you have an unpublished change of ${drafted.name} in ${destination.name}: publish or discard it first`);
    }
    const isOn = withAudience && found?.role === "flag" && found.state === "only_source" && found.source_enabled;
    const about = {
      id,
      name: found?.name ?? nameOf(id),
      role: found?.role ?? "segment",
      version,
      isNew: found?.state !== "differs",
      format: version ? undefined : format,
    };
    const notes = remarks.filter((it) => it.id === id).map(remarkText);
    if (found && differing.length > 0) notes.push(notCopied(differing));
    return { ...about, edit: { kind: "copy", text, note: notes.join(" ") }, active: isOn ? true : drafted?.active };
  });
  for (const change of changes) destination.setChange(change.id, change);
}

/** @type {(remark: CopyRemark) => string} */
const remarkText = ({ kind, text }) =>
  `It ${text.replace(/\.$/, "")}.${kind === "no_safe_value" ? " Declare one on its page, so that you can stop it." : ""}`;

/** @type {(difference: Difference) => HTMLElement | false} */
export const alsoCopies = ({ needs }) => needs.length > 0 && h("small", {}, `Also copies ${list(needs.map(nameOf))}`);

/** @type {(ids: string[]) => string} */
export const notCopied = (ids) => `It uses what differs there and is not copied: ${ids.map(nameOf).join(", ")}.`;

/** @param {Page} page */
export async function compareView(page) {
  const { environment, siblings, address, watch, signal } = page;
  const source = siblings.find(({ name }) => name === address.get("from"));
  if (!source) throw Object.assign(new Error(`there is no environment ${address.get("from")} to compare with`), { status: 404 });
  /** @type {Set<string>} */
  const chosen = new Set();
  let withAudience = false;
  const result = h("section", { class: "panel flush", "aria-label": "Differences" });
  const problem = h("div");
  const add = button(
    "",
    async () => {
      try {
        await copy(source, environment, [...chosen], withAudience);
        redraw(problem);
        openReview(page);
      } catch (error) {
        redraw(problem, failure(error));
        problem.scrollIntoView({ block: "nearest" });
      }
    },
    { class: "main" },
  );
  const showChosen = () => {
    add.disabled = chosen.size === 0;
    redraw(add, `Copy ${chosen.size > 0 ? count(chosen.size) : ""} to ${environment.name}`);
  };

  /** @type {(difference: Difference, ofSource: Rollout | null) => HTMLElement} */
  const row = (difference, ofSource) => {
    const { id, name, state } = difference;
    const onchange = () => {
      if (!chosen.delete(id)) chosen.add(id);
      showChosen();
    };
    /** @type {(words: string | null, isMissing: boolean) => HTMLElement} */
    const side = (words, isMissing) => (isMissing ? tag("missing") : h("bdi", {}, words || "differs"));
    const box = checkbox([h("bdi", {}, name), difference.role === "segment" && tag("segment")], {
      checked: chosen.has(id),
      disabled: state === "only_destination",
      "data-key": `copy ${id}`,
      onchange,
    });
    const isSubtle = state === "differs" && difference.source === difference.destination;
    return h(
      "tr",
      { role: "row" },
      h("th", { scope: "row", role: "rowheader" }, box, alsoCopies(difference)),
      h(
        "td",
        { role: "cell", "data-label": source.name },
        side(difference.source, state === "only_destination"),
        underWayNote(ofSource, id),
      ),
      h(
        "td",
        { role: "cell", "data-label": environment.name },
        side(difference.destination, state === "only_source"),
        underWayNote(watch.rollout, id),
        isSubtle && h("small", {}, "It differs in a detail, which the review shows"),
      ),
    );
  };

  const load = oneAtATime(async () => {
    try {
      const [{ differences, alike, total }, ofSource] = await Promise.all([compare(source, environment), source.rollout()]);
      for (const id of chosen) if (!differences.some((it) => it.id === id)) chosen.delete(id);
      const states = Object.entries({
        differs: "different",
        only_source: `only in ${source.name}`,
        only_destination: `only in ${environment.name}`,
      });
      const tally = states.flatMap(([state, words]) => {
        const number = differences.filter((it) => it.state === state).length;
        return number > 0 ? `${count(number)} ${words} · ` : [];
      });
      const cut = total > differences.length ? ` · the first ${count(differences.length)} of ${several(total, "difference")}` : "";
      const head = h(
        "tr",
        { role: "row" },
        ["Name", source.name, environment.name].map((label) => h("th", { scope: "col" }, label)),
      );
      const onchange = () => (withAudience = !withAudience);
      redraw(
        result,
        h("p", { class: "tally" }, `${tally.join("")}${count(alike)} alike${cut}`),
        differences.length === 0
          ? h("p", { class: "blank" }, "Both environments have the same rules.")
          : [
              h(
                "table",
                { id: "differences", role: "table", "aria-label": "Differences" },
                h("thead", { role: "rowgroup" }, head),
                h(
                  "tbody",
                  { role: "rowgroup" },
                  differences.map((difference) => row(difference, ofSource)),
                ),
              ),
              h(
                "div",
                { class: "row foot" },
                checkbox(
                  [
                    WITH_AUDIENCE,
                    h("small", {}, "Otherwise a new flag arrives off, a new rule arrives at 0 %, and percentages stay as they are."),
                  ],
                  { checked: withAudience, onchange },
                ),
                add,
              ),
            ],
      );
      showChosen();
    } catch (error) {
      redraw(result, failure(error));
    }
  });
  watch.addEventListener("version", load, { signal });
  await load();

  /** @type {(others: Environment[]) => {value: string, label: string}[]} */
  const options = (others) => others.map(({ name }) => ({ value: name, label: name }));
  /** Choosing the other side's environment swaps the two.
   * @type {(from: string, to: string) => Promise<void>} */
  const open = (from, to) =>
    page.go(from === to ? source.address({ from: environment.name }) : environment.address({ environment: to, from }));
  const all = options([environment, ...siblings]);
  return h(
    "div",
    { class: "compare" },
    h("a", { class: "back", href: environment.address() }, icon("back"), "All flags"),
    h(
      "div",
      { class: "title" },
      h("h1", {}, "Compare"),
      h(
        "div",
        { class: "buttons" },
        select(all, source.name, (from) => open(from, environment.name), { "aria-label": "Copy from", "data-key": "from" }),
        icon("arrow"),
        select(all, environment.name, (to) => open(source.name, to), { "aria-label": "Copy to", "data-key": "to" }),
      ),
    ),
    result,
    problem,
  );
}
