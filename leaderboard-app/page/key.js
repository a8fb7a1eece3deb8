// The API key, if the service wants one: taken from a link or asked for when it is missed, and kept
// for as long as this tab lives.

import { element } from "./dom.js";
import { $ } from "./words.js";

const STORED = "api-key";

/** In a frame, the outer site decides what lies under the pointer: the page only reads, without a key. */
export const isFramed = window.top !== window;

let key = isFramed ? "" : stored();
let onChange = () => {};
takeFromLink();

/** Takes the key of a link that ends with `#key=…` out of the address, and tells whether there was one. */
function takeFromLink() {
  const linked = /^#key=(.*)/.exec(location.hash);
  if (linked === null) return false;
  history.replaceState(null, "", location.pathname + location.search);
  if (!isFramed) keep(linked[1]);
  return true;
}

/** @param {string} text */
function keep(text) {
  // What no header can hold is no key either.
  key = text.replace(/[^!-~]/g, "");
  try {
    sessionStorage.setItem(STORED, key);
  } catch {
    // It is asked for again after a reload.
  }
}

function forget() {
  key = "";
  try {
    sessionStorage.removeItem(STORED);
  } catch {
    // Then it was never stored.
  }
}

function stored() {
  try {
    return sessionStorage.getItem(STORED) ?? "";
  } catch {
    return ""; // Nothing may be stored here.
  }
}

/** The headers that show the key. */
export const credentials = () => (key === "" ? {} : { Authorization: `Bearer ${key}` });

/**
 * The player of a token. It is "" for an API key, for no key, and for a token that no service could accept.
 * @returns {string}
 */
export function tokenPlayer() {
  const parts = key.split(".");
  if (parts.length !== 3) return "";
  try {
    const bytes = atob(parts[1].replaceAll("-", "+").replaceAll("_", "/"));
    const claims = new TextDecoder().decode(Uint8Array.from(bytes, (it) => it.charCodeAt(0)));
    return String(JSON.parse(claims).sub ?? "");
  } catch {
    return "";
  }
}

/** Whether one was given. */
export const given = () => key !== "";

/** Drops a key that the service does not know, because it would also lock what is public. Asks for another. */
export function reject() {
  forget();
  $("key-error").textContent = "This key is not valid.";
  $("key-form").hidden = false;
  onChange();
}

/** Whether another key would help against a refusal with this code. */
export const wouldHelp = (code) => code === "key_required" || code === "scope_required";

/** Takes in why something was refused: the form shows when another key would help. */
export function missed(code) {
  if (!isFramed && wouldHelp(code)) $("key-form").hidden = false;
}

/** After a refused click: brings the form into view, if another key would help. */
export function askFor(code) {
  if (!wouldHelp(code)) return;
  $("key").focus({ preventScroll: true });
  $("key-form").scrollIntoView({ block: "center" });
}

/** Drops the key, and with a reload all that was read with it. */
export function signOut() {
  forget();
  location.reload();
}

/** Calls `changed` when somebody has given a key, and when an invalid one is dropped. */
export function start(changed) {
  onChange = changed;
  const use = () => {
    $("key").value = "";
    $("key-error").textContent = "";
    $("key-form").hidden = true;
    changed();
  };
  $("key-form").addEventListener("submit", (event) => {
    event.preventDefault();
    keep($("key").value);
    use();
  });
  window.addEventListener("hashchange", () => takeFromLink() && use());
  $("key-form").append(element("p", { id: "key-error", class: "form-error", role: "alert" }));
  $("key-form").append(element("p", { id: "key-help" },
    "If the server has no file of API keys, ", element("code", {}, "leaderboard key show"),
    " prints its admin key. That is usually in ", element("code", {}, "~/.local/share/leaderboard/admin.key"), "."));
}
