// The end of a growing file as plain text, without the control sequences meant for a terminal.

/** The most characters that are kept. */
export const TAIL_MAX = 256 * 1024;

/** ECMA-48's control sequences, commands and other escapes, also if they are incomplete. */
// eslint-disable-next-line no-control-regex -- they begin with ESC
const ESCAPES = /\x1b(?:\[[0-?]*[ -/]*[@-~]?|\][^\x07\x1b]*|[ -/]*[0-~]?)/g;
const CONTROLS = /[^\P{Cc}\t\r]/gu;

/**
 * A progress bar redraws its line after a carriage return, so only the last version counts.
 * @param {string} line
 */
function plain(line) {
  const versions = line.replace(ESCAPES, "").replace(CONTROLS, "").split("\r");
  return versions.filter(Boolean).at(-1) ?? "";
}

export class Tail {
  #decoder = new TextDecoder();
  #lines = "";
  /** The unfinished last line, as it is in the file: it may end within an escape sequence. */
  #rest = "";

  /** @param {boolean} isPartial whether the beginning of the file is missing */
  constructor(isPartial = false) {
    this.isPartial = isPartial;
  }

  /** @param {Uint8Array} bytes */
  append(bytes) {
    const lines = (this.#rest + this.#decoder.decode(bytes, { stream: true })).split("\n");
    this.#rest = this.#bounded(lines.pop() ?? "");
    this.#lines = this.#bounded(this.#lines + lines.map((line) => `${plain(line)}\n`).join(""));
  }

  /** The finished lines and the last one. The first only grows, which preserves a selection. */
  text() {
    return [this.#lines, plain(this.#rest)];
  }

  /**
   * Drops half at once, so that the text seldom moves under a reader who has scrolled up.
   * @param {string} text
   */
  #bounded(text) {
    if (text.length <= TAIL_MAX) return text;
    this.isPartial = true;
    return text.slice(-TAIL_MAX / 2).replace(/^[^\n]*\n(?!$)/, "");
  }
}
