// Banning and unbanning. A ban keeps the scores, unless staff choose the one that deletes them.
// Each question names the scores that it touches at present.

import { element, paragraph, phrase } from "./dom.js";
import { Failure, ifMatch, route } from "./support-api.js";
import { anew, hideEach, RETURN_LIMITS } from "./support-changes.js";
import { checkField, insteadButton, reasonField } from "./support-dialog.js";
import {
  badge, drops, effect, isHidden, isUnsealed, noScoreWords, note, reasonWords, returnEffects, whoExactly,
} from "./support-parts.js";
import { plural } from "./words.js";

/** @import { Ban, Profile, Score } from "./support-api.js" */
/** @import { Question } from "./support-dialog.js" */

const BANNED_MEANWHILE = "The player has been banned meanwhile.";

/** @param {Ban} [ban] */
export function banWords({ keep_scores: keeps, reason, time_ms: time } = { keep_scores: false }) {
  const effect = keeps ? "The scores are kept" : "The scores were deleted";
  if (time === undefined) return `${effect}.`;
  return phrase`${effect}: ${reasonWords({ reason: reason ?? "no reason given", time_ms: time })}`;
}

/** @param {Score} score What a ban that deletes does to it. */
function fateOf({ state, seal_at_ms: sealAt }) {
  if (state !== "ended") return state === "open" ? "deletes" : "sealed";
  return sealAt === undefined ? "stays" : "hides";
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function ban(profile) {
  const { player, scores } = profile;
  if (profile.banned) throw new Failure(BANNED_MEANWHILE);
  const reason = reasonField();
  return {
    title: phrase`Ban ${whoExactly(profile)}?`,
    profile,
    body: [
      paragraph`All new scores of this player will be refused. ${noScoreWords(profile)}`,
      effect("hides", "Hides in", scores.filter(isUnsealed)),
      note(`Lifting the ban brings the hidden scores back, ${RETURN_LIMITS}.`),
      effect("sealed", "Stays ranked in sealed seasons", scores.filter((it) => !isUnsealed(it) && !isHidden(it))),
      reason.node,
      insteadButton("delete-instead", "Delete the scores instead…", () => banAndDelete(profile)),
    ],
    verb: "Ban",
    subject: { about: "standing", player },
    again: anew(profile, ban),
    async run(write) {
      const body = { keep_scores: true, reason: reason.required() };
      await write({ method: "PUT", path: route(["bans", "-"], { player }), body, headers: ifMatch(profile.etag) });
    },
  };
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
function banAndDelete(profile) {
  const { player, scores } = profile;
  if (profile.banned) throw new Failure(BANNED_MEANWHILE);
  /** @param {ReturnType<typeof fateOf>} effect */
  const having = (effect) => scores.filter((it) => fateOf(it) === effect);
  const [deleted, staying] = [having("deletes"), having("stays").filter((it) => !isHidden(it))];
  const count = plural(deleted.length, "score", "scores");
  const [also, reason] = [checkField("also", "Hide the player there too"), reasonField()];
  return {
    title: phrase`Ban ${whoExactly(profile)}?`,
    profile,
    body: [
      paragraph`All new scores of this player will be refused. ${noScoreWords(profile)}`,
      effect("deletes", `Deletes ${count}`, deleted),
      element("p", { id: "deletes-later" }, deleted.length === 0 && "There is no score to delete now. ",
        "Scores that submissions, imports or restores bring into any open ranking until you confirm are deleted too."),
      note("Lifting the ban brings no deleted score back: only an administrator can, from a backup. ",
        "If you are not sure, cancel, and keep the scores."),
      effect("hides", "Hides in seasons that wait for their seal", having("hides")),
      effect("stays", "Stays ranked in ended seasons", staying),
      staying.length > 0 && also.node,
      effect("sealed", "Stays ranked in sealed seasons", having("sealed").filter((it) => !isHidden(it))),
      reason.node,
    ],
    verb: deleted.length > 0 ? `Ban and delete ${count}` : "Ban",
    grave: true,
    subject: { about: "standing", player },
    again: anew(profile, banAndDelete),
    async run(write) {
      const body = { keep_scores: false, reason: also.input.checked ? reason.required() : reason.optional() };
      // Reversible steps come first, in case the rest fails.
      const etag = await hideEach(write, profile, also.input.checked ? staying : [], body.reason);
      await write({ method: "PUT", path: route(["bans", "-"], { player }), body, headers: ifMatch(etag) });
    },
  };
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function unban(profile) {
  const { player, scores } = profile;
  if (!profile.banned) throw new Failure("The ban has been lifted meanwhile.");
  const returning = scores.filter((it) => isUnsealed(it) && it.hidden_by.join() === "ban");
  return {
    title: phrase`Lift the ban of ${whoExactly(profile)}?`,
    profile,
    body: [
      paragraph`${badge("Banned")} ${banWords(profile.ban)}`,
      paragraph`New scores will count again.${!profile.ban?.keep_scores && " Those that the ban deleted do not come back."}`,
      ...returnEffects(profile, returning),
      effect("stays", "Stays hidden in", scores.filter((it) => isHidden(it) && !returning.includes(it))),
    ],
    verb: "Lift the ban",
    grave: returning.some(drops),
    subject: { about: "standing", player, places: returning },
    again: anew(profile, unban),
    run: (write) => write({ method: "DELETE", path: route(["bans", "-"], { player }), headers: ifMatch(profile.etag) }),
  };
}
