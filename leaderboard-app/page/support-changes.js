// The changes that can be undone: a correction, a display name, hiding and unhiding.

import { element, paragraph, phrase } from "./dom.js";
import { expectSanction, Failure, read, readProfile, route } from "./support-api.js";
import { actionButton, alsoField, insteadButton, pose, reasonField, textField } from "./support-dialog.js";
import {
  effect, isHidden, isHiddenItself, isUnsealed, note, scoreIn, seasonLabel, untilWords, where, whoExactly,
} from "./support-parts.js";
import { howToWrite, number, parseScore, scoreText } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @import { Person, Profile, Score } from "./support-api.js" */
/** @import { Question } from "./support-dialog.js" */

const NAME_BYTES_MAX = 128;
const CORRECTING = "A correction gives the score a new time and a new place among ties.";
const HIDING = "Nothing is deleted. You can undo this, except in a season that is sealed meanwhile.";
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
 * A button whose question is about the score as of the click.
 * @param {string} action
 * @param {string} label
 * @param {(profile: Profile, score: Score) => Question | Promise<Question>} question
 * @returns {(person: Person, score: Score) => HTMLElement}
 */
const scoreButton = (action, label, question) => ({ player }, score) =>
  actionButton(action, label, `${player}, ${score.board}, ${seasonLabel(score.season)}`,
    async () => question(...await reread(player, score)));

export const correctButton = scoreButton("correct", "Correct", correct);
const hideButton = scoreButton("hide-score", "Hide", hideScore);
export const unhideButton = scoreButton("unhide-score", "Unhide", unhideScore);

/**
 * The buttons of one score.
 * @param {Person} person
 * @param {Score} score
 * @param {Child} [more]
 */
export function scoreButtons(person, score, more) {
  const toggle = isHiddenItself(score) ? unhideButton : hideButton;
  const buttons = isUnsealed(score) ? [correctButton(person, score), toggle(person, score), more] : [];
  return element("div", { class: "actions" }, ...buttons);
}

/**
 * @param {string} player
 * @param {Score} place
 * @returns {Promise<[Profile, Score]>}
 */
async function reread(player, place) {
  const profile = await readProfile(player);
  const score = scoreIn(profile, place);
  if (score === undefined) throw new Failure("This score has been removed meanwhile.");
  if (!isUnsealed(score)) throw new Failure("This season has been sealed meanwhile.");
  return [profile, score];
}

/**
 * The player's other unsealed scores on the same board.
 * @param {Profile} profile
 * @param {Score} score
 */
