// A game with a login, a live top 10 of the week, and the ranks around the player. `docs/one-machine.md` puts it online.
// Players read only the sentences of this file. The messages of errors go to the console.
import { load, logIn, save } from "./guest.js";

/** @import { LeaderboardError, OutboxEntry, Row } from "./leaderboard.js" */

const ROUND_MS = 10_000;
const AROUND_REFRESH_MS = 15_000;
const RETRY_MS_MAX = 15_000;
const BANNED = "Your last round was refused: you were banned from this ranking.";
const NOT_SET_UP = "The ranking is not set up yet.";
/** @type {Record<string, string>} Why a round was refused, by the code of the error. */
const REFUSALS = { player_banned: "You are banned from this ranking.", score_out_of_bounds: "The ranking does not take such a score." };

/** @type {(selector: string) => any} */
const $ = (selector) => document.querySelector(selector);
let catches = 0;
/** @type {Map<string, OutboxEntry>} The rounds that the page shows, by key. */
const rounds = new Map();
const loginUrl = new URL($("meta[name=login]").content, location.href);
let unreachable = "The game cannot reach its server. It keeps trying, and then you can play.";
// To a script, a request that the host's `connect-src` forbids looks like an outage.
document.addEventListener("securitypolicyviolation", ({ disposition, blockedURI }) => {
  if (disposition !== "enforce" || !blockedURI.startsWith(loginUrl.origin)) return;
  $("#notice").textContent = unreachable = "This site does not let the game reach its server. Open the game on its own site.";
});

$("input").value = load("name") ?? "";
$("#notice").textContent = "Connecting…";
let session = await untilDone(() => logIn(loginUrl.href, load("name") ?? ""), () => ($("#notice").textContent = unreachable));
let closing = new AbortController();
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

/** @param {LeaderboardError} [error] Whether it is the developer's to mend, such as a missing board or a wrong key for tokens. */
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
  return session.client.outbox(session.player, { onChange: updateRound, signal: closing.signal });
}

async function play() {
  const name = $("input").value.trim();
  save("name", name);
  if (name !== session.name) {
    session = session.withName(name);
    outbox = openOutbox();
  }
  for (const { key, state } of rounds.values()) {
    if (state === "waiting") continue;
    // The player has seen its outcome.
    outbox.dismiss(key);
    rounds.delete(key);
  }
  catches = 0;
  moveDot();
  $("#dot").hidden = false;
  // Nothing above the field may move during a round.
  $("#rounds").hidden = true;
  $("#field").scrollIntoView({ block: "nearest" });
  $("#time").animate({ scale: ["1 1", "0 1"] }, ROUND_MS);
  await sleep(ROUND_MS);
  $("#dot").hidden = true;
  $("#rounds").hidden = false;
  $("#message").textContent = "";
  try {
    outbox.add(session.board, session.player, catches, { seasonRanks: true });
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
  if (round.error) warn(round.error);
  rounds.set(round.key, round);
  const newestFirst = [...rounds.values()].sort((a, b) => b.madeAt - a.madeAt);
  const lines = newestFirst.map((it) => `You caught ${it.score}${it === newestFirst[0] ? "" : " earlier"}. ${outcomeOf(it)}`);
  $("#rounds").replaceChildren(...lines.map((textContent) => Object.assign(document.createElement("p"), { textContent })));
  if (round.state === "counted" || round.state === "refused") save(lastRefusalKey(), round.error?.code ?? "");
  if (round.state !== "waiting") showAround();
}

/** A token cannot read bans, so the device remembers why the player's last round was refused. The value is empty if it counted. */
function lastRefusalKey() {
  return `last refusal ${session.board} ${session.player}`;
}

/** @param {OutboxEntry} round */
function outcomeOf({ state, receipt, error, isStored }) {
  if (receipt) {
    const week = receipt.seasons?.find((it) => it.kind === session.season);
    const { score, rank, of } = week ?? receipt;
    return rank === null ? "That is not enough for a place in the ranking." : `${week ? "This week" : "Total"}: ${score}, rank ${rank} of ${of}.`;
  }
  if (state === "refused") return `It does not count. ${REFUSALS[error?.code ?? ""] ?? (isSetupMistake(error) ? NOT_SET_UP : "The ranking has refused it.")}`;
  if (state === "unknown") return "It may have counted, but the server can no longer tell.";
  if (state === "gone") return "Another tab of this game has probably taken care of it. Look at the ranking.";
  if (!error) return "Saving…";
  return `The server has not confirmed it yet. ${isStored ? "It stays on this device" : "Keep this page open"}, and the game keeps trying.`;
}

async function showAround() {
  const { client, board, season, player } = session;
  if (!player) return;
  try {
    showRows($("#around"), (await client.around(board, player, { season, above: 2, below: 2 })).rows);
    $("#standing").textContent = $("#notice").textContent = "";
  } catch (/** @type {any} */ error) {
    if (error.code !== "unknown_player") {
      warn(error);
      $("#standing").textContent = isSetupMistake(error) ? NOT_SET_UP : "Your rank cannot be updated at the moment.";
      return;
    }
    showRows($("#around"), []);
    const lastRefusal = load(lastRefusalKey());
    $("#notice").textContent = lastRefusal === "player_banned" ? BANNED : "";
    // Only for a newcomer: a player whose rounds count may be hidden, and is not to learn that.
    $("#standing").textContent = lastRefusal === "" || lastRefusal === "player_banned" ? "" : "Play a round to get a rank.";
  }
}

async function followTop() {
  let shownSeason;
  for await (const { rows, live, season } of session.client.follow(session.board, { n: 10, season: session.season })) {
    $("#connection").textContent = live ? "Live" : "Reconnecting…";
    showRows($("#top"), rows);
    // The first list, or a new week.
    if (season !== shownSeason) showAround();
    shownSeason = season;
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
setInterval(() => document.hidden || showAround(), AROUND_REFRESH_MS);
await untilDone(followTop, (error) => {
  $("#connection").textContent = `${isSetupMistake(error) ? NOT_SET_UP : "The ranking cannot be reached."} The game keeps trying.`;
});
