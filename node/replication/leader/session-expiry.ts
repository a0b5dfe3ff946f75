/**
 * Expires sessions. The leader of the coordination group `c` tracks each session's TTL and proposes to expire those
 * without a recent keepalive. A keepalive adds no log entry. It is acknowledged only after a majority has confirmed the
 * leader since its arrival, and only if the session's expiry has not been proposed. A new leader restarts all TTLs.
 * TTLs are measured in cluster time, which can run late but never early.
 */
import { ConcordError } from '../../../protocol/errors.js';
import { ENTRY_SESSIONS_MAX, encodeExpireEntry } from '../../engine/log-entries.js';
import type { SessionsProvider } from '../../services/sessions/sessions.js';
import type { UserService } from '../../services/users/users.js';
import type { ReadCallback } from '../replicas/pending-reads.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import { batchSessions } from './session-batches.js';

/** Minimum cluster time between expiry checks. It limits the work if many sessions expire one after another. */
const CHECK_INTERVAL_MS = 100;
/** Delay before an unapplied expiry is proposed again, because a leadership transfer can drop a proposal. */
const REPROPOSE_MS = 2000;
/** Until this fraction of the TTL has passed, a keepalive waits for a regular heartbeat, so idle nodes wake less. */
const URGENT_KEEPALIVE_TTL_FRACTION = 1 / 2;
/** A keepalive waits for a heartbeat for at most this fraction of the TTL, because its client's lease runs meanwhile. */
const KEEPALIVE_WAIT_TTL_FRACTION = 1 / 10;

interface UserDirectory extends SessionsProvider {
  readonly users: UserService;
}

/** Returns true if the node has stopped reading from the session's connection, where its keepalives may be waiting. */
export type KeepaliveHoldCheck = (session: number, user: string) => boolean;

export class SessionExpirer {
  /** Number of session expiries that this process has proposed. */
  expiredCount = 0;
  readonly #replica: Replica;
  readonly #userDirectory: UserDirectory;
  readonly #scheduleHeartbeat: (delay_ms: number) => void;
  readonly #mayHoldKeepalive: KeepaliveHoldCheck | undefined;
  /** On the leader: the cluster time of each session's last keepalive. */
  readonly #renewedAtBySession = new Map<number, number>();
  /** The arrival time of the last keepalive that this leader has acknowledged. A client's lease counts from it. */
  readonly #acknowledgedAtBySession = new Map<number, number>();
  /**
   * The cluster time at which each session's expiry was proposed. Keepalives no longer renew such a session. Its client
   * is notified only once the expiry is applied, because a proposal can be lost.
   */
  readonly #expiryProposedAt = new Map<number, number>();
  #isTracking = false;
  #nextCheckAt = Number.POSITIVE_INFINITY;

  constructor(
    replica: Replica,
    directory: UserDirectory,
    scheduleHeartbeat: (delay_ms: number) => void,
    mayHoldKeepalive?: KeepaliveHoldCheck,
  ) {
    this.#scheduleHeartbeat = scheduleHeartbeat;
    this.#mayHoldKeepalive = mayHoldKeepalive;
    this.#replica = replica;
    this.#userDirectory = directory;
  }

