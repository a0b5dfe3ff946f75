/**
 * The commands that a leader has proposed and not yet applied. Every new command waits for all of them, so the backlog
 * must be no larger than it takes to keep the disks and links busy.
 */
import type { RaftSettings } from '../../raft/types.js';

/** One window is in flight to a follower, and the leader meanwhile writes the next one to its own disk. */
const APPEND_WINDOWS_MAX = 2;
/**
 * A proposal is tracked in parts of this size, so that the space of its first entries is reused before the last commit.
 */
const PART_BYTES = 64 << 10;

interface Part {
  readonly last: number;
  readonly bytes: number;
  readonly proposedAt: number;
}

/** A sole voter has no follower's window to wait for, and one sync covers any amount. */
export function backlogBytesMax(settings: RaftSettings, voterCount: number): number {
  const { uncommitted_bytes_max, append_bytes_in_flight_max } = settings;
  const windowsBytes = voterCount > 1 ? APPEND_WINDOWS_MAX * append_bytes_in_flight_max : Number.POSITIVE_INFINITY;
  return Math.min(uncommitted_bytes_max / 2, windowsBytes);
}

export class LogBacklog {
  bytes = 0;
  /** The time from proposal to application of the last applied entry. */
  latency_ms = 0;
  #parts: Part[] = [];

  add(first: number, entries: readonly { readonly payload: Buffer }[], now: number): void {
    let bytes = 0;
    entries.forEach(({ payload }, i) => {
      bytes += payload.length;
      if (bytes < PART_BYTES && i < entries.length - 1) return;
      this.#parts.push({ last: first + i, bytes, proposedAt: now });
      this.bytes += bytes;
      bytes = 0;
    });
  }

  onApplied(index: number, now: number): void {
    for (let part = this.#parts[0]; part !== undefined && part.last <= index; part = this.#parts[0]) {
      this.#parts.shift();
      this.bytes -= part.bytes;
      this.latency_ms = now - part.proposedAt;
    }
  }

  clear(): void {
    this.#parts = [];
    this.bytes = 0;
  }
}
