// A game with a login, a live top 10 of the week, and the ranks around the player. `docs/one-machine.md` puts it online.
// Players read only the sentences of this file. The messages of errors go to the console.
import { lastSession, load, logIn, save } from "./guest.js";

/** @import { Session } from "./guest.js" */
/** @import { LeaderboardError, OutboxEntry, Row, SeasonRank } from "./leaderboard.js" */

const ROUND_MS = 10_000;
const AROUND_REFRESH_MS = 15_000;
const AROUND_GAP_MS = 500;
const TOP = 10;
const RETRY_MS_MAX = 15_000;
const BANNED = "Your last round was refused: you were banned from this ranking.";
const NOT_SET_UP = "The ranking is not set up yet.";
/** @type {Record<string, string>} Why a round was refused, by the code of the error. */
const REFUSALS = {
  invalid_name: "The ranking does not take this name. Type it again, or choose another one.",
  player_banned: "You are banned from this ranking.",
  score_out_of_bounds: "The ranking does not take such a score.",
};

/** @type {(selector: string) => any} */
const $ = (selector) => document.querySelector(selector);
let catches = 0;
/** @type {Map<string, OutboxEntry>} The rounds that the page shows, by key. */
const rounds = new Map();
/** @type {string | undefined} The season of the live list, such as 2026-W51. */
let shownSeason;
/** @type {Row[]} */
let rowsAround = [];
/** Whether the last read of these rows has found no rank for the player. */
let isUnranked = false;
/** Why that read has failed, in the player's words. */
let aroundProblem = "";
const aroundRefresh = { isRunning: false, isDue: false };
/** @type {string | undefined} The name with which a round has just counted, so that the next read should show it. */
let sentName;
/** @type {string | undefined} Such a name, if that read has not shown it. */
let missingName;
const loginUrl = new URL($("meta[name=login]").content, location.href);
let unreachable = "The game cannot reach its server. It keeps trying, and then you can play.";
// To a script, a request that the host's `connect-src` forbids looks like an outage.
document.addEventListener("securitypolicyviolation", ({ disposition, blockedURI }) => {
  if (disposition !== "enforce" || !blockedURI.startsWith(loginUrl.origin)) return;
  $("#notice").textContent = unreachable = "This site does not let the game reach its server. Open the game on its own site.";
});

$("input").value = load("name") ?? "";
$("#notice").textContent = "Connecting…";
let closing = new AbortController();
// Until the login answers, the player sees what is waiting.
const earlier = lastSession(loginUrl.href);
earlier?.client.outbox(earlier.owner, { onChange: (round) => showRound(round, earlier), signal: closing.signal });
let session = await untilDone(() => logIn(loginUrl.href, load("name") ?? ""), () => ($("#notice").textContent = unreachable));
let outbox = openOutbox();

/**
 * Repeats a task until it succeeds.
 * @template T
 * @param {() => Promise<T>} task
 * @param {(error: any) => void} onFailure
 */
async function untilDone(task, onFailure) {
  for (let waitMs = 1000; ; waitMs = Math.min(2 * waitMs, RETRY_MS_MAX)) {
    try {
      return await task();
    } catch (error) {
      warn(error);
      onFailure(error);
    }
    await sleep(waitMs * (0.5 + Math.random()));
  }
}

/** @param {any} error Its message has the service's detail. */
function warn(error) {
  console.warn(error);
  // To a script, a request that CORS forbids looks like an outage.
  if (error.code === "no_answer") console.warn(`If the service runs, check that it has --cors-origin ${location.origin}`);
}

/** @param {LeaderboardError} [error] Whether it is the developer's to fix, such as a missing board or a wrong key for tokens. */
function isSetupMistake(error) {
  return error?.code !== "unexpected_response" && [400, 401, 403, 404].includes(error?.status ?? 0);
}

/** @param {number} ms */
function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** It also sends the rounds that an earlier visit has left on the device. */
function openOutbox() {
  closing.abort();
  closing = new AbortController();
  rounds.clear();
  return session.client.outbox(session.owner, { onChange: updateRound, signal: closing.signal });
}

