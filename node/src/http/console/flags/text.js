// Changes JSON as text. Parsing and printing would round large numbers, and sort members whose names are numbers.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]:,]|[^\s"{}[\]:,]+/g;

/** Replaces the scalar value of a top-level member in valid JSON. A text without that member stays as it is. */
export function withMember(text, name, value) {
  const tokens = [...text.matchAll(TOKEN)];
  let depth = 0;
  for (const [index, [token]] of tokens.entries()) {
    depth += "{[".includes(token) - "}]".includes(token);
    if (depth !== 1 || token !== ":" || JSON.parse(tokens[index - 1][0]) !== name) continue;
    const { 0: old, index: start } = tokens[index + 1];
    if (!"{[".includes(old)) return text.slice(0, start) + JSON.stringify(value) + text.slice(start + old.length);
  }
  return text;
}

export const isFlagd = (id) => id.startsWith("flag/");

export function withSwitch(id, text, enabled) {
  return isFlagd(id) ? withMember(text, "state", enabled ? "ENABLED" : "DISABLED") : withMember(text, "enabled", enabled);
}

/**
 * @param {string} id
 * @param {string} [text] Absent for an object that does not exist.
 * @returns {boolean | null} Null if the object has no switch.
 */
export function switchOf(id, text = "null") {
  const object = JSON.parse(text);
  const [value, on, off] = isFlagd(id) ? [object?.state, "ENABLED", "DISABLED"] : [object?.enabled, true, false];
  return value === on || (value === off ? false : null);
}

/** The body of `POST /objects`, with each edited text as it was typed. */
export function requestBody(changes, fields) {
  const maps = ["put", "enabled", "as_in_version"].map((kind) => {
    const members = changes.filter((change) => kind in change).map((change) => `${JSON.stringify(change.id)}:${change[kind]}`);
    return `"${kind}":{${members.join()}}`;
  });
  return `{${maps.join()},${JSON.stringify(fields).slice(1)}`;
}
