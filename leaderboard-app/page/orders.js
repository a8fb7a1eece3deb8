// What operators have the cluster do. Each order is confirmed by who gives it, and its outcome is
// told as it is: done, refused, or not known.

import { askFor } from "./key.js";
import { ask, download, Problem, sentence } from "./service.js";
import { drawId } from "./status.js";
import { $, fromTemplate, node, number, plural, setData, setText } from "./words.js";

const ORDER_MS_MAX = 20_000; // a new node has to catch up within
const ORDERS_MAX = 6;
const LATE_TRANSFER_MS_MAX = 10_000; // a later leader may come from an election of its own

let voters = 0; // how many there are
let done = () => {};
const unconfirmed = new Map(); // the line of a transfer without a definite answer -> { order, at }

/** `changed` runs when an order has had an answer. */
export function start(changed) {
  done = changed;
  $("snapshot").addEventListener("click", () => confirm(orders.snapshot()));
  $("backup").addEventListener("click", () => confirm(orders.backup()));
  $("add-node").addEventListener("click", () => confirm(orders.add()));
  $("cancel").addEventListener("click", () => $("confirm").close());
}

/** Puts onto the card of a node what can be done with it. */
export function drawActions(item, n) {
  const bar = item.querySelector(".actions");
  const may = [];
  const isReachable = n.state !== "down" && n.harm === undefined;
  if (n.member && n.role !== "leader" && isReachable) may.push(n.kind === "learner" ? "promote" : "transfer");
  if (n.member && (voters > 1 || !n.votes)) may.push("remove");
  const now = `${n.id} ${n.votes} ${may}`;
  if (bar.dataset.drawn === now) return; // whoever has the focus keeps it
  setData(bar, { drawn: now });
  bar.replaceChildren(...may.map((name) => {
    const order = orders[name](n);
    const button = document.createElement("button");
    button.type = "button";
    setText(button, order.short);
    button.setAttribute("aria-label", `${order.short}: ${node(n.id)}`);
    setData(button, { order: name });
    button.addEventListener("click", () => confirm(orders[name](n)));
    return button;
  }));
}

/**
 * Takes in a picture of the cluster, which may show that an unconfirmed transfer was done. It proves
 * no change of members: a node lists them as of its last entry, which may never be committed.
 */
export function learn(picture) {
  voters = picture.votes.size;
  for (const [item, { order, at }] of unconfirmed) {
    if (Date.now() - at > LATE_TRANSFER_MS_MAX) {
      unconfirmed.delete(item);
    } else if (String(picture.leader?.node) === order.successor) {
      drawOutcome(item, "committed", `Done: ${order.told({ leader: order.successor })}.`);
      unconfirmed.delete(item);
    }
  }
}

const majority = (size) => Math.floor(size / 2) + 1;
/** What a cluster of so many voters can bear. */
function bears(size) {
  const lost = size - majority(size);
  const survive = lost === 0 ? "none may fail" : `${number(lost)} of them may fail`;
  return `${plural(size, "voter", "voters")} will be left: ${survive}.`;
}

