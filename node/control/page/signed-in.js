// The page to which an issuer sends the browser back. It hands the code to the node, and returns to where the person was.

import { ask } from "./api.js";
import { find, write } from "./html.js";
import { sentence } from "./words.js";

const { code, state, iss, error, error_description } = Object.fromEntries(new URLSearchParams(location.search));
// Keeps the code out of the browser's history.
history.replaceState(null, "", location.pathname);

try {
  // Any link can set `error`. Without a state that the node can check, the page shows only what looks like an error code.
  if (error && !state) throw new Error(`the issuer refuses with "${/^\w{1,64}$/.test(error) ? error : "an error"}"`);
  const finished = await ask("signed-in", { body: JSON.stringify({ code, state, iss, error, error_description }), secret: null });
  location.replace(finished.location);
} catch ({ message }) {
  write(find("headline"), "You are not signed in");
  write(find("refusal"), sentence(message));
}
