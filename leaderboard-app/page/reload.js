// Loads the page again if one of its scripts or style sheets did not arrive. A browser never asks
// for such a file again by itself. This is no module, so that it runs before them, and needs none.

{
  const REST_MS = 3000;
  const RELOADS_MAX = 5;
  const STORED = "reloads";
  let isWaiting = false;

  /** How often this script has reloaded the page in a row. A visitor's own reload begins anew. */
  let reloads = RELOADS_MAX;
  try {
    reloads = Number(sessionStorage.getItem(STORED));
    sessionStorage.removeItem(STORED);
  } catch {
    // Reloads that cannot be counted would never end.
  }

  /** @param {string} text */
  const setStatus = (text) => document.getElementById("status-text")?.replaceChildren(text);

  const giveUp = () => {
    const notice = document.createElement("p");
    notice.setAttribute("role", "alert");
    notice.textContent = "A part of this page could not be loaded. Reload it later, or tell whoever runs this site.";
    document.body.prepend(notice);
    setStatus("Not loaded");
  };

  const reload = () => {
    try {
      sessionStorage.setItem(STORED, String(reloads + 1));
      location.reload();
    } catch {
      giveUp();
    }
  };

  /** Asks first, because a reload during an outage would replace the page with an error. */
  const reloadWhenServed = async () => {
    setStatus("Trying again…");
    const isServed = await fetch(location.origin + location.pathname, { cache: "no-store" })
      .then((response) => response.ok, () => false);
    if (isServed) reload();
    else setTimeout(reloadWhenServed, REST_MS * (1 + Math.random()));
  };

  addEventListener("error", ({ target }) => {
    if (isWaiting || !(target instanceof Element && target.matches("script, [rel=stylesheet]"))) return;
    isWaiting = true;
    setTimeout(reloads < RELOADS_MAX ? reloadWhenServed : giveUp, REST_MS * (1 + Math.random()));
  }, { capture: true });
}
