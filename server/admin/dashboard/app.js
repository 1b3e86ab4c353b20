// The shell: signs in, shows the page that the URL names, and feeds it from one stream.
//
// A page is a function of a `Context` that returns a `Page`; see types.d.ts.

import { ApiError, currentSession, follow, query, signIn, signOut, stored } from "./api.js";
import { notify } from "./dialog.js";
import { byId, el, patch } from "./dom.js";
import { capitalize } from "./format.js";
import { health, stale } from "./health.js";
import { callerLabel } from "./labels.js";
import blocks from "./pages/blocks.js";
import clients from "./pages/clients.js";
import cluster from "./pages/cluster.js";
import configuration from "./pages/configuration.js";
import counters from "./pages/counters.js";
import explain from "./pages/explain.js";
import keys from "./pages/keys.js";
import limits from "./pages/limits.js";
import live from "./pages/live.js";
import overview from "./pages/overview.js";
import rollouts from "./pages/rollouts.js";
import signInForm from "./pages/sign-in.js";
import upstreams from "./pages/upstreams.js";

/** The pages by their names in URLs, in the groups of the navigation. */
const GROUPS = {
  Traffic: { overview, live, explain },
  Customers: { clients, keys, blocks },
  Quotas: { limits, counters },
  System: { cluster, upstreams, rollouts, configuration },
};
const PAGES = Object.assign({}, ...Object.values(GROUPS));
const ROLES = ["viewer", "operator", "admin"];

let session = { who: null, role: null };
let isPaused = false;
/** The page that is shown, its newest answer, and what ends its stream. */
let shown = null;

async function route() {
  const link = /^#link=(\w*)/.exec(location.hash);
  let problem;
  if (link) {
    // The secret stays in no history.
    history.replaceState(null, "", "#/overview");
    problem = await signIn({ link: link[1] }).then(
      () => undefined,
      (error) => error.message,
    );
  }
  if (link || !session.role) session = await currentSession();
  show(problem);
}

function show(problem, keepsNotice = false) {
  shown?.stream?.abort();
  const previous = shown?.name;
  shown = null;
  if (!keepsNotice) notify(problem, "bad");
  byId("pause").hidden = !session.role;
  byId("menu").hidden = !session.role;
  setMenuOpen(false);
  // A client certificate has no session to end.
  byId("sign-out").hidden = !session.role || session.who.startsWith("certificate:");
  patch(
    byId("who"),
    session.role && `Signed in as ${callerLabel(session.who)} · Role: ${session.role}`,
  );
  if (!session.role) return showSignIn();
  const [, named, search] = /^#\/(\w+)\??(.*)/.exec(location.hash) ?? [];
  const name = Object.hasOwn(PAGES, named) ? named : "overview";
  patch(byId("pages"), navigation(name));
  const current = { name, view: el("div", { class: "stack" }) };
  current.page = PAGES[name](context(current, search));
  shown = current;
  const focusedField = document.activeElement.closest("form") && document.activeElement.id;
  setPage(current.page.title ?? capitalize(name), current.page.controls, current.view);
  // On the first visit the focus stays at the top, as on any page.
  if (previous) (byId(focusedField) ?? byId("title")).focus();
  setPaused(false);
}

/** The groups of links, with the page `current` marked. */
function navigation(current) {
  const tab = (name) =>
    el("a", { href: `#/${name}`, "aria-current": name === current && "page" }, capitalize(name));
  return Object.entries(GROUPS).map(([title, pages]) =>
    el(
      "div",
      { role: "group", "aria-label": title },
      el("small", { "aria-hidden": "true" }, title),
      el("div", {}, Object.keys(pages).map(tab)),
    ),
  );
}

const isMenuOpen = () => byId("menu").getAttribute("aria-expanded") === "true";

/** Only a narrow window folds the navigation behind this button. */
function setMenuOpen(isOpen) {
  byId("menu").setAttribute("aria-expanded", String(isOpen));
}