// `told` words the answer to an order.
const orders = {
  transfer: ({ id }) => ({
    short: "Make leader",
    verb: `Make ${node(id)} the leader`,
    words: "The leader hands over when this node has its whole log. Scores wait for a moment, and "
      + "none are lost.",
    path: "/v1/cluster/leader:transfer",
    body: { to: Number(id) },
    told: ({ leader }) => `${node(leader)} leads`,
    successor: id,
  }),
  promote: ({ id }) => ({
    short: "Make voter",
    verb: `Make ${node(id)} a voter`,
    words: `The node must have caught up. A majority is then ${majority(voters + 1)} of ${voters + 1}.`,
    path: `/v1/cluster/members/${id}:promote`,
    told: () => `${node(id)} is a voter`,
  }),
  remove: ({ id, votes }) => ({
    short: "Remove",
    verb: `Remove ${node(id)}`,
    words: "The node leaves the cluster and gets no new data. "
      + `${votes ? bears(voters - 1) : "The voters stay as they are."} Stop its process afterwards.`,
    grave: true,
    method: "DELETE",
    path: `/v1/cluster/members/${id}`,
    told: () => `${node(id)} is no longer a member`,
  }),
  snapshot: () => ({
    verb: "Take a snapshot",
    words: "A node writes its state to disk and shortens its log. Nodes also do this by "
      + "themselves.",
    path: "/v1/snapshots",
    told: ({ node: by, index, bytes }) =>
      `${node(by)} has a snapshot of entry ${number(index)}, ${plural(bytes, "byte", "bytes")}`,
  }),
  backup: () => ({
    verb: "Take a backup",
    words: "Saves all boards in one file. It protects from mistakes that replication copies, "
      + "such as a deleted board. You can start a new cluster from it.",
    path: "/v1/backup",
    send: download,
    told: ({ name, bytes }) => `${name} has ${plural(bytes, "byte", "bytes")}`,
  }),
  add: () => ({
    verb: "Add a node",
    words: "Start the node first, with --join and an id that no member has. It becomes a voter "
      + "when it has caught up.",
    fields: true,
    path: "/v1/cluster/members",
    told: ({ id, kind }) => `${node(id)} is a ${kind}`,
  }),
};

/** Asks whether that is wanted, and gives the order if it is. */
function confirm(order) {
  setText($("confirm-title"), order.fields ? order.verb : `${order.verb}?`);
  setText($("confirm-words"), order.words);
  setText($("go"), order.verb);
  setData($("go"), { grave: order.grave ? "true" : null });
  $("node-fields").hidden = !order.fields;
  $("node-fields").disabled = !order.fields; // so that it need not be filled in
  $("confirm-form").onsubmit = (event) => {
    event.preventDefault();
    $("confirm").close();
    give(order.fields ? { ...order, body: described() } : order);
  };
  $("confirm").showModal();
  (order.fields ? $("node-id") : $("cancel")).focus();
}

function described() {
  const body = { id: $("node-id").valueAsNumber, raft: $("node-raft").value.trim() };
  if ($("node-http").value.trim() !== "") body.http = $("node-http").value.trim();
  if ($("node-learner").checked) body.learner = true;
  return body;
}

async function give(order) {
  const { verb, path, method = "POST", body, told, send = ask } = order;
  const item = fromTemplate("order-template");
  $("orders").prepend(item);
  while ($("orders").children.length > ORDERS_MAX) $("orders").lastElementChild.remove();
  setText(item.querySelector(".order-verb"), verb);
  drawOutcome(item, "pending", "Under way…");
  const init = body === undefined ? {} : {
    headers: { "Content-Type": "application/json" }, body: JSON.stringify(body),
  };
  try {
    const answer = await send(path, { method, timeout: ORDER_MS_MAX, ...init });
    drawOutcome(item, "committed", `Done: ${told(answer.body)}.`);
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    if (problem.outcome === "not_applied") {
      drawOutcome(item, "refused", `Not done. ${problem.words}`, problem.id);
    } else {
      drawOutcome(item, "unknown", `Not confirmed. ${doubt(problem)}`, problem.id);
      if (order.successor !== undefined) unconfirmed.set(item, { order, at: Date.now() });
    }
    askFor(problem.code);
  }
  done();
}

/** A node's detail says how far the order got. Its title names only the kind of error, as if that were final. */
function doubt({ status, detail, words }) {
  const isFromNode = status !== 0 && detail !== "";
  return isFromNode ? sentence(detail) : `${words} It may have been done.`;
}

function drawOutcome(item, state, words, id = "") {
  setData(item, { state });
  setText(item.querySelector(".order-words"), words);
  drawId(item.querySelector(".request"), id);
}