export const siblings = ({ scores }, score) =>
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
  const advice = () => howToWrite(field.input.value, score);
  const update = () => {
    const isValid = Number.isSafeInteger(value());
    preview.value = isValid ? `${before} → ${scoreText(value(), score)}` : advice();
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
      field.node, preview,
      note(CORRECTING, !isHidden(score) && " If you may want the present score back, hide it instead."),
      effect("stays", "The same score stays in", same),
    ],
    verb: "Correct the score",
    subject: { about: "scores", player, places: [score], falseScore: score.score },
    async run(write) {
      if (!Number.isSafeInteger(value())) {
        preview.value = ""; // The error says the same.
        throw field.invalid(advice());
      }
      if (value() === score.score) throw field.invalid("That is the present score.");
      const path = route(["boards", board, "players", "-"], { player, season });
      const body = `{"score":${value()},"metadata":${metadata ?? null}}`;
      try {
        await write({ method: "PUT", path, body, headers: { "If-Match": score.etag } });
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
 * What a hidden score does to the player's later ones, by the operator of its board.
 * @param {Profile} profile
 * @param {Score} score
 */
export async function readLaterWords({ banned }, { board, state }) {
  if (banned || state !== "open") return undefined;
  const { operator, order } = await read(["boards", board]);
  if (operator === "latest") return undefined;
  if (operator === "sum") return "The hidden score stays in the sum of the player’s later ones.";
  if (operator === "first") return "The hidden score still beats all the player’s later ones.";
  const keepsLower = operator === "min" || (operator === "best" && order === "asc");
  return `The hidden score still beats the player’s later ones, unless they are ${keepsLower ? "lower" : "higher"}.`;
}

/**
 * @param {Profile} profile
 * @param {Score} score
 * @returns {Promise<Question>}
 */
async function hideScore(profile, score) {
  const { player } = profile;
  const [field, also] = [reasonField(), alsoField("Hide these too")];
  const others = siblings(profile, score).filter((it) => !isHiddenItself(it));
  const later = await readLaterWords(profile, score);
  return {
    title: phrase`Hide a score of ${whoExactly(profile)}?`,
    body: [
      effect("hides", isHidden(score) ? "Stays hidden when the player returns" : "Leaves the ranking", [score]),
      note(HIDING, " The player’s later scores in this ranking are hidden too."),
      later && element("p", { id: "later" }, `${later} If only this score is false, correct it.`),
      field.node, effect("stays", "Other scores on this board", others), others.length > 0 && also.node,
      later && insteadButton("correct-instead", "Correct it instead…", () => correct(profile, score)),
    ],
    verb: "Hide",
    subject: { about: "scores", player, places: [score, ...others] },
    async run(write) {
      const [hiding, chosen] = [{ reason: field.required() }, also.input.checked ? [score, ...others] : [score]];
      const fresh = await readProfile(player);
      for (const it of chosen) expectSanction(scoreIn(fresh, it)?.hiding, hiding);
      // One by one: a request for the whole board would also reach rows that the question left out.
      for (const it of chosen) await write({ method: "PUT", path: hidingPath(profile, it), body: JSON.stringify(hiding) });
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
  const { player } = profile;
  // A ban that has deleted the open scores gives way to this.
  const causes = score.hidden_by.filter((it) => it === "player" || (it === "ban" && profile.ban?.keep_scores));
  return {
    title: phrase`Unhide a score of ${whoExactly(profile)}?`,
    body: causes.length > 0 ? [effect("stays", `Stays hidden ${untilWords(causes)}`, [score])] : [
      effect("shows", "Returns to the ranking", [score]),
      profile.banned && paragraph`This player is banned, and could be sealed with rank ${number(score.rank)}.`,
      score.state === "open" && note(UNHIDING),
    ],
    verb: "Unhide",
    subject: { about: "scores", player, places: [score] },
    async run(write) {
      expectSanction(scoreIn(await readProfile(player), score)?.hiding, score.hiding);
      await write({ method: "DELETE", path: hidingPath(profile, score) });
    },
  };
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function hidePlayer(profile) {
  const { player } = profile;
  const field = reasonField();
  const ranked = profile.scores.filter((it) => !isHidden(it));
  return {
    title: phrase`Hide ${whoExactly(profile)}?`,
    body: [
      paragraph`The player leaves all rankings that are not sealed, and appears in no new one.`,
      note(HIDING, " New scores count out of sight, but where a board keeps the best score, a hidden one ",
        "still beats worse ones. If only one score is false, correct it."),
      field.node,
      effect("hides", "Leaves", ranked.filter(isUnsealed)),
      effect("sealed", "Stays in sealed seasons", ranked.filter((it) => !isUnsealed(it))),
    ],
    verb: "Hide the player",
    subject: { about: "standing", player },
    async run(write) {
      const hiding = { reason: field.required() };
      expectSanction((await readProfile(player)).hidden, hiding);
      await write({ method: "PUT", path: route(["hidden", "-"], { player }), body: JSON.stringify(hiding) });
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
  /** @param {Score} score */
  const returns = (score) => score.hidden_by.every((cause) => cause === "player");
  return {
    title: phrase`Unhide ${whoExactly(profile)} on all boards?`,
    body: [
      effect("shows", "Returns to", unsealed.filter(returns)),
      effect("stays", "Stays hidden in", unsealed.filter((it) => !returns(it))),
      effect("sealed", "Stays hidden for good in sealed seasons", scores.filter((it) => isHidden(it) && !isUnsealed(it))),
      profile.banned && paragraph`The player stays banned.`, note(UNHIDING),
    ],
    verb: "Unhide the player",
    subject: { about: "standing", player },
    async run(write) {
      expectSanction((await readProfile(player)).hidden, profile.hidden);
      await write({ method: "DELETE", path: route(["hidden", "-"], { player }) });
    },
  };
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
    subject: { about: "name", player },
    async run(write) {
      const [name, path] = [field.text(NAME_BYTES_MAX), route(["players", "-", "name"], { player })];
      await write(name === "" ? { method: "DELETE", path } : { method: "PUT", path, body: JSON.stringify({ display_name: name }) });
    },
  };
}
