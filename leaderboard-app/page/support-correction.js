// The correction of one false score, in all the rankings that have it. The service keeps no history
// of submissions, so the moderator ticks those rankings, and each gets its own value.
//
// A total does not show whether its false points have been subtracted, and the player's tag only
// covers the time since the dialog opened. So after any change by staff, a subtraction needs a tick.

import { element, paragraph, phrase } from "./dom.js";
import { Failure, ifMatch, read, readProfile, route } from "./support-api.js";
import { checkField, textField } from "./support-dialog.js";
import { badge, effect, elapsed, isHidden, isHiddenItself, isolated, isUnsealed, keepsLower, lastStaffChange, note, scoreIn, seasonLabel, whoExactly } from "./support-parts.js";
import { howToWrite, parseScore, scoreText, setLines, setText, visible } from "./words.js";

/** @import { Profile, Score } from "./support-api.js" */
/** @import { Question } from "./support-dialog.js" */
/**
 * @typedef {{ remove: true } | { subtract: number } | { score: number }} Change As the service takes it.
 * @typedef {{ operator: string, order: string, capacity: number | null }} Rules
 * @typedef {{ score: number, season: string }} Kept A score that a season shows after the correction.
 * @typedef {{ row: Score, change?: Change, origin?: string }} Step What becomes of a ticked row. If
 *   that is not what was entered, `origin` says why.
 */

const RANKINGS_MAX = 20;

/**
 * @param {Profile} profile
 * @param {Score} wrong The false score, as it was first shown.
 * @returns {Promise<Question>}
 */
export async function correct(profile, wrong) {
  const { player } = profile;
  const { board } = wrong;
  const rows = profile.scores.filter((it) => it.board === board);
  if (rows.length === 0) {
    throw new Failure("The player may have got a new id meanwhile, or the scores have been removed. Find the player again.");
  }

  /** @type {Rules} */
  const rules = await read(["boards", board]);
  const sums = rules.operator === "sum";
  const showing = rows.filter((it) => it.score === wrong.score && (!sums || it.season === wrong.season));
  if (!showing.some(isUnsealed)) {
    throw new Failure(showing.length > 0 ? "The score is left only in sealed seasons." : "The score has changed meanwhile.");
  }

  const affected = sums ? rows.filter((it) => hasPointsOf(it, wrong)) : showing;
  const form = correctionForm(profile, rules, wrong, rows, affected);
  return {
    title: phrase`Correct a score of ${whoExactly(profile)}`,
    profile,
    body: [
      form.node,
      effect("sealed", "Stays in sealed seasons", affected.filter((it) => !isUnsealed(it))),
      ...explanation(rules, wrong),
    ],
    verb: "Correct the score",
    get subject() {
      return /** @type {const} */ ({ about: "correction", player, places: form.ticked(), falseScore: wrong.score, sums });
    },
    async again() {
      const present = await readProfile(player, board);
      // Points that the player has earned meanwhile leave the false ones in the total.
      const hasOnlyPlayed = sums && lastStaffChange(present) === lastStaffChange(profile);
      return correct(present, (hasOnlyPlayed && scoreIn(present, wrong)) || wrong);
    },
    async run(write) {
      const rankings = form.required().map(({ row, change }) => {
        // New points must not fail a subtraction, unless a capacity could drop the row in between.
        const etag = "subtract" in change && rules.capacity === null ? undefined : row.etag;
        return { season: row.season, ...change, etag };
      });
      const path = route(["boards", board, "players", "-", "corrections"], { player });
      await write({ method: "POST", path, body: { rankings }, headers: ifMatch(profile.etag) }).catch((error) => {
        throw error.code === "score_out_of_bounds" ? form.invalid(error.message) : error;
      });
    },
  };
}

/**
 * @param {Rules} rules
 * @param {Score} wrong
 */
