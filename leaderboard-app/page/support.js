// The support page: find a player, correct, hide and ban, and review a season before its seal.
//
// This module shows the view that the address names. The views are in support-player.js,
// support-review.js and support-lists.js, made of support-parts.js. Each change is a question
// (support-correction.js, support-changes.js, support-bans.js) that support-dialog.js asks, and that
// support-api.js sends on the condition that staff has not changed the player since. support-outcome.js
// then reads the state back, and support-message.js shows that.
//
// Names that tests and scripts may rely on (all else may change):
//
//   body[data-page]             loading, ready, locked (#key-form wants a moderator's key), error
//   #find-player                the search; #players > [data-player] are its results, or the hidden
//                               or banned players
//   #profile[data-player]       one player, with data-hidden and data-banned
//   [data-board] [data-season]  a score of that player, with data-rank, data-score, data-hidden
//   #review[data-state]         a season: open, ended, sealed; #ranked and #unranked have a
//                               [data-player] for each row, with data-rank and data-banned
//   [data-action]               correct, hide-score, unhide-score, name, hide, unhide, ban, unban, seal
//   #confirm                    asks first, with #reason, #new-name, #also, #admin-key, [data-effect]
//                               lists and #confirm-error; #go says yes. A correction has #new-score
//                               with its .advice, #remove, #each, #overlooked, #not-twice, and a
//                               [data-tick] with a .change for each ranking
//   .staff[data-changed]        when staff last changed the player, in a view or in #confirm
//   #outcome                    the state after the last change; data-state is committed or refused;
//                               #dismiss takes it away

import { byId, fill } from "./dom.js";
import * as key from "./key.js";
import { paced, poller, Problem } from "./service.js";
import * as dialog from "./support-dialog.js";
import { bannedView, hiddenView, searchView } from "./support-lists.js";
import * as message from "./support-message.js";
import { outcomeOf } from "./support-outcome.js";
import { address, updateDurations } from "./support-parts.js";
import { playerView } from "./support-player.js";
import { reviewView } from "./support-review.js";
import { setText, typed } from "./words.js";

/** @typedef {{ data: unknown, draw: () => import("./dom.js").Child[] }} View */

const REFRESH_MS = 5000;

const view = byId("view");
/** @type {{ hash?: string, data?: string }} */
let shown = {};

/**
 * @param {Record<string, string | undefined>} params
 * @returns {[string, Promise<View>]} The tab, and its content.
 */
function load({ view: tab, player, name, board, season, n, cursor }) {
  if (player) return ["", playerView(player)];
  if (name) return ["", searchView(name, n)];
  if (tab === "hidden") return [tab, hiddenView(cursor)];
  if (tab === "banned") return [tab, bannedView(cursor)];
  return ["review", reviewView(board, season, n)];
}

async function show() {
  // A closing dialog returns the focus to its button, which must still be there.
  if (dialog.isOpen() || document.body.dataset.page === "locked") return;
  const { hash } = location;
  const [tab, loading] = load(Object.fromEntries(new URLSearchParams(hash.slice(1))));
  for (const link of byId("views").querySelectorAll("a")) {
    link.ariaCurrent = link.hash === address({ view: tab }) ? "page" : null;
  }
  const [loaded] = await Promise.all([loading, message.renew()]);
  if (hash !== location.hash || dialog.isOpen()) return;
  const data = JSON.stringify(loaded.data);
  const moved = hash !== shown.hash;
  // A new `select` would close the list from which somebody is choosing.
  const isChoosing = CSS.supports("selector(:open)") && view.querySelector("select:open") !== null;
  setState("ready", "");
  if (!moved && (data === shown.data || isChoosing)) return;
  replaceView(loaded, moved && shown.hash !== undefined);
  shown = { hash, data };
}

/**
 * Keeps the focus on the control with the same `data-focus`, or else in the view.
 * @param {View} loaded
 * @param {boolean} moved
 */
function replaceView(loaded, moved) {
  const hadFocus = view.contains(document.activeElement);
  const focus = document.activeElement?.getAttribute("data-focus") ?? "";
  fill(view, loaded.draw());
  const same = view.querySelector(`[data-focus="${CSS.escape(focus)}"]`);
  if (hadFocus || moved) (same instanceof HTMLElement ? same : view).focus({ preventScroll: true });
  if (moved && same === null) scrollTo({ top: 0, behavior: "instant" });
}

/** @param {unknown} [problem] */
function failed(problem) {
  if (!(problem instanceof Problem)) return;
  const isLocked = key.wouldHelp(problem.code);
  const isStale = problem.transient && shown.hash === location.hash;
  if (!isStale) {
    fill(view, []);
    shown = {};
  }
  if (!isLocked) return setState("error", problem.words + (isStale ? " What you see is from before." : ""));
  setState("locked", "");
  const wrong = problem.code === "key_required" ? "This key is not valid. " : "This key may not moderate. ";
  setText(byId("key-words"), `${key.given() ? wrong : ""}Sign in with a moderator’s or an admin’s key.`);
  byId("key-form").hidden = false;
  byId("key").focus();
}

/**
 * @param {string} state
 * @param {string} problem
 */
function setState(state, problem) {
  document.body.dataset.page = state;
  setText(byId("problem"), problem);
  byId("sign").hidden = !key.given();
}

const refresh = poller(show, { every: () => paced(REFRESH_MS), failed });

function navigate() {
  dialog.dismiss();
  setState("loading", "");
  refresh();
}

byId("find").addEventListener("submit", (event) => {
  event.preventDefault();
  const name = typed(byId("find-player"));
  if (name !== "") location.hash = address({ name });
});
byId("sign").addEventListener("click", key.signOut);
setInterval(updateDurations, 1000);
key.start(navigate);
window.addEventListener("hashchange", navigate);
dialog.start(refresh);
message.start(outcomeOf);
refresh();
