// Adding a score. Each one gets a key when it is made and keeps it for every try, so that asking
// again never counts it twice; and it is drawn as waiting until an answer settles it.

import { address, ending, hasRules, pathOf, rules, seasonName, view } from "./boards.js";
import { TOP } from "./ranking.js";
import { askWithKey, download, Problem } from "./service.js";
import { drawId } from "./status.js";
import {
  $, duration, fromTemplate, known, node, number, parseScore, plural, points, scoreText, setData,
  setText, signed, typed, visible,
} from "./words.js";

const TRY_MS_MAX = 8000; // one try
const PATIENCE_MS = 120_000; // all tries, then a person decides
const KEY_LIFE_MS = 9 * 60_000; // the service remembers a key for ten minutes: never ask later
const WAITING_MAX = 8;
const RECEIPTS_MAX = 3;
const DOUBLE_CLICK_MS = 400;
const NAME_BYTES_MAX = 64;
const SHOWN_WITHIN_MS = 5000; // a score that counts is in the ranking by then
const IMPORT_MS_MAX = 60_000;
const REFUSED_SHOWN = 3; // rows of a file
const OPTION = /\b(scale=\d+|decimal_mark=[.,]|separator=\w+|(list|\w+_column)="[^"\\]*")/g;
const STORE = "leaderboard.open-scores";

let scores = []; // sent from this page, newest first; the settled ones are kept as receipts
let onChange = () => {};
let onCounted = () => {};
let unanswered = null; // the file whose import has no definite answer, and its key
let formKind = "votes"; // as the page comes

/** Starts the form; `changed` runs whenever what waits changes, `counted` with who has a score. */
export function start(changed, counted) {
  onChange = changed;
  onCounted = counted;
  $("add").addEventListener("submit", submit);
  startFiles();
  recall();
}

/** Fits the form to the board, and takes it away where a score would count elsewhere. */
export function drawForm() {
  const { over, sealed } = ending();
  $("add").hidden = over;
  $("import-offer").hidden = over;
  setData($("empty"), { over: over ? "true" : null });
  $("closed").hidden = !over;
  setText($("closed-season"), visible(seasonName() ?? view.season));
  setText($("closed-words"), sealed ? "is sealed: its ranks are final." : "has ended.");
  $("to-all-time").href = address({ season: "all" });
  const { operator, order, format, decimals = 0 } = rules();
  const whole = format !== "time" && decimals === 0;
  const kind = whole && operator === "sum" && order === "desc" ? "votes"
    : `${order} ${format} ${decimals}`;
  if (kind === formKind) return;
  formKind = kind;
  const field = $("score");
  const label = order === "asc" ? "Score" : "Points";
  setText(field.labels[0], format === "time" ? "Time" : label);
  // Only a vote has a usual value. What was typed stays.
  field.defaultValue = kind === "votes" ? "1" : "";
  field.type = whole ? "number" : "text";
  field.placeholder = whole ? "" : scoreText(0, rules());
  setData($("add"), { wide: whole ? null : "true" });
}

/** The ranking that is looked at as a file, and files with scores for its board. */
function startFiles() {
  $("export").addEventListener("click", () => tellOf(async () => {
    const season = view.season === "all" ? "" : `&season=${encodeURIComponent(view.season)}`;
    const { body } = await download(`${pathOf(view.board)}/export?format=csv${season}`);
    return `${body.name} has ${plural(body.bytes, "byte", "bytes")}.`;
  }));
  $("import").addEventListener("click", () => $("import-file").click());
  $("import-file").addEventListener("change", () => {
    const [file] = $("import-file").files;
    $("import-file").value = ""; // so that the same file can be chosen again
    importFile(file, view.board, {});
  });
}