async function play() {
  // Text that is copied from a page in Hebrew or Arabic often brings marks of its direction.
  const name = $("input").value.replace(/\p{Bidi_Control}/gu, "").trim().normalize();
  save("name", name);
  if (name !== session.name) {
    session = session.withName(name);
    outbox = openOutbox();
  }
  for (const { key, state } of rounds.values()) {
    if (state === "waiting") continue;
    // The player has seen its outcome.
    if (state === "unknown") outbox.dismiss(key);
    rounds.delete(key);
  }
  catches = 0;
  moveDot();
  $("#dot").hidden = false;
  // Nothing above the field may move during a round.
  $("#rounds").hidden = true;
  sentName = undefined;
  missingName = undefined;
  showStanding();
  $("#field").scrollIntoView({ block: "nearest" });
  $("#time").animate({ scale: ["1 1", "0 1"] }, ROUND_MS);
  await sleep(ROUND_MS);
  $("#dot").hidden = true;
  $("#rounds").hidden = false;
  $("#message").textContent = "";
  try {
    outbox.add(session.board, session.player, catches, { seasonRanks: true, note: { name } });
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    $("#message").textContent = `You caught ${catches}. Not saved: too many rounds are waiting already.`;
  }
}

function moveDot() {
  $("#dot").style.left = `${Math.random() * 100}%`;
  $("#dot").style.top = `${Math.random() * 100}%`;
  $("#message").textContent = `Catches: ${catches}`;
}

/** @param {OutboxEntry} round */
function updateRound(round) {
  const { state, player, note, receipt, headers, error } = round;
  if (error) warn(error);
  showRound(round, session);
  if (state === "counted" || state === "refused") save(memoKey("last refusal", player), error?.code ?? "");
  if (receipt) {
    save(memoKey("last season", player), weekOf(round, session)?.season ?? shownSeason ?? "");
    if (note?.name === session.name && headers?.get("Idempotency-Replayed") !== "true") sentName = session.name;
    // The service has just taken a round, whatever was wrong before.
    aroundProblem = "";
  }
  // At once, because the next read may take long, or fail.
  showStanding();
  if (state !== "waiting") refreshAround();
}

/**
 * A token cannot read bans, so the device remembers why a player's last round was refused, and in which season one has counted.
 * @param {"last refusal" | "last season"} what
 * @param {string} player
 */
function memoKey(what, player) {
  return `${what} ${session.board} ${player}`;
}

/**
 * @param {OutboxEntry} round
 * @param {Session} viewer
 */
function showRound(round, viewer) {
  rounds.set(round.key, round);
  showRounds(viewer);
}

/** @param {Session} viewer */
function showRounds(viewer) {
  const newestFirst = [...rounds.values()].sort((a, b) => b.madeAt - a.madeAt);
  const lines = newestFirst.map((it, at) =>
    `${it.player === viewer.player ? "You" : it.player} caught ${it.score}${at === 0 ? "" : " earlier"}. ${outcomeOf(it, viewer)}`);
  $("#rounds").replaceChildren(...lines.map((textContent) => Object.assign(document.createElement("p"), { textContent })));
}

/** @type {(round: OutboxEntry, viewer: Session) => SeasonRank | undefined} */
function weekOf({ receipt }, viewer) {
  return receipt?.seasons?.find((it) => it.kind === viewer.season);
}

/**
 * @param {OutboxEntry} round
 * @param {Session} viewer
 */
function outcomeOf(round, viewer) {
  const { state, receipt, error, isStored } = round;
  if (receipt) {
    const week = weekOf(round, viewer);
    const { score, rank, of } = week ?? receipt;
    // The names of weeks sort by time.
    const period = !week ? "Total" : week.season < (shownSeason ?? "") ? "In a week that is over" : "This week";
    return rank === null ? "That is not enough for a place in the ranking." : `${period}: ${score}, rank ${rank} of ${of}.`;
  }
  if (state === "refused") return `It does not count. ${REFUSALS[error?.code ?? ""] ?? (isSetupMistake(error) ? NOT_SET_UP : "The ranking has refused it.")}`;
  if (state === "unknown") return "It may have counted, but the server can no longer tell.";
  if (state === "gone") return "It is not sent again, and may have counted. Look at the ranking.";
  if (!error) return "Saving…";
  return `The server has not confirmed it yet. ${isStored ? "It stays on this device" : "Keep this page open"}, and the game keeps trying.`;
}

/** One request at a time, with a gap, so that a busy list leaves the token's rate to the scores. */
async function refreshAround() {
  aroundRefresh.isDue = true;
  if (aroundRefresh.isRunning) return;
  aroundRefresh.isRunning = true;
  while (aroundRefresh.isDue) {
    aroundRefresh.isDue = false;
    await showAround();
    await sleep(AROUND_GAP_MS);
  }
  aroundRefresh.isRunning = false;
}

