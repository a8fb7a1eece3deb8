// A game with a live top 10. `docs/clients.md` says how to start it.
import { Leaderboard } from "./leaderboard.js";

// A local cluster without keys. In public, let your server sign a player token, and never put an API key here:
// new Leaderboard(url, { token: () => fetch("/token").then((answer) => answer.text()) })
const client = new Leaderboard("http://localhost:8080");
const BOARD = "default";
const ROUND_MS = 10_000;

/** @type {(selector: string) => any} */
const $ = (selector) => document.querySelector(selector);
let catches = 0;

function moveDot() {
  $("#dot").style.left = `${Math.random() * 100}%`;
  $("#dot").style.top = `${Math.random() * 100}%`;
  $("#message").textContent = `Catches: ${catches}`;
}

async function play() {
  const player = $("input").value.trim();
  catches = 0;
  moveDot();
  $("#play").disabled = true;
  $("#dot").hidden = false;
  await new Promise((resolve) => setTimeout(resolve, ROUND_MS));
  $("#dot").hidden = true;
  $("#message").textContent = "Saving…";
  try {
    const { score, rank, of } = await client.submit(BOARD, player, catches);
    $("#message").textContent = `You caught ${catches}. Total: ${score}, rank ${rank} of ${of}.`;
  } catch (/** @type {any} */ error) {
    $("#message").textContent = `${error.outcome === "unknown" ? "Perhaps not" : "Not"} saved. ${error.message}`;
  }
  $("#play").disabled = false;
}

$("#dot").addEventListener("click", () => {
  catches += 1;
  moveDot();
});
$("form").addEventListener("submit", (/** @type {Event} */ event) => {
  event.preventDefault();
  play();
});

try {
  for await (const { rows, live } of client.follow(BOARD, { n: 10 })) {
    $("#connection").textContent = live ? (rows.length > 0 ? "Live" : "No scores yet") : "Reconnecting…";
    $("table").replaceChildren();
    for (const { rank, player, score } of rows) {
      const line = $("table").insertRow();
      // As text, never as HTML: players choose their names.
      for (const value of [rank, player, score]) line.insertCell().textContent = value;
    }
  }
} catch (/** @type {any} */ error) {
  $("#connection").textContent = error.message;
}
