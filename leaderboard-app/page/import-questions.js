// The service's questions about a file, in an organiser's words. The service names each answer as a
// parameter, such as `scale=1000`: here it becomes a button.

import { element } from "./dom.js";
import { scoreText } from "./words.js";

/** @typedef {Record<string, string>} Options The parameters that say how to read a file. */
/** @typedef {{ options: Options, words: string, example?: string }} Answer */

/**
 * @typedef {object} Asking
 * @property {{ format: string, decimals: number }} rules
 * @property {ArrayBuffer} bytes The file.
 * @property {(options: Options) => void} answer
 */

const QUOTED = String.raw`"(?:[^"\\]|\\.)*"`;
const PARAMETER = String.raw`(?:scale|header_lines|\w+_column)=[\d+]+|decimal_mark=[.,]|times=[hmsf:]+`
  + String.raw`|(?:separator|round|gaps|totals|format|encoding)=[\w-]+|(?:list|\w+_column)=${QUOTED}`;
/** A text from the file, in which nothing is a parameter; or parameters that belong together. */
const TOKEN = new RegExp(`${QUOTED}|\\b((?:${PARAMETER})(?: (?:${PARAMETER}))*)`, "g");
/** The start of the advice that the buttons replace. */
const ADVICE = new RegExp(`${QUOTED}|([:;,.] (?:use|choose|name the|say which|add|if it is a heading|to read plain|To tell them)\\b)`, "g");
/** Advice whose parameters only show the syntax. As a button, they would pass for the service's guess. */
const SYNTAX = /: choose (?:them by name or number, as in .*|others by name or number)$/m;
const EXAMPLE_CHARACTERS = 40;

/** @type {Record<string, string>} */
const ANSWERS = {
  "decimal_mark=,": "The comma is before decimals, as in 1.234,5",
  "decimal_mark=.": "The point is before decimals, as in 1,234.5",
  "round=true": "Round the scores",
  "gaps=add": "They are gaps: add them to the winner’s result",
  "gaps=keep": "They are results of their own",
  "totals=skip": "They are totals: leave them out",
  "totals=keep": "They are players",
  "times=h:m:s": "Hours, minutes and seconds; a bare number is seconds",
  "times=h:m": "Hours and minutes",
  "times=m:s": "Minutes and seconds",
  "times=m:s:f": "Minutes, seconds and hundredths",
  "format=redis": "The lines are ids and scores by turns",
};

/** @type {Record<string, string>} */
const SEPARATORS = {
  comma: "commas", semicolon: "semicolons", tab: "tabs", bar: "vertical bars",
  colon: "a colon", equals: "an equals sign", dash: "a dash", space: "a space",
};

/** @type {Record<string, string>} */
const ENCODINGS = {
  "windows-1252": "Western European", "windows-1250": "Central European", "windows-1251": "Cyrillic",
  "windows-1254": "Turkish", "windows-1253": "Greek", "windows-1257": "Baltic", "windows-1255": "Hebrew",
  "windows-1256": "Arabic", "windows-1258": "Vietnamese", "windows-874": "Thai", "shift_jis": "Japanese",
  "gb18030": "Simplified Chinese", "big5": "Traditional Chinese", "euc-kr": "Korean",
  "macintosh": "Western European, from an old Mac",
};
const UTF_16 = { "utf-16le": "Unicode, from Windows", "utf-16be": "Unicode, from other systems" };

/**
 * Each question or notice in a text of the service, with its answers.
 * @param {string} text
 * @param {Asking} asking
 */
export function drawQuestions(text, asking) {
  // An indented line is an answer to the line above.
  const questions = text.replace(/^Nothing was added: /, "").replace(SYNTAX, ". Enter their columns below")
    .split(/\n(?! )/).filter(Boolean);
  return questions.map((question) => {
    const { words, answers } = parse(question, asking);
    const buttons = answers.map(({ options, words: label, example }) => {
      const option = Object.entries(options).map((it) => it.join("=")).join(" ");
      const made = element("button", { type: "button", "data-option": option }, label, example && element("small", { dir: "auto" }, example));
      made.addEventListener("click", () => asking.answer(options));
      return made;
    });
    return element("div", { class: "question" }, element("p", {}, words), ...buttons);
  });
}

/**
 * @param {string} question
 * @param {Asking} asking
 * @returns {{ words: string, answers: Answer[] }}
 */
function parse(question, asking) {
  const lines = question.split("\n");
  const answers = lines.flatMap((line) => [...line.matchAll(TOKEN)].filter((it) => it[1]).map((it) => {
    const options = optionsOf(it[1]);
    const words = Object.entries(options).map(([name, value]) => answerWords(name, value, lines[0], asking)).join(". ");
    return { options, words, example: exampleOf(line.slice(it.index + it[0].length)) };
  }));
  const encoding = answers.find((it) => it.options.encoding)?.options.encoding;
  if (encoding) {
    const words = "The file does not say how its letters are stored. Which of these looks right?";
    return { words, answers: encodings(encoding.startsWith("utf-16") ? UTF_16 : ENCODINGS, asking.bytes) };
  }
  const advice = answers.length > 0 ? [...lines[0].matchAll(ADVICE)].find((it) => it[1])?.index : undefined;
  const said = lines[0].slice(0, advice).replace(/^Also, /, "").replace(/^line \d+: (?=several|the rows could|no columns)/, "");
  // Before a comma stands the condition of the answer.
  const end = advice !== undefined && lines[0][advice] === "," ? ":" : ".";
  return { words: `${said[0].toUpperCase()}${said.slice(1).replace(/[.:]$/, "")}${end}`, answers };
}

