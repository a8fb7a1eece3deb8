// The form that adds a score. receipts.js takes the score from there.

import { address, ending, hasRules, rules, seasonName, view } from "./boards.js";
import { recipients } from "./lookup.js";
import { reason } from "./reasons.js";
import * as receipts from "./receipts.js";
import {
  $, howToWrite, nameOf, parseScore, scoreText, setData, setText, typed, visible,
} from "./words.js";

const DOUBLE_CLICK_MS = 400;
const ID_BYTES_MAX = 64;

let last = {}; // the last score that was added, and when
let warned = {}; // which id was last asked about, and when
let formKind = "votes"; // as the page comes

export function start() {
  $("add").addEventListener("submit", submit);
}

/** Fits the form to the board, and takes it away where a score would count elsewhere. */
export function drawForm() {
  const { over, sealed } = ending();
  $("add").hidden = over;
  $("to-add").hidden = over;
  $("import-offer").hidden = sealed === true; // A file can still correct an ended season.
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
  // Some numeric keypads have neither a sign nor a colon.
  field.inputMode = kind === "votes" ? "numeric" : "text";
  field.placeholder = whole ? "" : scoreText(0, rules());
  setData($("add"), { wide: whole ? null : "true" });
}

async function submit(event) {
  event.preventDefault();
  if (!(await hasRules())) {
    setText($("form-error"), "The rules of this board could not be read. Try again in a moment.");
    return;
  }
  drawForm();
  if (ending().over) return;
  const name = typed($("player"));
  const score = parseScore($("score").value, rules());
  if (complain(...mistake(name, score))) return;
  const { board } = view;
  const { operator, order, format, decimals } = rules();
  // With the season, the receipt is about the ranking on the page, and no other season gets it.
  const [season, at] = [seasonName(), Date.now()];
  $("player").select();
  const found = await recipients(name);
  if (complain(...doubt(found, at))) return;
  const [{ player, metadata }] = found;
  const same = last.player === player && last.score === score && last.board === board;
  if (same && Math.abs(at - last.at) < DOUBLE_CLICK_MS) return; // a double click is one wish
  last = { board, player, score, at };
  // A new score replaces the metadata, and would take a name in it away.
  const kept = typeof metadata?.name === "string" ? { name: metadata.name } : undefined;
  const note = { name: nameOf(found[0]), operator, order, format, decimals };
  if (!receipts.add(board, player, score, { season, metadata: kept, note })) {
    complain("player", "Not added: too many scores are waiting. Add more when they are in.");
  }
}

/** What was wrong on one ranking need not be so on the next. */
export function clearComplaint() {
  complain("", "");
  warned = {};
}

/** Shows what is wrong with a field, and tells whether anything is. */
function complain(field, wrong) {
  for (const id of ["player", "score"]) $(id).setAttribute("aria-invalid", String(id === field));
  setText($("form-error"), wrong);
  if (field !== "") $(field).focus();
  return field !== "";
}

/** Like `mistake`, for the players whom the name may mean, which was entered `at` some time. */
function doubt(found, at) {
  const ids = found.map(({ player }) => visible(player)).join(", ");
  if (found.length > 1) return ["player", `Several players have that name. Write the id: ${ids}.`];
  const [{ player, unsure, resembles, problem }] = found;
  const bytes = new TextEncoder().encode(player).length;
  if (bytes > ID_BYTES_MAX) {
    return ["player", `That name takes ${bytes} bytes; at most ${ID_BYTES_MAX} fit.`];
  }
  const isConfirmed = warned.player === player && at - warned.at > DOUBLE_CLICK_MS;
  if (isConfirmed || !(unsure || resembles)) return ["", ""];
  warned = { player, at };
  if (resembles) return ["player", `“${resembles}” is on this board. If “${player}” is another player, add it again.`];
  if (problem !== undefined) {
    const isListed = nameOf(found[0]) !== player;
    const guess = isListed ? "you mean the player on this page" : "it is a new player, or a player’s id";
    return ["player", `Not added yet: the name could not be looked up. ${reason(problem)} If ${guess}, add it again.`];
  }
  return ["player", "Nobody on this board has that name. If it is the player’s id, add it again."];
}

/** The field that is wrong, and why: the rules of the service, said before asking it. */
function mistake(name, score) {
  if (name === "") return ["player", "Say who the points are for."];
  if (/\p{Cc}/u.test(name)) return ["player", "A name cannot hold control characters."];
  if (!Number.isSafeInteger(score)) return ["score", howToWrite($("score").value, rules())];
  if (rules().format === "time" && score <= 0) return ["score", "A time must be more than zero."];
  return ["", ""];
}
