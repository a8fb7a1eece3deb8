// Only with `leaderboard cluster`, the launcher, which lets an administrator do harm to the
// nodes that it has started: buttons for that, and the score of what is written meanwhile.

import { learnId } from "./cluster.js";
import { askFor } from "./key.js";
import { ask, paced, poller, Problem } from "./service.js";
import { note } from "./timeline.js";
import { $, fromTemplate, node, number, plural, setData, setText } from "./words.js";

const PATH = "/lb/launcher"; // with an order behind it: /kill/2
const EVERY_MS = 500;

let drill = null; // as the launcher has told it last
let askedAt = 0; // when the request for that was sent
let roles = new Map(); // node id -> what it does, as the nodes tell
let members = null; // their ids, once a leader has told them
let requests = 0; // how many were sent to the launcher
let newestAnswer = 0; // to which of them
let wake = null;
let refusal = null; // of the last order: `{ words, transient }`

/** Takes in a picture of the cluster, and adds to its nodes what was done to them. */
export function mark({ balancer, nodes, leader }) {
  if (balancer?.launcher && wake === null) start();
  roles = new Map(nodes.map((n) => [n.id, n.role]));
  if (leader !== null) members = new Set(nodes.filter((n) => n.member).map((n) => n.id));
  for (const n of nodes) n.harm = harm(drill?.nodes.find(({ id }) => String(id) === n.id));
  if (drill !== null) drawVictims();
}

/** What the drill has found wrong with the scores, as a headline; "" if nothing. */
export function damage() {
  const { lost = 0, doubled = 0 } = drill?.load ?? {};
  if (lost > 0) return `The drill has lost ${plural(lost, "score", "scores")}`;
  return doubled > 0 ? `The drill has counted ${plural(doubled, "score", "scores")} twice` : "";
}

/**
 * The members that are out, each with the button that brings it back. There are none unless one is
 * paused or cut off: that is what the nodes cannot know, and so they advise something else.
 */
export function remedies() {
  const victims = drill?.nodes.filter((victim) => !isRemoved(victim)) ?? [];
  if (!victims.some(harm)) return [];

  const buttons = { down: "Start", paused: "Resume", "cut off": "Rejoin" };
  return victims.flatMap((victim) => {
    const state = harm(victim) ?? victim.state;
    return state in buttons ? [`Node ${victim.id} is ${state}: press “${buttons[state]}” under “Break it”`] : [];
  });
}

/** All nodes of the launcher begin as members. */
const isRemoved = ({ id }) => members !== null && !members.has(String(id));

/** Shows why the last order was refused, or with `null` that the reason is over. */
export function setRefusal(latest) {
  refusal = latest;
  setText($("drill-refused"), refusal?.words ?? drill?.load.problem ?? "");
}

/** What was done to a node that runs, in words that follow its name. */
function harm(victim) {
  if (victim?.state === "paused") return "paused";
  return victim?.is_cut && victim.state !== "down" ? "cut off" : undefined;
}

function start() {
  wake = poller(() => askLauncher(PATH), {
    every: () => paced(EVERY_MS),
    // The launcher listens to nobody else than whoever sits at its machine.
    failed: ({ status }) => { if (status === 404) $("drill").hidden = true; },
  });
  onPress($("load"), () => order(drill.load.is_on ? "load/off" : "load/on"));
  wake();
}

/** A button turns into its opposite, so a double click or a held key would undo its own order. */
function onPress(button, give) {
  button.addEventListener("click", ({ detail: clicks }) => clicks < 2 && give());
  button.addEventListener("keydown", (event) => event.repeat && event.key === "Enter" && event.preventDefault());
}

async function order(words) {
  try {
    const { refused } = await askLauncher(`${PATH}/${words}`, { method: "POST" });
    setRefusal(refused ? { words: refused } : null);
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    setRefusal(problem);
    askFor(problem.code);
  }
}

/** Each answer has the launcher's whole state. A poll that an order has overtaken would undo that order here. */
async function askLauncher(path, options) {
  const sentAt = Date.now();
  const request = (requests += 1);
  const { body } = await ask(path, options);
  if (request > newestAnswer) {
    take(body);
    [newestAnswer, askedAt] = [request, sentAt];
  }
  return body;
}

