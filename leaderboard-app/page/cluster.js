// What is known of the cluster, from what each of its nodes says.

import { ask } from "./service.js";
import { duration, known, node, number, plural } from "./words.js";

// How often, and after what pause, the nodes are asked again before a leader is said to lack its majority.
const RECHECKS_MAX = 4;
const RECHECK_MS = 500;

const idOf = new Map(); // address -> node id, learnt from every answer
const lastSeen = new Map(); // node id -> its last document, for when it does not answer
let behindBalancer = true;
let backupAt = null; // the latest report of the backup: it goes to one node, which may fall silent

/** The last picture of the cluster, or `null`; `current` is false when it could not be renewed. */
export const cluster = { view: null, current: false, problem: null };

/** Asks for the cluster, with the `options` of `ask`, or throws a `Problem`. */
export async function pollCluster(options) {
  try {
    cluster.view = await settledPicture(options);
    cluster.current = true;
  } catch (problem) {
    Object.assign(cluster, { current: false, problem });
    throw problem;
  }
}

/**
 * The nodes answer at different moments, and a new leader has not heard from all its followers yet.
 * So if most voters answer, a leader without a majority is believed only when that lasts.
 */
async function settledPicture(options) {
  const isBelieved = ({ leader }) => cluster.view !== null && lacksFollowers(cluster.view)
    && cluster.view.leader.term === leader.term;
  for (let rechecks = 0; ; rechecks += 1) {
    const view = picture(await askCluster(options));
    if (!lacksFollowers(view) || isBelieved(view) || rechecks === RECHECKS_MAX) return view;
    await new Promise((done) => setTimeout(done, RECHECK_MS));
  }
}

const lacksFollowers = ({ leader, votes: { size, answer, serve } }) =>
  leader !== null && answer * 2 > size && serve * 2 <= size;

/** Takes in the id of the node at an address. */
export function learnId(address, id) {
  idOf.set(address, String(id));
}

/** How it is, in a few words. */
export function verdict() {
  if (!cluster.current) {
    const { problem } = cluster;
    if (problem === null) return "Asking the nodes…";
    return problem.status === 0 || problem.status >= 500 ? "Nobody answers" : problem.title;
  }
  const { leader, nodes, votes: { size, answer, serve } } = cluster.view;
  if (answer === 0) return "No node answers";
  if (leader === null || serve * 2 <= size) return "Writes are waiting";
  const missing = nodes.filter((n) => n.votes && !n.serves);
  if (missing.length > 0) {
    // Only the launcher can tell a node that is cut off from one that starts.
    const why = (n) => n.harm ?? (n.state === "down" ? "down" : "not taking part");
    const clauses = [...Map.groupBy(missing, why)].map(clause).join("");
    // The remaining voters may all be needed, and one with a full disk stores nothing.
    const fit = nodes.filter((n) => n.votes && n.serves && !n.unfit).length;
    return `${fit * 2 > size ? "Accepting writes" : "Something needs a look"}${clauses}`;
  }
  const { findings, onlyFrom } = cluster.view;
  const hasProblem = findings.some((f) => f.kind !== "note") || nodes.some((n) => n.unfit);
  // The problem may be one that stops writes, such as a full disk.
  if (hasProblem) return "Something needs a look";
  return onlyFrom === undefined ? "All is well" : `${node(onlyFrom)} sees no problem`;
}

/** "; n2 and n3 are down" */
function clause([state, nodes]) {
  const names = new Intl.ListFormat("en-GB").format(nodes.map((n) => node(n.id)));
  return `; ${names} ${nodes.length === 1 ? "is" : "are"} ${state}`;
}

/** When the continuous backup last told any node that it is healthy. */
export function backup() {
  if (cluster.view === null || cluster.view.docs.length === 0) return "";
  const { nodes, onlyFrom } = cluster.view;
  const whom = onlyFrom === undefined ? "" : ` to ${node(onlyFrom)}`;
  if (backupAt !== null) return `The backup reported healthy${whom} ${duration(Date.now() - backupAt)} ago`;
  if (whom === "" && nodes.some((n) => n.state === "down")) return "The nodes that answer know of no healthy backup";
  return `No healthy backup has reported${whom}`;
}

function learnBackup(docs) {
  const age = Math.min(...docs.map((d) => d.backup_age_seconds ?? Infinity));
  if (age < Infinity) backupAt = Math.max(backupAt ?? 0, Date.now() - 1000 * age);
}