function explanation({ operator, capacity }, wrong) {
  const advice = isHidden(wrong) ? "A hidden score stays hidden." : "If you may want the present score back, hide it instead.";
  if (operator === "sum") {
    const meanwhile = capacity === null && "If you subtract, points that arrive meanwhile stay.";
    return [
      paragraph`A total does not show whether it has the false points, so check that each ranking that counted them is
        ticked. ${meanwhile}`,
      note("A corrected total keeps its metadata, and gets a new time and a new place among ties. ", advice),
    ];
  }
  return [
    element("p", { id: "beaten" }, "Scores that the false one has beaten are not kept, nor those that it beats until you confirm. ",
      "Look for them in the game’s records, or let an administrator undo the submission from a backup."),
    note("A corrected score loses its metadata, and gets a new time and a new place among ties. ", advice),
  ];
}

/** @param {Score} row All open rankings have counted until now, whenever they will end. */
const endOf = ({ state, until_ms: until }) => (state === "open" ? Infinity : until ?? Infinity);

/**
 * Whether all the time that `inner` has counted lies within that of `outer`. All time has no beginning.
 * @param {Score} outer
 * @param {Score} inner
 */
const contains = (outer, inner) => (outer.from_ms ?? 0) <= (inner.from_ms ?? 0) && endOf(inner) <= endOf(outer);

/**
 * Whether a total has counted the false points of `wrong`: it contains that ranking, or has all its points.
 * @param {Score} row
 * @param {Score} wrong
 */
const hasPointsOf = (row, wrong) => contains(row, wrong) || (contains(wrong, row) && row.score === wrong.score);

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
 * @param {Rules} rules
 * @param {number} score
 * @param {number} other
 */
const beats = (rules, score, other) => (keepsLower(rules) ? score < other : score > other);

/**
 * The best score that the seasons within a ranking show, if that beats what `change` leaves there.
 * @param {Rules} rules
 * @param {Score} outer
 * @param {Change | undefined} change
 * @param {Map<Score, number>} staying The rows that have a score of their own after the correction.
 * @returns {Kept | undefined}
 */
function betterWithin(rules, outer, change, staying) {
  if (!["best", "min", "max"].includes(rules.operator)) return undefined;
  let best;
  let floor = change && resultOf(outer, change);
  for (const [row, score] of staying) {
    // A score that is as good as the false one is false too, or the ranking would have it.
    const isHonest = row !== outer && contains(outer, row) && beats(rules, outer.score, score);
    if (isHonest && (floor === undefined || beats(rules, score, floor))) {
      best = { score, season: row.season };
      floor = score;
    }
  }
  return best;
}

/**
 * What becomes of a ticked row for which nothing was entered alone.
 * @param {Rules} rules
 * @param {Score} wrong
 * @param {Score} row
 * @param {Change | undefined} common What was entered for all.
 * @param {Map<Score, number>} staying
 * @returns {Step}
 */
function propose(rules, wrong, row, common, staying) {
  const kept = betterWithin(rules, row, common, staying);
  if (kept) return { row, change: { score: kept.score }, origin: `the player’s score in ${visible(kept.season)}` };

  // The removal of a day's total must leave the points of the other days in all time.
  const removesPart = rules.operator === "sum" && common !== undefined && "remove" in common
    && contains(row, wrong) && row.score !== wrong.score;
  if (!removesPart) return { row, change: common };
  const change = wrong.score < 0 ? { score: row.score - wrong.score } : { subtract: wrong.score };
  return { row, change, origin: `without the total of ${visible(wrong.season)}` };
}

/**
 * What becomes of each ticked row, and what the moderator may have overlooked.
 * @param {Rules} rules
 * @param {Score} wrong
 * @param {Score[]} rows
 * @param {Map<Score, Change | undefined>} own The ticked rows, with what was entered for one alone.
 * @param {Change | undefined} common What was entered for all.
 * @returns {{ steps: Step[], warnings: string[] }}
 */
