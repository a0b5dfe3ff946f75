/**
 * Serves the admin request `advance`, whose steps let a temporary cluster skip time. Leaders add the skipped time to the
 * members' clocks after comparing them, so it passes like an outage, and no clock looks wrong or reset.
 */
import { list, oneOf, u53 } from '../../protocol/encoding/fields.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { NodeCache } from '../cache/node-cache.js';
import { encodeSkippedTimeEntry, encodeTickEntry } from '../engine/log-entries.js';
import { RULES_V11 } from '../engine/rules.js';
import type { Groups } from '../replication/groups/groups.js';
import { type Replica, toProposal } from '../replication/replicas/replica.js';
import { CoherenceService } from '../services/cache/coherence-service.js';
import { ShardQueueService } from '../services/queues/queues.js';

/** Keeps the cluster's time far below the year 10000, which ISO 8601 dates and cron schedules cannot express. */
const SKIPPED_YEARS_MAX = 1000;
const YEAR_MS = 365 * 86_400_000;
/** Loop iterations check a waiting step. An idle node runs one at this interval, because its cache has no hook. */
const IDLE_CHECK_MS = 5;
/** The share of its request's timeout after which a step reports what it has completed. */
const WAIT_TIME_SHARE = 0.9;

const stepField = oneOf('drop', 'settle', 'skip', 'total');
const sessionsField = list(u53, LIMITS.members_max);

export interface SkippedTime {
  readonly total_ms: number;
  has(id: number): boolean;
  add(id: number, ms: number): void;
}

export interface TimeSkipperHost {
  readonly options: { readonly skippedTime?: SkippedTime | undefined };
  readonly groups: Groups;
  readonly cache: NodeCache;
  now(): number;
}

/** Returns true once a step has nothing left to wait for. */
type StepCheck = () => boolean;

export class TimeSkipper {
  readonly #host: TimeSkipperHost;
  #waitingSteps: { readonly isDone: StepCheck; readonly deadline: number; readonly respond: () => void }[] = [];

  constructor(host: TimeSkipperHost) {
    this.#host = host;
  }

  /** @throws ConcordError or FieldError, before changing anything */
  handle(argument: Readonly<Record<string, unknown>>, deadline_ms: number, done: (value: unknown) => void): void {
    const { skippedTime } = this.#host.options;
    if (skippedTime === undefined) throw new ConcordError('NOT_TEMPORARY');
    const deadline = this.#host.now() + deadline_ms * WAIT_TIME_SHARE;
    const step = stepField.check(argument['step']);
    if (step === 'skip') done(skip(skippedTime, u53.check(argument['id']), u53.check(argument['ms'])));
    else if (step === 'total') done(skippedTime.total_ms);
    else if (step === 'drop') this.#dropExpiringLines(deadline, done);
    else this.#settleGroups(new Set(sessionsField.check(argument['caches'])), deadline, done);
  }

