// What both pages say about themselves: live or not, since when, and what is wrong.

import * as key from "./key.js";
import { ask, Problem } from "./service.js";
import { $, duration, setData, setText } from "./words.js";

const BANNER_AFTER_MS = 1500; // an election is over before anybody can read about it

/**
 * Draws the state of the page, with a banner if people have to know more. `fresh` is when what it
 * shows was last confirmed, `since` when its state began, `live` how the state `live` is called.
 */
export function drawStatus({ state, fresh, since, problem, live, partial }) {
  const age = fresh > 0 ? ` · ${duration(Date.now() - fresh)} old` : "";
  const rest = problem?.restMs ?? 0;
  const texts = {
    loading: "Connecting…",
    live,
    reconnecting: `Reconnecting${age.replace(" old", "")}`,
    "no-leader": `No leader${age}`,
    limited: rest > 0 ? `Paused · ${duration(rest)}` : "Going on…",
    locked: "Locked",
    missing: "Not found",
    error: `Error${age}`,
  };
  setText($("status-text"), texts[state]);
  setData($("status"), { state, partial: partial ? "true" : null });
  setData(document.body, { page: state });

  const words = {
    "no-leader": "The nodes have no leader at the moment. Scores are safe; new ones will wait.",
    reconnecting: `${problem?.title ?? "The connection is lost"}. What you see is from before.`,
    // No countdown: this is read aloud whenever it changes.
    limited: `Too many requests came from here. This page pauses${
      fresh > 0 ? "; what you see is from before" : ""}.`,
    locked: lockedWords(),
    error: problem?.words,
  }[state];
  const delayMs = ["error", "limited", "locked"].includes(state) ? 0 : BANNER_AFTER_MS;
  const shown = words !== undefined && Date.now() - since >= delayMs;
  $("banner").hidden = !shown;
  if (!shown) return;
  setText($("banner-text"), words);
  drawId($("banner-request"), state === "error" ? problem?.id : "");
}

/** What the state `live` is called. A leader needs a moment to notice that its majority is gone. */
export function liveWords(votes) {
  if (!votes) return "Live";
  return votes.serve * 2 > votes.size ? `Live · ${votes.serve} of ${votes.size} nodes` : "No majority";
}

/**
 * Drops the key if it is not valid, and tells the visitor. Where everybody may read, the page's own
 * requests need not show that. This one needs a key, which is checked before its unknown parameter is refused.
 */
export async function checkKey() {
  // A player's token never may moderate, so its refusal would prove nothing.
  if (!key.given() || key.tokenPlayer() !== "") return;
  const checked = key.credentials().Authorization;
  try {
    await ask("/v1/bans?check=key", { quiet: true });
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    if (problem.code === "key_required" && checked === key.credentials().Authorization) key.reject();
  }
}

function lockedWords() {
  if (key.isFramed) return "This ranking is not public.";
  return key.given() ? "This API key is not valid, or not any more. Give another one."
    : "Only those with an API key are let in.";
}

/** The id of a request that went wrong, for whoever looks into the logs: a click copies it. */
export function drawId(button, id) {
  button.hidden = !id;
  if (!id) return;
  button.onclick = () => copy(id, button);
  if (button.dataset.copied !== id) setText(button, `Request ${id}`);
  button.title = "Copy the id of the request, by which it is found in the logs";
}

async function copy(id, button) {
  try {
    await navigator.clipboard.writeText(id);
    setText(button, "Copied");
  } catch {
    // Over plain HTTP there is no clipboard: then it is selected, to be copied by hand.
    getSelection().selectAllChildren(button);
    return;
  }
  setData(button, { copied: id });
  setTimeout(() => {
    setData(button, { copied: null });
    setText(button, `Request ${id}`);
  }, 1500);
}