function take(body) {
  const before = drill;
  drill = body;
  $("drill").hidden = false;
  for (const { http, id } of body.nodes) learnId(http, id);
  // The launcher answers again, or the nodes are no longer as they were at the refusal.
  const isOver = refusal?.transient || JSON.stringify(body.nodes) !== JSON.stringify(before?.nodes);
  setRefusal(isOver ? null : refusal);
  if (before !== null) body.nodes.forEach((victim, at) => tell(before.nodes[at], victim));
  drawScore(body.load);
  drawVictims();
}

/** Puts what was done into what happened, whoever did it. */
function tell(was, is) {
  // The previous answer did not show it yet, so it happened after that request was sent.
  const happened = (kind, what) => note(kind, is.id, what, askedAt);
  if (is.is_cut !== was.is_cut) {
    if (is.is_cut) happened("down", "was cut off from the others");
    else happened("up", "was connected to the others again");
  }
  if (is.state === was.state) return;
  if (is.state === "paused") happened("down", "was paused");
  if (was.state === "paused" && is.state === "running") happened("up", "was resumed");
}

const seconds = (ms) => (ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`);

function drawScore(load) {
  const { is_on: isOn, acknowledged, lost, doubled, longest_gap_ms: gap, bars } = load;
  const compared = load.is_compared;
  setData($("drill"), { writes: isOn, compared, acknowledged, lost, doubled });
  $("score").hidden = !isOn && acknowledged === 0;
  const begin = $("score").hidden ? "Write scores" : "Start a new run";
  setText($("load"), isOn ? "Stop writing" : begin);
  $("invitation").hidden = !$("score").hidden;
  $("explanation").hidden = $("score").hidden;
  setText($("acknowledged"), number(acknowledged));
  setText($("lost"), number(lost));
  setText($("doubled"), number(doubled));
  setText($("gap"), seconds(gap));
  setText($("rate"), number(load.per_second));
  const pulse = $("pulse");
  const most = Math.max(1, ...bars);
  while (pulse.children.length < bars.length) pulse.append(document.createElement("i"));
  bars.forEach((count, at) => pulse.children[at].style.setProperty("--part", count / most));
}

function drawVictims() {
  const list = $("victims");
  drill.nodes.forEach((victim, at) => {
    if (list.children[at] === undefined) list.append(makeVictim());
    drawVictim(list.children[at], victim);
  });
}

function makeVictim() {
  const item = fromTemplate("victim-template");
  for (const button of item.querySelectorAll("button")) {
    onPress(button, () => order(`${button.dataset.harm}/${item.dataset.victim}`));
  }
  return item;
}

/** The buttons stay, and undo what they have done: whoever has the focus keeps it. */
function drawVictim(item, victim) {
  const { id, state, is_cut: isCut } = victim;
  setData(item, { victim: id, state, cut: isCut ? "true" : null });
  const role = isRemoved(victim) ? "removed" : roles.get(String(id)) ?? "";
  const runs = state === "running" ? role : state;
  setData(item, { leads: runs === "leader" ? "true" : null });
  setText(item.querySelector(".victim-name"), node(id));
  setText(item.querySelector(".victim-role"), harm(victim) ?? runs);
  const buttons = [
    state === "down" ? ["restart", "Start"] : ["kill", "Kill"],
    state === "paused" ? ["resume", "Resume"] : ["pause", "Pause"],
    isCut ? ["reconnect", "Rejoin"] : ["cut", "Cut off"],
    ["restart", "Restart"],
  ];
  [...item.querySelectorAll("button")].forEach((button, at) => {
    const [verb, words] = buttons[at];
    setData(button, { harm: verb });
    setText(button, words);
    button.setAttribute("aria-label", `${words} ${node(id)}`);
    // What does not run can only be started.
    button.disabled = at > 0 && state === "down" && verb !== "reconnect";
    if (verb === "cut") button.hidden = !drill.can_cut;
  });
}
