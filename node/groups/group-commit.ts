/** Writes to the log on disk: the saves of all groups go into one batch. While a batch is being synced, the next one is collected (group commit). */
import { DurationHistogram, Histogram } from '../../protocol/histogram.js';
import type { RaftGroup } from '../raft/group.js';
import type { Run } from '../raft/run.js';
import type { Batch, Log, LogPlace } from '../storage/log.js';

export class Disk {
  /** The time until each batch was durable. */
  readonly appends = new DurationHistogram();
  /** Bytes of the runs in each batch. */
  readonly batchBytes = new Histogram();
  readonly #log: Log;
  readonly #now: () => number;
  readonly #wake: () => void;
  readonly #mayPromise: () => boolean;
  #busy = false;
  #idle: (() => void) | null = null;
  /** Reports a durable batch, once the node may promise anything. */
  #held: (() => void) | null = null;

  /**
   * Calls `wake` when a batch has become durable and there may be more to do. A durable batch is reported only while `mayPromise` returns true; when it becomes
   * true, call `release`.
   */
  constructor(log: Log, now: () => number, wake: () => void, mayPromise: () => boolean) {
    this.#log = log;
    this.#now = now;
    this.#wake = wake;
    this.#mayPromise = mayPromise;
  }

  /** Saves what these groups have to save, unless a batch is being written: then their saves go into the next one. */
  pump(groups: Iterable<RaftGroup>): void {
    if (this.#busy) return;
    const now = this.#now();
    const states: { group: string; term: number; vote: string }[] = [];
    const starts: Batch['starts'][number][] = [];
    const runs: Run[] = [];
    const saves: { group: RaftGroup; sequence: number }[] = [];
    for (const group of groups) {
      const save = group.takeSave(now);
      if (save === null) continue;
      saves.push({ group, sequence: save.sequence });
      if (save.state !== null) states.push({ group: group.id, ...save.state });
      if (save.start !== null) starts.push({ group: group.id, ...save.start });
      runs.push(...save.runs);
    }
    if (saves.length === 0) return;
    this.#busy = true;
    this.batchBytes.record(runs.reduce((sum, { size }) => sum + size, 0));
    const durable = (places: readonly LogPlace[]) => {
      this.#busy = false;
      this.appends.recordMs(this.#now() - now);
      places.forEach((place, i) => {
        const run = runs[i];
        if (run !== undefined) run.place = place;
      });
      for (const { group, sequence } of saves) group.saved(sequence, this.#now());
      this.#wake();
      this.#idle?.();
    };
    this.#log.append({ states, starts, runs: runs.map(encoded) }, (places) => {
      this.#held = () => durable(places);
      this.release();
    });
  }

  release(): void {
    const held = this.#held;
    if (held === null || !this.#mayPromise()) return;
    this.#held = null;
    held();
  }

  /**
   * Calls `done` once no batch is being written, or at once if the disk is full: the batch could wait for space
   * forever. `pump` must not be called afterwards.
   */
  drain(done: () => void): void {
    if (this.#busy && this.#log.space() !== 'full') this.#idle = done;
    else done();
  }
}

function encoded(run: Run): Batch['runs'][number] {
  // A run stays in memory at least until it is durable.
  if (run.bytes === null)
    throw new Error(
      `entry batch ${run.first} of Raft group ${run.group} was dropped from memory before it was written to disk`,
    );
  const { group, first, count, term, bytes } = run;
  return { group, first, count, term, bytes };
}