function plan(rules, wrong, rows, own, common) {
  /** @type {Map<Score, number>} */
  const staying = new Map();
  for (const row of rows) {
    const change = own.get(row);
    if (change !== undefined && "score" in change) staying.set(row, change.score);
    // Somebody has doubted a hidden score, so it must not move into a ranking that shows it.
    else if (!own.has(row) && !isHiddenItself(row)) staying.set(row, row.score);
  }

  const steps = [...own].map(([row, change]) => (change ? { row, change } : propose(rules, wrong, row, common, staying)));

  const warnings = steps.flatMap(({ row, change }) => {
    if (change === undefined) return [];
    const place = visible(seasonLabel(row.season));
    const better = betterWithin(rules, row, change, staying);
    return [
      better && `The player has ${scoreText(better.score, row)} in ${visible(better.season)}, which is better than what this leaves in ${place}.`,
      "remove" in change && isHiddenItself(row) && `The removal ends the hiding in ${place}, so the player’s next score there is shown.`,
      "subtract" in change && change.subtract > row.score && `This leaves less than zero in ${place}.`,
    ].filter((it) => typeof it === "string");
  });
  return { steps, warnings };
}

/**
 * @param {Profile} profile
 * @param {Rules} rules
 * @param {Score} wrong
 * @param {Score[]} rows The player's on this board.
 * @param {Score[]} affected Those that are ticked at first.
 */
function correctionForm(profile, rules, wrong, rows, affected) {
  const changedAt = lastStaffChange(profile);
  const sums = rules.operator === "sum";
  const noun = wrong.format === "time" ? "time" : "score";
  const common = scoreField("new-score", sums ? "False points, to be subtracted" : `Correct ${noun}`, wrong, sums);
  const remove = checkField("remove", sums ? "Remove the whole total instead" : "Remove it instead, so that the next score counts");
  const each = checkField("each", `Enter another ${noun} for some rankings`);
  // With the time in its id, the tick does not pass to a question that follows a newer change.
  const checked = sums && changedAt !== undefined
    && checkField(`checked-${changedAt}`, phrase`These points were not subtracted by the change ${elapsed(changedAt)}, or an earlier one`);
  const ticks = rows.filter(isUnsealed).map((it) => tickField(it, affected.includes(it), sums));
  const warningList = element("ul", { id: "overlooked", "aria-live": "polite" });
  const node = element("div", { class: "fields" }, common.node, remove.node,
    element("fieldset", {}, element("legend", {}, "In these rankings of ", isolated(wrong.board)), ...ticks.map((it) => it.node)),
    !sums && rows.length > 1 && each.node, warningList,
    checked && element("div", { id: "not-twice" }, checked.node));

  const ticked = () => ticks.filter((it) => it.input.checked);
  const update = () => {
    common.input.disabled = remove.input.checked;
    for (const tick of ticks) tick.own.node.hidden = !(each.input.checked && tick.input.checked);
    const fields = [common, ...ticks.map((it) => it.own)];
    fields.forEach((it) => it.advise());

    const own = new Map(ticked().map((it) => [it.row, it.own.change()]));
    const { steps, warnings } = plan(rules, wrong, rows, own, remove.input.checked ? { remove: true } : common.change());
    const faulty = fields.find((it) => it.fault() !== "");
    for (const tick of ticks) tick.preview(faulty ? undefined : steps.find((it) => it.row === tick.row));
    setLines(warningList, faulty ? [] : warnings);
    if (checked) checked.input.disabled = remove.input.checked && !steps.some(({ change }) => change && "subtract" in change);
    return { steps, faulty };
  };
  node.addEventListener("input", update);
  update();

  const required = () => {
    const { steps, faulty } = update();
    if (faulty) throw faulty.invalid(faulty.fault());
    if (steps.length === 0) throw new Failure("Tick the rankings that have the false score.");
    if (steps.length > RANKINGS_MAX) throw new Failure(`Tick at most ${RANKINGS_MAX} rankings at a time.`);

    const complete = steps.map(({ row, change }) => {
      if (change !== undefined) return { row, change };
      throw common.invalid(sums ? "Enter the false points." : `Enter the correct ${noun}, or remove the false one.`);
    });
    if (complete.every(({ row, change }) => resultOf(row, change) === row.score)) throw common.invalid("That changes no score.");
    if (checked && !checked.input.checked && !checked.input.disabled) {
      checked.input.focus();
      throw new Failure("Staff has changed this player before. Make sure that nobody has subtracted these points, and tick that.");
    }
    return complete;
  };
  return { node, required, invalid: common.invalid, ticked: () => ticked().map((it) => it.row) };
}

