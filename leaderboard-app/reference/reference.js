// Shows /openapi.json to people. All but the grouping comes from that document.

import { element, prose } from "./elements.js";
import { commands, exampleOf } from "./examples.js";
import { fields, shape } from "./schemas.js";

const $ = (id) => document.getElementById(id);
const METHODS = ["get", "put", "post", "patch", "delete"];
const RETRY_MS = 2000;
const REQUEST_MS_MAX = 30_000;

// The operations by task, the most needed first. The document's tags are too coarse for that, and
// must stay: generated clients take their names from them.
const TASKS = [
  {
    name: "Submit scores, read ranks",
    description: "The examples run in the order of this page, on a new `leaderboard cluster`. They change data: the first one creates the board `sprint`, which most others need. "
      + "If the cluster has [API keys](/docs/protection.md#api-keys), send `-H 'Authorization: Bearer KEY'` with each, in place of the local admin key. "
      + "[Guarantees](/docs/guarantees.md#idempotency-keys) explains how to retry a write safely, and how long its key is kept.",
    ids: ["submitScores", "top", "getPlayer", "around", "getPlayers", "getStandings", "ranks", "distribution", "followBoard"],
  },
  {
    name: "Count votes",
    description: "Short requests for the board `default`, on which votes add up.",
    ids: ["addVote", "topScores", "playerRankings"],
  },
  {
    name: "Set up boards",
    description: "Each board has rules of its own.",
    ids: ["setBoard", "changeBoard", "getBoard", "listBoards", "deleteBoard"],
  },
  {
    name: "Run seasons",
    description: "End a season, review its top, and make its ranks final.",
    ids: ["listSeasons", "endSeason", "review", "reopenSeason", "sealSeason"],
  },
  {
    name: "Find and name players",
    description: "A player has one id and one display name on all boards.",
    ids: ["findPlayers", "findRows", "getProfile", "setDisplayName", "setDisplayNames", "removeDisplayName", "renamePlayer"],
  },
  {
    name: "Moderate",
    description: "Correct scores, and hide, ban or remove players.",
    ids: ["setScore", "correctScore", "hideScores", "unhideScores", "hidePlayer", "unhidePlayer", "listHidden",
      "ban", "unban", "listBans", "removePlayer", "removePlayerEverywhere"],
  },
  {
    name: "Import, export and back up",
    description: "Many scores at once.",
    ids: ["importScores", "reviewPlayers", "overwriteScores", "exportBoard", "takeBackup", "readLog", "restoreBoard"],
  },
  {
    name: "Watch the cluster",
    description: "For operators, probes and monitoring.",
    ids: ["cluster", "clusterEvents", "ready", "alive", "metrics"],
  },
  {
    name: "Change the cluster",
    description: "Requests for operators.",
    ids: ["addMember", "promoteMember", "removeMember", "transferLeadership", "cutSnapshot", "resetTime"],
  },
  {
    name: "Open pages and documents",
    description: "The `.md` files come as HTML if `Accept` prefers it, as a browser's does.",
    ids: ["page", "supportPage", "clusterPage", "reference", "openapi",
      "docsErrors", "docsFreshness", "docsProtection", "docsStream"],
  },
];

const paragraphs = (text = "") =>
  text.split("\n\n").filter(Boolean).map((part) => element("p", {}, prose(part)));

function described(title, rows) {
  if (rows.length === 0) return null;
  return element("section", {}, element("h4", {}, title), element("dl", { class: "fields" }, rows));
}

function parameterRow(parameter, whole) {
  const { name, in: place, required, description, schema } = parameter;
  const notes = [shape(schema, whole), place === "header" ? "header" : null, required ? "required" : null];
  return element("div", {},
    element("dt", {}, element("code", {}, name), " ",
      element("span", { class: "type" }, notes.filter(Boolean).join(" · "))),
    element("dd", {}, prose(description)));
}

function answer([status, response], whole) {
  const schema = response.content?.["application/json"]?.schema;
  const rows = schema ? fields(schema, whole) : [];
  const kind = status < 300 ? "good" : status < 400 ? "same" : "bad";
  const line = [element("code", { class: `code ${kind}` }, status), " ",
    element("span", {}, prose(response.description))];
  if (rows.length === 0) return element("li", {}, line);
  return element("li", {},
    element("details", {}, element("summary", {}, line), element("dl", { class: "fields" }, rows)));
}

