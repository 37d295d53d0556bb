// Numbers, sizes, times and durations as text.

export const UNKNOWN = "–";

const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
/** @type {[string, number][]} */
const DURATION_UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1000],
  ["ms", 1],
];
const WHOLE = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const THREE_DIGITS = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat("en-US", {
  maximumSignificantDigits: 3,
  notation: "compact",
});

/** @typedef {Int64Text | number | null | undefined} OptionalNumber */

/**
 * All digits, in groups: `1,234,567`.
 * @param {OptionalNumber} value
 */
export function count(value) {
  if (value === null || value === undefined) return UNKNOWN;
  return WHOLE.format(typeof value === "string" ? BigInt(value) : value);
}

/**
 * Three digits: `1.23M`.
 * @param {OptionalNumber} value
 */
export function compact(value) {
  return value === null || value === undefined ? UNKNOWN : COMPACT.format(Number(value));
}

/**
 * `1 topic`, `2 topics`.
 * @param {Int64Text | number} value
 * @param {string} noun
 */
export function plural(value, noun) {
  return `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;
}

/** @param {OptionalNumber} value */
export function bytes(value) {
  if (value === null || value === undefined) return UNKNOWN;
  let [size, unit] = [Number(value), 0];
  for (; size >= 1024 && unit < BYTE_UNITS.length - 1; unit++) size /= 1024;
  return `${(unit === 0 || size >= 1000 ? WHOLE : THREE_DIGITS).format(size)} ${BYTE_UNITS[unit]}`;
}

/** @param {OptionalNumber} value */
export function bytesPerSecond(value) {
  return value === null || value === undefined ? UNKNOWN : `${bytes(value)}/s`;
}

/** @param {OptionalNumber} value */
export function perSecond(value) {
  return value === null || value === undefined ? UNKNOWN : `${compact(value)}/s`;
}

/** @param {number} ms */
export function latency(ms) {
  if (ms >= 1000) return `${THREE_DIGITS.format(ms / 1000)} s`;
  return ms > 0 && ms < 1
    ? `${THREE_DIGITS.format(ms * 1000)} µs`
    : `${THREE_DIGITS.format(ms)} ms`;
}

/** @param {number} ratio */
export function percent(ratio) {
  return `${Math.round(ratio * 1000) / 10}%`;
}

/**
 * In the two largest units: `7 d`, `1 h 30 min`.
 * @param {number} ms
 */
export function duration(ms) {
  const largest = DURATION_UNITS.findIndex(([, unitMs]) => ms >= unitMs);
  if (largest < 0) return "0 ms";
  let restMs = ms;
  const parts = DURATION_UNITS.slice(largest, largest + 2).map(([unit, unitMs]) => {
    const whole = Math.floor(restMs / unitMs);
    restMs %= unitMs;
    return whole > 0 && `${count(whole)} ${unit}`;
  });
  return parts.filter(Boolean).join(" ");
}

/**
 * Local time: `2025-03-01 14:05:09.120`. A timestamp that is no such date stays a number.
 * @param {number | null} ms
 */
export function dateTime(ms) {
  if (ms === null) return UNKNOWN;
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  const year = local.getUTCFullYear();
  return year >= 0 && year <= 9999
    ? local.toISOString().slice(0, 23).replace("T", " ")
    : String(ms);
}

/**
 * Local time of day: `14:05:09`.
 * @param {number} ms
 */
export function clockTime(ms) {
  return dateTime(ms).slice(11, 19);
}

/**
 * The value for an input of the type `datetime-local`.
 * @param {number} ms
 */
export function dateTimeInput(ms) {
  return dateTime(ms).slice(0, 19).replace(" ", "T");
}

/**
 * Ascending numbers as ranges: `0–3, 7`.
 * @param {number[]} numbers
 */
export function ranges(numbers) {
  /** @type {[number, number][]} */
  const runs = [];
  for (const number of numbers.toSorted((a, b) => a - b)) {
    const last = runs.at(-1);
    if (last?.[1] === number - 1) last[1] = number;
    else runs.push([number, number]);
  }
  return runs.map(([first, last]) => (first === last ? first : `${first}–${last}`)).join(", ");
}

/**
 * A message of the node as a sentence. One that begins with the name of a setting keeps its case.
 * @param {string} message
 */
export function sentence(message) {
  const text = message.trim().replace(/^[a-z](?=[a-z']* )/, (first) => first.toUpperCase());
  return /[.!?]$/.test(text) ? text : `${text}.`;
}