/** How many nodes more it can bear to lose, where some are lost. */
export function reserve() {
  const { leader, votes: { size, serve } } = cluster.view ?? { leader: null, votes: {} };
  if (!cluster.current || leader === null || serve === size) return "";
  const spare = serve - Math.floor(size / 2) - 1;
  if (spare < 0) return ""; // The majority is gone already.
  return ` · ${spare > 0 ? number(spare) : "no"} other may fail`;
}

/** Who leads, and how many answer. */
export function summary() {
  if (cluster.view === null) return "";
  const { at, leader, nodes, votes: { size, answer, serve } } = cluster.view;
  if (!cluster.current) {
    return `The nodes cannot be asked. This is how they were ${duration(Date.now() - at)} ago.`;
  }
  const leads = leader && `${node(leader.node)} leads in term\u00a0${number(leader.term)}`;
  // A node that is cut off answers this page, but not the others.
  const [count, verb] = leader !== null && serve < answer ? [serve, "take\u00a0part"] : [answer, "answer"];
  let majority = "";
  if (count * 2 <= size) majority = ": no majority";
  else if (leader === null && !nodes.some((n) => n.serves && n.links)) majority = ", but no majority is connected";
  return `${leads ?? "No leader"}\u00a0· ${count}\u00a0of\u00a0${size}\u00a0${verb}${majority}`;
}

/** Every node's own view through the balancer; without one, the view of the node that serves us. */
async function askCluster(options) {
  if (behindBalancer) {
    try {
      return (await ask("/lb/cluster", options)).body;
    } catch (problem) {
      if (problem.status !== 404) throw problem;
      behindBalancer = false;
    }
  }
  const { body } = await ask("/v1/cluster", options);
  return { nodes: [{ address: location.host, reachable: true, cluster: body }] };
}

/** What is known of the cluster, from all answers together. */
function picture(answer) {
  const told = Array.isArray(answer?.nodes) ? answer.nodes : [];
  const answering = told.filter((n) => n.reachable && n.cluster);
  const silent = told.filter((n) => !(n.reachable && n.cluster));
  learnIds(answering);
  const docs = answering.map((n) => n.cluster);
  learnBackup(docs);
  const newest = highestTerm(docs);
  const leader = findLeader(docs, newest);
  const teller = docs.find((d) => d.node === leader?.node) ?? newest;
  const members = teller?.members ?? [];
  const last = Math.max(0, ...docs.map((d) => d.last_index));
  const commit = Math.max(0, ...docs.map((d) => d.commit_index));

  const nodes = new Map();
  for (const n of answering) nodes.set(String(n.cluster.node), fromItself(n, commit));
  for (const n of silent) {
    const id = idOf.get(n.address) ?? leftOver(members, nodes, silent) ?? n.address;
    nodes.set(id, fromSilence(id, n));
  }
  for (const m of members) {
    if (!nodes.has(String(m.id))) nodes.set(String(m.id), fromOthers(m, teller));
  }
  for (const n of nodes.values()) {
    const member = members.find((m) => String(m.id) === n.id);
    Object.assign(n, { member: member !== undefined, kind: member?.kind });
  }
  const byId = (a, b) => a.id.localeCompare(b.id, "en", { numeric: true });
  const sorted = [...nodes.values()].sort(byId);
  const all = votes(members, sorted, leader);
  // Without a balancer's verdict on all nodes, there is only that of one node on what it sees.
  const { balancer, findings = teller?.findings ?? [] } = answer;
  const onlyFrom = answer.findings === undefined && members.length > 1 ? teller.node : undefined;
  return {
    at: Date.now(), nodes: sorted, docs, leader, last, commit, votes: all, balancer, findings,
    onlyFrom,
  };
}

