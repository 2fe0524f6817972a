// The dialog that asks for an operator token.

import { ask, keepToken } from "./api.js";
import { make, write } from "./dom.js";
import { sentence } from "./words.js";

/** Resolves to whether the person gave a token that the node knows. */
export function signIn(title) {
  const field = make("input", { type: "password", autocomplete: "off", required: "", pattern: "[ -~]+", "aria-describedby": "token-help" });
  const refusal = make("p", { class: "refusal", role: "alert" });
  const cancel = make("button", { type: "button" }, "Cancel");
  const form = make(
    "form",
    { "aria-label": title },
    make("h2", {}, title),
    make("label", { class: "field" }, "Operator token", field),
    make("small", { id: "token-help" }, "An administrator of Meridian gives you a token. It stays in this tab."),
    refusal,
    make("div", { class: "buttons" }, make("button", { class: "main" }, "Sign in"), cancel),
  );
  const dialog = make("dialog", { class: "narrow", "aria-label": title }, form);
  cancel.addEventListener("click", () => dialog.close());
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const secret = field.value.trim();
    try {
      await ask("session", { secret });
      keepToken(secret);
      dialog.close("known");
    } catch (error) {
      write(refusal, sentence(error.message));
      field.select();
    }
  });
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "known");
    });
  });
}