function showSignIn() {
  patch(byId("pages"));
  patch(byId("health"));
  patch(byId("paused"));
  const onSignIn = (signedIn) => {
    session = signedIn;
    show();
    byId("title").focus();
  };
  setPage("Sign in", signInForm(onSignIn));
}

function setPage(title, ...content) {
  document.title = `${title} · Tollgate`;
  byId("title").textContent = title;
  byId("page").replaceChildren(...content.filter(Boolean));
}

/** @returns {import("./types.js").Context} */
function context(current, search) {
  const redrawIfShown = () => shown === current && redraw();
  return {
    search: Object.fromEntries(new URLSearchParams(search)),
    go(values, keepsNotice) {
      history.pushState(null, "", `#/${current.name}?${query(values)}`);
      show(undefined, keepsNotice);
    },
    may: (role) => ROLES.indexOf(session.role) >= ROLES.indexOf(role),
    redraw: redrawIfShown,
    load: (work) =>
      work.then(redrawIfShown, (error) => shown === current && notify(error.message, "bad")),
  };
}

function redraw() {
  if (shown?.activity) patch(shown.view, shown.page.draw(shown.activity));
}

/**
 * Opens or closes the page's stream. A hidden page costs the nodes nothing. A paused page keeps its
 * figures, and follows only the health of nodes and edges.
 */
function connect() {
  shown?.stream?.abort();
  if (!shown || document.hidden) return;
  const current = shown;
  current.stream = new AbortController();
  const onActivity = (activity) => {
    patch(byId("health"), health(activity));
    if (isPaused) return;
    current.activity = activity;
    current.page.receive?.(activity);
    redraw();
  };
  const parameters = isPaused ? { show: "nodes" } : current.page.stream;
  follow(parameters, current.stream.signal, onActivity, onStreamError);
}

function onStreamError(error) {
  if (error.status === 401) {
    session = { who: null, role: null };
    return show(error.message);
  }
  const reason =
    error instanceof ApiError ? `Update failed: ${error.message}` : "This node is unreachable";
  patch(byId("health"), stale(`${reason}. The data below is out of date. Retrying…`, "bad"));
}

function setPaused(value) {
  isPaused = value;
  byId("pause").textContent = isPaused ? "Resume" : "Pause";
  const note = "Updates are paused. Only the health of nodes and edges stays up to date.";
  patch(byId("paused"), isPaused && stale(note, "warn"));
  connect();
}

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const isDark = () =>
  (document.documentElement.dataset.theme ?? (prefersDark.matches && "dark")) === "dark";
const nameOtherTheme = () => patch(byId("theme"), isDark() ? "Light theme" : "Dark theme");

byId("theme").onclick = () => {
  document.documentElement.dataset.theme = isDark() ? "light" : "dark";
  stored.set("tollgate.theme", document.documentElement.dataset.theme);
  nameOtherTheme();
};
byId("menu").onclick = () => setMenuOpen(!isMenuOpen());
document.querySelector("header").onkeydown = ({ key }) => {
  if (key !== "Escape" || !isMenuOpen()) return;
  setMenuOpen(false);
  byId("menu").focus();
};
byId("pause").onclick = () => setPaused(!isPaused);
byId("sign-out").onclick = async () => {
  // Its stream would otherwise be the first to learn of it, as an error.
  shown?.stream?.abort();
  const problem = await signOut().then(
    () => void (session = { who: null, role: null }),
    (error) => error.message,
  );
  show(problem);
  byId("title").focus();
};
byId("skip").onclick = (event) => {
  event.preventDefault();
  byId("title").focus();
};
const navigate = () => route().catch((error) => notify(error.message, "bad"));
prefersDark.addEventListener("change", nameOtherTheme);
document.addEventListener("visibilitychange", connect);
document.addEventListener("redraw", redraw);
addEventListener("hashchange", navigate);
nameOtherTheme();
navigate();
