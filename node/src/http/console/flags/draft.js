// "Your changes", which the tab keeps until they are published.
//
// A change has the `id` of its object, the `version` in which the person saw it, and `enabled` or `put` (a JSON text).
// A switch also says whether it `differs` by region.

import { announce, each, find, make, named, write } from "../dom.js";
import { escaped, list, several } from "../words.js";
import { recall, remember } from "./environment.js";
import { switchOf, withSwitch } from "./text.js";

/** By id. Only `setChange` writes it. */
export const draft = new Map(recall("draft"));

const word = (enabled) => (enabled ? "on" : "off");
const action = (change) => ("put" in change ? "edited" : `switch ${word(change.enabled)}`);

/** Null discards the change. */
export function setChange(id, change) {
  if (change) draft.set(id, { id, ...change });
  else draft.delete(id);
  remember("draft", [...draft]);
  showDraft();
  announce(`${escaped(id)}: ${change ? action(change) : "no change"}. ${several(draft.size, "change")} to publish.`);
  dispatchEvent(new Event("draft"));
}

/** The text of an object with a change. */
export function textWith(change, { id, text }) {
  return change ? (change.put ?? withSwitch(id, text, change.enabled)) : text;
}

/** Shows the switch of an object of `version` in `place`. A rollout of that version has reached `regions`. */
export function showSwitch(place, { id, enabled, elsewhere }, version, regions = []) {
  if (enabled === null && elsewhere === null) return place.replaceChildren();
  if (!place.firstChild) place.append(make("label", { class: "switch" }, make("input", { type: "checkbox" }), make("span")));
  const [box, label] = place.firstChild.children;
  const change = draft.get(id);
  const isEdited = change && "put" in change;
  const differs = elsewhere !== null;
  box.indeterminate = differs && !change;
  // The first click on a switch that differs by region turns it off, as an incident needs.
  box.checked = isEdited ? switchOf(id, change.put) : (change?.enabled ?? (enabled || differs));
  const state = box.indeterminate ? `${enabled === null ? "removed" : word(enabled)} in ${list(regions) || "some regions"}, ${word(elsewhere)} elsewhere` : word(box.checked);
  write(label, state);
  box.ariaLabel = `${escaped(id)}: ${state}`;
  box.onchange = () => {
    if (isEdited) setChange(id, { ...change, put: withSwitch(id, change.put, box.checked) });
    else setChange(id, box.checked === enabled && !differs ? null : { version, enabled: box.checked, differs });
  };
}

function showDraft() {
  const item = ({ id }) => {
    const discard = make("button", { type: "button", "aria-label": `Discard the change of ${escaped(id)}` }, "Discard");
    discard.addEventListener("click", () => {
      find("changes").focus();
      setChange(id, null);
    });
    return make("li", { class: "row" }, make("span", {}, named(id), " ", make("small")), discard);
  };
  each(find("draft"), [...draft.values()], ({ id }) => id, item, (item, change) => write(item.querySelector("small"), action(change)));
  write(find("check"), `Check ${several(draft.size, "change")}`);
  find("check").hidden = find("object-check").hidden = draft.size === 0;
  find("no-changes").hidden = draft.size > 0;
}

showDraft();
