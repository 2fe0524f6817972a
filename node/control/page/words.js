// Numbers, times and names, as people read them.

/** @import {Row} from "./types.js" */

const whole = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const time = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

/** @type {(number: number) => string} */
export const count = (number) => whole.format(number);

/** Formats a rate per second.
 * @type {(number: number) => string} */
export const rate = (number) => `${number < 10 ? short.format(number) : count(Math.round(number))}/s`;

/** @type {(ms: number) => string} */
export const clock = (ms) => time.format(ms);

/** @type {(ms: number) => string} */
export const date = (ms) => day.format(ms);

/** A number with its noun in singular or plural.
 * @type {(number: number, one: string, many?: string) => string} */
export const several = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;

/** A length of time in one unit.
 * @type {(ms: number) => string} */
export function span(ms) {
  if (ms < 10) return `${short.format(ms)} ms`;
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (ms < 10_000) return `${(ms / 1_000).toFixed(1)} s`;
  if (ms < 120_000) return `${Math.round(ms / 1_000)} s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${Math.round(ms / 3_600_000)} h`;
  return `${Math.round(ms / 86_400_000)} days`;
}

/** A bake time or what is left of it, in whole units.
 * @type {(ms: number) => string} */
export function duration(ms) {
  if (ms < 120_000) return `${Math.ceil(ms / 1_000)} s`;
  const minutes = Math.round(ms / 60_000);
  return minutes < 180 ? `${minutes} min` : `${Math.floor(minutes / 60)} h${minutes % 60 ? ` ${minutes % 60} min` : ""}`;
}

/** A message of the node as a sentence. A name at its start keeps its case.
 * @type {(text: string) => string} */
export const sentence = (text) => `${text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase())}.`;

/** An author, or a sentence about one, without the ids of tokens.
 * @type {(author: string) => string} */
export const person = (author) => author.replace(/ \([0-9a-f]{16}\)/g, "");

/** Who stopped an object and why, as in ` by bob: INC-31`. Empty if the node does not know.
 * @type {(row: Pick<Row, "pins" | "last_change">) => string} */
export function stoppedBy({ pins, last_change: last }) {
  /** @type {{by: string, reason: string}[]} */
  const stops = pins.filter(({ cause }) => cause === "off");
  if (stops.length === 0 && last?.change === "off") stops.push({ by: last.author, reason: last.reason || last.message });
  return stops.map(({ by, reason }) => ` by ${person(by)}${reason ? `: ${reason}` : ""}`).join(", and");
}

/** Spells out control characters and direction marks, with which one name could look like another.
 * @type {(text: string) => string} */
export function escaped(text) {
  const hidden = /[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\u2060\ufeff]/gu;
  return text.replace(hidden, (mark) => `\\u${mark.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** @type {(ms: number) => string} */
export const ago = (ms) => (ms < 2_000 ? "just now" : `${span(ms)} ago`);

/** `a`, `a and b`, `a, b and c`.
 * @type {(names: string[]) => string} */
export function list(names) {
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}
