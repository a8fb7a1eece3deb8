// What the page says after a change. It words the state that it has read back, and never the change
// that was asked for: a seal, a colleague or the player may have come in between.

import { element, phrase } from "./dom.js";
import { Problem } from "./service.js";
import { read, readProfile } from "./support-api.js";
import { correctButton, readLaterWords, siblings, unhideButton } from "./support-changes.js";
import { isHidden, isHiddenItself, isolated, isUnsealed, scoreIn, untilWords, where, who } from "./support-parts.js";
import { number, scoreText } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @import { Profile, Score } from "./support-api.js" */
/**
 * @typedef {{ board: string, season: string }} Place
 * @typedef {{ about: "standing" | "name", player: string }
 *   | { about: "scores", player: string, places: Place[], falseScore?: number }
 *   | { about: "season" } & Place} Subject
 */

const LISTED_MAX = 3;

/**
 * @param {Subject} subject
 * @returns {Promise<Child>}
 */
export async function outcomeOf(subject) {
  try {
    if (subject.about === "season") return await seasonWords(subject);
    const profile = await readProfile(subject.player);
    if (subject.about === "scores") return await scoreWords(profile, subject.places, subject.falseScore);
    return subject.about === "name" ? nameWords(profile) : standingWords(profile);
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    return `The service has answered, but the result could not be read back, so check it. ${problem.words}`;
  }
}

/** @param {Place} place */
async function seasonWords(place) {
  const { state, rows: [first] } = await read(["boards", place.board, "review"], { season: place.season, n: "1" });
  return phrase`${where(place)} is ${state}.${first?.player && phrase` ${who(first)} is first.`}`;
}

/** @param {Profile} profile */
function nameWords({ player, display_name: name }) {
  return phrase`${isolated(player)} ${name === undefined ? "has no display name" : phrase`is called ${isolated(name)}`}.`;
}

/** @param {Profile} profile */
function standingWords(profile) {
  const sanctions = [profile.banned && "banned", profile.hidden && "hidden"].filter(Boolean);
  const standing = sanctions.join(" and ") || "neither banned nor hidden";
  const deleted = profile.banned && !profile.ban?.keep_scores && " The ban has deleted the scores of open rankings.";
  return phrase`${who(profile)} is ${standing}.${deleted}${rankingWords(profile, profile.scores)}`;
}

/**
 * @param {Profile} profile
 * @param {Place[]} places That of the chosen score, then others that the change may have reached.
 * @param {number} [falseScore] The score that a correction was to replace.
 */
async function scoreWords(profile, places, falseScore) {
  const [score, ...others] = places.map((it) => scoreIn(profile, it));
  const rest = rankingWords(profile, others.filter((it) => it !== undefined));
  if (score === undefined) return phrase`${who(profile)} has no score in ${where(places[0])}.${rest}`;
  const standing = isHidden(score) ? `. ${standingOf(profile, score)}` : `, rank ${number(score.rank)}`;
  const state = phrase`${who(profile)} has ${scoreText(score.score, score)} in ${where(score)}${standing}.`;
  if (falseScore !== undefined && score.score !== falseScore) return phrase`${state}${stepsAfterCorrection(profile, score, falseScore)}`;
  const later = isHidden(score) && await readLaterWords(profile, score);
  return phrase`${state}${later && element("span", { class: "aside" }, ` ${later}`)}${rest}${later && correctButton(profile, score)}`;
}

/**
 * @param {Profile} profile
 * @param {Score} score
 * @param {number} falseScore
 */
function stepsAfterCorrection(profile, score, falseScore) {
  const same = siblings(profile, score).filter((it) => it.score === falseScore);
  return phrase`${same.length > 0 && phrase` The former score, ${scoreText(falseScore, score)}, stays in ${listWords(same, where)}.`}${
    isHiddenItself(score) && isUnsealed(score) && unhideButton(profile, score)}`;
}

/**
 * @param {Score[]} scores
 * @param {(score: Score) => Child} label
 */
function listWords(scores, label) {
  const listed = scores.slice(0, LISTED_MAX).map((it, at) => phrase`${at > 0 && ", "}${label(it)}`);
  return element("span", {}, ...listed, scores.length > LISTED_MAX && `, and ${number(scores.length - LISTED_MAX)} more`);
}

/**
 * @param {Profile} profile
 * @param {Score} score
 */
function standingOf({ banned, hidden }, score) {
  if (isHidden(score)) return isUnsealed(score) ? `Hidden ${untilWords(score.hidden_by)}` : "Hidden for good by a seal";
  if (!banned && !hidden) return "Ranked";
  return isUnsealed(score) ? "Still ranked" : "Still ranked in sealed seasons";
}

/**
 * A sentence for each standing among the scores, with its newest rankings. What a seal has made
 * final comes first.
 * @param {Profile} profile
 * @param {Score[]} scores
 */
function rankingWords(profile, scores) {
  const sorted = [...scores].sort((one, other) =>
    Number(isUnsealed(one)) - Number(isUnsealed(other)) || (other.time_ms ?? 0) - (one.time_ms ?? 0));
  const standings = new Set(sorted.map((it) => standingOf(profile, it)));
  return element("span", {}, ...[...standings].map((standing) => {
    const alike = sorted.filter((it) => standingOf(profile, it) === standing);
    const listed = listWords(alike, (it) => phrase`${where(it)}${!isHidden(it) && ` (rank ${number(it.rank)})`}`);
    return element("span", { class: isUnsealed(alike[0]) && "aside" }, ` ${standing}: `, listed, ".");
  }));
}
