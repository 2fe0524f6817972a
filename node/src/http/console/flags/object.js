// The dialog of one object: its text, its references and its editor. The address says which object is open.

import { each, find, make, named, write } from "../dom.js";
import { escaped, sentence } from "../words.js";
import { draft, setChange, showSwitch, textWith } from "./draft.js";
import { addressOf, pinsOf, query, recall, remember } from "./environment.js";
import { focusRow, kindName, linkTo } from "./list.js";
import { pinned } from "./report.js";
import { isFlagd, withMember } from "./text.js";

/** What a reference means, by its connection. Other connections keep their names. */
const CONNECTIONS = { passes: "for users who pass", fails: "for users who do not pass", for: "application", list: "ID list" };

const dialog = find("object");

/** Unfinished edits by id, so that Escape or a reload loses nothing. */
const typed = new Map(recall("typed"));

/** The node's answer about the open object. */
let shown = null;
/** The id with which the dialog opened. Its row gets the focus back. */
let opener = null;

const addressed = () => new URLSearchParams(location.search).get("id");

export async function showAddressed() {
  const id = addressed();
  if (!id) return dialog.close();
  const answer = await query({ id }).catch((error) => ({ error }));
  if (id !== addressed()) return;
  shown = answer.error ? null : answer;
  find("object-title").replaceChildren(named(id));
  find("object-pins").replaceChildren(...pinsOf(answer, id).map(pinned));
  if (shown) {
    showReferences(find("from-it"), shown.from_it, "to");
    showReferences(find("to-it"), shown.to_it, "from");
    showObject();
  } else {
    write(find("object-about"), sentence(answer.error.message));
    find("look").hidden = find("editor").hidden = true;
  }
  if (!dialog.open) {
    opener = id;
    dialog.showModal();
  }
  find("object-title").focus();
}

function showReferences(ul, references, end) {
  const items = [...Map.groupBy(references, (reference) => reference[end])].map(([id, all]) => {
    const meanings = new Set(all.map(({ connection }) => CONNECTIONS[connection] ?? kindName(connection)));
    return make("li", {}, linkTo(id), " ", make("small", {}, [...meanings].join(", ")));
  });
  ul.replaceChildren(...(items.length > 0 ? items : [make("li", { class: "empty" }, "nothing")]));
}

/** The open object with the person's change. An edit stays based on the version in which it began. */
function mine() {
  const change = draft.get(shown.object.id);
  return { version: change?.put ? change.version : shown.release.version, put: textWith(change, shown.object) };
}

function showObject() {
  const { object, release } = shown;
  const edit = typed.get(object?.id);
  find("look").hidden = Boolean(edit);
  find("editor").hidden = !edit;
  // A target or an ID list has only references.
  find("look").firstElementChild.hidden = find("object-text").hidden = !object;
  if (!object) return write(find("object-about"), `Named by objects of version ${release.version}.`);
  const pending = draft.has(object.id) ? ", with your change, which is not published" : "";
  const off = isFlagd(object.id) ? " While it is off, each application uses the default in its own code." : "";
  write(find("object-about"), sentence(`${kindName(object.kind)} in version ${release.version}${pending}`) + off);
  write(find("object-text"), mine().put);
  write(find("text-refusal"), "");
  find("text").value = edit?.put ?? "";
  showSwitch(find("object-switch"), object, release.version);

  const { variants, defaultVariant } = (isFlagd(object.id) && JSON.parse(mine().put)) || {};
  each(find("variant"), Object.keys(variants ?? {}), String, (value) => make("option", { value }, escaped(value)), () => {});
  find("variant").value = defaultVariant;
  find("variant-field").hidden = defaultVariant === undefined;
}

/** Null ends the edit. */
function setTyped(edit) {
  if (edit) typed.set(shown.object.id, edit);
  else typed.delete(shown.object.id);
  remember("typed", [...typed]);
}

function keep(edit) {
  setChange(shown.object.id, edit.put === shown.object.text ? null : edit);
}

function closeEditor() {
  setTyped(null);
  showObject();
  find("edit").focus();
}

find("edit").addEventListener("click", () => {
  setTyped(mine());
  showObject();
  find("text").setSelectionRange(0, 0);
  find("text").focus();
});
find("text").addEventListener("input", ({ target }) => setTyped({ ...typed.get(shown.object.id), put: target.value }));
find("edit-cancel").addEventListener("click", closeEditor);
find("editor").addEventListener("submit", (event) => {
  event.preventDefault();
  const edit = typed.get(shown.object.id);
  try {
    JSON.parse(edit.put);
  } catch (error) {
    write(find("text-refusal"), `This is not valid JSON: check its commas, brackets and straight quotes. ${sentence(error.message)}`);
    return find("text").focus();
  }
  keep(edit);
  closeEditor();
});
find("variant").addEventListener("change", ({ target }) => keep({ ...mine(), put: withMember(mine().put, "defaultVariant", target.value) }));

addEventListener("click", (event) => {
  const link = event.target.closest("a[data-object]");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  history.pushState(null, "", link.href);
  showAddressed();
});
addEventListener("popstate", showAddressed);
addEventListener("draft", () => dialog.open && shown && showObject());
find("object-close").addEventListener("click", () => dialog.close());
dialog.addEventListener("close", () => {
  if (addressed()) history.pushState(null, "", addressOf(null));
  focusRow(opener);
});