  /** Called after entries were applied. Returns the monotonic time of the next check. */
  poll(now: number): number {
    if (this.#waitingSteps.length === 0) return Number.POSITIVE_INFINITY;
    this.#waitingSteps = this.#waitingSteps.filter(({ isDone, deadline, respond }) => {
      if (!isDone() && now < deadline) return true;
      respond();
      return false;
    });
    return now + IDLE_CHECK_MS;
  }

  /** A cache times an expiry with its monotonic clock. `done` gets the cache's session, or 0 if it has not finished. */
  #dropExpiringLines(deadline: number, done: (session: number) => void): void {
    const { host } = this.#host.cache;
    const areEvicted = host.withController((controller, now_ms) => controller.evictExpiring(now_ms));
    let areGiven: StepCheck | undefined;
    const isDropped = () => {
      if (areEvicted() && host.controller.pendingGives.length === 0) areGiven ??= host.trackPendingGives();
      return areGiven?.() ?? false;
    };
    const respond = () => done(isDropped() ? host.session.id : 0);
    this.#waitingSteps.push({ isDone: () => isDropped() || !host.hasLease(), deadline, respond });
  }

  /** `done` gets the timeline value of each Raft group that this node leads, and in which no due work is left. */
  #settleGroups(caches: ReadonlySet<number>, deadline: number, done: (dates: object) => void): void {
    const dates: Record<string, number> = {};
    let checks = [...this.#host.groups.replicas()]
      .filter(({ raft }) => raft.isLeader)
      .map((replica) => this.#settleGroup(replica, caches, dates));
    const isDone = () => {
      checks = checks.filter((isGroupDone) => !isGroupDone());
      return checks.length === 0;
    };
    this.#waitingSteps.push({ isDone, deadline, respond: () => done(dates) });
  }

  #settleGroup(replica: Replica, caches: ReadonlySet<number>, dates: Record<string, number>): StepCheck {
    const { raft } = replica;
    const { term } = raft;
    const findUnloggedTotal = () => {
      const total_ms = this.#host.options.skippedTime?.total_ms;
      const queues = replica.machine.service(ShardQueueService);
      if (queues === undefined) return undefined;
      return total_ms === queues.lifecycle.skips.total_ms ? undefined : total_ms;
    };
    // The batch of a tick begins with a timestamp if the time has moved, and its commit confirms the leadership.
    const proposeTick = () => {
      const total_ms = findUnloggedTotal();
      if (total_ms !== undefined) replica.propose(toProposal(encodeSkippedTimeEntry(total_ms), RULES_V11), null);
      replica.propose(toProposal(encodeTickEntry()), null);
      return raft.log.last + 1;
    };
    let awaitedIndex = proposeTick();
    return () => {
      if (!raft.isLeader || raft.term !== term) return true;
      if (replica.readableIndex < awaitedIndex) return false;
      const { machine } = replica;
      // The leader would propose this entry too, but only after a pause.
      if (machine.hasDueWork || findUnloggedTotal() !== undefined) {
        awaitedIndex = proposeTick();
        return false;
      }
      awaitedIndex = replica.applied + 1;
      const coherence = machine.service(CoherenceService);
      if (!machine.unplannedSchedules().next().done || (coherence && isRecallingExpiredKeys(coherence))) return false;
      if (coherence === undefined || !this.#hasUndroppedLines(coherence, caches, machine.timeline.lastJumpIndex))
        dates[raft.id] = machine.timeline.dateAt(machine.time);
      return true;
    };
  }

  /**
   * True if a node's cache can still time an expiry of this shard by its own clock. A cache that is not in `caches` has
   * not responded: it must respond to a later `drop`, or lose its session.
   */
  #hasUndroppedLines(coherence: CoherenceService, caches: ReadonlySet<number>, lastJumpIndex: number): boolean {
    const { lines, keys } = coherence.arbiter.directory;
    const { sessions } = this.#host.groups;
    for (const [key, { isOrphaned, owner, holds }] of lines.scan()) {
      if (isOrphaned) return true;
      const expires = (keys.find(key)?.expires ?? 0) > 0;
      for (const { session, grantIndex } of holds) {
        const isUndropped = caches.has(session)
          ? expires && grantIndex < lastJumpIndex
          : session === owner || (expires && Boolean(sessions.nodeOf(session)));
        if (isUndropped && !coherence.hasReleased(session)) return true;
      }
    }
    return false;
  }
}

/** Returns the total skipped time in ms. A repeated `id` has no effect. */
function skip(skippedTime: SkippedTime, id: number, ms: number): number {
  if (skippedTime.has(id)) return skippedTime.total_ms;
  if (skippedTime.total_ms + ms > SKIPPED_YEARS_MAX * YEAR_MS)
    throw new ConcordError('INVALID', `a cluster can skip at most ${SKIPPED_YEARS_MAX} years in all: start a new one`);
  skippedTime.add(id, ms);
  return skippedTime.total_ms;
}

/** Near caches have to give up their copies of an expired key before the shard can delete it. */
function isRecallingExpiredKeys({ arbiter: { directory } }: CoherenceService): boolean {
  for (const [key, { waiting }] of directory.lines.scan())
    if (waiting.length > 0 && directory.isExpiring(key)) return true;
  return false;
}
