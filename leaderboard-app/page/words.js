// Words and numbers, and small changes to the page that cost nothing when nothing changed.

/** @type {(id: string) => any} */
export const $ = (id) => document.getElementById(id);
export const fromTemplate = (id) => $(id).content.firstElementChild.cloneNode(true);
export const calm = matchMedia("(prefers-reduced-motion: reduce)");

// A node that accepts player tokens serves this as false: players then write their own metadata.
const TRUSTS_METADATA = true;
const NAME_LENGTH_MAX = 64;
const plain = new Intl.NumberFormat("en");

export const number = (n) => (Number.isFinite(n) ? plain.format(n) : "–");
export const plural = (n, one, many) => `${number(n)} ${n === 1 ? one : many}`;
export const node = (id) => `n${id}`;
/** Whether an id of a node was given: an unknown leader is null, empty or 0. */
export const known = (id) => id !== null && id !== undefined && id !== "" && String(id) !== "0";

/** A score by the rules of its board: `1,234.5`, `1:11.255`. */
export function scoreText(n, { format, decimals = 0 }) {
  if (!Number.isInteger(n)) return "–";
  // By its digits: a division would round.
  const digits = String(Math.abs(n)).padStart(decimals + 1, "0");
  const point = digits.length - decimals;
  const whole = Number(digits.slice(0, point));
  const fraction = decimals > 0 ? `.${digits.slice(point)}` : "";
  return `${n < 0 ? "-" : ""}${format === "time" ? clock(whole) : number(whole)}${fraction}`;
}

function clock(seconds) {
  const two = (n) => String(n % 60).padStart(2, "0");
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes}:${two(seconds)}`;
  return `${Math.floor(minutes / 60)}:${two(minutes)}:${two(seconds)}`;
}

/** Whether a text may be a score as the board shows it, or as the board stores it. 0 is both. */
const hasTwoReadings = (text, decimals) => decimals > 0 && /^[-−+]?0*[1-9]\d*$/.test(text);
const folded = (text) => text.normalize("NFKC").trim();

/** The score that somebody has typed; `NaN` if it is none, has too many decimals, or two readings. */
export function parseScore(text, { format, decimals = 0 }) {
  const [, sign, whole, fraction = ""] =
    /^([-−+]?)(\d+(?::[0-5]\d){0,2})(?:\.(\d+))?$/.exec(folded(text)) ?? [];
  if (hasTwoReadings(folded(text), decimals)) return NaN;
  if (whole === undefined || /[1-9]/.test(fraction.slice(decimals))) return NaN;
  if (format !== "time" && whole.includes(":")) return NaN;
  const units = whole.split(":").reduce((sum, part) => sum * 60 + Number(part), 0);
  const size = Number(units + fraction.slice(0, decimals).padEnd(decimals, "0"));
  return sign === "" || sign === "+" ? size : -size;
}

/** The advice for a text that `parseScore` has refused. */
export function howToWrite(text, { format, decimals = 0 }) {
  const digits = folded(text);
  const readings = [decimals, 0].map((it) => parseScore(`${digits}.0`, { format, decimals: it }));
  if (hasTwoReadings(digits, decimals) && readings.every(Number.isSafeInteger)) {
    const [shown, stored] = readings.map((it) => scoreText(it, { format, decimals }).replaceAll(",", ""));
    return `Write ${shown} or ${stored}: on this board, ${digits} could mean either.`;
  }
  const most = scoreText(Number.MAX_SAFE_INTEGER, { decimals });
  if (format !== "time" && decimals === 0) return `Write a whole number from −${most} to ${most}.`;
  const example = scoreText(Math.trunc(71.255 * 10 ** decimals + 0.01), { format, decimals });
  const limit = decimals === 0 ? "no decimals" : `at most ${plural(decimals, "decimal", "decimals")}`;
  return `Write a ${format === "time" ? "time" : "number"} like ${example}, with ${limit}.`;
}

export const signed = (n, rules) => `${n < 0 ? "" : "+"}${scoreText(n, rules)}`;

/** A score in a sentence. Where less is better, it is strokes or moves rather than points. */
export function points(n, rules) {
  const text = scoreText(n, rules);
  if (rules.format === "time" || rules.order === "asc") return text;
  return `${text} ${text === "1" ? "point" : "points"}`;
}

export function duration(ms) {
  const s = Math.max(0, Math.round(ms / 1000));
  if (s < 120) return `${s} s`;
  if (s < 7200) return `${Math.round(s / 60)} min`;
  return s < 172_800 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86_400)} days`;
}

/** A name as it is sent: one spelling of each accent, no stray spaces around it. */
export const typed = (input) => input.value.normalize("NFC").trim();

/** A name as it can be seen: one that draws nothing at all is spelled as its code points. */
export function visible(name) {
  if (/[\p{L}\p{N}\p{P}\p{S}]/u.test(name)) return name;
  const hex = (c) => c.codePointAt(0).toString(16).toUpperCase().padStart(4, "0");
  return [...name].map((c) => `U+${hex(c)}`).join(" ");
}

/** The label of a row: its display name, else `metadata.name` if that is a trusted text, else the player. */
export function nameOf({ player, display_name: name, metadata }) {
  if (player === null) return "(erased)";
  if (typeof name === "string") return visible(name);
  const given = TRUSTS_METADATA && typeof metadata?.name === "string" ? metadata.name : "";
  const line = given.replace(/[\p{Cc}\p{Zl}\p{Zp}]/gu, " ").trim();
  return visible([...line].slice(0, NAME_LENGTH_MAX).join("") || player);
}

export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Sets data attributes; `undefined` and `null` remove one. */
export function setData(element, data) {
  for (const [name, value] of Object.entries(data)) {
    if (value === undefined || value === null) delete element.dataset[name];
    else if (element.dataset[name] !== String(value)) element.dataset[name] = value;
  }
}

/** Makes a list hold exactly these lines. */
export function setLines(list, lines) {
  while (list.children.length > lines.length) list.lastElementChild.remove();
  lines.forEach((line, at) => {
    if (list.children[at] === undefined) list.append(document.createElement("li"));
    setText(list.children[at], line);
  });
}
