// The correction of one false score, in all the rankings that have it. The service keeps no history
// of submissions, so the moderator ticks those rankings.
//
// The rows that show the false score are ticked at first. New points in a total do not fail a
// subtraction, unless the board has a `capacity`.

import { element, paragraph, phrase } from "./dom.js";
import { Failure, read, readProfile, route } from "./support-api.js";
import { checkField, textField } from "./support-dialog.js";
import { badge, effect, isHidden, isolated, isSum, isUnsealed, keepsLower, note, seasonLabel, whoExactly } from "./support-parts.js";
import { howToWrite, parseScore, scoreText, setText, visible } from "./words.js";

/** @import { Profile, Score } from "./support-api.js" */
/** @import { Question } from "./support-dialog.js" */
/** @typedef {{ remove: true } | { subtract: number } | { score: number }} Change As the service takes it. */

const RANKINGS_MAX = 20;

/**
 * @param {Profile} profile
 * @param {Score} wrong The false score, as it was first shown.
 * @returns {Promise<Question>}
 */
export async function correct(profile, wrong) {
  if (profile.scores.length === 0) {
    throw new Failure("The player may have got a new id meanwhile, and the scores with it. Find the player again.");
  }
  const [{ player }, { board }] = [profile, wrong];
  const rows = profile.scores.filter((it) => it.board === board);
  const showing = rows.filter((it) => it.score === wrong.score);
  if (!showing.some(isUnsealed)) {
    throw new Failure(showing.length > 0 ? "The score is left only in sealed seasons." : "The score has changed meanwhile.");
  }
  const rules = await read(["boards", board]);
  const entry = changeFields(wrong);
  const better = element("p", { id: "better", role: "status" });
  const ticks = rows.filter(isUnsealed).map((it) => tickField(it, showing.includes(it)));
  const ticked = () => ticks.filter((it) => it.input.checked).map((it) => it.row);
  const form = element("div", { class: "fields" }, ...entry.nodes,
    element("fieldset", {}, element("legend", {}, "In these rankings of ", isolated(board)), ...ticks.map((it) => it.node)));
  const preview = () => {
    const change = entry.change();
    ticks.forEach((it) => it.preview(change));
    setText(better, change ? betterWords(rules, rows, ticked(), change) : "");
  };
  form.addEventListener("input", preview);
  preview();
  return {
    title: phrase`Correct a score of ${whoExactly(profile)}`,
    body: [
      form,
      better,
      isSum(wrong) && paragraph`A total does not show whether it has the false points, so tick each ranking that
        counted them. If you subtract, points that arrive meanwhile stay.`,
      effect("sealed", "Stays in sealed seasons", showing.filter((it) => !isUnsealed(it))),
      note("A corrected score loses its metadata, and gets a new time and a new place among ties. ",
        isHidden(wrong) ? "A hidden score stays hidden." : "If you may want the present score back, hide it instead."),
    ],
    verb: "Correct the score",
    get subject() {
      return /** @type {const} */ ({ about: "correction", player, places: ticked(), falseScore: wrong.score });
    },
    again: async () => correct(await readProfile(player), wrong),
    async run(write) {
      const [change, chosen] = [entry.required(), ticked()];
      if (chosen.length === 0) throw new Failure("Tick the rankings that have the false score.");
      if (chosen.length > RANKINGS_MAX) throw new Failure(`Tick at most ${RANKINGS_MAX} rankings at a time.`);
      if (chosen.every((it) => resultOf(it, change) === it.score)) throw entry.invalid("That changes no score.");
      const rankings = chosen.map((it) => ({ season: it.season, ...change, etag: "subtract" in change ? it.subtraction_etag : it.etag }));
      const path = route(["boards", board, "players", "-", "corrections"], { player });
      await write({ method: "POST", path, body: { rankings } }).catch((error) => {
        throw error.code === "score_out_of_bounds" ? entry.invalid(error.message) : error;
      });
    },
  };
}

/**
 * @param {Score} row
 * @param {Change} change
 * @returns {number | undefined} Nothing for a row that is removed.
 */
function resultOf(row, change) {
  if ("remove" in change) return undefined;
  return "subtract" in change ? row.score - change.subtract : change.score;
}

/**
 * Names the best score of a season that stays, if all time would then lack it.
 * @param {{ operator: string, order: string }} rules
 * @param {Score[]} rows
 * @param {Score[]} chosen
 * @param {Change} change
 */
function betterWords(rules, rows, chosen, change) {
  const allTime = chosen.find((it) => it.season === "all");
  if (allTime === undefined || !["best", "min", "max"].includes(rules.operator)) return "";
  const [sign, result] = [keepsLower(rules) ? -1 : 1, resultOf(allTime, change)];
  const [best] = rows.filter((it) => !chosen.includes(it) && it.score !== allTime.score)
    .sort((one, other) => sign * (other.score - one.score));
  if (best === undefined || (result !== undefined && sign * best.score <= sign * result)) return "";
  return `The player has ${scoreText(best.score, best)} in ${visible(best.season)}, which is better than what this leaves in All time.`;
}

/**
 * The fields that say what becomes of the false score.
 * @param {Score} wrong
 */
function changeFields(wrong) {
  const field = isSum(wrong) ? textField("new-score", "False points, to be subtracted")
    : textField("new-score", wrong.format === "time" ? "Correct time" : "Correct score", scoreText(wrong.score, wrong));
  const remove = checkField("remove", isSum(wrong) ? "Remove the whole total instead" : "Remove it instead, so that the next score counts");
  const advice = element("output", { id: "advice", class: "sub", for: "new-score" });
  /** @returns {Change | undefined} */
  const change = () => {
    if (remove.input.checked) return { remove: true };
    const value = parseScore(withoutGrouping(field.input.value, wrong), wrong);
    if (!Number.isSafeInteger(value)) return undefined;
    return isSum(wrong) ? { subtract: value } : { score: value };
  };
  for (const { input } of [field, remove]) {
    input.addEventListener("input", () => {
      field.input.disabled = remove.input.checked;
      advice.value = change() === undefined ? howToWrite(field.input.value, wrong) : "";
    });
  }
  const required = () => {
    const entered = change();
    if (entered !== undefined) return entered;
    advice.value = ""; // The error says the same.
    throw field.invalid(howToWrite(field.input.value, wrong));
  };
  return { nodes: [field.node, advice, remove.node], change, required, invalid: field.invalid };
}

/**
 * A ranking that can be ticked, with its old and its new score.
 * @param {Score} row
 * @param {boolean} isTicked
 */
function tickField(row, isTicked) {
  const values = element("span", { class: "change" });
  const label = phrase`${isolated(seasonLabel(row.season))} ${isHidden(row) && badge("Hidden")} ${values}`;
  // With the score in its id, a tick passes to a repeated question only if its row is as it was.
  const { input, node } = checkField(`tick-${encodeURIComponent(row.season)}-${row.score}`, label, isTicked);
  /** @param {Change} [change] */
  const preview = (change) => {
    const result = change && resultOf(row, change);
    const after = result === undefined ? (change ? "removed" : "…") : scoreText(result, row);
    values.textContent = `${scoreText(row.score, row)} ${input.checked ? `→ ${after}` : "stays"}`;
  };
  return { row, input, preview, node: element("div", { "data-tick": row.season }, node) };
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