/** Sends a file. If it has two readings, the options that the service names become buttons. */
async function importFile(file, board, options) {
  if (ending().over) return;
  const problem = await tellOf(async () => {
    const about = JSON.stringify([board, file.name, file.size, file.lastModified]);
    // The same key for a file that is chosen again because it was not answered.
    if (unanswered?.about !== about) unanswered = { about, key: makeKey(), triesInDoubt: 0 };
    const path = `${pathOf(board)}/import?${new URLSearchParams(options)}`;
    const { body } = await askWithKey(unanswered, path, {
      method: "POST",
      body: file,
      headers: { "Content-Type": "application/octet-stream" },
      timeout: IMPORT_MS_MAX,
    });
    unanswered = null;
    const refused = body.rows.slice(0, REFUSED_SHOWN).map((row) => `line ${row.line}: ${row.reason}`);
    const others = body.refused > refused.length ? ["…"] : [];
    const counted = `${plural(body.counted, "score counts", "scores count")}.`;
    const reading = `Read as ${body.reading}.`;
    if (body.refused === 0) return `${counted} ${reading}`;
    return `${counted} ${plural(body.refused, "row was", "rows were")} refused: `
      + `${[...refused, ...others].join("; ")}. ${reading}`;
  });
  if (problem?.code === "idempotency_key_expired") {
    unanswered = null; // No try with this key can settle it.
    $("file-told").append(" Its rows may have counted: look at the ranking before you import it again.");
  }
  if (problem?.code !== "unclear_file") return;
  for (const [option] of problem.detail.matchAll(OPTION)) {
    const [, name, value] = option.replaceAll('"', "").match(/(\w+)=(.*)/);
    const button = Object.assign(document.createElement("button"), {
      type: "button", className: "plain", textContent: `Use ${option}`,
    });
    setData(button, { option });
    button.addEventListener("click", () => importFile(file, board, { ...options, [name]: value }));
    $("file-told").append(" ", button);
  }
}

/** Shows what becomes of a file, and returns the problem if there is one. */
async function tellOf(task) {
  setText($("file-told"), "Under way…");
  try {
    setText($("file-told"), await task());
    return null;
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    setText($("file-told"), problem.words);
    return problem;
  }
}

const open = () => scores.filter((s) => s.state === "pending");
const expired = (s) => Date.now() - s.at > KEY_LIFE_MS;

/**
 * What waits on the board that is looked at, by player, as it is written. A score that counts waits
 * until the ranking as of its `index` is on the page.
 */
export function waiting(index) {
  const waits = new Map();
  const adds = rules().operator === "sum";
  // Who has no room on the page will not be seen there.
  const fits = ({ rank }) => rank !== null && rank < view.from + TOP;
  const unseen = (s) => s.state === "committed" && s.answer.body.index > index
    && fits(s.answer.body) && Date.now() - s.settled < SHOWN_WITHIN_MS;
  // The oldest first: where the last one counts, that one is shown.
  for (const s of scores.toReversed()) {
    if (s.board !== view.board || !(s.state === "pending" || unseen(s))) continue;
    waits.set(s.player, adds ? (waits.get(s.player) ?? 0) + s.score : s.score);
  }
  const style = rules();
  return new Map([...waits].map(([player, score]) => [player, written({ score, adds, style })]));
}

async function submit(event) {
  event.preventDefault();
  if (!(await hasRules())) {
    setText($("form-error"), "The rules of this board could not be read. Try again in a moment.");
    return;
  }
  drawForm();
  if (ending().over) return;
  const player = typed($("player"));
  const score = parseScore($("score").value, rules());
  const [field, wrong] = mistake(player, score);
  for (const id of ["player", "score"]) $(id).setAttribute("aria-invalid", String(id === field));
  setText($("form-error"), wrong);
  if (field !== "") {
    $(field).focus();
    return;
  }
  const last = scores[0];
  const { board } = view;
  const same = last?.player === player && last.score === score && last.board === board;
  if (same && Date.now() - last.at < DOUBLE_CLICK_MS) return; // a double click is one wish
  const { operator, order, format, decimals } = rules();
  const [adds, style] = [operator === "sum", { order, format, decimals }];
  // With the season, the receipt is about the ranking on the page, and no other season gets it.
  const sent = { key: makeKey(), board, season: seasonName(), player, score };
  begin({ ...sent, adds, style, at: Date.now(), triesInDoubt: 0 });
  $("player").select();
}

