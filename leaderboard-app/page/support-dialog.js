// The dialog that says what a change will do, makes it, and stays open if it can be tried again.
// If the cluster refuses because the facts have changed, it asks again with the new ones.

import { byId, element, fill } from "./dom.js";
import { Problem } from "./service.js";
import { Failure, messageOf, Overtaken, writer } from "./support-api.js";
import { tell, untell } from "./support-message.js";
import { staffChange } from "./support-parts.js";
import { setText, typed } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @import { Profile } from "./support-api.js" */
/** @import { Subject } from "./support-outcome.js" */
/**
 * @typedef {object} Question
 * @property {Child} title
 * @property {Profile} [profile] The player whom it is about.
 * @property {Child[]} body
 * @property {string} verb The label of the button that says yes.
 * @property {boolean} [grave] Whether it cannot be undone.
 * @property {string} [news] What has changed since the page showed it.
 * @property {Subject} subject What is read back and told afterwards.
 * @property {(write: ReturnType<typeof writer>) => Promise<unknown>} run Makes the change, on the
 *   condition of the tags that were read for the question, or throws.
 * @property {() => Promise<Question>} again The question about the present facts. It throws if they
 *   leave nothing to ask.
 */

const REASON_BYTES_MAX = 200;

const dialog = /** @type {HTMLDialogElement} */ (byId("confirm"));
/** @type {{ question: Question, write: ReturnType<typeof writer> } | undefined} */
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
 * Opens the dialog, or replaces its question. What was entered for the former question stays.
 * @param {Question} question
 */
function pose(question) {
  const write = writer(({ title }) => setText(byId("confirm-error"), `${title}. Asking again…`));
  posed = { question, write };
  untell();
  const former = [...dialog.querySelectorAll("input")];
  fill(byId("confirm-title"), [question.title]);
  fill(byId("confirm-body"), [question.profile && staffChange(question.profile), ...question.body]);
  former.forEach(carryOver);
  setText(byId("confirm-error"), "");
  setText(byId("go"), question.verb);
  byId("go").toggleAttribute("data-grave", question.grave === true);
  dialog.showModal();
  // An irreversible change is read from its top, and no stray Enter confirms it.
  const field = question.grave ? null : dialog.querySelector("input");
  (field ?? byId("confirm-title")).focus();
  field?.select();
  if (question.news) pointOut(question.news);
}

/** @param {string} news Why the question is not the one that was expected. */
function pointOut(news) {
  // A second Enter must not confirm what nobody has read.
  byId("confirm-title").focus();
  complain(`${news} Above is how it stands now. Confirm only if you still want this.`);
}

/** @param {HTMLInputElement} former If it was changed, the field with its id gets its state. */
function carryOver({ id, value, defaultValue, checked, defaultChecked, type }) {
  const field = document.getElementById(id);
  const isChanged = type === "checkbox" ? checked !== defaultChecked : value !== defaultValue;
  if (field === null || !isChanged) return;
  Object.assign(field, { value, checked });
  field.dispatchEvent(new Event("input", { bubbles: true }));
}

/** Takes away what belongs to the previous view. */
export function dismiss() {
  dialog.close();
  untell();
}

/** @param {boolean} busy */
function setBusy(busy) {
  isBusy = busy;
  for (const id of ["go", "cancel"]) byId(id).ariaDisabled = String(busy);
}

/** @param {string} words */
function complain(words) {
  // A second Escape closes a dialog whatever the page says.
  if (!dialog.open) return tell("refused", words);
  setText(byId("confirm-error"), words);
  byId("confirm-error").scrollIntoView({ block: "nearest" });
}

/**
 * Closes the dialog, and tells how things stand.
 * @param {Subject} subject
 * @param {string} refusal Empty if the change was made.
 */
async function conclude(subject, refusal) {
  await tell(refusal ? "refused" : "committed", refusal, subject);
  dialog.close();
}

/**
 * Shows the new facts: in a new question if there is still something to decide.
 * @param {Question["again"]} again
 * @param {Subject} subject
 * @param {Overtaken} refusal
 */
async function askAgain(again, subject, { message, isPartial }) {
  if (isPartial) return conclude(subject, message);
  try {
    const question = await again();
    if (!dialog.open) return conclude(subject, message);
    pose(question);
  } catch (error) {
    return conclude(subject, error instanceof Problem ? message : `Not done. ${messageOf(error)}`);
  }
  pointOut(message);
}

async function submit() {
  if (isBusy || posed === undefined) return;
  const { question, write } = posed;
  const { subject } = question;
  setBusy(true);
  setText(byId("confirm-error"), "");
  try {
    await question.run(write);
    await conclude(subject, "");
  } catch (error) {
    if (error instanceof Overtaken) await askAgain(question.again, subject, error);
    else complain(messageOf(error));
  } finally {
    setBusy(false);
  }
}

/** @param {() => void} refresh Reads the view again. */
export function start(refresh) {
  byId("confirm-form").addEventListener("submit", (event) => {
    event.preventDefault();
    submit();
  });
  // The second half of a double click could meet a new question.
  byId("go").addEventListener("click", (event) => event.detail > 1 && event.preventDefault());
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
export function reasonField() {
  const { node, text, invalid } = textField("reason", "Reason, which only staff see");
  const optional = () => text(REASON_BYTES_MAX) || undefined;
  const required = () => {
    const reason = optional();
    if (reason === undefined) throw invalid("Give a reason, so that your colleagues know why.");
    return reason;
  };
  return { node, optional, required };
}

/**
 * A button that replaces the question with another.
 * @param {string} id
 * @param {string} label
 * @param {() => Question | Promise<Question>} prepare
 */
export function insteadButton(id, label, prepare) {
  const button = element("button", { id, type: "button" }, label);
  button.addEventListener("click", async () => {
    try {
      const question = await prepare();
      if (button.isConnected && !isBusy) pose(question);
    } catch (error) {
      complain(messageOf(error));
    }
  });
  return element("p", {}, button);
}

/**
 * @param {string} id
 * @param {Child} label
 */
export function checkField(id, label, checked = false) {
  const input = element("input", { id, type: "checkbox", checked });
  return { input, node: element("label", { class: "check" }, input, element("span", {}, label)) };
}
