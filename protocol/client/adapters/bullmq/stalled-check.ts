/**
 * A worker's check for jobs whose lock has expired. The check is a command, so a worker sends it only if a read has
 * found such a lock. One read serves all workers of a process that check at about the same time.
 */
import { performance } from 'node:perf_hooks';
import { getOrInsert } from '../../../util/maps.js';
import type { NativeQueue } from './native-queue.js';
import { COMMAND_JOBS_MAX } from './pipeline.js';
import type { SharedState } from './shared-state.js';

/** A read looks this part of the check's interval ahead, and replaces the commands of that time. */
const LOOKAHEAD_FRACTION = 1 / 4;

/** What a read has found out about one queue. */
interface Forecast {
  /** The monotonic time until which the result holds. */
  readonly until_ms: number;
  readonly isExpiring: Promise<boolean>;
}

/** By prefix tag, the checks whose last command has succeeded. */
const checksByFactory = new WeakMap<SharedState, Map<string, Set<StalledCheck>>>();

export class StalledCheck {
  readonly #queue: NativeQueue;
  readonly #interval_ms: number;
  /** A job that is fetched after the read keeps its lock for longer than this. */
  readonly #lookahead_ms: number;
  #forecast: Forecast | undefined;
  /** When BullMQ runs the next check, in monotonic ms. */
  #dueAt_ms = 0;

  constructor(queue: NativeQueue, interval_ms: number, lock_ms: number) {
    this.#queue = queue;
    this.#interval_ms = interval_ms;
    this.#lookahead_ms = Math.floor(Math.min(interval_ms, lock_ms) * LOOKAHEAD_FRACTION);
  }

  get #checks(): Set<StalledCheck> {
    const { shared, tag } = this.#queue;
    const byTag = checksByFactory.get(shared) ?? new Map<string, Set<StalledCheck>>();
    checksByFactory.set(shared, byTag);
    return getOrInsert(byTag, tag, () => new Set());
  }

  /** Requeues the stalled jobs, and returns their ids. */
  async run(): Promise<string[]> {
    const checks = this.#checks;
    const now_ms = performance.now();
    this.#dueAt_ms = now_ms + this.#interval_ms;
    if (checks.has(this)) {
      if ((this.#forecast?.until_ms ?? 0) <= now_ms) this.#read(now_ms);
      const isExpiring = this.#forecast?.isExpiring;
      this.#forecast = undefined;
      if (!(await isExpiring)) return [];
    }
    // A queue whose permission was revoked must not keep failing the read of the others.
    checks.delete(this);
    const { jobIds } = await this.#queue.manage('stalled', { state: 'active' });
    if (this.#dueAt_ms < Number.POSITIVE_INFINITY) checks.add(this);
    return jobIds;
  }

  stop(): void {
    this.#dueAt_ms = Number.POSITIVE_INFINITY;
    this.#checks.delete(this);
  }

  #read(now_ms: number): void {
    const until_ms = now_ms + this.#lookahead_ms;
    const due: StalledCheck[] = [this];
    for (const check of this.#checks) {
      const isCovered = (check.#forecast?.until_ms ?? 0) > Math.max(now_ms, check.#dueAt_ms);
      if (!isCovered && check.#dueAt_ms < until_ms && due.push(check) === COMMAND_JOBS_MAX) break;
    }
    // After any failure, the workers send their commands.
    const flags = this.#queue
      .read('bullmq.expiring', [due.map((check) => check.#queue.name), this.#lookahead_ms])
      .catch((): boolean[] => []);
    for (const [i, check] of due.entries())
      check.#forecast = {
        until_ms: Math.min(until_ms, now_ms + check.#lookahead_ms),
        isExpiring: flags.then((all) => all[i] ?? true),
      };
  }
}
