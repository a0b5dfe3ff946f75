/**
 * Limits how long a client (not a node's cache) can keep a recalled cache line. Runs on each shard's leader.
 *
 * A cache serves hits until its session may have expired, so reclaiming earlier would allow stale reads. Instead, the
 * coordination leader stops renewing the session (`RenewalGate`), and expiry frees the cache lines. That takes one TTL,
 * so a session with a long TTL is granted no cache line (`command-proposer.ts`). It can still have lines from before
 * an upgrade, and a writer must then wait.
 */

import { OVERDUE_SESSIONS_MAX } from '../../protocol/wire/messages.js';
import type { Replica } from '../replication/replicas/replica.js';
import { CoherenceService } from '../services/cache/coherence-service.js';
import type { SessionsProvider } from '../services/sessions/sessions.js';

/** A client is overdue this long after a recall. Adding its session TTL and the commits, a writer waits under 3 s. */
const RECALL_GRACE_MS = 200;
const RECALL_CHECK_INTERVAL_MS = 50;

interface RecallLimitGroups extends SessionsProvider {
  readonly coordination: Replica;
  readonly changeCount: number;
  shards(): Iterable<Replica>;
}

export interface RecallLimitHost {
  /** Sends the overdue sessions of all shards that this node leads to the leader of the coordination group. */
  reportOverdue(sessions: number[]): void;
  freeOrphanedLines(group: string, backup: number, done: (lines: number) => void): void;
}

export class RecallLimit {
  readonly #groups: RecallLimitGroups;
  readonly #host: RecallLimitHost;
  readonly #reclaimsInFlight = new Set<string>();
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  #checkedChangeCount = -1;
  #hasOpenRecalls = false;
  #hasReportedOverdue = false;

  constructor(groups: RecallLimitGroups, host: RecallLimitHost) {
    this.#groups = groups;
    this.#host = host;
  }

  /**
   * Returns the monotonic time of the next check, or Infinity while no recall is tracked, so that an idle node does not
   * wake. Heartbeats and keepalives cause enough loop iterations to notice a new recall.
   */
  poll(now: number): number {
    const { changeCount } = this.#groups;
    if (now >= this.#nextCheckAt && (this.#hasOpenRecalls || changeCount !== this.#checkedChangeCount)) {
      this.#checkedChangeCount = changeCount;
      this.#nextCheckAt = now + RECALL_CHECK_INTERVAL_MS;
      this.#checkRecalls();
    }
    return this.#hasOpenRecalls ? this.#nextCheckAt : Number.POSITIVE_INFINITY;
  }

  #checkRecalls(): void {
    const overdue = new Set<number>();
    this.#hasOpenRecalls = false;
    if (!this.#groups.coordination.suspended)
      for (const shard of this.#groups.shards())
        if (shard.raft.isLeader && !shard.suspended && shard.stopped === null) this.#checkShard(shard, overdue);
    if (overdue.size > 0 || this.#hasReportedOverdue)
      this.#host.reportOverdue([...overdue].slice(0, OVERDUE_SESSIONS_MAX));
    this.#hasReportedOverdue = overdue.size > 0;
  }

  #checkShard(shard: Replica, overdue: Set<number>): void {
    const lines = shard.machine.service(CoherenceService);
    if (lines === undefined) return;
    for (const [session, recalledAt] of lines.oldestRecalls()) {
      if (!this.#isClient(session)) continue;
      this.#hasOpenRecalls = true;
      if (shard.time - recalledAt >= RECALL_GRACE_MS) overdue.add(session);
    }
    // Only a node's cache receives an owner's writes, so a client named as backup replica has nothing to recover.
    for (const backup of lines.watchedSessions()) {
      if (!this.#isClient(backup)) continue;
      this.#hasOpenRecalls = true;
      this.#freeOrphanedLines(shard, backup);
    }
  }

  /** False if the session has ended, or is a node's cache, which can hold acknowledged writes. */
  #isClient(session: number): boolean {
    const { sessions } = this.#groups;
    const isNodeCache = sessions.nodeOf(session) !== undefined && sessions.userOf(session) === '';
    return !isNodeCache && sessions.isOpen(session);
  }

  #freeOrphanedLines(shard: Replica, backup: number): void {
    const id = `${shard.raft.id} ${backup}`;
    if (this.#reclaimsInFlight.has(id)) return;
    this.#reclaimsInFlight.add(id);
    this.#host.freeOrphanedLines(shard.raft.id, backup, (count) => {
      this.#reclaimsInFlight.delete(id);
      if (count > 0) this.#freeOrphanedLines(shard, backup);
    });
  }
}
