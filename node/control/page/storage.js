// What the tab keeps across reloads. All of it belongs to one person, and goes when another one signs in.

const TOKEN = "operator-token";
const OWNER = "owner";

/** The owner of an onlooker's work, which passes to whoever signs in. */
const ANYBODY = "";

export const token = () => sessionStorage.getItem(TOKEN);
export const keepToken = (/** @type {string} */ secret) => sessionStorage.setItem(TOKEN, secret);
export const forgetToken = () => sessionStorage.removeItem(TOKEN);

export const owner = () => sessionStorage.getItem(OWNER) ?? ANYBODY;

/** Lets the next sign-in keep the person's work, as when a reader signs in to publish it. */
export const offerToNextOwner = () => sessionStorage.setItem(OWNER, ANYBODY);

/** @param {string} principal Empty for an onlooker. */
export function claim(principal) {
  if (![ANYBODY, principal].includes(sessionStorage.getItem(OWNER) ?? "unknown")) {
    for (const key of Object.keys(sessionStorage)) if (key !== TOKEN) sessionStorage.removeItem(key);
  }
  sessionStorage.setItem(OWNER, principal);
}

export const forgetAll = () => sessionStorage.clear();

/** @type {(key: string) => any} */
export const recall = (key) => JSON.parse(sessionStorage.getItem(key) ?? "null");

/** Returns false if the value exceeds the browser's quota.
 * @type {(key: string, value: unknown) => boolean} */
export function remember(key, value) {
  try {
    sessionStorage.setItem(key, JSON.stringify(value));
    return true;
  } catch {
    // A reload must not bring an older value back.
    sessionStorage.removeItem(key);
    return false;
  }
}
