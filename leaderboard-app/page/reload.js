// Loads the page again if one of its scripts or style sheets did not arrive. A browser never asks
// for such a file again by itself. This is no module, so that it runs before them, and needs none.

{
  const REST_MS = 3000;
  let isWaiting = false;

  /** Asks first, because a reload during an outage would replace the page with an error. */
  const reloadWhenServed = async () => {
    const status = document.getElementById("status-text");
    if (status !== null) status.textContent = "Trying again…";
    const isServed = await fetch(location.origin + location.pathname, { cache: "no-store" })
      .then((response) => response.ok, () => false);
    if (isServed) location.reload();
    else setTimeout(reloadWhenServed, REST_MS * (1 + Math.random()));
  };

  addEventListener("error", ({ target }) => {
    if (isWaiting || !(target instanceof Element && target.matches("script, [rel=stylesheet]"))) return;
    isWaiting = true;
    setTimeout(reloadWhenServed, REST_MS * (1 + Math.random()));
  }, { capture: true });
}
