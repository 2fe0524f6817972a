// Fields for the values of attributes: a list of chips, and suggestions of countries.

import { countries, countryCode } from "./countries.js";
import { h, iconButton, redraw, spaced } from "../html.js";

/** @import {Properties} from "../html.js" */

/** The model of rules has this name for the country in every format. */
export const COUNTRY = "country";

/** `appVersion` and `app_version` read "App version".
 * @type {(attribute: string, idAttribute?: string) => string} */
export function attributeLabel(attribute, idAttribute) {
  if (attribute === idAttribute) return "User id";
  const words = spaced(attribute).replace(/([a-z])([A-Z][a-z])/g, (_, end, start) => `${end} ${start.toLowerCase()}`);
  return words.replace(/^(ip|os)\b|^./, (first) => first.toUpperCase());
}

/** The id of the list of countries, for an input's `list`. */
export function countryList() {
  const id = "countries";
  const options = () => [...countries().values()].sort().map((value) => h("option", { value }));
  if (!document.getElementById(id)) document.body.append(h("datalist", { id }, options()));
  return id;
}

/**
 * A list of texts. What is typed counts at once, so that it is never seen and yet left out. Enter makes it a chip.
 * @param {string[]} given
 * @param {(values: string[]) => void} set
 * @param {boolean} isCountry
 * @param {Properties} properties Those of the input.
 */
export function chips(given, set, isCountry, properties) {
  let values = given;
  const typed = (/** @type {string} */ text) =>
    text
      .split(/[,\n\t]/)
      .map((part) => part.trim())
      .filter(Boolean)
      .map((part) => (isCountry ? countryCode(part) : part));
  /** @type {(text?: string) => string[]} */
  const all = (text = input.value) => [...new Set([...values, ...typed(text)])];
  const list = h("span", { class: "chip-list" });

  /** @param {string[]} next */
  function settle(next) {
    values = next;
    input.value = "";
    set(values);
    show();
  }

  function show() {
    const items = values.map((value) => {
      const label = (isCountry && countries().get(value)) || value;
      const remove = () => {
        settle(all().filter((other) => other !== value));
        input.focus();
      };
      return h("span", { class: "chip", title: value }, h("bdi", {}, label), iconButton("close", `Remove ${label}`, remove));
    });
    redraw(list, items);
  }

  const input = h("input", {
    autocomplete: "off",
    spellcheck: "false",
    list: isCountry && countryList(),
    ...properties,
    // A choice from the suggestions is complete.
    oninput: (event) =>
      isCountry && (event.inputType ?? "insertReplacementText") === "insertReplacementText" ? settle(all()) : set(all()),
    onkeydown: (event) => {
      if (event.key === "Backspace" && input.value === "" && !event.repeat && values.length > 0) settle(values.slice(0, -1));
      if (event.key !== "Enter" || event.isComposing) return;
      event.preventDefault();
      settle(all());
    },
    // An input would join the lines of a column from a spreadsheet.
    onpaste: (event) => {
      const text = event.clipboardData.getData("text");
      if (!/[\n\t]/.test(text)) return;
      event.preventDefault();
      settle(all(`${input.value}\n${text}`));
    },
  });
  show();
  return h("div", { class: "chips", onclick: (event) => event.target === event.currentTarget && input.focus() }, list, input);
}
