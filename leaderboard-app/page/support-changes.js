// Hiding, unhiding and display names, and the buttons that ask about a player or a score.

import { element, paragraph, phrase } from "./dom.js";
import { Failure, ifMatch, read, readProfile, route, tagAfter } from "./support-api.js";
import { correct } from "./support-correction.js";
import { actionButton, checkField, insteadButton, reasonField, textField } from "./support-dialog.js";
import {
  badge, drops, effect, isHidden, isHiddenItself, isKnown, isUnsealed, keepsLower, noScoreWords, note,
  reasonWords, returnEffects, scoreIn, seasonLabel, untilWords, whoExactly,
} from "./support-parts.js";
import { number, scoreText, visible } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @import { Hiding, Person, Profile, Score } from "./support-api.js" */
/** @import { Question } from "./support-dialog.js" */
/** @typedef {Person & { staff_changed_ms?: number }} Shown A player as a view shows it. */

const NAME_BYTES_MAX = 128;
export const RETURN_LIMITS = "except in a season that is sealed meanwhile, or a limited ranking that fills up with better scores";
const HIDING = `Nothing is deleted. You can undo this, ${RETURN_LIMITS}.`;

/**
 * Makes a function that reads the player, and returns the question about those facts.
 * @param {Person & { scores?: Score[] }} seen
 * @param {(profile: Profile) => Question} question
 */
export const anew = (seen, question) => async () => {
  const profile = await readProfile(seen.player);
  // A display name may stay behind with a former id.
  const hasLeft = Boolean(seen.scores?.length) && profile.scores.length === 0 && !profile.banned;
  if (hasLeft || !isKnown(profile)) throw new Failure("The player’s id or scores have changed meanwhile. Find the player again.");
  return question(profile);
};

/**
 * A button whose question is about the player as of the click, not of the last refresh.
 * @param {string} action
 * @param {string} label
 * @param {Person} person
 * @param {(profile: Profile) => Question} question
 */
export const playerButton = (action, label, person, question) =>
  actionButton(action, label, person.player, anew(person, question));

/**
 * A button whose question is about the score as of the click.
 * @param {string} action
 * @param {string} label
 * @param {(profile: Profile, score: Score) => Question | Promise<Question>} question
 * @returns {(person: Shown, score: Score) => HTMLElement}
 */
const scoreButton = (action, label, question) => (person, score) =>
  actionButton(action, label, `${person.player}, ${score.board}, ${seasonLabel(score.season)}`, async () => {
    const [profile, present] = await reread(person.player, score);
    const news = await readNews(score, present, profile.staff_changed_ms !== person.staff_changed_ms);
    return Object.assign(await question(profile, present), { news });
  });

/**
 * Says that the player or the score is no longer as it was shown. New points in a total are no news.
 * @param {Score} shown
 * @param {Score} present
 * @param {boolean} isChangedByStaff
 */
async function readNews(shown, present, isChangedByStaff) {
  const byStaff = isChangedByStaff ? "Staff has just changed this player." : "";
  if (present.score === shown.score) return byStaff;
  if (!isChangedByStaff && (await read(["boards", shown.board])).operator === "sum") return "";
  const values = `from ${scoreText(shown.score, shown)} to ${scoreText(present.score, present)}`;
  return `The score in ${visible(seasonLabel(shown.season))} has changed meanwhile, ${values}. ${byStaff}`.trim();
}

export const correctButton = scoreButton("correct", "Correct", correct);
const hideButton = scoreButton("hide-score", "Hide", hideScore);
export const unhideButton = scoreButton("unhide-score", "Unhide", unhideScore);

/**
 * The buttons of one score.
 * @param {Shown} person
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
  const profile = await readProfile(player, place.board);
  const score = scoreIn(profile, place);
  if (score === undefined) throw new Failure("The score has been removed meanwhile, or its player has got a new id.");
  if (!isUnsealed(score)) throw new Failure("The season has been sealed meanwhile.");
  return [profile, score];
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
  return `The hidden score still beats the player’s later ones, unless they are ${keepsLower({ operator, order }) ? "lower" : "higher"}.`;
}

/**
 * @param {Profile} profile
 * @param {Score} score
 * @returns {Promise<Question>}
 */
async function hideScore(profile, score) {
  const { player, scores } = profile;
  if (isHiddenItself(score)) throw new Failure("The score has been hidden meanwhile.");
  const [field, also] = [reasonField(), checkField("also", "Hide these too")];
  const others = scores.filter((it) => it !== score && it.board === score.board && isUnsealed(it) && !isHiddenItself(it));
  const later = await readLaterWords(profile, score);
  return {
    title: phrase`Hide a score of ${whoExactly(profile)}?`,
    profile,
    body: [
      effect("hides", isHidden(score) ? "Stays hidden when the player returns" : "Leaves the ranking", [score]),
      note(HIDING, " The player’s later scores in this ranking are hidden too."),
      later && element("p", { id: "later" }, `${later} If only this score is false, correct it.`),
      field.node, effect("stays", "Other scores on this board", others), others.length > 0 && also.node,
      later && insteadButton("correct-instead", "Correct it instead…", () => correct(profile, score)),
    ],
    verb: "Hide",
    subject: { about: "scores", player, places: [score, ...others] },
    again: async () => hideScore(...await reread(player, score)),
    async run(write) {
      const reason = field.required();
      // One by one: a request for the whole board would also reach rows that the question left out.
      await hideEach(write, profile, also.input.checked ? [score, ...others] : [score], reason);
    },
  };
}