/** The field that is wrong, and why: the rules of the service, said before asking it. */
function mistake(player, score) {
  const bytes = new TextEncoder().encode(player).length;
  if (player === "") return ["player", "Say who the points are for."];
  if (/\p{Cc}/u.test(player)) return ["player", "A name cannot hold control characters."];
  if (bytes > NAME_BYTES_MAX) {
    return ["player", `That name takes ${bytes} bytes; at most ${NAME_BYTES_MAX} fit.`];
  }
  if (!Number.isSafeInteger(score)) return ["score", howToWrite(rules())];
  if (open().length >= WAITING_MAX) {
    return ["player", `${WAITING_MAX} scores are still waiting. Add more when they are in.`];
  }
  return ["", ""];
}

function howToWrite({ format, decimals = 0 }) {
  const most = scoreText(Number.MAX_SAFE_INTEGER, { decimals });
  if (format !== "time" && decimals === 0) return `Write a whole number from −${most} to ${most}.`;
  const example = scoreText(Math.trunc(71.255 * 10 ** decimals + 0.01), { format, decimals });
  const limit = decimals === 0 ? "no decimals" : `at most ${plural(decimals, "decimal", "decimals")}`;
  return `Write a ${format === "time" ? "time" : "number"} like ${example}, with ${limit}.`;
}

function makeKey() {
  // Not `randomUUID`: that needs a secure context, and this page may be opened over plain HTTP.
  const random = crypto.getRandomValues(new Uint8Array(16));
  return `page-${[...random].map((b) => b.toString(16).padStart(2, "0")).join("")}`;
}

function begin(score) {
  const s = {
    style: {}, ...score, state: "pending", tries: 0, problem: null, patienceFrom: Date.now(),
  };
  s.item = fromTemplate("receipt-template");
  s.item.querySelector(".again").addEventListener("click", () => {
    Object.assign(s, { state: "pending", patienceFrom: Date.now() });
    deliver(s);
  });
  scores[0]?.item.removeAttribute("id");
  s.item.id = "receipt";
  scores.unshift(s);
  $("receipts").prepend(s.item);
  const settled = scores.filter((other) => other.state !== "pending");
  for (const old of settled.slice(Math.max(0, RECEIPTS_MAX - open().length))) {
    old.item.remove();
    scores = scores.filter((other) => other !== old);
  }
  deliver(s);
}

/** Asks until an answer settles it, or patience or the key runs out. */
async function deliver(s) {
  for (let round = 0; !expired(s); round += 1) {
    s.tries += 1;
    draw(s);
    try {
      s.answer = await send(s);
      settle(s, "committed");
      return;
    } catch (problem) {
      if (!(problem instanceof Problem)) throw problem;
      s.problem = problem;
      // Once a try may have counted, a later "not applied" only speaks for itself; only a refusal
      // that is recorded under the key also tells that no earlier try got through.
      if (problem.retry === "never") {
        settle(s, s.triesInDoubt > 0 && !problem.recorded ? "unknown" : "refused");
        return;
      }
      if (Date.now() - s.patienceFrom > PATIENCE_MS) break;
      draw(s);
      await rest(round, problem);
    }
  }
  settle(s, s.triesInDoubt > 0 ? "unknown" : "refused");
}

const send = (s) => askWithKey(s, `${pathOf(s.board)}/scores`, {
  method: "POST",
  headers: { "Content-Type": "application/json" },
  body: JSON.stringify({ player: s.player, score: s.score, season: s.season }),
  timeout: TRY_MS_MAX,
}, remember);

