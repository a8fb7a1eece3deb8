// `<copy-button>` copies the text of the element before it. The reference and the manual use it.

const TOLD_MS = 2000;

customElements.define("copy-button", class extends HTMLElement {
  connectedCallback() {
    const button = document.createElement("button");
    button.type = "button";
    button.textContent = "Copy";
    button.ariaLive = "polite";
    button.addEventListener("click", async () => {
      button.textContent = await copy(this.previousElementSibling) ? "Copied" : "Selected";
      setTimeout(() => { button.textContent = "Copy"; }, TOLD_MS);
    });
    this.replaceChildren(button);
  }
});

/** Tells whether the text is in the clipboard. If not, it is selected, to be copied by hand. */
async function copy(source) {
  try {
    await navigator.clipboard.writeText(source.textContent);
    return true;
  } catch {
    // Over plain HTTP there is no `navigator.clipboard`.
    getSelection().selectAllChildren(source);
    return document.execCommand("copy");
  }
}
