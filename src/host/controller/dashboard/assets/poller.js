// Repeats a load, sooner when something has changed, and less often the longer it takes.

const PAUSE_MIN_MS = 1000;
/** The pause after a load, as a multiple of its duration. Bounds a tab's share of the controller. */
const PAUSE_FACTOR = 4;
const PAUSE_MAX_MS = 15_000;

export class Poller {
  #load;
  #interval;
  #timer = 0;
  /** Identifies the latest load; the results of earlier ones are discarded. */
  #serial = 0;
  #isActive = false;
  #isLoading = false;
  #hasChanged = false;
  #finished = 0;
  #pause = PAUSE_MIN_MS;

  /**
   * @param {(isCurrent: () => boolean) => Promise<void>} load
   * @param {() => number} interval milliseconds between loads if nothing changes
   */
  constructor(load, interval) {
    this.#load = load;
    this.#interval = interval;
  }

  /**
   * Discards the load in progress and begins another.
   * @param {{repeat: boolean, delay?: number}} options
   */
  start({ repeat, delay = 0 }) {
    this.stop();
    this.#isActive = repeat;
    this.#isLoading = true;
    this.#timer = setTimeout(() => this.#run(), delay);
  }

  stop() {
    clearTimeout(this.#timer);
    this.#serial += 1;
    this.#isActive = false;
  }

  /** Reports that a load would give a different result. */
  changed() {
    if (this.#hasChanged) return;
    this.#hasChanged = true;
    if (!this.#isLoading) this.#schedule();
  }

  async #run() {
    const [serial, began] = [this.#serial, performance.now()];
    const isCurrent = () => serial === this.#serial;
    this.#isLoading = true;
    this.#hasChanged = false;
    try {
      await this.#load(isCurrent);
    } finally {
      if (isCurrent()) {
        this.#isLoading = false;
        this.#finished = performance.now();
        const pause = PAUSE_FACTOR * (this.#finished - began);
        this.#pause = Math.min(Math.max(pause, PAUSE_MIN_MS), PAUSE_MAX_MS);
        this.#schedule();
      }
    }
  }

  #schedule() {
    if (!this.#isActive) return;
    const pause = this.#hasChanged ? this.#pause : Math.max(this.#pause, this.#interval());
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#run(), this.#finished + pause - performance.now());
  }
}
