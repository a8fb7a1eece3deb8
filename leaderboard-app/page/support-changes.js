// The changes that can be undone: a correction, a display name, hiding and unhiding.

import { element, paragraph, phrase } from "./dom.js";
import { Failure, readProfile, route } from "./support-api.js";
import { actionButton, alsoField, pose, reasonField, textField } from "./support-dialog.js";
import {
  effect, isHidden, isHiddenItself, isolated, isUnsealed, note, seasonLabel, where, who, whoExactly,
} from "./support-parts.js";
import { howToWrite, number, parseScore, plural, scoreText } from "./words.js";

/** @import { Person, Profile, Score } from "./support-api.js" */
/** @import { Question } from "./support-dialog.js" */

const NAME_BYTES_MAX = 128;
const SEALED_MAX = 3;
const CORRECTING = "A correction gives the score a new time and a new place among ties, so hide it instead if "
  + "you may want it back.";
const HIDING = "Nothing is deleted, and new scores count out of sight. You can undo this, except in a "
  + "season that is sealed meanwhile.";
const UNHIDING = "If an open ranking is full, its last player drops out.";

/**
 * A button whose question is about the player as of the click, not of the last refresh.
 * @param {string} action
 * @param {string} label
 * @param {Person} person
 * @param {(profile: Profile) => Question} question
 */
export const playerButton = (action, label, { player }, question) =>
  actionButton(action, label, player, async () => question(await readProfile(player)));

/**
 * The buttons of one score.
 * @param {Person} person
 * @param {Score} score
 */
export function scoreButtons({ player }, score) {
  const subject = `${player}, ${score.board}, ${seasonLabel(score.season)}`;
  /** @type {(action: string, label: string, question: typeof hideScore) => HTMLElement} */
  const button = (action, label, question) =>
    actionButton(action, label, subject, async () => question(...await reread(player, score)));
  const toggle = () => {
    if (isHiddenItself(score)) return button("unhide-score", "Unhide", unhideScore);
    return isHidden(score) ? button("unhide", "Unhide", unhidePlayer) : button("hide-score", "Hide", hideScore);
  };
  const buttons = isUnsealed(score) ? [button("correct", "Correct", correct), toggle()] : [];
  return element("div", { class: "actions" }, ...buttons);
}

/**
 * @param {string} player
 * @param {Score} score
 * @returns {Promise<[Profile, Score]>}
 */
async function reread(player, { board, season }) {
  const profile = await readProfile(player);
  const score = profile.scores.find((it) => it.board === board && it.season === season);
  if (score === undefined) throw new Failure("This score has been removed meanwhile.");
  if (!isUnsealed(score)) throw new Failure("This season has been sealed meanwhile.");
  return [profile, score];
}

/**
 * The player's other unsealed scores on the same board.
 * @param {Profile} profile
 * @param {Score} score
 */
const siblings = ({ scores }, score) =>
  scores.filter((it) => it !== score && it.board === score.board && isUnsealed(it));

/**
 * @param {Profile} profile
 * @param {Score} score
 * @returns {Question}
 */
function correct(profile, score, text = scoreText(score.score, score)) {
  const [{ player }, { board, season, metadata }] = [profile, score];
  const before = scoreText(score.score, score);
  const field = textField("new-score", score.format === "time" ? "Correct time" : "Correct score", text);
  const preview = element("output", { id: "preview", for: "new-score" });
  const value = () => parseScore(withoutGrouping(field.input.value, score), score);
  const update = () => {
    const isValid = Number.isSafeInteger(value());
    preview.value = isValid ? `${before} → ${scoreText(value(), score)}` : howToWrite(score);
    preview.className = isValid ? "change" : "sub";
  };
  field.input.addEventListener("input", update);
  update();
  const same = siblings(profile, score).filter((it) => it.score === score.score);
  return {
    title: phrase`Correct a score of ${whoExactly(profile)}`,
    body: [
      paragraph`This changes only ${where(score)}.${metadata && " The score keeps its metadata."}${
        isHidden(score) && " It stays hidden."}`,
      field.node, preview, note(CORRECTING), effect("stays", "The same score stays in", same),
    ],
    verb: "Correct the score",
    async run(write) {
      if (!Number.isSafeInteger(value())) {
        preview.value = ""; // The error says the same.
        throw field.invalid(howToWrite(score));
      }
      if (value() === score.score) throw field.invalid("That is the present score.");
      const path = route(["boards", board, "players", "-"], { player, season });
      const body = `{"score":${value()},"metadata":${metadata ?? null}}`;
      try {
        const receipt = await write({ method: "PUT", path, body, headers: { "If-Match": score.etag } });
        return phrase`${who(profile)} now has ${scoreText(receipt.score, score)} in ${where(score)}, not ${before}.`;
      } catch (error) {
        if (!(error instanceof Failure && error.code === "condition_failed")) throw error;
        const [fresh, newer] = await reread(player, score);
        pose(correct(fresh, newer, field.input.value));
        throw new Failure(`Not corrected: the score has changed meanwhile, and is now ${
          scoreText(newer.score, newer)}. Confirm again only if that is wrong too.`);
      }
    },
  };
}

/**
 * Takes the commas out of `1,234.5`. Any other comma may be meant as a decimal mark, and is refused.
 * @param {string} text
 * @param {Score} score
 */
function withoutGrouping(text, { format, decimals }) {
  const isGrouped = format === "number" && /^[-−+]?[1-9]\d{0,2}(,\d{3})+(\.\d+)?$/.test(text.trim());
  return isGrouped && (decimals === 0 || text.includes(".")) ? text.replaceAll(",", "") : text;
}

