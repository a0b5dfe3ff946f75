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
const BATCH_BYTES_MAX = 256 << 10;
/** A batch has waited in vain when more than this share of its size comes while it is under way. */
const LATE_FRACTION = 1 / 8;
/** Most batches that leave at once after one that has waited in vain. */
const SKIPPED_WAITS_MAX = 256;

/** What a leader has in hand. */
export interface LeaderLoad {
  /** The batch that is not proposed yet. */
  readonly commands: number;
  readonly bytes: number;
  /** Commands that are proposed and not answered. */
  readonly inFlight: number;
  /** Some of those wait for the disk of this node. */
  readonly isSyncing: boolean;
}

export class ProposalBatcher {
  /** Until when the present batch waits at most, monotonic ms; Infinity while none does, or while it waits for the disk. */
  waitUntil = Number.POSITIVE_INFINITY;
  /** When earlier commands last came nearer to their end, monotonic ms; Infinity until they are seen to be on the disk. */
  #lastProgressAt = Number.POSITIVE_INFINITY;
  /** When the last batch left, monotonic ms, and how long after that the last answer came. */
  #proposedAt = 0;
  #lastLatency_ms = 0;
  /** Most commands that were here at once, since they last failed to come in time. */
  #targetSize = 0;
  #hasWaited = false;
  /** Commands of the batch that has waited until it was full, until it is answered; else 0. */
  #filledSize = 0;
  /** Batches that leave at once after the last wait in vain, and how many of them are left. */
  #skipCount = 0;
  #skipsLeft = 0;

  /** True when the batch should wait for more commands. */
  shouldWait({ commands, bytes, inFlight, isSyncing }: LeaderLoad, now: number): boolean {
    this.#targetSize = Math.max(this.#targetSize, commands + inFlight);
    if (this.#filledSize > 0 && commands > this.#filledSize * LATE_FRACTION) this.#onWastedWait();
    if (commands >= this.#targetSize) {
      if (this.#hasWaited) this.#filledSize = commands;
      return false;
    }
    if (bytes >= BATCH_BYTES_MAX) return false;
    this.#lastProgressAt = isSyncing ? Number.POSITIVE_INFINITY : Math.min(this.#lastProgressAt, now);
    this.waitUntil = this.#lastProgressAt + Math.min(WAIT_MS_MIN + this.#lastLatency_ms, WAIT_MS_MAX);
    if (now >= this.waitUntil) {
      if (this.#hasWaited) this.#onWastedWait();
      this.#targetSize = commands + inFlight;
      return false;
    }
    this.#hasWaited = this.#skipsLeft === 0;
    this.#skipsLeft = Math.max(0, this.#skipsLeft - 1);
    return this.#hasWaited;
  }

  /** The batch is proposed. */
  onProposed(now: number): void {
    this.#hasWaited = false;
    this.#proposedAt = now;
    this.#lastProgressAt = Number.POSITIVE_INFINITY;
    this.waitUntil = Number.POSITIVE_INFINITY;
  }

  /** A command has been answered. */
  onResponse(now: number): void {
    this.#lastProgressAt = now;
    this.#lastLatency_ms = now - this.#proposedAt;
    if (this.#filledSize > 0) this.#skipCount >>= 1;
    this.#filledSize = 0;
  }

  #onWastedWait(): void {
    this.#filledSize = 0;
    this.#skipCount = Math.min(2 * this.#skipCount + 1, SKIPPED_WAITS_MAX);
    this.#skipsLeft = this.#skipCount;
  }
}