/**
 * A field for a new score, or for points to be subtracted. It counts as empty while it is out of use.
 * @param {string} id
 * @param {string} label
 * @param {Score} row
 */
function scoreField(id, label, row, subtracts = false) {
  const field = textField(id, label);
  const { input, node } = field;
  const advice = element("output", { class: "advice sub", for: id });
  node.append(advice);
  const text = () => (input.disabled || node.hidden ? "" : input.value.trim());
  const value = () => parseScore(withoutGrouping(text(), row), row);

  const fault = () => {
    if (text() === "") return "";
    if (!Number.isSafeInteger(value())) return howToWrite(text(), row);
    if (subtracts) return value() < 0 ? "Write the false points without a minus, which would add them once more." : "";
    return row.format === "time" && value() <= 0 ? "A time must be more than zero. To void it, remove it." : "";
  };
  /** @returns {Change | undefined} */
  const change = () => {
    if (text() === "" || fault() !== "") return undefined;
    return subtracts ? { subtract: value() } : { score: value() };
  };
  /** @param {string} why */
  const invalid = (why) => {
    advice.value = ""; // The error says the same.
    return field.invalid(why);
  };
  return { input, node, change, fault, invalid, advise: () => setText(advice, fault()) };
}

/**
 * A ranking that can be ticked, with its old and its new score.
 * @param {Score} row
 * @param {boolean} isTicked
 * @param {boolean} sums
 */
function tickField(row, isTicked, sums) {
  const values = element("span", { class: "change" });
  const origin = element("span", { class: "origin sub" });
  const name = seasonLabel(row.season);
  const label = phrase`${isolated(name)} ${isHidden(row) && badge("Hidden")} ${values}${origin}`;
  // With the score in its id, an entry passes to a repeated question only if its row is as it was.
  const id = `${encodeURIComponent(row.season)}-${row.score}`;
  // A total moves with each honest point, and that must not undo the moderator's choice of rankings.
  const { input, node } = checkField(`tick-${sums ? encodeURIComponent(row.season) : id}`, label, isTicked);
  const own = scoreField(`own-${id}`, `Only in ${visible(name)}`, row);

  /** @param {Step} [step] */
  const preview = (step) => {
    const result = step?.change && resultOf(row, step.change);
    const after = result === undefined ? (step?.change ? "removed" : "…") : scoreText(result, row);
    setText(values, `${scoreText(row.score, row)} ${input.checked ? `→ ${after}` : "stays"}`);
    setText(origin, step?.origin ?? "");
  };
  return { row, input, own, preview, node: element("div", { "data-tick": row.season }, node, own.node) };
}

/**
 * Takes the commas out of `1,234.5`. Any other comma may be meant as a decimal mark, and is refused.
 * @param {string} text
 * @param {Score} score
 */
function withoutGrouping(text, { format, decimals }) {
  const isGrouped = format === "number" && /^[-−+]?[1-9]\d{0,2}(,\d{3})+(\.\d+)?$/.test(text);
  return isGrouped && (decimals === 0 || text.includes(".")) ? text.replaceAll(",", "") : text;
}