/**
 * @param {Profile} profile
 * @param {Score} score
 * @returns {Question}
 */
function hideScore(profile, score) {
  const [reason, also] = [reasonField(), alsoField("Hide these too")];
  const others = siblings(profile, score).filter((it) => !isHidden(it));
  return {
    title: phrase`Hide a score of ${whoExactly(profile)}?`,
    body: [
      effect("hides", "Leaves the ranking", [score]), note(HIDING), reason.node,
      effect("stays", "Other scores on this board", others), others.length > 0 && also.node,
    ],
    verb: "Hide",
    async run(write) {
      const [body, chosen] = [reason.body(), also.input.checked ? [score, ...others] : [score]];
      // One by one: a request for the whole board would also reach rows that the question left out.
      for (const it of chosen) await write({ method: "PUT", path: hidingPath(profile, it), body });
      return phrase`${who(profile)} is hidden in ${where(score)}${
        chosen.length > 1 && `, and in ${plural(others.length, "other ranking", "other rankings")}`}.`;
    },
  };
}

/**
 * @param {Person} person
 * @param {Score} score
 */
export const hidingPath = ({ player }, { board, season }) =>
  route(["boards", board, "hidden", "-"], { player, season });

/**
 * @param {Profile} profile
 * @param {Score} score
 * @returns {Question}
 */
function unhideScore(profile, score) {
  const stays = score.hidden_by.includes("player");
  return {
    title: phrase`Unhide a score of ${whoExactly(profile)}?`,
    body: [
      stays ? effect("stays", "Stays hidden until you also unhide the player", [score])
        : effect("shows", "Returns to the ranking", [score]),
      profile.banned && paragraph`This player is banned, and could be sealed with rank ${number(score.rank)}.`,
      score.state === "open" && note(UNHIDING),
    ],
    verb: "Unhide",
    async run(write) {
      await write({ method: "DELETE", path: hidingPath(profile, score) });
      return stays ? "The score is now hidden only with the player." : phrase`${who(profile)} is back in ${where(score)}.`;
    },
  };
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function hidePlayer(profile) {
  const { player } = profile;
  const reason = reasonField();
  const ranked = profile.scores.filter((it) => !isHidden(it));
  return {
    title: phrase`Hide ${whoExactly(profile)}?`,
    body: [
      paragraph`The player leaves all rankings that are not sealed, and appears in no new one.`,
      note(HIDING), reason.node,
      effect("hides", "Leaves", ranked.filter(isUnsealed)),
      effect("sealed", "Stays in sealed seasons", ranked.filter((it) => !isUnsealed(it))),
    ],
    verb: "Hide the player",
    async run(write) {
      await write({ method: "PUT", path: route(["hidden", "-"], { player }), body: reason.body() });
      const sealed = await sealedWords(player, "Still ranked in sealed seasons", (it) => !isHidden(it));
      return phrase`${who(profile)} is hidden.${sealed}`;
    },
  };
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function unhidePlayer(profile) {
  const { player, scores } = profile;
  const unsealed = scores.filter(isUnsealed);
  return {
    title: phrase`Unhide ${whoExactly(profile)} on all boards?`,
    body: [
      effect("shows", "Returns to", unsealed.filter((it) => !isHiddenItself(it))),
      effect("stays", "Stays hidden until you unhide the score", unsealed.filter(isHiddenItself)),
      effect("sealed", "Stays hidden for good in sealed seasons", scores.filter((it) => isHidden(it) && !isUnsealed(it))),
      profile.banned && paragraph`The player stays banned.`, note(UNHIDING),
    ],
    verb: "Unhide the player",
    async run(write) {
      await write({ method: "DELETE", path: route(["hidden", "-"], { player }) });
      const sealed = await sealedWords(player, "Scores that were hidden at their seal stay hidden", isHidden);
      return phrase`${who(profile)} is no longer hidden.${sealed}`;
    },
  };
}

/**
 * The newest sealed scores that a change has not reached. A seal may have come while the question
 * was open, so this reads again. The change has been made even if that fails.
 * @param {string} player
 * @param {string} heading
 * @param {(score: Score) => boolean} stays
 */
async function sealedWords(player, heading, stays) {
  const profile = await readProfile(player).catch(() => undefined);
  if (profile === undefined) return " Sealed seasons do not change.";
  const scores = profile.scores.filter((it) => !isUnsealed(it) && stays(it));
  scores.sort((one, other) => (other.time_ms ?? 0) - (one.time_ms ?? 0));
  const newest = scores.slice(0, SEALED_MAX).map((it, at) =>
    phrase`${at > 0 && ", "}${where(it)}${!isHidden(it) && ` (rank ${number(it.rank)})`}`);
  return scores.length > 0 && element("strong", {}, ` ${heading}: `, ...newest,
    scores.length > SEALED_MAX && `, and ${number(scores.length - SEALED_MAX)} more`, ".");
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function changeName(profile) {
  const { player } = profile;
  const field = textField("new-name", "Display name", profile.display_name);
  return {
    title: phrase`Change the name of ${whoExactly(profile)}`,
    body: [
      paragraph`The name shows in every ranking, sealed ones too. No score changes.`,
      field.node, note("An empty field removes the name. The game may then set it again."),
    ],
    verb: "Change the name",
    async run(write) {
      const [name, path] = [field.text(NAME_BYTES_MAX), route(["players", "-", "name"], { player })];
      if (name === "") {
        await write({ method: "DELETE", path });
        return phrase`${isolated(player)} has no display name now.`;
      }
      await write({ method: "PUT", path, body: JSON.stringify({ display_name: name }) });
      return phrase`${who(profile)} is now called ${isolated(name)}.`;
    },
  };
}
