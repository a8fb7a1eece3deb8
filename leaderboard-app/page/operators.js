// The operators' page: how the cluster is, what happens in it, and what it can be told to do.
//
// The nodes are asked through the balancer, which answers for all of them; a node that is asked
// itself tells what it knows of the others. cluster.js puts the answers together, nodes.js draws a
// card for each node, scene.js the picture, timeline.js what happened, orders.js has the buttons,
// drill.js those that do harm, where there is a launcher that may.
//
// Names that tests and scripts may rely on (all else may change):
//
//   #status[data-state]            loading, live, reconnecting, no-leader, limited, locked, error;
//                                  with data-partial while not all nodes take part
//   [data-node="1"][data-state]    a node: leader, follower, candidate, learner, down, and when it
//                                  is only seen through another node seen, unknown; with
//                                  data-term, data-commit, data-applied, and [data-order] buttons:
//                                  transfer, promote, remove
//   #findings > li                 a line for each problem or note of `leaderboard status`; those of
//                                  one kind share a line, with all but the first in its details. A node that the
//                                  drill has paused or cut off comes first
//   #disputes > li                 a line for each node that sees the cluster differently
//   #digest[data-state]            same, differ: whether nodes hold the same data
//   #events > li[data-kind]        what happened, the newest first: leader, vote, down, up, member,
//                                  snapshot
//   #backup, #snapshot, #add-node  orders for no node in particular; #confirm asks, #go says yes
//   #orders > li[data-state]       what became of orders: pending, committed, refused, unknown
//   #key-form, #key, #sign         asks for the key that an order needs; #sign drops it, and #key-error
//                                  says that it is not valid
//   #drill                         visible only with `leaderboard cluster`; with data-writes,
//                                  data-acknowledged, data-lost, data-doubled; #load has scores
//                                  written, or stops that
//   [data-victim="1"][data-state]  a node as the launcher knows it: running, paused, stopping or
//                                  down; with data-cut, data-leads, and [data-harm] buttons: kill,
//                                  pause, resume, cut, reconnect, restart

import { backup, cluster, pollCluster, reserve, summary, verdict } from "./cluster.js";
import { element, fill } from "./dom.js";
import { damage, mark, remedies, setRefusal } from "./drill.js";
import * as key from "./key.js";
import { drawNodes } from "./nodes.js";
import * as orders from "./orders.js";
import { drawScene, play } from "./scene.js";
import { paced, poller } from "./service.js";
import { checkKey, drawStatus, liveWords } from "./status.js";
import { learn } from "./timeline.js";
import { $, duration, number, plural, setData, setText } from "./words.js";

const EVERY_MS = 500;

const page = { since: 0, problem: null };

function state() {
  const { problem } = page;
  if (problem?.status === 429) return "limited";
  if (problem?.code === "key_required") return "locked";
  if (problem !== null) return problem.transient && cluster.view !== null ? "reconnecting" : "error";
  if (cluster.view === null) return "loading";
  return cluster.view.leader === null ? "no-leader" : "live";
}

function drawState() {
  $("sign").hidden = !key.given();
  const votes = cluster.view?.votes;
  const partial = votes !== undefined && votes.serve < votes.size;
  const fresh = cluster.current ? 0 : cluster.view?.at ?? 0; // an age is told of what is old
  drawStatus({ ...page, state: state(), fresh, live: liveWords(votes), partial });
  // For those who listen: the headline says the same.
  $("banner").classList.toggle("sr", ["no-leader", "reconnecting"].includes(state()));
  const differ = $("digest").dataset.state === "differ";
  setText($("now-title"), differ ? "The nodes do not hold the same data" : damage() || verdict());
  setText($("summary"), summary() + reserve());
  setText($("backup-state"), backup() || "\u00a0");
  drawFindings(cluster.current ? cluster.view.findings : []);
  setData($("cluster"), { stale: cluster.current ? null : "true" });
}

function drawFindings(findings) {
  const groups = groupFindings(findings);
  const list = $("findings");
  list.hidden = groups.length === 0;
  if (list.drawn === JSON.stringify(groups)) return; // a link keeps the focus
  list.drawn = JSON.stringify(groups);
  const open = list.querySelector("[open]") !== null;
  fill(list, groups.map(({ first, folded = [], label }) => {
    const more = element("details", { open }, element("summary", {}, label),
      ...folded.map((line) => element("p", {}, ...linked(line))));
    return element("li", {}, ...linked(first), folded.length > 0 && more);
  }));
}

/** The lines of the list, the most urgent first, each with the findings that are folded below it. */
function groupFindings(findings) {
  const textOf = (finding) => finding.text.replace(/`(.*?)`/g, "“$1”");

  // The nodes take the drill's harm for a fault of the network or of a process, so their advice cannot help.
  const causes = cluster.current ? remedies().map((first) => ({ first })) : [];
  const effects = causes.length > 0 ? findings.filter((finding) => finding.kind === "temporary") : [];
  if (effects.length > 0) Object.assign(causes.at(-1), { folded: effects.map(textOf), label: "What the nodes report" });

  // One fault of the network makes a finding for each node, and these would push the others out of sight.
  const others = findings.filter((finding) => !effects.includes(finding));
  const notesLast = others.toSorted((a, b) => (a.kind === "note") - (b.kind === "note"));
  const kinds = Map.groupBy(notesLast.map(textOf), (line) => line.split(": ")[0]);
  const alike = [...kinds.values()].map(([first, ...folded]) => ({ first, folded, label: `${folded.length} more like this` }));
  return [...causes, ...alike];
}

/** The pages of the manual that a finding names become links. */
const linked = (line) => line.split(/\b(docs\/[\w-]+\.md)/)
  .map((part, at) => (at % 2 === 0 ? part : element("a", { href: part }, part)));

function drawBalancer({ balancer }) {
  $("balancer").hidden = balancer === undefined;
  if (balancer === undefined) return;
  const { uptime_ms: up, requests, connections, retries } = balancer;
  const again = Object.values(retries).reduce((sum, n) => sum + n, 0);
  setText($("balancer"), `The balancer has run for ${duration(up)}. It has passed on ${
    plural(requests, "request", "requests")}, ${number(again)} of them to a second node, and has ${
    plural(connections, "connection", "connections")} now.`);
}

const wake = poller(async () => {
  await pollCluster();
  const leads = cluster.view.leader !== null;
  Object.assign(page, { problem: null, since: leads ? 0 : page.since || Date.now() });
  mark(cluster.view);
  orders.learn(cluster.view);
  drawNodes(cluster.view, orders.drawActions);
  drawScene(cluster.view);
  play(learn(cluster.view));
  drawBalancer(cluster.view);
  drawState();
}, {
  every: () => paced(EVERY_MS),
  failed(problem) {
    page.since ||= Date.now();
    page.problem = problem;
    drawState();
  },
});

window.addEventListener("online", wake);
setInterval(drawState, 1000); // the age of what is shown
$("sign").addEventListener("click", key.signOut);
key.start(() => {
  setRefusal(null);
  checkKey();
  wake();
});
checkKey();
orders.start(wake);
wake();