function operationCard(operation, operations, whole) {
  const { method, path, parameters } = operation;
  const body = operation.requestBody?.content?.["application/json"]?.schema;
  const success = Object.entries(operation.responses).find(([status]) => status < 300)?.[1];
  const example = exampleOf(success?.content?.["application/json"]);
  const try_ = element("div", { class: "example" },
    element("div", { class: "copyable" },
      element("pre", { class: "command" }, commands(operation, operations)), element("copy-button")));
  if (example !== undefined) {
    try_.append(element("pre", { class: "reply", tabindex: "0" }, JSON.stringify(example, null, 2)));
  }
  const given = parameters.filter((it) => it.in !== "header").concat(parameters.filter((it) => it.in === "header"));
  return element("article", { id: operation.operationId },
    element("h3", {}, element("a", { href: `#${operation.operationId}` }, operation.summary)),
    element("p", { class: "target" }, element("b", { class: `method ${method}` }, method), " ",
      element("code", {}, ...path.split(/(?=\/)/).flatMap((part) => [element("wbr"), part]))),
    element("div", { class: "columns" },
      element("div", {},
        paragraphs(operation.description),
        described("Parameters", given.map((parameter) => parameterRow(parameter, whole))),
        described("Body", body ? fields(body, whole) : []),
        element("section", {}, element("h4", {}, "Answers"),
          element("ul", { class: "answers" },
            Object.entries(operation.responses).map((entry) => answer(entry, whole))))),
      try_));
}

/** The tasks with their operations. During an upgrade, the document may be of another release. */
function byTask(byId) {
  const unlisted = [...byId.keys()].filter((id) => !TASKS.some(({ ids }) => ids.includes(id)));
  return [...TASKS, { name: "Other requests", ids: unlisted }]
    .map((task) => ({ ...task, those: task.ids.map((id) => byId.get(id)).filter(Boolean) }))
    .filter(({ those }) => those.length > 0);
}

/** The operations by their ids, each with its method, its path, and its resolved parameters. */
function operationsOf(whole) {
  const target = (reference) => reference.split("/").slice(1).reduce((at, key) => at[key], whole);
  return new Map(Object.entries(whole.paths).flatMap(([path, methods]) =>
    METHODS.filter((method) => methods[method]).map((method) => {
      const operation = methods[method];
      const parameters = operation.parameters.map((it) => (it.$ref ? target(it.$ref) : it));
      return [operation.operationId, { ...operation, method, path, parameters }];
    })));
}

function show(whole) {
  const operations = operationsOf(whole);
  $("operations").append(element("section", { class: "intro" }, paragraphs(whole.info.description)));
  for (const { name, description, those } of byTask(operations)) {
    const links = those.map(({ method, operationId, summary }) =>
      element("li", {}, element("a", { href: `#${operationId}` },
        element("b", { class: `method ${method}` }, method), " ", summary)));
    $("requests").append(element("h2", {}, name), element("ul", {}, links));
    $("operations").append(element("section", { class: "group" },
      element("h2", {}, name), element("p", { class: "sub" }, prose(description)),
      those.map((operation) => operationCard(operation, operations, whole))));
  }
}

/** The browser cannot find the reader's place: the page was still empty when it tried. */
function keepPlace() {
  const details = [...document.querySelectorAll("details")];
  if (history.state === null) {
    document.getElementById(decodeURIComponent(location.hash.slice(1)))?.scrollIntoView();
  } else {
    details.forEach((it, at) => { it.open = history.state.open[at]; });
    scrollTo(0, history.state.scrollY);
  }
  const save = () => history.replaceState({ scrollY, open: details.map((it) => it.open) }, "");
  for (const event of ["click", "scrollend"]) document.addEventListener(event, save);
}

/** Asks until the document comes. */
async function load() {
  // Not relative to the page's address, which may have a password that `fetch` refuses.
  const address = new URL("openapi.json", location.origin + location.pathname);
  for (;;) {
    const whole = await fetch(address, { signal: AbortSignal.timeout(REQUEST_MS_MAX) })
      .then((response) => (response.ok ? response.json() : null))
      .catch(() => null);
    $("failed").hidden = whole !== null;
    if (whole !== null) return whole;
    await new Promise((done) => setTimeout(done, RETRY_MS));
  }
}

show(await load());
keepPlace();
