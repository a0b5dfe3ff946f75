/**
 * The leader of `c` counts the TTL of every session, and proposes the end of sessions that were not kept alive. A keepalive makes no entry. It is acknowledged
 * only when a majority has confirmed after its arrival that this node leads, and only while no end of that session is proposed. A new leader begins all TTLs
 * anew. TTLs are counted in cluster time, which may be late but never early.
 */
import { ConcordError } from '../../protocol/errors.js';
import type { ReadCallback } from '../replicas/pending-reads.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import { ENTRY_SESSIONS_MAX, encodeExpireEntry } from '../services/entry.js';
import type { SessionsProvider } from '../services/sessions.js';
import type { UserService } from '../services/users/users.js';

/** Least time between two checks for expired sessions, cluster ms: it limits the work when many sessions expire one by one. */
const CHECK_INTERVAL_MS = 100;
/** Delay before an end that was not applied is proposed again: the leader may have been transferring its leadership. */
const REPROPOSE_MS = 2000;
/**
 * A keepalive is urgent once this share of the TTL has passed since the last one. Others wait for heartbeats that are due anyway, so that nodes at rest wake
 * less often.
 */
const URGENT_TTL_FRACTION = 1 / 2;

interface UserDirectory extends SessionsProvider {
  readonly users: UserService;
}

export class SessionExpirer {
  /** Sessions whose end was proposed since this process began. */
  expiredCount = 0;
  readonly #replica: Replica;
  readonly #directory: UserDirectory;
  /** On a leader: for each session, the cluster time of its last acknowledged keepalive. */
  readonly #renewedAt = new Map<number, number>();
  /** Sessions that have heard from this leader that they live. */
  readonly #acknowledged = new Set<number>();
  /**
   * When the end of each session was proposed, in cluster time. From then on nothing keeps the session alive. Clients hear of the end only once it is applied,
   * because a proposal may be lost.
   */
  readonly #expiryProposedAt = new Map<number, number>();
  #isTracking = false;
  #nextCheckAt = Number.POSITIVE_INFINITY;

  constructor(replica: Replica, directory: UserDirectory) {
    this.#replica = replica;
    this.#directory = directory;
  }

