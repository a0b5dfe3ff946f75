/** Plans the schedules of a shard that have a cron expression. When such a schedule is new or has just come, the leader proposes an entry with its next time. */
import { proposalOf, type Replica } from '../replicas/replica.js';
import { PLANS_MAX, type Plan, planEntry } from '../services/entry.js';
import { compareStrings } from '../services/keys.js';
import type { Unplanned } from '../services/machine.js';
import { nextTime } from './cron.js';

/** The version of entries that introduced plans. */
const SINCE = 3;
/** Delay before a plan is proposed again, ms: if the leader was transferring its leadership, the first proposal may have been lost. */
const LOOK_AGAIN_MS = 2000;
/** The planner stops computing after this time and continues when its entry is applied, ms. */
const WORK_MS_MAX = 5;

export class Planner {
  readonly #shard: Replica;
  /** Index of the last applied entry when the leader last looked for schedules without a next time. */
  #seen = -1;
  #lookAt = Number.POSITIVE_INFINITY;
  /** The last schedule of the last proposed entry. */
  #previous: Unplanned | undefined;

  constructor(shard: Replica) {
    this.#shard = shard;
  }

  /** Called at the end of each turn. */
  turn(now: number): void {
    if (!this.#shard.raft.settled) {
      this.#seen = -1;
      this.#lookAt = Number.POSITIVE_INFINITY;
    } else if (now >= this.deadline()) this.#look(now);
  }

  /** Entries are applied after `turn`, so this also notices schedules that have lost their next time since. */
  deadline(): number {
    const { raft, applied, machine } = this.#shard;
    if (raft.settled && applied !== this.#seen) {
      this.#seen = applied;
      if (!this.#isInFlight()) {
        const [first] = machine.unplanned();
        this.#lookAt = first === undefined ? Number.POSITIVE_INFINITY : 0;
      }
    }
    return this.#lookAt;
  }

  /** True until the last proposed entry is applied. */
  #isInFlight(): boolean {
    if (this.#lookAt === Number.POSITIVE_INFINITY) return false;
    const previous = this.#previous;
    if (previous === undefined) return true;
    for (const schedule of this.#shard.machine.unplanned()) {
      const order = compareNames(schedule, previous);
      if (order >= 0) return order === 0 && schedule.made === previous.made && schedule.last === previous.last;
    }
    return false;
  }

  #look(now: number): void {
    const shard = this.#shard;
    const batch = this.#nextBatch();
    this.#lookAt = batch.length === 0 ? Number.POSITIVE_INFINITY : now + LOOK_AGAIN_MS;
    this.#previous = undefined;
    if (batch.length === 0) return;
    const { wall, time: start } = shard;
    // As long as the date is not known, nothing can be planned.
    if (wall === 0) return;
    const plans: Plan[] = [];
    for (const schedule of batch) {
      const { queue, name, made, cron, timezone, last } = schedule;
      plans.push([queue, name, made, nextOf(cron, timezone, Math.max(wall, last))]);
      this.#previous = schedule;
      if (shard.time - start >= WORK_MS_MAX) break;
    }
    shard.propose(proposalOf(planEntry(wall, plans), SINCE), null);
  }

  /** Continues after the previous entry and wraps around, so that frequent schedules cannot starve later names. */
  #nextBatch(): Unplanned[] {
    const previous = this.#previous;
    const [after, wrapped]: [Unplanned[], Unplanned[]] = [[], []];
    for (const schedule of this.#shard.machine.unplanned()) {
      const part = previous === undefined || compareNames(schedule, previous) > 0 ? after : wrapped;
      if (part.length < PLANS_MAX) part.push(schedule);
      if (after.length === PLANS_MAX) break;
    }
    return [...after, ...wrapped].slice(0, PLANS_MAX);
  }
}

/** The order of `unplanned()`. */
function compareNames(a: Unplanned, b: Unplanned): number {
  return compareStrings(a.queue, b.queue) || compareStrings(a.name, b.name);
}

/** The next time of a schedule, ms since 1970; 0 when it never comes. */
function nextOf(cron: string, timezone: string, wall: number): number {
  try {
    return nextTime(cron, timezone, wall) ?? 0;
  } catch {
    // A node of another release has accepted an expression that is invalid here.
    return 0;
  }
}
