// The players' page: a ranking that moves, a form to add a score, where one stands.
//
// No framework and no build step: these modules are served as they are. This one decides the state
// of the page and wires the others: boards.js (which ranking), live.js (its rows as they change),
// ranking.js (draws them), scores.js (the form), receipts.js (what becomes of its scores), files.js
// (import and export), me.js (one player), lookup.js (whom a name means), access.js (what the
// visitor may do), reasons.js (errors in plain words); and what other pages have too: cluster.js
// (what the nodes say), service.js (requests), status.js, key.js (the API key), words.js.
// The operators' page begins in operators.js, the support page in support.js.
//
// Names that tests and scripts may rely on (all else may change):
//
//   #status[data-state]            loading, live, reconnecting, no-leader, limited, locked (an API
//                                  key is wanted), missing (there is no such ranking), error; with
//                                  data-partial while not all nodes take part
//   #player, #score, #submit       the form that adds a score; #form-error says what is wrong;
//                                  #closed takes the place of #add for a season that has ended
//   #receipt[data-state]           the newest receipt: pending, committed, refused, unknown; with
//                                  data-player, and once committed data-total, data-rank,
//                                  data-index, data-term, data-by (the node that answered),
//                                  data-leader, data-replayed; its .dismiss removes it
//   #rows > [data-player="alice"]  a player of the ranking, with data-rank and data-score,
//                                  data-pending while a score of this page waits, and data-me
//   #rows > [data-erased]          a row of a sealed season whose player was erased
//   #rows > [data-pending-player]  a player who is not in the ranking yet, only waiting
//   #empty                         visible when nobody has a score
//   #boards, #seasons              links to the other rankings, hidden when there is only one
//   #jump-rank                     the place to go to, if not all are on the page; #back leads to
//                                  the top again
//   #find-player, #found           the search and its answer, with data-player, and data-rank when
//                                  there is one; #neighbours > [data-me]
//   #match-list > [data-player]    the players to choose from, unless one has the whole name;
//                                  #matches-words says what was not searched
//   #to-place                      leads to a found player who is not on the page
//   body[data-may]                 what is offered besides the ranking: any of submit, inspect;
//                                  #sign shows #key-form, or drops the key
//   #export, #import, #import-file the ranking as a file, and scores from one; #file-told says what
//                                  became of it; #import-offer is hidden in a sealed season
//   #import-dialog[data-step]      reading, question, preview, writing, done, failed; with a
//                                  [data-option] for each answer, #import-refused, #import-twins,
//                                  #import-counted, #import-absent, #import-changes [data-player],
//                                  #import-outcome and #import-undo; its buttons are #import-add,
//                                  -complete, -again, -overwrite, -sign, -back, -retry and -close
//   #key-form, #key                visible when the service wants an API key; where it is given;
//                                  #key-error says that it is not valid
//   #nodes-line[data-answer]       the link to /cluster; how many nodes answer
//
// Everything that comes from the service is shown as text, never as markup.

import * as access from "./access.js";
import * as boards from "./boards.js";
import { cluster } from "./cluster.js";
import * as files from "./files.js";
import * as key from "./key.js";
import { follow } from "./live.js";
import * as me from "./me.js";
import { drawRanking, length, reveal, setRanking, shownIndex, TOP, total } from "./ranking.js";
import { reason } from "./reasons.js";
import * as receipts from "./receipts.js";
import * as scores from "./scores.js";
import { paced, poller } from "./service.js";
import { checkKey, drawStatus, liveWords } from "./status.js";
import { $, number, plural, setData, setText } from "./words.js";

const DRAW_MS = 250; // rows move at most so often, or nobody could follow them
const NODES_MS = 3000;
const GRACE_MS = 1500; // an election takes less, and so does going on at another node

// Decided by the ranking, which is what people come for; the nodes only add who answers and leads.
const page = { fresh: 0, since: 0, problem: null, leaderless: 0 };
let following = null;
let drawing = 0;
let drawn = Date.now(); // so that the tabs are there before the first rows, and move none of them

const isMissing = ({ code }) =>
  ["unknown_board", "unknown_season", "invalid_name"].includes(code);

function state() {
  const { fresh, since, problem, leaderless } = page;
  const long = (from) => from > 0 && Date.now() - from > GRACE_MS;
  if (problem === null) {
    if (long(leaderless)) return "no-leader";
    if (fresh === 0) return "loading";
    return long(since) ? "reconnecting" : "live";
  }
  if (problem.status === 429) return "limited";
  if (problem.code === "key_required") return "locked";
  if (isMissing(problem)) return "missing";
  if (problem.noLeader || (problem.transient && leaderless > 0)) return "no-leader";
  return problem.transient && fresh > 0 ? "reconnecting" : "error";
}

function drawState() {
  const votes = cluster.current ? cluster.view.votes : null;
  const partial = votes !== null && votes.serve < votes.size;
  const since = page.since || page.leaderless;
  const words = page.problem && reason(page.problem);
  const problem = words && { title: words.slice(0, -1), words, restMs: page.problem.restMs, id: page.problem.id };
  drawStatus({ ...page, problem, state: state(), since, live: liveWords(votes), partial });
  setData($("nodes-line"), { answer: votes?.answer });
}

