/**
 * Decides how long a leader waits to fill a batch of commands. Clients that get their responses together tend to send
 * their next commands together. Two alternating batches cost the leader, followers and disks nearly twice as much as
 * one, and each waits for the other's sync. A batch therefore waits until it has as many commands as were recently in
 * flight concurrently: while the disk is busy anyway, and briefly after the last sync or response.
 *
 * Waiting only adds latency if commands arrive independently of responses. This shows as a batch that does not fill in
 * time, or as more commands arriving while it is in flight. The next batches are then proposed immediately, and their
 * number doubles with each wasted wait.
 */

/** After the last sync or response, a batch waits `WAIT_MS_MIN` plus the previous latency, up to `WAIT_MS_MAX`. */
const WAIT_MS_MIN = 1;
const WAIT_MS_MAX = 4;
/** A batch of this size does not wait, because the sync is then the smaller part of its cost. */
const BATCH_BYTES_MAX = 256 << 10;
/** On a fast disk, a few concurrent commands gain less from sharing a sync than random arrivals lose by waiting. */
const FAST_DISK_COMMANDS_MIN = 6;
/** Waiting to fill a batch was wasted if late commands exceed this fraction of its size while it is in flight. */
const LATE_COMMANDS_FRACTION = 1 / 8;
/** Maximum number of batches that are proposed without waiting after a wasted wait. */
const SKIPPED_WAITS_MAX = 256;
/** How long a lone command waits for the fetch of the worker that it has woken. A round trip in a region is shorter. */
const EXPECTED_COMMAND_MS = 3;

export interface LeaderLoad {
  readonly commands: number;
  readonly bytes: number;
  /** The number of commands that were proposed and have no response yet. */
  readonly inFlight: number;
  /** True if some in-flight commands are waiting for this node's disk. */
  readonly isSyncing: boolean;
  readonly isDiskFast?: boolean;
}

export class ProposalBatcher {
  /** When the current batch stops waiting, in monotonic ms. Infinity if no batch waits, or if it waits for the disk. */
  waitUntil = Number.POSITIVE_INFINITY;
  /** When in-flight commands last made progress, in monotonic ms. Infinity until they are known to be on disk. */
  #lastProgressAt = Number.POSITIVE_INFINITY;
  #proposedAt = 0;
  #lastLatency_ms = 0;
  /** The batch size to wait for: the peak number of concurrent commands since a wait last timed out. */
  #targetSize = 0;
  #hasWaited = false;
  /** The size of the in-flight batch if it filled up by waiting, otherwise 0. */
  #filledBatchSize = 0;
  /** The number of batches that skip waiting after a wasted wait. */
  #skipsPerWastedWait = 0;
  #skipsLeft = 0;
  #expectedUntil = 0;

  /** Makes a batch of one command wait briefly for a second one. */
  expectCommand(now: number): void {
    this.#expectedUntil = now + EXPECTED_COMMAND_MS;
  }

  shouldWait({ commands, bytes, inFlight, isSyncing, isDiskFast }: LeaderLoad, now: number): boolean {
    if (commands === 1 && now < this.#expectedUntil) {
      this.waitUntil = this.#expectedUntil;
      return true;
    }
    // The pair says nothing about concurrency, and must not make the next lone command wait.
    if (commands === 2 && this.#expectedUntil > 0) return false;
    this.#targetSize = Math.max(this.#targetSize, commands + inFlight);
    if (this.#filledBatchSize > 0 && commands > this.#filledBatchSize * LATE_COMMANDS_FRACTION) this.#onWastedWait();
    if (commands >= this.#targetSize) {
      if (this.#hasWaited) this.#filledBatchSize = commands;
      return false;
    }
    if (bytes >= BATCH_BYTES_MAX || (isDiskFast && this.#targetSize < FAST_DISK_COMMANDS_MIN)) return false;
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

  onProposed(now: number): void {
    this.#hasWaited = false;
    this.#expectedUntil = 0;
    this.#proposedAt = now;
    this.#lastProgressAt = Number.POSITIVE_INFINITY;
    this.waitUntil = Number.POSITIVE_INFINITY;
  }

  onResponse(now: number): void {
    this.#lastProgressAt = now;
    this.#lastLatency_ms = now - this.#proposedAt;
    if (this.#filledBatchSize > 0) this.#skipsPerWastedWait >>= 1;
    this.#filledBatchSize = 0;
  }

  #onWastedWait(): void {
    this.#filledBatchSize = 0;
    this.#skipsPerWastedWait = Math.min(2 * this.#skipsPerWastedWait + 1, SKIPPED_WAITS_MAX);
    this.#skipsLeft = this.#skipsPerWastedWait;
  }
}
