// Banning and unbanning. A ban keeps the scores, unless staff choose the one that deletes them.
// Each question names every score that it touches.

import { paragraph, phrase } from "./dom.js";
import { expectSanction, Failure, readProfile, route } from "./support-api.js";
import { hidingPath } from "./support-changes.js";
import { alsoField, insteadButton, pose, reasonField } from "./support-dialog.js";
import { effect, isHidden, isUnsealed, note, reasonWords, whoExactly } from "./support-parts.js";
import { plural } from "./words.js";

/** @import { Ban, Profile, Score } from "./support-api.js" */
/** @import { Question } from "./support-dialog.js" */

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

/** @param {Profile} profile Without the scores themselves, or a busy cheater could never be banned. */
const extentOf = ({ scores }) => JSON.stringify(scores.map((it) => [it.board, it.season, fateOf(it)]));

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function ban(profile) {
  const { player, scores } = profile;
  const reason = reasonField();
  return {
    title: phrase`Ban ${whoExactly(profile)}?`,
    body: [
      paragraph`All new scores of this player will be refused. Lifting the ban brings the hidden ones back.`,
      effect("hides", "Hides in", scores.filter(isUnsealed)),
      effect("sealed", "Stays ranked in sealed seasons", scores.filter((it) => !isUnsealed(it) && !isHidden(it))),
      reason.node,
      insteadButton("delete-instead", "Delete the scores instead…", () => banAndDelete(profile, reason.input.value)),
    ],
    verb: "Ban",
    subject: { about: "standing", player },
    async run(write) {
      const terms = { keep_scores: true, reason: reason.required() };
      expectSanction((await readProfile(player)).ban, terms);
      await write({ method: "PUT", path: route(["bans", "-"], { player }), body: JSON.stringify(terms) });
    },
  };
}

/**
 * @param {Profile} profile
 * @param {string} typedReason
 * @returns {Question}
 */
function banAndDelete(profile, typedReason) {
  const { player, scores } = profile;
  /** @param {ReturnType<typeof fateOf>} effect */
  const having = (effect) => scores.filter((it) => fateOf(it) === effect);
  const [deleted, staying] = [having("deletes"), having("stays").filter((it) => !isHidden(it))];
  const count = plural(deleted.length, "score", "scores");
  const [also, reason] = [alsoField("Hide the player there too"), reasonField(typedReason)];
  return {
    title: phrase`Ban ${whoExactly(profile)}?`,
    body: [
      paragraph`All new scores of this player will be refused.`,
      effect("deletes", `Deletes ${count}`, deleted),
      note(deleted.length === 0 ? "No score is deleted."
        : "Lifting the ban brings no deleted score back: only an administrator can, from a backup. If you are not sure, cancel, and keep the scores."),
      effect("hides", "Hides in seasons that wait for their seal", having("hides")),
      effect("stays", "Stays ranked in ended seasons", staying),
      staying.length > 0 && also.node,
      effect("sealed", "Stays ranked in sealed seasons", having("sealed").filter((it) => !isHidden(it))),
      reason.node,
    ],
    verb: deleted.length > 0 ? `Ban and delete ${count}` : "Ban",
    grave: true,
    subject: { about: "standing", player },
    async run(write) {
      const terms = { keep_scores: false, reason: also.input.checked ? reason.required() : reason.optional() };
      const fresh = await readProfile(player);
      expectSanction(fresh.ban, terms);
      if (!fresh.banned && extentOf(fresh) !== extentOf(profile)) {
        pose(banAndDelete(fresh, reason.input.value));
        throw new Failure("Not banned: the player’s rankings have changed meanwhile. Read the list again.");
      }
      // Reversible steps come first, in case the rest fails.
      for (const it of also.input.checked ? staying : []) {
        await write({ method: "PUT", path: hidingPath(profile, it), body: JSON.stringify({ reason: terms.reason }) });
      }
      await write({ method: "PUT", path: route(["bans", "-"], { player }), body: JSON.stringify(terms) });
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
  /** @param {Score} score */
  const returns = (score) => isUnsealed(score) && score.hidden_by.join() === "ban";
  return {
    title: phrase`Lift the ban of ${whoExactly(profile)}?`,
    body: [
      paragraph`New scores will count again.${!profile.ban?.keep_scores && " Those that the ban deleted do not come back."}`,
      effect("shows", "Returns to", scores.filter(returns)),
      effect("stays", "Stays hidden in", scores.filter((it) => isHidden(it) && !returns(it))),
    ],
    verb: "Lift the ban",
    subject: { about: "standing", player },
    async run(write) {
      expectSanction((await readProfile(player)).ban, profile.ban);
      await write({ method: "DELETE", path: route(["bans", "-"], { player }) });
    },
  };
}
