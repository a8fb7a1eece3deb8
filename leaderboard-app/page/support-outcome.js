// What the page says after a change. It words the state that it has read back, and never the change
// that was asked for: a seal, a colleague or the player may have come in between.

import { element, phrase } from "./dom.js";
import { Problem } from "./service.js";
import { messageOf, read, readProfile } from "./support-api.js";
import { correctButton, readLaterWords, unhideButton } from "./support-changes.js";
import { isHidden, isHiddenItself, isKnown, isolated, isUnsealed, scoreIn, seasonLabel, untilWords, where, who } from "./support-parts.js";
import { number, scoreText } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @import { Person, Profile, Score } from "./support-api.js" */
/**
 * @typedef {{ board: string, season: string }} Place
 * @typedef {{ about: "name", player: string }
 *   | { about: "standing", player: string, places?: Place[] }
 *   | { about: "scores", player: string, places: Place[] }
 *   | { about: "correction", player: string, places: Place[], falseScore: number, sums: boolean }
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
    const isOfOneBoard = subject.about === "scores" || subject.about === "correction";
    const profile = await readProfile(subject.player, isOfOneBoard ? subject.places[0].board : undefined);
    if (subject.about === "scores") return await scoreWords(profile, subject.places);
    if (subject.about === "correction") return correctionWords(profile, subject);
    if (!isKnown(profile)) return phrase`The id ${who(profile)} has no score, name or ban.`;
    return subject.about === "name" ? nameWords(profile) : standingWords(profile, subject.places);
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    return `The service has answered, but the result could not be read back, so check it. ${messageOf(problem)}`;
  }
}

/** @param {Place} place */
async function seasonWords(place) {
  /** @type {{ state: string, rows: (Person & Score)[] }} */
  const { state, rows } = await read(["boards", place.board, "review"], { season: place.season, n: String(LISTED_MAX + 1) });
  const firsts = rows.filter((it) => it.rank === 1);
  const names = listWords(firsts.slice(0, LISTED_MAX), (it) => (it.player === null ? "(erased)" : who(it)));
  const verb = firsts.length > 1 ? `${firsts.length > LISTED_MAX ? " and others" : ""} share the first rank` : " is first";
  return phrase`${where(place)} is ${state}.${firsts.length > 0 && phrase` ${names}${verb}.`}`;
}

/** @param {Profile} profile */
function nameWords({ player, display_name: name }) {
  return phrase`${isolated(player)} ${name === undefined ? "has no display name" : phrase`is called ${isolated(name)}`}.`;
}

/**
 * @param {Profile} profile
 * @param {Place[]} places Those to which a score was to return. A full one may have dropped it.
 */
function standingWords(profile, places = []) {
  const { banned, ban, hidden } = profile;
  const standing = [banned && "banned", hidden && "hidden"].filter(Boolean).join(" and ") || "neither banned nor hidden";
  const deleted = banned && !ban?.keep_scores && " The ban has deleted the scores of open rankings.";
  const gone = places.filter((it) => scoreIn(profile, it) === undefined);
  return phrase`${who(profile)} is ${standing}.${deleted}${gone.length > 0 && phrase` No score is left in ${listWords(gone, where)}.`}${
    rankingWords(profile, profile.scores)}${reasonAside("ban", ban)}${reasonAside("hiding", hidden)}`;
}

/**
 * @param {string} decision
 * @param {{ reason?: string } | null} [terms]
 */
const reasonAside = (decision, terms) =>
  terms?.reason && element("span", { class: "aside" }, ` Reason of the ${decision}: `, element("q", {}, isolated(terms.reason)));

/**
 * @param {Profile} profile
 * @param {Place[]} places That of the chosen score, then others that the change may have reached.
 */
async function scoreWords(profile, places) {
  const [score, ...others] = places.map((it) => scoreIn(profile, it));
  const rest = rankingWords(profile, others.filter((it) => it !== undefined));
  const later = score && isHidden(score) && await readLaterWords(profile, score);
  return phrase`${who(profile)} has ${rowWords(profile, places[0])}.${later && element("span", { class: "aside" }, ` ${later}`)}${
    rest}${later && correctButton(profile, score)}`;
}

/**
 * @param {Profile} profile
 * @param {Place} place
 */
function rowWords(profile, place) {
  const score = scoreIn(profile, place);
  if (score === undefined) return phrase`no score in ${where(place)}`;
  const standing = isHidden(score) ? `. ${standingOf(profile, score)}` : `, rank ${number(score.rank)}`;
  return phrase`${scoreText(score.score, score)} in ${where(score)}${standing}`;
}

/**
 * @param {Profile} profile
 * @param {Extract<Subject, { about: "correction" }>} correction Its places are the rankings that were ticked.
 */
function correctionWords(profile, { places, falseScore, sums }) {
  const { board } = places[0];
  const rows = profile.scores.filter((it) => it.board === board);
  const others = rows.filter((it) => !places.some(({ season }) => season === it.season));
  // Any total may have the false points.
  const suspects = others.filter((it) => (sums ? isUnsealed(it) : it.score === falseScore));
  const hidden = rows.find((it) => !others.includes(it) && isHiddenItself(it) && isUnsealed(it) && it.score !== falseScore);
  /** @param {Place} place */
  const briefly = (place) => {
    const score = scoreIn(profile, place);
    return phrase`${score ? scoreText(score.score, score) : "no score"} in ${isolated(seasonLabel(place.season))}`;
  };
  return element("span", {}, phrase`${who(profile)} has ${rowWords(profile, places[0])}.`,
    element("span", { class: "aside" },
      places.length > 1 && phrase` Also ${listWords(places.slice(1), briefly)}.`,
      suspects.length > 0 && phrase` Unchanged: ${listWords(suspects, briefly)}.`),
    hidden && unhideButton(profile, hidden));
}

/**
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => Child} label
 */
function listWords(items, label) {
  const listed = items.slice(0, LISTED_MAX).map((it, at) => phrase`${at > 0 && ", "}${label(it)}`);
  return element("span", {}, ...listed, items.length > LISTED_MAX && `, and ${number(items.length - LISTED_MAX)} more`);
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
