// The entry point: connects the browser's events to the application.

import * as actions from "./actions.js";
import * as app from "./app.js";
import { byId } from "./dom.js";
import { currentRoute, withParams } from "./route.js";
import { isSignedIn, takeFromAddress } from "./session.js";
import { moveInMap } from "./widgets/node-map.js";

const TYPING_DELAY_MS = 200;

/** Signs in with the token or the code in the address. Returns false if it has neither. */
function signInFromAddress() {
  const [token, code] = [takeFromAddress("token"), takeFromAddress("login")];
  if (token !== null) app.signIn(token);
  if (code !== null) app.signInByLink(code);
  return token !== null || code !== null;
}

addEventListener("hashchange", () => {
  actions.forget();
  if (!signInFromAddress() && isSignedIn()) app.navigate();
});

document.addEventListener("visibilitychange", app.restartUpdates);

document.addEventListener("submit", (event) => {
  event.preventDefault();
  if (event.target instanceof HTMLFormElement && event.target.dataset.change) {
    return void actions.submit(event.target).then(() => app.reloadPage());
  }
  const field = byId("token");
  if (field instanceof HTMLInputElement) app.signIn(field.value);
});

// A field with `data-param` edits that parameter of the address.
document.addEventListener("input", ({ target }) => {
  if (!(target instanceof HTMLInputElement) || !target.dataset.param) return;
  const changes = { [target.dataset.param]: target.value, page: null };
  history.replaceState(null, "", withParams(currentRoute(), changes));
  app.reloadPage(TYPING_DELAY_MS);
});

document.addEventListener("click", ({ target }) => {
  const action = target instanceof HTMLElement && target.dataset.action;
  if (action === "skip") byId("main").focus();
  if (action === "pause") app.togglePause();
  if (action === "sign-out") app.signOut();
});

document.addEventListener("keydown", (event) => {
  if (event.altKey || event.ctrlKey || event.metaKey) return;
  const search = document.getElementById("search");
  if (event.key === "/" && search && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    search.focus();
  }
  moveInMap(event);
});

if (!signInFromAddress()) {
  if (isSignedIn()) app.begin();
  else app.signInByProxy();
}