  /** Keeps a session alive. `done` gets null, or SESSION_EXPIRED, RETRY while the end of the session is proposed, NOT_LEADER or OVERLOADED. */
  keepalive(session: number, deadline: number, done: ReadCallback): void {
    if (!this.#replica.raft.isLeader) {
      done(new ConcordError('NOT_LEADER'));
      return;
    }
    // Cluster time is rounded down to whole milliseconds. Without this extra one, a session could end before its client's clock says so.
    const arrivedAt = this.#replica.time + 1;
    const onConfirmed: ReadCallback = (error) => {
      if (error !== null || !this.#replica.raft.isEstablishedLeader) {
        done(error?.code === 'OVERLOADED' ? error : new ConcordError('NOT_LEADER'));
        return;
      }
      // The keepalive may have waited for the first entry of this term, and no TTL was counted before that.
      this.#startTracking();
      if (!this.#directory.sessions.isOpen(session))
        done(new ConcordError('SESSION_EXPIRED', `session ${session} has ended`));
      else if (this.#expiryProposedAt.has(session) || this.#directory.sessions.isExpiring(session))
        done(new ConcordError('RETRY', `session ${session} is being closed`));
      else {
        this.#renewedAt.set(session, Math.max(arrivedAt, this.#renewedAt.get(session) ?? 0));
        this.#acknowledged.add(session);
        done(null);
      }
    };
    this.#replica.confirmRead(deadline, onConfirmed, this.#isUrgent(session));
  }

  // A client that has not heard from this leader yet does not know whether its session lives, and may wait for that.
  #isUrgent(session: number): boolean {
    const { ttl_ms = 0 } = this.#directory.sessions.find(session) ?? {};
    return !this.#acknowledged.has(session) || (this.idleTimeOf(session) ?? ttl_ms) >= ttl_ms * URGENT_TTL_FRACTION;
  }

  /** Cluster time since the last keepalive of a session, ms; undefined when this node does not count. */
  idleTimeOf(session: number): number | undefined {
    const renewedAt = this.#renewedAt.get(session);
    return renewedAt === undefined ? undefined : Math.max(0, this.#replica.time - renewedAt);
  }

  /** Called at the end of each turn. */
  onIterationEnd(): void {
    const { raft } = this.#replica;
    if (!raft.isEstablishedLeader || this.#replica.readableIndex < raft.commit || this.#replica.stopped !== null) {
      // A stopped replica accepts no keepalives, so all TTLs must begin again when it resumes.
      if (!raft.isLeader || this.#replica.stopped !== null) this.#stopTracking();
      return;
    }
    this.#startTracking();
    const now = this.#replica.time;
    if (now >= this.#nextCheckAt) this.#expireSessions(now);
  }

  /** Sessions were opened or ended by entries that have been applied. */
  onSessionsChanged(ended: readonly number[]): void {
    for (const session of ended) {
      this.#renewedAt.delete(session);
      this.#acknowledged.delete(session);
      this.#expiryProposedAt.delete(session);
    }
    // This runs for every entry of `c`, and the time of the entry saves a look at the clock.
    if (this.#isTracking)
      this.#nextCheckAt = Math.min(this.#nextCheckAt, this.#replica.machine.time + CHECK_INTERVAL_MS);
  }

  /** Cluster ms until `turn` has something to do. */
  timeUntilCheck(): number {
    return this.#isTracking
      ? Math.max(CHECK_INTERVAL_MS / 10, this.#nextCheckAt - this.#replica.time)
      : Number.POSITIVE_INFINITY;
  }

  #startTracking(): void {
    if (this.#isTracking) return;
    this.#isTracking = true;
    const now = this.#replica.time;
    for (const session of this.#directory.sessions.all()) this.#renewedAt.set(session.id, now);
    this.#nextCheckAt = now;
  }

  #expireSessions(now: number): void {
    const expired: number[] = [];
    let next = Number.POSITIVE_INFINITY;
    for (const { id, ttl_ms } of this.#directory.sessions.all()) {
      const proposedAt = this.#expiryProposedAt.get(id);
      if (proposedAt !== undefined && now - proposedAt < REPROPOSE_MS) {
        next = Math.min(next, proposedAt + REPROPOSE_MS);
        continue;
      }
      const renewedAt = this.#renewedAt.get(id);
      if (renewedAt === undefined) this.#renewedAt.set(id, now);
      const expiresAt = this.#isOrphan(id) ? now : (renewedAt ?? now) + ttl_ms;
      if (expiresAt > now) next = Math.min(next, expiresAt);
      else if (expired.length < ENTRY_SESSIONS_MAX) expired.push(id);
      else next = now;
    }
    this.#nextCheckAt = Math.max(next, now + CHECK_INTERVAL_MS);
    if (expired.length === 0) return;
    this.expiredCount += expired.length;
    for (const id of expired) this.#expiryProposedAt.set(id, now);
    this.#replica.propose(toProposal(encodeExpireEntry(expired)), null);
  }

  /**
   * True if the session has outlived its user. A removal by release 0.2.0 did not mark the session as leaving. A cache
   * serves hits until its lease is over, so its session ends by its TTL.
   */
  #isOrphan(session: number): boolean {
    const { sessions, users } = this.#directory;
    const user = sessions.userOf(session);
    return (
      user !== '' &&
      (sessions.isExpiring(session) || users.find(user) === undefined) &&
      !sessions.shouldDeferClose(session, 0)
    );
  }

  #stopTracking(): void {
    if (!this.#isTracking) return;
    this.#isTracking = false;
    this.#renewedAt.clear();
    this.#acknowledged.clear();
    this.#expiryProposedAt.clear();
    this.#nextCheckAt = Number.POSITIVE_INFINITY;
  }
}
