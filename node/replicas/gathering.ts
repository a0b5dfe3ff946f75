/**
 * How a leader gathers commands. Clients that are answered together may ask again together, a moment later. Two batches of them that take turns cost leader,
 * followers and disks nearly twice what one batch of all costs, and each waits for the sync of the other. So a batch waits until it has as many commands as
 * there were here at once: while the disk is busy with earlier ones anyway, and for a moment after that and after their answers.
 *
 * Commands that come by themselves, whatever was answered, only lose by that. It shows in two ways: the batch is not full in time, or others come while it is
 * under way. Then further batches leave at once, twice as many each time.
 */

/** How long a batch waits after the last sync or answer, ms: the least, and as long as the last batch took, which is what waiting can save. */
const WAIT_MS_MIN = 1;
const WAIT_MS_MAX = 4;
/** Of so many bytes a sync is the smaller part, and nothing more is gained. */
const BYTES_MAX = 256 << 10;
/** A batch has waited in vain when more than this share of its size comes while it is under way. */
const LATE_SHARE = 1 / 8;
/** Most batches that leave at once after one that has waited in vain. */
const AT_ONCE_MAX = 256;

/** What a leader has in hand. */
export interface InHand {
  /** The batch that is not proposed yet. */
  readonly commands: number;
  readonly bytes: number;
  /** Commands that are proposed and not answered. */
  readonly earlier: number;
  /** Some of those wait for the disk of this node. */
  readonly isSaving: boolean;
}

export class Gathering {
  /** Until when the present batch waits at most, monotonic ms; Infinity while none does, or while it waits for the disk. */
  until = Number.POSITIVE_INFINITY;
  /** When earlier commands last came nearer to their end, monotonic ms; Infinity until they are seen to be on the disk. */
  #movedAt = Number.POSITIVE_INFINITY;
  /** When the last batch left, monotonic ms, and how long after that the last answer came. */
  #leftAt = 0;
  #took_ms = 0;
  /** Most commands that were here at once, since they last failed to come in time. */
  #expected = 0;
  #hasWaited = false;
  /** Commands of the batch that has waited until it was full, until it is answered; else 0. */
  #gathered = 0;
  /** Batches that leave at once after the last wait in vain, and how many of them are left. */
  #atOnce = 0;
  #left = 0;

  /** True when the batch should wait for more commands. */
  waits({ commands, bytes, earlier, isSaving }: InHand, now: number): boolean {
    this.#expected = Math.max(this.#expected, commands + earlier);
    if (this.#gathered > 0 && commands > this.#gathered * LATE_SHARE) this.#wasInVain();
    if (commands >= this.#expected) {
      if (this.#hasWaited) this.#gathered = commands;
      return false;
    }
    if (bytes >= BYTES_MAX) return false;
    this.#movedAt = isSaving ? Number.POSITIVE_INFINITY : Math.min(this.#movedAt, now);
    this.until = this.#movedAt + Math.min(WAIT_MS_MIN + this.#took_ms, WAIT_MS_MAX);
    if (now >= this.until) {
      if (this.#hasWaited) this.#wasInVain();
      this.#expected = commands + earlier;
      return false;
    }
    this.#hasWaited = this.#left === 0;
    this.#left = Math.max(0, this.#left - 1);
    return this.#hasWaited;
  }

  /** The batch is proposed. */
  leaves(now: number): void {
    this.#hasWaited = false;
    this.#leftAt = now;
    this.#movedAt = Number.POSITIVE_INFINITY;
    this.until = Number.POSITIVE_INFINITY;
  }

  /** A command has been answered. */
  answered(now: number): void {
    this.#movedAt = now;
    this.#took_ms = now - this.#leftAt;
    if (this.#gathered > 0) this.#atOnce >>= 1;
    this.#gathered = 0;
  }

  #wasInVain(): void {
    this.#gathered = 0;
    this.#atOnce = Math.min(2 * this.#atOnce + 1, AT_ONCE_MAX);
    this.#left = this.#atOnce;
  }
}
