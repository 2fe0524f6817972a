// Countries, which people know by name and rules by ISO code. The browser has the names.

const names = new Intl.DisplayNames("en", { type: "region", fallback: "none" });

/** Regions of Unicode that have no ISO country code. */
const NO_COUNTRIES = "AC CP CQ DG EA EU EZ IC QO TA UN XA XB ZZ".split(" ");

/** Names that people type, and the browser does not have. */
const ALIASES = { uk: "GB", usa: "US", turkey: "TR", "czech republic": "CZ" };

const LETTERS = [..."ABCDEFGHIJKLMNOPQRSTUVWXYZ"];

/** @type {Map<string, string> | undefined} */
let known;

/** The name of each code. A retired code, such as DD, has the name of its successor and is left out. */
export function countries() {
  const codes = () => LETTERS.flatMap((first) => LETTERS.map((second) => first + second));
  const isCountry = (/** @type {string} */ code) =>
    names.of(code) && !NO_COUNTRIES.includes(code) && new Intl.Locale(`und-${code}`).region === code;
  return (known ??= new Map(
    codes()
      .filter(isCountry)
      .map((code) => [code, names.of(code) ?? code]),
  ));
}

/**
 * The code for a name or a code in any case. Other text stays as it is.
 * @param {string} typed
 */
export function countryCode(typed) {
  const lower = typed.trim().toLowerCase();
  const found = [...countries()].find(([code, name]) => code.toLowerCase() === lower || name.toLowerCase() === lower);
  return found?.[0] ?? Object.entries(ALIASES).find(([alias]) => alias === lower)?.[1] ?? typed;
}
