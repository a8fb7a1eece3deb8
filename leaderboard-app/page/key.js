// The API key, if the service wants one: asked for when it is missed, and kept for as long as this
// tab lives.

import { $ } from "./words.js";

const STORED = "api-key";

/** In a frame, the outer site decides what lies under the pointer: the page only reads, without a key. */
export const isFramed = window.top !== window;

let key = isFramed ? "" : stored();

function stored() {
  try {
    return sessionStorage.getItem(STORED) ?? "";
  } catch {
    return ""; // Where nothing may be stored, it is asked for again after a reload.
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

/** Takes in why something was refused: the form shows when another key would help. */
export function missed(code) {
  if (isFramed) return;
  if (code === "key_required" || code === "scope_required") $("key-form").hidden = false;
}

/** Drops the key, and with a reload all that was read with it. */
export function signOut() {
  try {
    sessionStorage.removeItem(STORED);
  } catch {
    // Then it was never stored.
  }
  location.reload();
}

/** Calls `used` when somebody has given a key. */
export function start(used) {
  $("key-form").addEventListener("submit", (event) => {
    event.preventDefault();
    // What no header can hold is no key either.
    key = $("key").value.replace(/[^!-~]/g, "");
    try {
      sessionStorage.setItem(STORED, key);
    } catch {
      // As above.
    }
    $("key").value = "";
    $("key-form").hidden = true;
    used();
  });
}