/** @param {string} text Parameters. */
function optionsOf(text) {
  const pairs = text.matchAll(new RegExp(String.raw`(\w+)=(${QUOTED}|\S+)`, "g"));
  return Object.fromEntries([...pairs].map(([, name, value]) => [name, value.startsWith('"') ? unquote(value) : value]));
}

/** @param {string} text A string as Rust quotes it. */
function unquote(text) {
  /** @type {Record<string, string>} */
  const escapes = { n: "\n", r: "\r", t: "\t", 0: "\0" };
  return text.slice(1, -1).replace(/\\(?:u\{(\w+)\}|(.))/g, (_, code, sign) => (
    code ? String.fromCodePoint(Number.parseInt(code, 16)) : escapes[sign] ?? sign));
}

/** @param {string} rest What follows an answer in its line, such as ` gives 2 players in 2 rows (column 1: "jo")`. */
function exampleOf(rest) {
  const [, gives, cells] = /^(?: gives ([^(]*))? ?\((?:column [\d+]+:?|for the player) ?((?:"(?:[^"\\]|\\.)*"(?:, )?)*)\)/.exec(rest) ?? [];
  return [cells, gives?.trim()].filter(Boolean).join(" · ");
}

/**
 * @param {string} name
 * @param {string} value
 * @param {string} question
 * @param {Asking} asking
 */
function answerWords(name, value, question, { rules }) {
  const columns = /^[\d+]+$/.test(value) ? `column ${value.replaceAll("+", " and ")}` : `“${value.replaceAll("+", "” and “")}”`;
  switch (name) {
    case "player_column": return `The player is in ${columns}`;
    case "score_column": return `The score is in ${columns}`;
    case "list": return `The rows are in “${value}”`;
    case "separator": return `The lines are split by ${SEPARATORS[value] ?? value}`;
    case "header_lines": return `The players begin in line ${Number(value) + 1}`;
    case "scale": return scaleWords(Number(value), question, rules);
    default: return ANSWERS[`${name}=${value}`] ?? `${name}: ${value}`;
  }
}

/**
 * @param {number} scale
 * @param {string} question
 * @param {Asking["rules"]} rules
 */
function scaleWords(scale, question, rules) {
  if (rules.decimals === 0) return "Leave out the rows with fractions";
  const digits = /"(-?\d{1,9})"/.exec(question)?.[1] ?? "69";
  return `${digits} means ${scoreText(Number(digits) * scale, rules)}`;
}

/**
 * The encodings in which the file can be read, each with a line that shows the difference. Of those that
 * give the same text, only the first is offered.
 * @param {Record<string, string>} names
 * @param {ArrayBuffer} bytes
 * @returns {Answer[]}
 */
function encodings(names, bytes) {
  const readings = Object.entries(names)
    .map(([encoding, words]) => ({ encoding, words, text: new TextDecoder(encoding).decode(bytes) }))
    .filter(({ text }, at, all) => !text.includes("\ufffd") && all.findIndex((it) => it.text === text) === at);
  return readings.map(({ encoding, words, text }, index) => {
    // An earlier choice may read the first foreign letters in the same way.
    const places = readings.slice(0, index).map((it) => firstDifference(text, it.text));
    const at = Math.max(0, text.search(/\P{ASCII}/u), ...places);
    const from = Math.max(text.lastIndexOf("\n", at) + 1, at - EXAMPLE_CHARACTERS / 2);
    return { options: { encoding }, words, example: text.slice(from, from + EXAMPLE_CHARACTERS).split(/[\r\n]/)[0] };
  });
}

/**
 * @param {string} text
 * @param {string} other
 */
function firstDifference(text, other) {
  let at = 0;
  while (at < text.length && text[at] === other[at]) at += 1;
  return at;
}

/**
 * A form for what no question offers.
 * @param {Options} options Those so far.
 * @param {(options: Options) => void} chosen
 */
export function otherReading(options, chosen) {
  /**
   * @param {string} name
   * @param {string} label
   */
  const field = (name, label, more = {}) => element("label", {}, label, element("input", { name, value: options[name], autocomplete: "off", ...more }));
  const separators = [["", "found by itself"], ...Object.entries(SEPARATORS)].map(([value, words]) => (
    element("option", { value, selected: value === options.separator }, words)));
  const form = element("form", {},
    field("player_column", "Column of the player: its heading or number"),
    field("score_column", "Column of the score"),
    field("header_lines", "Lines above the first player", { type: "number", min: 0 }),
    element("label", {}, "Between the columns", element("select", { name: "separator" }, ...separators)),
    element("button", { type: "submit" }, "Read it again"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const typed = [...new FormData(form)].map(([name, value]) => [name, String(value).trim()]);
    const all = Object.entries({ ...options, ...Object.fromEntries(typed) });
    chosen(Object.fromEntries(all.filter(([, value]) => value !== "")));
  });
  return element("details", { id: "import-other" }, element("summary", {}, "Read the file in another way"), form);
}
