// The rights of a visitor of the players' page, besides reading rankings. No route tells the scope of
// a key, so it is learnt from refusals. The style sheet hides each `[data-needs]` that would fail.

import { pollCluster } from "./cluster.js";
import { byId } from "./dom.js";
import { given, isFramed, signOut } from "./key.js";
import { ask, Problem } from "./service.js";

/** `inspect` stands for the scope `read`: nodes and exports. */
export const may = { submit: false, inspect: false };

/** @type {{ inspect?: boolean, submit?: boolean, board?: string }} The known rights of this key. */
let learnt = {};

/** Forgets what the previous key allowed. */
export function reset() {
  learnt = {};
}

/**
 * Polls the nodes unless that was refused before, and tells whether it did.
 * @param {string} board The path of the board that is looked at: a token has only some.
 */
export async function poll(board) {
  if (isFramed) return false;
  const known = learnt; // An answer for the previous key must not count for the next one.
  if (known.inspect !== false) known.inspect = await isAllowed(pollCluster({ quiet: true }));
  if (!given()) {
    // Only a cluster without keys shows its nodes to everybody.
    known.submit = known.inspect;
  } else if (known.board !== board) {
    // Without a player it is invalid and changes nothing, but the key is checked first.
    const headers = { "Content-Type": "application/json" };
    const probe = { method: "POST", headers, body: "{}", quiet: true };
    known.submit = await isAllowed(ask(`${board}/scores`, probe).catch(unlessInvalid));
    known.board = board;
  }
  Object.assign(may, { submit: known.submit, inspect: known.inspect });
  draw();
  return may.inspect;
}

/** @param {Problem} problem */
function unlessInvalid(problem) {
  if (![400, 404, 422].includes(problem.status)) throw problem;
}

/** @param {Promise<unknown>} request */
async function isAllowed(request) {
  try {
    await request;
    return true;
  } catch (problem) {
    if (problem instanceof Problem && [401, 403].includes(problem.status)) return false;
    throw problem;
  }
}

function draw() {
  const rights = Object.entries(may).filter(([, allowed]) => allowed);
  document.body.dataset.may = rights.map(([right]) => right).join(" ");
  if (may.inspect) byId("status").setAttribute("href", "cluster");
  else byId("status").removeAttribute("href");
  byId("support-offer").hidden = !given() && !may.inspect;
  byId("sign-offer").hidden = !given() && may.inspect;
  byId("sign").textContent = given() ? "Sign out" : "Sign in";
}

export function start() {
  if (isFramed) {
    byId("foot").hidden = true;
    draw();
    return;
  }
  byId("sign").addEventListener("click", () => {
    if (given()) return signOut();
    byId("key-form").hidden = false;
    byId("key").focus();
  });
}
