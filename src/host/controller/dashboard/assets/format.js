// Numbers, sizes and times as text. Times are Unix seconds, shown in the browser's time zone.

export const NONE = "–";

const GROUPED = new Intl.NumberFormat("en-US");
const MONTH_DAY = new Intl.DateTimeFormat("en-US", { month: "short", day: "numeric" });

/** @param {number} value */
const twoDigits = (value) => String(value).padStart(2, "0");

/** @param {number} value */
export function count(value) {
  return GROUPED.format(Math.round(value));
}

/**
 * @param {number} value
 * @param {string} noun
 */
export function plural(value, noun) {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/**
 * @param {number} part
 * @param {number} whole
 */
export function percent(part, whole) {
  return whole > 0 ? `${Math.round((100 * part) / whole)}%` : NONE;
}

/** @param {number} mib */
export function memory(mib) {
  const units = ["MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(mib, 1)) / 10), units.length - 1);
  const value = mib / 1024 ** power;
  return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${units[power]}`;
}

/**
 * Slurm's format: `[days-][hours:]minutes:seconds`.
 * @param {number} seconds
 */
export function duration(seconds) {
  const total = Math.max(0, Math.floor(seconds));
  const [days, hours] = [Math.floor(total / 86_400), Math.floor(total / 3600) % 24];
  const [minutes, rest] = [Math.floor(total / 60) % 60, twoDigits(total % 60)];
  if (days > 0) return `${days}-${twoDigits(hours)}:${twoDigits(minutes)}:${rest}`;
  return hours > 0 ? `${hours}:${twoDigits(minutes)}:${rest}` : `${minutes}:${rest}`;
}

/** @param {number} time */
export function day(time) {
  return MONTH_DAY.format(time * 1000);
}

/** @param {number} time */
export function clock(time) {
  const date = new Date(time * 1000);
  return `${twoDigits(date.getHours())}:${twoDigits(date.getMinutes())}`;
}

/** @param {number | null | undefined} time */
export function timestamp(time) {
  if (!time) return NONE;
  const date = new Date(time * 1000);
  const year = date.getFullYear() === new Date().getFullYear() ? "" : ` ${date.getFullYear()}`;
  return `${day(time)}${year}, ${clock(time)}:${twoDigits(date.getSeconds())}`;
}

/** The controller represents a byte that is not valid UTF-8 as this code point plus its value. */
const RAW_BYTES = 0x10ff00;

/**
 * Replaces control characters, bidirectional overrides and invalid bytes with escapes.
 * @param {string} text
 */
export function visible(text) {
  return text.replace(/[\p{Cc}\u202a-\u202e\u2066-\u2069\u{10ff80}-\u{10ffff}]/gu, (character) => {
    const code = character.codePointAt(0) ?? 0;
    if (code > RAW_BYTES) return `\\x${(code - RAW_BYTES).toString(16)}`;
    const escape = `\\u${code.toString(16).padStart(4, "0")}`;
    return { "\n": "\\n", "\r": "\\r", "\t": "\\t" }[character] ?? escape;
  });
}
