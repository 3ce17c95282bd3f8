// How to get a sign-in link, and the form that asks for a token.

import { h } from "../dom.js";

/**
 * @param {string} [problem] why the last link or token was not accepted
 * @returns {import("../types.js").Screen}
 */
export function signInPage(problem) {
  // The field has no name, so that no submission could put the token into an address.
  const field = { id: "token", type: "password", autocomplete: "off", placeholder: "SLURM_JWT=…" };
  const content = h(
    "form",
    { class: "card sign-in" },
    h("h1", {}, "Sign in"),
    h("p", {}, "Run this on a login node, and open the link that it prints:"),
    h("pre", {}, "flurm dashboard"),
    h("p", { class: "muted" }, "Or paste a token, which can do all that your Slurm commands can:"),
    h("pre", {}, "scontrol token lifespan=28800"),
    h("label", { for: "token" }, "Token"),
    h("input", { ...field, required: true }),
    problem && h("p", { key: "problem", class: "problem", role: "alert" }, problem),
    h("button", { class: "primary" }, "Sign in"),
  );
  return { title: "Sign in", content };
}