/**
 * @param {string} player
 * @param {Score} score
 */
const hidingPath = (player, { board, season }) => route(["boards", board, "hidden", "-"], { player, season });

/**
 * Returns the player's tag for a further write.
 * @param {Parameters<Question["run"]>[0]} write
 * @param {Profile} profile
 * @param {Score[]} scores
 * @param {string | undefined} reason
 */
export async function hideEach(write, { player, etag }, scores, reason) {
  for (const score of scores) {
    const index = await write({ method: "PUT", path: hidingPath(player, score), body: { reason }, headers: ifMatch(etag) });
    etag = tagAfter(etag, index);
  }
  return etag;
}

/** @param {Hiding} [hiding] */
const hidingLine = (hiding) => hiding && paragraph`${badge("Hidden")} ${reasonWords(hiding)}`;

/**
 * @param {Profile} profile
 * @param {Score} score
 * @returns {Question}
 */
function unhideScore(profile, score) {
  const { player } = profile;
  if (!isHiddenItself(score)) throw new Failure("The score has been unhidden meanwhile.");
  // A ban that has deleted the open scores gives way to this.
  const causes = score.hidden_by.filter((it) => it === "player" || (it === "ban" && profile.ban?.keep_scores));
  const returns = causes.length === 0;
  return {
    title: phrase`Unhide a score of ${whoExactly(profile)}?`,
    profile,
    body: [
      hidingLine(score.hiding),
      ...(returns ? returnEffects(profile, [score]) : [effect("stays", `Stays hidden ${untilWords(causes)}`, [score])]),
      returns && profile.banned && paragraph`This player is banned, and could be sealed with rank ${number(score.rank)}.`,
    ],
    verb: "Unhide",
    grave: returns && drops(score),
    subject: { about: "scores", player, places: [score] },
    again: async () => unhideScore(...await reread(player, score)),
    run: (write) => write({ method: "DELETE", path: hidingPath(player, score), headers: ifMatch(profile.etag) }),
  };
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function hidePlayer(profile) {
  const { player } = profile;
  if (profile.hidden) throw new Failure("The player has been hidden meanwhile.");
  const field = reasonField();
  const ranked = profile.scores.filter((it) => !isHidden(it));
  return {
    title: phrase`Hide ${whoExactly(profile)}?`,
    profile,
    body: [
      paragraph`The player leaves all rankings that are not sealed, and appears in no new one. ${noScoreWords(profile)}`,
      note(HIDING, " New scores count out of sight, but where a board keeps the best score, a hidden one ",
        "still beats worse ones. If only one score is false, correct it."),
      field.node,
      effect("hides", "Leaves", ranked.filter(isUnsealed)),
      effect("sealed", "Stays in sealed seasons", ranked.filter((it) => !isUnsealed(it))),
    ],
    verb: "Hide the player",
    subject: { about: "standing", player },
    again: anew(profile, hidePlayer),
    async run(write) {
      const body = { reason: field.required() };
      await write({ method: "PUT", path: route(["hidden", "-"], { player }), body, headers: ifMatch(profile.etag) });
    },
  };
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function unhidePlayer(profile) {
  const { player, scores, hidden } = profile;
  if (!hidden) throw new Failure("The player has been unhidden meanwhile.");
  const unsealed = scores.filter(isUnsealed);
  const returning = unsealed.filter((it) => it.hidden_by.every((cause) => cause === "player"));
  return {
    title: phrase`Unhide ${whoExactly(profile)} on all boards?`,
    profile,
    body: [
      hidingLine(hidden),
      ...returnEffects(profile, returning),
      effect("stays", "Stays hidden in", unsealed.filter((it) => !returning.includes(it))),
      effect("sealed", "Stays hidden for good in sealed seasons", scores.filter((it) => isHidden(it) && !isUnsealed(it))),
      profile.banned && paragraph`The player stays banned.`,
    ],
    verb: "Unhide the player",
    grave: returning.some(drops),
    subject: { about: "standing", player, places: returning },
    again: anew(profile, unhidePlayer),
    run: (write) => write({ method: "DELETE", path: route(["hidden", "-"], { player }), headers: ifMatch(profile.etag) }),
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
    profile,
    body: [
      paragraph`The name shows in every ranking, sealed ones too. No score changes.`,
      field.node, note("The game cannot replace this name. An empty field removes the name, and the game may then set one again."),
    ],
    verb: "Change the name",
    subject: { about: "name", player },
    again: anew(profile, changeName),
    async run(write) {
      const name = field.text(NAME_BYTES_MAX);
      const target = { path: route(["players", "-", "name"], { player }), headers: ifMatch(profile.etag) };
      await write(name === "" ? { method: "DELETE", ...target } : { method: "PUT", body: { display_name: name, lock: true }, ...target });
    },
  };
}