  /** Renews a session. `done` gets null, SESSION_EXPIRED, NOT_LEADER, OVERLOADED, or RETRY if it is being closed. */
  keepalive(session: number, deadline: number, done: ReadCallback): void {
    if (!this.#replica.raft.isLeader) {
      done(new ConcordError('NOT_LEADER'));
      return;
    }
    // Cluster time is rounded down. Without the extra 1 ms, a session could expire before its client expects it to.
    const arrivedAt = this.#replica.time + 1;
    const { ttl_ms = 0 } = this.#userDirectory.sessions.find(session) ?? {};
    const isUrgent = this.#isUrgent(session, ttl_ms);
    if (!isUrgent) this.#scheduleHeartbeat(ttl_ms * KEEPALIVE_WAIT_TTL_FRACTION);
    // A later expiry is always safe, and a slow link to the followers can delay the confirmation beyond the TTL.
    if (this.#renewedAtBySession.has(session) && !this.#isClosing(session))
      this.#renewedAtBySession.set(session, arrivedAt);
    const onConfirmed: ReadCallback = (error) => {
      if (error !== null || !this.#replica.raft.isEstablishedLeader) {
        done(error?.code === 'OVERLOADED' ? error : new ConcordError('NOT_LEADER'));
        return;
      }
      // The keepalive may have waited for the first entry of this term, before which no TTL is tracked.
      this.#startTracking();
      if (!this.#userDirectory.sessions.isOpen(session))
        done(new ConcordError('SESSION_EXPIRED', `session ${session} has ended`));
      else if (this.#isClosing(session)) done(new ConcordError('RETRY', `session ${session} is being closed`));
      else {
        this.#renewedAtBySession.set(session, Math.max(arrivedAt, this.#renewedAtBySession.get(session) ?? 0));
        this.#acknowledgedAtBySession.set(session, arrivedAt);
        done(null);
      }
    };
    this.#replica.confirmRead(deadline, onConfirmed, isUrgent);
  }

  #isClosing(session: number): boolean {
    return this.#expiryProposedAt.has(session) || this.#userDirectory.sessions.isExpiring(session);
  }

  // Until this leader acknowledges a keepalive, the client does not know if its session is alive, and may be waiting.
  #isUrgent(session: number, ttl_ms: number): boolean {
    const acknowledgedAt = this.#acknowledgedAtBySession.get(session) ?? Number.NEGATIVE_INFINITY;
    return this.#replica.time - acknowledgedAt >= ttl_ms * URGENT_KEEPALIVE_TTL_FRACTION;
  }

  /** Returns the cluster time in ms since a session's last keepalive, or undefined if this node does not track it. */
  idleTimeOf(session: number): number | undefined {
    const renewedAt = this.#renewedAtBySession.get(session);
    return renewedAt === undefined ? undefined : Math.max(0, this.#replica.time - renewedAt);
  }

  onIterationEnd(): void {
    const { raft } = this.#replica;
    if (!raft.isEstablishedLeader || this.#replica.readableIndex < raft.commit || this.#replica.stopped !== null) {
      // A stopped replica accepts no keepalives, so all TTLs must restart when it resumes.
      if (!raft.isLeader || this.#replica.stopped !== null) this.#stopTracking();
      return;
    }
    this.#startTracking();
    const now = this.#replica.time;
    if (now >= this.#nextCheckAt) this.#expireSessions(now);
  }

  /** Called after applying entries that may have opened or ended sessions. */
  onSessionsChanged(ended: readonly number[]): void {
    for (const session of ended) {
      this.#renewedAtBySession.delete(session);
      this.#acknowledgedAtBySession.delete(session);
      this.#expiryProposedAt.delete(session);
    }
    // This runs for every entry of the coordination group, so use the entry's time instead of reading the clock.
    if (this.#isTracking)
      this.#nextCheckAt = Math.min(this.#nextCheckAt, this.#replica.machine.time + CHECK_INTERVAL_MS);
  }

  /** Returns the cluster time in ms until the next expiry check. */
  timeUntilCheck(): number {
    return this.#isTracking
      ? Math.max(CHECK_INTERVAL_MS / 10, this.#nextCheckAt - this.#replica.time)
      : Number.POSITIVE_INFINITY;
  }

  #startTracking(): void {
    if (this.#isTracking) return;
    this.#isTracking = true;
    const now = this.#replica.time;
    for (const session of this.#userDirectory.sessions.all()) this.#renewedAtBySession.set(session.id, now);
    this.#nextCheckAt = now;
  }

  #expireSessions(now: number): void {
    const expired: number[] = [];
    let next = Number.POSITIVE_INFINITY;
    for (const { id, ttl_ms } of this.#userDirectory.sessions.all()) {
      const proposedAt = this.#expiryProposedAt.get(id);
      if (proposedAt !== undefined && now - proposedAt < REPROPOSE_MS) {
        next = Math.min(next, proposedAt + REPROPOSE_MS);
        continue;
      }
      let renewedAt = this.#renewedAtBySession.get(id);
      if (renewedAt === undefined || (renewedAt + ttl_ms <= now && proposedAt === undefined && this.#isHeldUp(id))) {
        renewedAt = now;
        this.#renewedAtBySession.set(id, now);
      }
      const expiresAt = this.#isUserRemoved(id) ? now : renewedAt + ttl_ms;
      if (expiresAt > now) next = Math.min(next, expiresAt);
      else if (expired.length < ENTRY_SESSIONS_MAX) expired.push(id);
      else next = now;
    }
    this.#nextCheckAt = Math.max(next, now + CHECK_INTERVAL_MS);
    if (expired.length === 0) return;
    this.expiredCount += expired.length;
    for (const id of expired) this.#expiryProposedAt.set(id, now);
    for (const batch of batchSessions(expired, this.#replica.machine))
      this.#replica.propose(toProposal(encodeExpireEntry(batch)), null);
  }

  #isHeldUp(session: number): boolean {
    return this.#mayHoldKeepalive?.(session, this.#userDirectory.sessions.userOf(session)) ?? false;
  }

  /**
   * Returns true if the session's user was removed; release 0.2.0 did not mark such sessions as expiring. A cache's
   * session is exempt and expires by its TTL, because the cache serves hits until its lease ends.
   */
  #isUserRemoved(session: number): boolean {
    const { sessions, users } = this.#userDirectory;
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
    this.#renewedAtBySession.clear();
    this.#acknowledgedAtBySession.clear();
    this.#expiryProposedAt.clear();
    this.#nextCheckAt = Number.POSITIVE_INFINITY;
  }
}
