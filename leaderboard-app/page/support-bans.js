// Banning and unbanning. A ban deletes for good, so its question names every score that it touches.

import { paragraph, phrase } from "./dom.js";
import { Failure, readProfile, route } from "./support-api.js";
import { hidingPath } from "./support-changes.js";
import { alsoField, pose, reasonField } from "./support-dialog.js";
import { effect, isHidden, isUnsealed, note, who, whoExactly } from "./support-parts.js";
import { plural } from "./words.js";

/** @import { Profile, Score } from "./support-api.js" */
/** @import { Question } from "./support-dialog.js" */

/** @param {Score} score What a ban does to it. */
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
  /** @param {ReturnType<typeof fateOf>} fate */
  const having = (fate) => scores.filter((it) => fateOf(it) === fate);
  const [deleted, staying] = [having("deletes"), having("stays").filter((it) => !isHidden(it))];
  const count = plural(deleted.length, "score", "scores");
  const [also, reason] = [alsoField("Hide the player there too"), reasonField("Banned")];
  reason.node.hidden = true;
  also.input.addEventListener("change", () => { reason.node.hidden = !also.input.checked; });
  return {
    title: phrase`Ban ${whoExactly(profile)}?`,
    body: [
      paragraph`All new scores of this player will be refused.`,
      effect("deletes", `Deletes ${count} for good`, deleted),
      note(deleted.length === 0 ? "No score is deleted."
        : "Lifting the ban brings no deleted score back. If you are not sure, hide the player instead."),
      effect("hides", "Hides in seasons that wait for their seal", having("hides")),
      effect("stays", "Stays ranked in ended seasons", staying),
      ...(staying.length > 0 ? [also.node, reason.node] : []),
      effect("sealed", "Stays ranked in sealed seasons", having("sealed").filter((it) => !isHidden(it))),
    ],
    verb: deleted.length > 0 ? `Ban and delete ${count}` : "Ban",
    grave: true,
    async run(write) {
      const body = also.input.checked ? reason.body() : undefined;
      const fresh = await readProfile(player);
      if (!fresh.banned && extentOf(fresh) !== extentOf(profile)) {
        pose(ban(fresh));
        throw new Failure("Not banned: the player’s rankings have changed meanwhile. Read the list again.");
      }
      // Reversible steps come first, in case the rest fails.
      for (const it of body ? staying : []) await write({ method: "PUT", path: hidingPath(profile, it), body });
      const { still_ranked_in: left } = await write({ method: "PUT", path: route(["bans", "-"], { player }) });
      return phrase`${who(profile)} is banned${
        left && `, but still ranked in ${plural(left.length, "ended season", "ended seasons")}`}.`;
    },
  };
}

/**
 * @param {Profile} profile
 * @returns {Question}
 */
export function unban(profile) {
  const { player, scores } = profile;
  /** @param {Score} score */
  const returns = (score) => isUnsealed(score) && score.hidden_by.join() === "ban";
  return {
    title: phrase`Lift the ban of ${whoExactly(profile)}?`,
    body: [
      paragraph`New scores will count again. Those that the ban deleted do not come back.`,
      effect("shows", "Returns to", scores.filter(returns)),
      effect("stays", "Stays hidden in", scores.filter((it) => isHidden(it) && !returns(it))),
    ],
    verb: "Lift the ban",
    async run(write) {
      await write({ method: "DELETE", path: route(["bans", "-"], { player }) });
      return phrase`${who(profile)} is no longer banned.`;
    },
  };
}