async function showAround() {
  const { client, board, season, player, name } = session;
  if (!player) return;
  // Only a read that begins after the receipt can tell whether the name was taken.
  const isNameSent = sentName === name;

  try {
    rowsAround = (await client.around(board, player, { season, above: 2, below: 2 })).rows;
    isUnranked = false;
    aroundProblem = "";
    // The service counts a round even if it does not take the name. We look only once: a later change is no refusal.
    if (isNameSent && sentName === name) {
      missingName = name;
      sentName = undefined;
    }
    if (missingName === (ownRow()?.display_name ?? player)) missingName = undefined;
  } catch (/** @type {any} */ error) {
    if (error.code === "unknown_player") {
      rowsAround = [];
      isUnranked = true;
      aroundProblem = "";
    } else {
      warn(error);
      aroundProblem = isSetupMistake(error) ? NOT_SET_UP : "Your rank cannot be updated at the moment.";
    }
  }

  showRows($("#around"), rowsAround);
  showStanding();
}

function ownRow() {
  return rowsAround.find((row) => row.player === session.player);
}

/** Words all that the page knows of the player's place. Each change of these facts calls it, so that no sentence outlives them. */
function showStanding() {
  const { player } = session;
  const isBanned = isUnranked && load(memoKey("last refusal", player)) === "player_banned";
  $("#notice").textContent = isBanned ? BANNED : nameNotice();

  // A player whose round has counted in this season may be hidden, and is not to learn that.
  const lastSeason = load(memoKey("last season", player));
  const hasCounted = lastSeason !== undefined && lastSeason >= (shownSeason ?? "");
  const isWaiting = [...rounds.values()].some((round) => round.player === player && round.state === "waiting");
  const shouldPlay = isUnranked && !isBanned && !hasCounted && !isWaiting;
  $("#standing").textContent = aroundProblem || (shouldPlay ? "Play a round to get a rank." : "");
}

function nameNotice() {
  const row = ownRow();
  // Another tab may have chosen another name since.
  if (!row || missingName === undefined || missingName !== load("name")) return "";
  if (row.display_name === undefined) return "The ranking has not taken this name. Type it again, or choose another one.";
  // A moderator's choice of a name wins over any other, so a new one may not help.
  return `The ranking has not taken this name, and still shows you as “${row.display_name}”.`;
}

async function followTop() {
  for await (const { rows, live, season } of session.client.follow(session.board, { n: TOP, season: session.season })) {
    $("#connection").textContent = live ? "Live" : "Reconnecting…";
    showRows($("#top"), rows);
    // The first list, or a new week.
    const isNewSeason = season !== shownSeason;
    shownSeason = season;
    if (isNewSeason) showRounds(session);
    // Only where the tables overlap: otherwise each change would cost a request of every player.
    const overlaps = rowsAround[0]?.rank <= TOP || rows.some((row) => [session, ...rowsAround].some((it) => it.player === row.player));
    if (isNewSeason || (live && overlaps)) refreshAround();
  }
}

/**
 * @param {HTMLTableElement} table
 * @param {Row[]} rows
 */
function showRows(table, rows) {
  table.replaceChildren();
  for (const { rank, player, display_name, score } of rows) {
    const line = table.insertRow();
    line.classList.toggle("me", player === session.player);
    // As text, never as HTML: players choose their names.
    for (const value of [rank, display_name ?? player, score]) line.insertCell().textContent = String(value);
  }
}

$("#dot").addEventListener("click", () => {
  catches += 1;
  moveDot();
});
// A key that is held down would click at each repeat.
$("#dot").addEventListener("keydown", (/** @type {KeyboardEvent} */ event) => event.repeat && event.key === "Enter" && event.preventDefault());
// Not the form's `submit`, which a sandboxed frame may block. The Enter key clicks too.
$("#play").addEventListener("click", async (/** @type {Event} */ event) => {
  event.preventDefault();
  if (!$("form").reportValidity()) return;
  $("#play").disabled = true;
  await play().finally(() => ($("#play").disabled = false));
});
$("#play").disabled = false;
$("#notice").textContent = "";
$("#warning").textContent = session.warning;
$("#connection").textContent = "Connecting…";
if (session.season === "week") $("#title").textContent = "Top 10 this week";
setInterval(() => document.hidden || refreshAround(), AROUND_REFRESH_MS);
await untilDone(followTop, (error) => {
  $("#connection").textContent = `${isSetupMistake(error) ? NOT_SET_UP : "The ranking cannot be reached."} The game keeps trying.`;
});
