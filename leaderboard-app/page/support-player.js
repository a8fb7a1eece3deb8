// The view of one player: standing, and the scores of all boards and seasons.

import { element, paragraph, phrase } from "./dom.js";
import { readProfile } from "./support-api.js";
import { ban, banWords, unban } from "./support-bans.js";
import { changeName, hidePlayer, playerButton, scoreButtons, unhidePlayer } from "./support-changes.js";
import {
  address, badge, hiddenNote, isHidden, isKnown, isolated, moment, note, rankWords, reasonWords,
  seasonLabel, staffChange, stateWords, title, who,
} from "./support-parts.js";
import { number, plural, scoreText } from "./words.js";

/** @import { Profile, Score } from "./support-api.js" */

/** @param {string} player */
export async function playerView(player) {
  const profile = await readProfile(player);
  const draw = () => {
    if (!isKnown(profile)) return [title(isolated(player)), note("This id has no score, name or ban.")];
    const boards = [...new Set(profile.scores.map(({ board }) => board))];
    const none = boards.length === 0 && note("This player has no scores.");
    return [head(profile), none, ...boards.map((board) => boardPanel(profile, board))];
  };
  return { data: profile, draw };
}

/** @param {Profile} profile */
function head(profile) {
  const { player, banned, hidden } = profile;
  const { length } = profile.scores.filter(isHidden);
  const standing = length > 0 ? plural(length, "hidden score", "hidden scores") : "not hidden or banned";
  const data = { "data-player": player, "data-hidden": hidden !== null, "data-banned": banned };
  return element("div", { id: "profile", class: "hero", ...data },
    element("div", {},
      title(who(profile)),
      note(phrase`Id ${element("code", {}, isolated(player))}`, !banned && !hidden && ` · ${standing}`),
      hidden && paragraph`${badge("Hidden")} ${reasonWords(hidden)}`,
      banned && paragraph`${badge("Banned")} New scores are refused. ${banWords(profile.ban)}`,
      staffChange(profile)),
    element("div", { class: "actions" },
      playerButton("name", "Change name", profile, changeName),
      hidden ? playerButton("unhide", "Unhide", profile, unhidePlayer) : playerButton("hide", "Hide", profile, hidePlayer),
      banned ? playerButton("unban", "Lift ban", profile, unban) : playerButton("ban", "Ban", profile, ban)));
}

/**
 * @param {Profile} profile
 * @param {string} board
 */
function boardPanel(profile, board) {
  const rows = profile.scores.filter((it) => it.board === board).map((it) => scoreRow(profile, it));
  return element("div", { class: "panel", "data-board": board },
    element("h3", {}, isolated(board)), element("ul", {}, ...rows));
}

/**
 * @param {Profile} profile
 * @param {Score} score
 */
function scoreRow(profile, score) {
  const { board, season, rank, of, metadata } = score;
  const data = { "data-season": season, "data-rank": rank, "data-score": score.score, "data-hidden": isHidden(score) };
  const href = address({ board, season });
  return element("li", { class: "entry", ...data },
    element("div", { class: "subject" },
      element("a", { href, "data-focus": href }, isolated(seasonLabel(season))),
      season !== "all" && note(stateWords(score))),
    element("div", { class: "result" },
      element("strong", {}, scoreText(score.score, score)),
      note(rankWords(score), !isHidden(score) && ` of ${number(of)}`)),
    element("p", { class: "when sub" }, moment(score.time_ms)),
    scoreButtons(profile, score),
    hiddenNote(score),
    metadata && element("p", { class: "why sub" }, element("code", {}, isolated(metadata))));
}
