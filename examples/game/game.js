// A game with a login, a live top 10 of the week, and the ranks around the player. `docs/one-machine.md` puts it online.
import { load, logIn, save } from "./guest.js";
import { LeaderboardError } from "./leaderboard.js";

const ROUND_MS = 10_000;
const AROUND_REFRESH_MS = 15_000;

/** @type {(selector: string) => any} */
const $ = (selector) => document.querySelector(selector);
let catches = 0;
const loginUrl = $("meta[name=login]").content;
$("input").value = load("name") ?? "";
let session = await logIn(loginUrl, $("input").value).catch((error) => {
  $("#connection").textContent = error.message;
  throw error;
});

async function play() {
  const name = $("input").value.trim();
  // The token carries the name.
  if (name !== session.name) session = await logIn(loginUrl, name);
  save("name", name);
  showAround();
  catches = 0;
  moveDot();
  $("#dot").hidden = false;
  $("#time").animate({ scale: ["1 1", "0 1"] }, ROUND_MS);
  await new Promise((resolve) => setTimeout(resolve, ROUND_MS));
  $("#dot").hidden = true;
  $("#message").textContent = "Saving…";
  const receipt = await session.client.submit(session.board, session.player, catches, { seasonRanks: true });
  const week = receipt.seasons?.find((it) => it.kind === session.season);
  const { score, rank, of } = week ?? receipt;
  $("#message").textContent = `You caught ${catches}. ${week ? "This week" : "Total"}: ${score}, rank ${rank} of ${of}.`;
  showAround();
}

function moveDot() {
  $("#dot").style.left = `${Math.random() * 100}%`;
  $("#dot").style.top = `${Math.random() * 100}%`;
  $("#message").textContent = `Catches: ${catches}`;
}

async function showAround() {
  const { client, board, season, player } = session;
  if (!player) return;
  try {
    showRows($("#around"), (await client.around(board, player, { season, above: 2, below: 2 })).rows);
    $("#standing").textContent = "";
  } catch (error) {
    if (!(error instanceof LeaderboardError)) throw error;
    showRows($("#around"), []);
    $("#standing").textContent = error.code === "unknown_player" ? "Play a round to get a rank." : error.message;
  }
}

/**
 * @param {HTMLTableElement} table
 * @param {import("./leaderboard.js").Row[]} rows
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
  await play().catch((error) => {
    $("#message").textContent = `${error.outcome === "unknown" ? "Perhaps not" : "Not"} saved. ${error.message}`;
  });
  $("#play").disabled = false;
});
$("#play").disabled = false;
if (session.season === "week") $("#title").textContent = "Top 10 this week";
showAround();
setInterval(() => document.hidden || showAround(), AROUND_REFRESH_MS);

try {
  for await (const { rows, live } of session.client.follow(session.board, { n: 10, season: session.season })) {
    $("#connection").textContent = live ? (rows.length > 0 ? "Live" : "No scores yet") : "Reconnecting…";
    showRows($("#top"), rows);
  }
} catch (/** @type {any} */ error) {
  $("#connection").textContent = error.message;
}
