// The dialog that says what a change will do, makes it, and stays open if it can be tried again.

import { byId, element, fill, phrase } from "./dom.js";
import { Failure, messageOf, Overtaken, writer } from "./support-api.js";
import { setText, typed } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @import { Subject } from "./support-outcome.js" */
/**
 * @typedef {object} Question
 * @property {Child} title
 * @property {Child[]} body
 * @property {string} verb The label of the button that says yes.
 * @property {boolean} [grave] Whether it cannot be undone.
 * @property {Subject} subject What is read back and told afterwards.
 * @property {(write: ReturnType<typeof writer>) => Promise<unknown>} run Makes the change, or throws.
 */

const REASON_BYTES_MAX = 200;

const dialog = /** @type {HTMLDialogElement} */ (byId("confirm"));
/** @type {{ subject: Subject, run: () => Promise<unknown> } | undefined} */
let posed;
let isBusy = false;

export const isOpen = () => dialog.open;

/**
 * A button that asks a question.
 * @param {string} action
 * @param {string} label
 * @param {string} subject Tells it from the buttons of other rows, also for screen readers.
 * @param {() => Question | Promise<Question>} prepare
 */
export function actionButton(action, label, subject, prepare) {
  const button = element("button", {
    type: "button",
    "aria-label": `${label}: ${subject}`,
    "data-action": action,
    // The focus passes from a button to the one that undoes it.
    "data-focus": `${action.replace(/^un/, "")} ${subject}`,
  }, label);
  button.addEventListener("click", async () => {
    const { hash } = location;
    try {
      const question = await prepare();
      if (!dialog.open && !isBusy && hash === location.hash) pose(question);
    } catch (error) {
      tell("refused", messageOf(error));
    }
  });
  return button;
}

/**
 * Opens the dialog, or replaces a question whose facts have changed.
 * @param {Question} question
 */
export function pose(question) {
  const write = writer(({ title }) => setText(byId("confirm-error"), `${title}. Asking again…`));
  posed = { subject: question.subject, run: () => question.run(write) };
  tell("", "");
  fill(byId("confirm-title"), [question.title]);
  fill(byId("confirm-body"), question.body);
  setText(byId("confirm-error"), "");
  setText(byId("go"), question.verb);
  byId("go").toggleAttribute("data-grave", question.grave === true);
  dialog.showModal();
  // An irreversible change is read from its top, and no stray Enter confirms it.
  const field = question.grave ? null : dialog.querySelector("input");
  (field ?? byId("confirm-title")).focus();
  field?.select();
}

/** Takes away what belongs to the previous view. */
export function dismiss() {
  dialog.close();
  tell("", "");
}

/**
 * @param {string} state
 * @param {Child} words
 */
function tell(state, words) {
  byId("outcome").dataset.state = state;
  fill(byId("outcome"), [words]);
}

/** @param {boolean} busy */
function setBusy(busy) {
  isBusy = busy;
  for (const id of ["go", "cancel"]) byId(id).ariaDisabled = String(busy);
}

/**
 * @param {() => void} refresh Reads the view again.
 * @param {(subject: Subject) => Promise<Child>} outcomeOf
 */
export function start(refresh, outcomeOf) {
  byId("confirm-form").addEventListener("submit", async (event) => {
    event.preventDefault();
    if (isBusy || posed === undefined) return;
    const { subject, run } = posed;
    setBusy(true);
    setText(byId("confirm-error"), "");
    try {
      const overtaken = await run().then(() => "", (error) => {
        if (error instanceof Overtaken) return `${error.message} `;
        throw error;
      });
      const outcome = await outcomeOf(subject);
      dialog.close();
      tell(overtaken ? "refused" : "committed", phrase`${overtaken}${outcome}`);
    } catch (error) {
      // A second Escape closes a dialog whatever the page says.
      if (!dialog.open) tell("refused", messageOf(error));
      setText(byId("confirm-error"), messageOf(error));
      byId("confirm-error").scrollIntoView({ block: "nearest" });
    } finally {
      setBusy(false);
    }
  });
  // A write that has left cannot be called back.
  byId("cancel").addEventListener("click", () => isBusy || dialog.close());
  dialog.addEventListener("cancel", (event) => isBusy && event.preventDefault());
  dialog.addEventListener("close", () => {
    if (dialog.open) return;
    // Both may hold an admin's key.
    posed = undefined;
    fill(byId("confirm-body"), []);
    refresh();
  });
}

/**
 * @param {string} id
 * @param {string} label
 */
export function textField(id, label, value = "") {
  const input = element("input", { id, value, type: "text", autocomplete: "off", dir: "auto" });
  input.addEventListener("input", () => {
    if (input.ariaInvalid) setText(byId("confirm-error"), "");
    input.removeAttribute("aria-invalid");
  });
  /** @param {string} why */
  const invalid = (why) => {
    input.ariaInvalid = "true";
    input.focus();
    return new Failure(why);
  };
  /** @param {number} bytesMax */
  const text = (bytesMax) => {
    const bytes = new TextEncoder().encode(typed(input)).length;
    if (bytes > bytesMax) throw invalid(`That is too long: it takes ${bytes} bytes, and ${bytesMax} fit.`);
    return String(typed(input));
  };
  return { input, invalid, text, node: element("div", {}, element("label", { for: id }, label), input) };
}

/** The field for why something is hidden or banned. */
export function reasonField(value = "") {
  const { node, input, text, invalid } = textField("reason", "Reason, which only staff see", value);
  const optional = () => text(REASON_BYTES_MAX) || undefined;
  const required = () => {
    const reason = optional();
    if (reason === undefined) throw invalid("Give a reason, so that your colleagues know why.");
    return reason;
  };
  return { node, input, optional, required };
}

/**
 * A button that replaces the question with another.
 * @param {string} id
 * @param {string} label
 * @param {() => Question} question
 */
export function insteadButton(id, label, question) {
  const button = element("button", { id, type: "button" }, label);
  button.addEventListener("click", () => isBusy || pose(question()));
  return element("p", {}, button);
}

/** @param {Child} label Of something more that the change can do. */
export function alsoField(label) {
  const input = element("input", { id: "also", type: "checkbox" });
  return { input, node: element("label", { class: "check" }, input, element("span", {}, label)) };
}
