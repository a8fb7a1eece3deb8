// What happened, in words: the events of all nodes, put together, and what is seen from here.

import { $, duration, node, number, plural, setData, setText } from "./words.js";

const ITEMS_MAX = 60;
// What is noticed late was before what came of it, as the next election.
const NOTICED_MS_MAX = 1500;
// A time that may be further off than this says so.
const VAGUE_MS = 5000;

const items = new Map(); // a name for what happened -> { at, kind, words, more }
const votes = new Map(); // term -> who voted for whom
const seen = new Map(); // node id -> the names of its events
const notedAt = new Map(); // node id -> when something was last done to it
let before = null; // the picture before

/** Takes in a picture of the cluster: the events that are new, the oldest first. */
export function learn(picture) {
  const fresh = [];
  for (const { node: by, events = [] } of picture.docs) {
    const known = seen.get(by);
    const nameOf = (e) => `${e.number}-${e.timestamp_ms}`;
    seen.set(by, new Set(events.map(nameOf)));
    for (const event of events) {
      if (known?.has(nameOf(event))) continue;
      take({ ...event, by });
      // What was before this page was opened is told, but not shown.
      if (known !== undefined) fresh.push({ ...event, by });
    }
  }
  if (before !== null) compare(before, picture);
  before = picture;
  draw();
  // Terms are the order of elections; clocks of different machines only help within one.
  const order = (e) => e.timestamp_ms;
  return fresh.sort((a, b) => (a.term ?? 0) - (b.term ?? 0) || order(a) - order(b));
}

const list = (ids) => ids.map(node).join(", ");

function take(event) {
  const told = words[event.event]?.(event, node(event.by));
  if (told === undefined) return;
  const [name, kind, text, more = ""] = told;
  const at = event.timestamp_ms;
  // Several nodes tell of the same: the first one counts.
  if (!items.has(name) || items.get(name).at > at) items.set(name, { at, kind, words: text, more });
}

const words = {
  role({ role, term, number: n, by }, who) {
    const inTerm = `in term ${number(term)}`;
    if (role === "leader") return [`term-${term}`, "leader", `${who} leads, ${inTerm}`];
    if (role !== "candidate") return undefined;
    return [`ask-${term}-${by}-${n}`, "vote", `${who} asks for votes ${inTerm}`];
  },
  voted({ term, candidate, by }) {
    votes.set(term, (votes.get(term) ?? new Map()).set(by, candidate));
  },
  quorum_lost: ({ term, by }, who) => [`quorum-${term}-${by}`, "down",
    `${who} steps down: no majority answers`],
  disk_hangs: ({ term, by }, who) => [`disk-${term}-${by}`, "down",
    `${who} steps down: its disk hangs`],
  gave_way: ({ applied, commit, timestamp_ms: at }, who) => [`way-${at}`, "down",
    `${who} lets others lead: it is loading its state`, `${number(applied)} of ${number(commit)} entries`],
  transfer_started: ({ to, timestamp_ms: at }, who) => [`transfer-${at}`, "vote",
    `${who} hands over to ${node(to)}`],
  // The other node may still take over, if it was only slow.
  transfer_failed: ({ to, timestamp_ms: at }, who) => [`kept-${at}`, "vote",
    `${who} stops waiting for ${node(to)} to take over`],
  promoting: ({ learner, timestamp_ms: at }) => [`vote-${at}`, "member",
    `${node(learner)} has caught up, and becomes a voter`],
  compacted: ({ index, by }, who) => [`cut-${by}-${index}`, "snapshot",
    `${who} took a snapshot, and dropped its log up to entry ${number(index)}`],
  snapshot_fetched: ({ index, from, bytes, by }, who) => [`fetch-${by}-${index}`, "snapshot",
    `${who} got a snapshot from ${node(from)}`, plural(bytes, "byte", "bytes")],
  snapshot_installed: ({ index, by }, who) => [`install-${by}-${index}`, "snapshot",
    `${who} restored the snapshot of entry ${number(index)}`],
  peer_lost_entries: ({ peer, timestamp_ms: at }) => [`lost-${at}`, "down",
    `${node(peer)} lost entries that it had acknowledged; the leader sends them again`],
  membership_changed({ index, voters, outgoing, learners }) {
    const more = [
      outgoing.length > 0 && `on the way from ${list(outgoing)}`,
      learners.length > 0 && `${list(learners)} ${learners.length === 1 ? "learns" : "learn"}`,
    ].filter(Boolean).join("; ");
    return [`members-${index}`, "member", `Voters are ${list(voters)}`, more];
  },
};

/**
 * Adds what somebody has done to a node between `at` and now. It gets the earliest of these times,
 * so that it stands before all that came of it.
 */
export function note(kind, id, what, at) {
  const span = Date.now() - at;
  const more = span > VAGUE_MS ? `or up to ${duration(span)} later` : "";
  items.set(`note-${at}-${id}-${what}`, { at, kind, words: `${node(id)} ${what}`, more });
  notedAt.set(String(id), at);
}

/** What no node can tell of itself: that it is gone, or back. */
function compare(old, now) {
  const earlier = new Map(old.nodes.map((n) => [n.id, n]));
  for (const n of now.nodes) {
    const [was, is] = [earlier.get(n.id)?.state, n.state];
    if (was === undefined || (was === "down") === (is === "down")) continue;
    const behind = n.lag > 0 ? `, ${plural(n.lag, "entry", "entries")} behind` : "";
    const text = is === "down" ? "stopped answering" : `is back${behind}`;
    const kind = is === "down" ? "down" : "up";
    const earliest = Math.max(old.at, now.at - NOTICED_MS_MAX, (notedAt.get(n.id) ?? 0) + 1);
    const at = is === "down" ? earliest : now.at;
    const item = { at, kind, words: `${node(n.id)} ${text}`, more: "" };
    items.set(`${kind}-${n.id}-${now.at}`, item);
  }
}

function draw() {
  // Whoever asked for votes and got them is told by who leads.
  const won = (name) => name.startsWith("ask-") && items.has(`term-${name.split("-")[1]}`);
  const sorted = [...items].filter(([name]) => !won(name)).sort(([, a], [, b]) => b.at - a.at);
  for (const [name] of sorted.splice(ITEMS_MAX)) items.delete(name);
  const all = $("events");
  while (all.children.length > sorted.length) all.lastElementChild.remove();
  sorted.forEach(([name, { at, kind, words: text, more }], place) => {
    if (all.children[place] === undefined) all.append(entry());
    const [time, what, rest] = all.children[place].children;
    setText(time, new Date(at).toLocaleTimeString("en-GB"));
    time.dateTime = new Date(at).toISOString();
    setText(what, text);
    setText(rest, more || ballot(name));
    setData(all.children[place], { kind });
  });
  $("quiet").hidden = sorted.length > 0;
}

function entry() {
  const item = document.createElement("li");
  item.append(...["time", "span", "small"].map((name) => document.createElement(name)));
  return item;
}

/** Who voted, as far as they tell. */
function ballot(name) {
  const cast = name.startsWith("term-") && votes.get(Number(name.slice("term-".length)));
  if (!cast) return "";
  const all = Map.groupBy([...cast].sort(), ([, candidate]) => candidate);
  const tell = ([to, by]) => `${list(by.map(([id]) => id))} voted for ${node(to)}`;
  return [...all].map(tell).join("; ");
}