function rest(round, problem) {
  const backoff = Math.min(300 * 1.7 ** round, 5000) * (0.8 + Math.random() * 0.4);
  return new Promise((done) => setTimeout(done, Math.max(backoff, problem.restMs)));
}

function settle(s, state) {
  Object.assign(s, { state, settled: Date.now() });
  draw(s);
  const line = s.item.querySelector(".receipt-line").textContent;
  setText($("announce"), `${visible(s.player)} ${written(s)}: ${line}`);
  if (state === "committed") onCounted(s.player, s.board);
}

const written = ({ score, adds, style }) => (adds ? signed : scoreText)(score, style);

/** Draws a receipt, and keeps what is not settled for a reload. */
function draw(s) {
  remember();
  const part = (name) => s.item.querySelector(`.${name}`);
  const { line, proof } = words(s);
  setData(s.item, { state: s.state, player: s.player });
  setText(part("name"), visible(s.player));
  setText(part("delta"), written(s));
  setText(part("receipt-line"), line);
  setText(part("receipt-proof"), proof);
  part("again").hidden = !mayAskAgain(s);
  const id = s.state === "refused" || s.state === "unknown" ? s.problem?.id : "";
  drawId(part("request"), id);
  onChange();
}

const mayAskAgain = (s) =>
  (s.state === "unknown" || s.state === "refused") && s.problem?.retry !== "never" && !expired(s);

function words(s) {
  const why = s.problem?.words ?? "";
  switch (s.state) {
    case "committed":
      return receipt(s);
    case "pending":
      if (s.problem === null) return { line: "Waiting for a majority of the nodes…", proof: "" };
      return {
        line: `${s.problem.title}. ${s.problem.restMs < 1500 ? "Asking again…"
          : `Asking again in ${duration(s.problem.restMs)}…`}`,
        proof: `Try ${s.tries}, with the same key: it cannot count twice.`,
      };
    case "refused":
      return { line: `Not counted. ${why}`, proof: "" };
    default:
      return { line: `It may have been counted. ${why}`, proof: advice(s) };
  }
}

function advice(s) {
  if (mayAskAgain(s)) return "To try again is safe: with the same key it cannot count twice.";
  return "Look at the ranking before you add it again.";
}

function receipt({ item, score, adds, style, answer: { body, headers } }) {
  const { index, term } = body;
  const by = headers.get("Raft-Node");
  const leader = headers.get("Raft-Leader");
  const replayed = headers.get("Idempotency-Replayed") === "true";
  setData(item, { total: body.score, rank: body.rank, index, term, by, leader, replayed });
  const proof = [`entry ${number(index)}`, `term ${number(term)}`];
  if (known(by)) proof.push(`told by ${node(by)}`);
  if (replayed) proof.push("an earlier try had counted, this one did not");
  const place = body.rank === null ? "no room on the board" : `rank ${number(body.rank)}`;
  const stays = !adds && !body.improved && score !== body.score ? " (that was better)" : "";
  return { line: `${points(body.score, style)}${stays}, ${place}`, proof: proof.join(" · ") };
}

// A score that is not settled is kept for this tab, so that a reload goes on asking with its key.

function remember() {
  const kept = scores
    .filter((s) => s.state === "pending" || s.state === "unknown")
    .map(({ key, since, board, season, player, score, adds, style, at }) =>
      ({ key, since, board, season, player, score, adds, style, at }));
  try {
    sessionStorage.setItem(STORE, JSON.stringify(kept));
  } catch {
    // Storage may be switched off: then a reload forgets, and the receipts are gone with it.
  }
}

function recall() {
  let kept = [];
  try {
    kept = JSON.parse(sessionStorage.getItem(STORE) ?? "[]");
  } catch {
    return;
  }
  // Whether a try was under way when the page was left is not known any more.
  for (const s of kept.slice(0, WAITING_MAX).reverse()) begin({ ...s, triesInDoubt: 1 });
}