const told = {
  /** A sign of life: `leader` is not told with each of them. */
  alive(leader) {
    if (page.problem !== null) recover();
    if (leader === "") page.leaderless ||= Date.now();
    else if (leader !== undefined) page.leaderless = 0;
    // Without a leader nobody confirms that this is the latest.
    if (page.leaderless === 0) page.fresh = Date.now();
    page.fresh ||= Date.now();
    Object.assign(page, { since: 0, problem: null });
    drawState();
  },

  lost() {
    page.since ||= Date.now();
  },

  list(list) {
    setRanking(list, boards.view.from > 1 ? 1 : 0);
    boards.follow(list);
    $("missing").hidden = true;
    me.changed();
    draw();
  },

  failed(problem) {
    if (problem.code === "unknown_season" && boards.stay()) return;
    page.since ||= Date.now();
    if (isMissing(problem) && state() !== "missing") wakeBoards();
    page.problem = problem;
    $("missing").hidden = !isMissing(problem);
    if (isMissing(problem)) {
      setRanking(null);
      $("rows").hidden = true;
      $("empty").hidden = true;
      setText($("missing-words"), reason(problem));
    }
    drawState();
  },
};

/** The ranking is back, so the other parts of the page need not sit out their pauses. */
function recover() {
  wakeBoards();
  receipts.wake();
}

/** Draws soon: many changes at once are one. */
function draw() {
  if (drawing !== 0) return;
  drawing = setTimeout(() => {
    drawing = 0;
    if (boards.isChoosing() && length() === 0) return;
    drawn = Date.now();
    const over = boards.ending().over;
    const waiting = over ? new Map() : receipts.waiting(shownIndex());
    drawRanking({ waiting, me: me.me(), rules: boards.rules(), from: boards.view.from });
    scores.drawForm();
    drawPlace();
  }, Math.max(0, drawn + DRAW_MS - Date.now()));
}

/** Which part of the ranking this is, and the way to the others. */
function drawPlace() {
  if (length() === undefined) return;
  const { from } = boards.view;
  const end = length() > 0 ? from + length() - 1 : 0;
  const of = Math.max(me.size() || boards.players() || total(), end);
  let extent = plural(of, "player", "players");
  if (end === 0 && from > 1) extent = `Only ${extent}`;
  else if (from > 1) extent = `${number(from)} – ${number(end)} of ${number(of)}`;
  setText($("extent"), `${extent}${boards.ending().words}`);
  const link = (id, first) => {
    $(id).hidden = first < 1 || first > of || first === from;
    $(id).href = boards.address({ from: first });
    setText($(id), `${number(first)} – ${number(Math.min(of, first + TOP - 1))}`);
  };
  link("better", from > 1 ? Math.max(1, from - TOP) : 0);
  link("further", from + TOP);
  $("back").hidden = from === 1;
  $("back").href = boards.address({});
  $("pager").hidden = of <= TOP && from === 1;
}

function go() {
  following?.stop();
  setRanking(null);
  Object.assign(page, { fresh: 0, since: 0, problem: null });
  const { board, season, from } = boards.view;
  // With the row before and the row after, for a tie across two pages.
  const first = Math.max(1, from - 1);
  following = follow({ board, season, from: first, n: from - first + TOP + 1 }, told);
  drawState();
  drawPlace();
}

const wakeNodes = poller(async () => {
  if (state() === "limited") return; // The ranking needs the next request that is allowed.
  const inspects = await access.poll(boards.pathOf(boards.view.board));
  if (access.may.submit) receipts.open();
  boards.draw();
  if (!inspects) return;
  const leads = cluster.view.leader !== null;
  if (!leads) page.leaderless ||= Date.now();
  // A new leader is the moment to go on: do not sit out the back-off.
  if (leads && page.problem !== null) following.wake();
  if (leads) page.leaderless = 0;
  drawState();
}, { every: () => (state() === "live" ? paced(NODES_MS) : 1000), failed: drawState });

function wake() {
  following.wake();
  wakeNodes();
}

$("be-first").addEventListener("click", () => $("player").focus());
window.addEventListener("online", wake);
setInterval(() => { // the age of what is shown, and what waits for too long
  drawState();
  draw();
}, 1000);

const wakeBoards = boards.start(() => {
  me.moved();
  scores.clearComplaint();
  go();
});
key.start(async () => {
  access.reset();
  receipts.close();
  wake();
  wakeBoards();
  await checkKey();
  if (key.given()) files.resume();
});
checkKey();
access.start();
me.start((player) => {
  draw();
  reveal(player);
});
receipts.start((counted) => {
  draw();
  if (counted?.board === boards.view.board) me.become(counted.player, counted.note.name);
});
if (!key.isFramed) {
  scores.start();
  files.start();
}
go();
me.look();
wakeNodes();