function learnIds(answering) {
  for (const { address, cluster: doc } of answering) {
    learnId(address, doc.node);
    lastSeen.set(String(doc.node), doc);
    for (const m of doc.members ?? []) {
      if (m.http) learnId(m.http.replace(/^http:\/\//, ""), m.id);
    }
  }
}

const highestTerm = (docs) =>
  docs.reduce((best, d) => (best === null || d.term > best.term ? d : best), null);

/**
 * Of two that claim to lead, the one of the higher term does: the other has not heard yet. Only
 * when a single node can be asked, its word is taken for who leads.
 */
function findLeader(docs, newest) {
  const claims = highestTerm(docs.filter((d) => d.role === "leader"));
  if (claims !== null || behindBalancer || !known(newest?.leader)) return claims;
  return { node: newest.leader, term: newest.term };
}

/**
 * Whether a node helps the leader, or could help to elect one: a node that is cut off answers us,
 * but not the others.
 */
function serves({ id, state, follows, links }, leader, voters) {
  if (state === "down") return false;
  if (leader?.members?.some((m) => String(m.id) === id && m.healthy === false)) return false;
  if (links === undefined) return true; // as far as anybody can tell
  if (leader !== null) return [id, String(follows)].includes(String(leader.node));
  const isLinked = (n) => n.id === id || links.some((link) => link.connected && String(link.id) === n.id);
  return voters.filter((n) => n.state !== "down" && isLinked(n)).length * 2 > voters.length;
}

/** Marks the nodes that vote and that serve. Counts the voters, those that answer, and those that serve. */
function votes(members, nodes, leader) {
  const ids = members.filter((m) => m.kind !== "learner").map((m) => String(m.id));
  for (const n of nodes) n.votes = ids.length === 0 || ids.includes(n.id);
  const voters = nodes.filter((n) => n.votes);
  for (const n of nodes) n.serves = serves(n, leader, voters);
  const answer = voters.filter((n) => n.state !== "down").length;
  return { size: voters.length, answer, serve: voters.filter((n) => n.serves).length };
}

/** A silent address whose id nobody named: the one member that is missing, if there is only one. */
function leftOver(members, nodes, silent) {
  const missing = members.map((m) => String(m.id)).filter((id) => !nodes.has(id));
  const unnamed = silent.filter((n) => !idOf.has(n.address));
  return missing.length === 1 && unnamed.length === 1 ? missing[0] : undefined;
}

function fromItself({ address, healthy, since_ms: since, cluster: doc }, commit) {
  const id = String(doc.node);
  const learner = (doc.members ?? []).some((m) => String(m.id) === id && m.kind === "learner");
  const role = learner ? "learner" : doc.role;
  const lag = Math.max(0, commit - doc.applied_index);
  const state = role === "pre-candidate" ? "candidate" : role;
  const up = healthy ? since : undefined;
  const note = healthy === false ? "Not ready yet: the balancer passes it over." : "";
  return { id, address, state, role, lag, up, note, ...numbers(doc) };
}

const numbers = (doc) => ({
  term: doc?.term,
  commit: doc?.commit_index,
  applied: doc?.applied_index,
  last: doc?.last_index,
  snapshot: doc?.snapshot_index,
  digest: doc?.digest,
  sync: doc?.log?.longest_sync_ms,
  memory: doc?.memory,
  build: doc?.build,
  priority: doc?.leader_priority,
  unfit: doc?.unfit_detail,
  follows: doc?.leader,
  links: doc?.links ?? [],
});

function fromSilence(id, { address, error, healthy, foreign, since_ms: since }) {
  const doc = lastSeen.get(id);
  if (foreign) {
    const note = "A node of another cluster answers at this address. The balancer does not use it.";
    return { id, address, state: "down", role: "other cluster", lag: null, note, ...numbers(doc) };
  }
  const time = healthy === false && since >= 1000 ? ` for ${duration(since)}` : "";
  // Of a chain of causes the last one says it: "Connection refused"; "no answer" is said already.
  const last = String(error ?? "").split(": ").pop();
  const cause = last.replace(/ \(os error \d+\)$|^no answer.*/, "");
  const why = cause === "" ? "" : `: ${cause}`;
  const note = `No answer${time}${why}.${doc ? " The numbers are its last ones." : ""}`;
  return { id, address, state: "down", role: "not reachable", lag: null, note, ...numbers(doc) };
}

/** A member that we cannot ask ourselves: what another one says about it. */
function fromOthers(member, teller) {
  const { id, http, raft, kind, match_index: last, lag_entries: lag, healthy } = member;
  const state = { true: "seen", false: "down" }[healthy] ?? "unknown";
  let role = kind === "learner" ? "learner" : "member";
  if (known(teller.leader) && String(teller.leader) === String(id)) role = "leader";
  if (state === "down") role = "not reachable";
  const behind = lag > 0 ? `, ${plural(lag, "entry", "entries")} behind` : "";
  const told = teller.voters?.find((voter) => voter.id === id)?.leader_priority;
  const priority = Number.isInteger(told) ? `, priority ${told}` : "";
  const note = `As ${node(teller.node)} sees it${behind}${priority}.`;
  return { id: String(id), address: http ?? raft ?? "", state, role, last, note };
}

