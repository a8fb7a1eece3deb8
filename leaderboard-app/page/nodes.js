// The nodes, a card for each, side by side; and where they do not agree.

import {
  $, duration, fromTemplate, known, node, number, setData, setLines, setText,
} from "./words.js";

const TAPE = 32; // log entries drawn for each node: the columns of .tape

let lastCompared = []; // ids of the nodes whose data was last compared

/** Draws a picture of the cluster; `actions` puts onto a card what can be done with the node. */
export function drawNodes(picture, actions) {
  const { nodes, last, commit } = picture;
  const list = $("nodes");
  nodes.forEach((n, at) => {
    if (list.children[at] === undefined) list.append(fromTemplate("node-template"));
    drawNode(list.children[at], n, last, commit);
    drawEligibility(list.children[at], n, picture.leader);
    actions(list.children[at], n);
  });
  while (list.children.length > nodes.length) list.lastElementChild.remove();
  $("legend").hidden = last === 0;
  const lines = disputes(picture);
  setLines($("disputes"), lines);
  $("disputes").hidden = lines.length === 0;
  drawDigest(picture);
}

function drawNode(item, n, end, commit) {
  setData(item, { node: n.id, state: n.state, term: n.term, commit: n.commit, applied: n.applied });
  const part = (name) => item.querySelector(`.${name}`);
  setText(part("node-name"), /^\d+$/.test(n.id) ? node(n.id) : n.id);
  setText(part("role"), n.harm ?? n.role);
  setText(part("address"), n.address === n.id ? "" : n.address);
  setText(part("node-note"), n.note);
  const facts = {
    term: number(n.term),
    last: number(n.last),
    commit: number(n.commit),
    applied: number(n.applied),
    lag: number(n.lag),
    priority: number(n.priority),
    snapshot: number(n.snapshot),
    sync: n.sync === undefined ? "–" : `${number(n.sync)} ms`,
    memory: n.memory ? `${size(n.memory.used_bytes)} of ${size(n.memory.max_bytes)}` : "–",
    version: n.build ? `${n.build.version}+${n.build.commit}` : "–",
    up: n.up !== undefined && n.serves ? duration(n.up) : "–", // the balancer only knows that it answers
  };
  for (const [name, value] of Object.entries(facts)) {
    setText(item.querySelector(`[data-fact="${name}"]`), value);
  }
  setData(item.querySelector('[data-fact="lag"]'), { behind: n.lag > 0 ? "true" : null });
  // Of a member that we cannot ask we know what it holds, so at most what is committed there.
  drawTape(part("tape"), { commit, ...n }, end);
  part("tape").hidden = n.last === undefined || n.last === null;
  part("facts").hidden = n.term === undefined;
}

/** The node's own verdict, or else the leader's, which alone sees a node lag. */
function drawEligibility(item, n, leader) {
  const seen = leader?.voters?.find((m) => String(m.id) === n.id)?.unfit_detail;
  const why = n.unfit ?? (seen && !n.serves ? "it answers this page, but not the leader" : seen);
  const words = why && n.state !== "down" ? `Not fit to lead: ${why}.` : "";
  setText(item.querySelector(".node-unfit"), words);
}

function size(bytes) {
  const mebibytes = bytes / 2 ** 20;
  if (mebibytes < 1024) return `${number(Math.round(mebibytes))}\u00a0MiB`;
  return `${number(Math.round(mebibytes / 102.4) / 10)}\u00a0GiB`;
}

/** The end of the log, one cell for each entry, so that a node that lags is seen to lag. */
function drawTape(tape, n, end) {
  while (tape.children.length < TAPE) tape.append(document.createElement("span"));
  // A short log starts at the left, and grows to the right until the tape is full.
  const first = Math.max(1, end - TAPE + 1);
  [...tape.children].forEach((cell, at) => {
    const index = first + at;
    const name = `cell ${cellKind(n, index, end)}${index % 10 === 0 ? " tenth" : ""}`;
    if (cell.className !== name) cell.className = name;
  });
}

function cellKind({ applied, commit, last }, index, end) {
  if (index > end) return "void";
  if (!(index <= last)) return "missing";
  if (index <= applied) return "applied";
  return index <= commit ? "committed" : "appended";
}

/** One line for each node that sees the cluster differently from the leader of the highest term. */
function disputes({ docs, leader }) {
  return docs.filter((d) => d.node !== leader?.node).map((d) => {
    const term = `term ${number(d.term)}`;
    if (d.role === "leader") return `${node(d.node)} still thinks it leads, ${term}`;
    if (!known(d.leader)) return leader && `${node(d.node)} knows no leader yet, ${term}`;
    if (String(d.leader) !== String(leader?.node)) {
      return `${node(d.node)} still thinks ${node(d.leader)} leads, ${term}`;
    }
    if (d.term === leader.term) return "";
    return `${node(d.node)} is in ${term}, the leader in term ${number(leader.term)}`;
  }).filter(Boolean);
}

/** Nodes that have applied the same entries must hold the same data: say so, and shout if not. */
function drawDigest({ docs }) {
  const names = (some) => some.map((d) => node(d.node)).sort().join(", ");
  const odd = docs.filter((d) => d.diverged); // they have noticed it themselves
  if (odd.length > 0) {
    tellDifference(odd[0].diverged.index, `${names(odd)} against the leader`);
    return;
  }
  const byEntry = [...Map.groupBy(docs, (d) => d.applied_index)];
  const compared = byEntry.filter(([index, same]) => index > 0 && same.length > 1);
  for (const [index, same] of compared) {
    const sides = [...Map.groupBy(same, (d) => d.digest).values()];
    if (sides.length === 1) continue;
    tellDifference(index, sides.map(names).join(" against "));
    return;
  }
  if (compared.length > 0) {
    const [index, same] = compared.sort(([, a], [, b]) => b.length - a.length)[0];
    const digest = same[0].digest.slice(0, 8);
    lastCompared = same.map((d) => d.node);
    tellDigest("same", `${names(same)} hold the same data at entry ${number(index)} (${digest}).`);
  } else if (lastCompared.some((id) => !docs.some((d) => d.node === id))) {
    // While writes stream in, hardly two nodes are caught at one entry: the last comparison stays,
    // unless one of them is gone.
    tellDigest(null, "\u00a0");
  }
}

const tellDifference = (index, who) => tellDigest("differ",
  `The data differs at entry ${number(index)}: ${who}. This must never happen: stop writing, and `
  + "keep the logs.");

function tellDigest(state, words) {
  setText($("digest"), words);
  setData($("digest"), { state });
}
