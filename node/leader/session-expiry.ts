/**
 * The leader of `c` counts the TTL of every session, and proposes the end of sessions that were not kept alive. A keepalive makes no entry. It is acknowledged
 * only when a majority has confirmed after its arrival that this node leads, and only while no end of that session is proposed. A new leader begins all TTLs
 * anew. TTLs are counted in cluster time, which may be late but never early.
 */
import { ConcordError } from '../../protocol/errors.js';
import type { OnConfirm } from '../replicas/pending-reads.js';
import { proposalOf, type Replica } from '../replicas/replica.js';
import { ENTRY_SESSIONS_MAX, expireEntry } from '../services/entry.js';
import type { Directory } from '../services/sessions.js';
import type { Users } from '../services/users/users.js';

/** Least time between two checks for expired sessions, cluster ms: it limits the work when many sessions expire one by one. */
const CHECK_MS = 100;
/** Delay before an end that was not applied is proposed again: the leader may have been transferring its leadership. */
const PROPOSE_AGAIN_MS = 2000;
/**
 * A keepalive is urgent once this share of the TTL has passed since the last one. Others wait for heartbeats that are due anyway, so that nodes at rest wake
 * less often.
 */
const URGENT_SHARE = 1 / 2;

interface UserDirectory extends Directory {
  readonly users: Users;
}

export class SessionWatch {
  /** Sessions whose end was proposed since this process began. */
  expired = 0;
  readonly #replica: Replica;
  readonly #directory: UserDirectory;
  /** On a leader: for each session, the cluster time of its last acknowledged keepalive. */
  readonly #renewed = new Map<number, number>();
  /** Sessions that have heard from this leader that they live. */
  readonly #told = new Set<number>();
  /**
   * When the end of each session was proposed, in cluster time. From then on nothing keeps the session alive. Clients hear of the end only once it is applied,
   * because a proposal may be lost.
   */
  readonly #ending = new Map<number, number>();
  #watching = false;
  #checkAt = Number.POSITIVE_INFINITY;

  constructor(replica: Replica, directory: UserDirectory) {
    this.#replica = replica;
    this.#directory = directory;
  }

  /** Keeps a session alive. `done` gets null, or SESSION_EXPIRED, RETRY while the end of the session is proposed, NOT_LEADER or OVERLOADED. */
  keepalive(session: number, deadline: number, done: OnConfirm): void {
    if (!this.#replica.raft.leads) {
      done(new ConcordError('NOT_LEADER'));
      return;
    }
    // Cluster time is rounded down to whole milliseconds. Without this extra one, a session could end before its client's clock says so.
    const arrived = this.#replica.time + 1;
    const confirmed: OnConfirm = (refused) => {
      if (refused !== null || !this.#replica.raft.settled) {
        done(refused?.code === 'OVERLOADED' ? refused : new ConcordError('NOT_LEADER'));
        return;
      }
      // The keepalive may have waited for the first entry of this term, and no TTL was counted before that.
      this.#begin();
      if (!this.#directory.sessions.alive(session))
        done(new ConcordError('SESSION_EXPIRED', `session ${session} has ended`));
      else if (this.#ending.has(session) || this.#directory.sessions.isLeaving(session))
        done(new ConcordError('RETRY', `session ${session} is being closed`));
      else {
        this.#renewed.set(session, Math.max(arrived, this.#renewed.get(session) ?? 0));
        this.#told.add(session);
        done(null);
      }
    };
    this.#replica.confirm(deadline, confirmed, this.#isUrgent(session));
  }

  // A client that has not heard from this leader yet does not know whether its session lives, and may wait for that.
  #isUrgent(session: number): boolean {
    const { ttl_ms = 0 } = this.#directory.sessions.find(session) ?? {};
    return !this.#told.has(session) || (this.silence(session) ?? ttl_ms) >= ttl_ms * URGENT_SHARE;
  }

  /** Cluster time since the last keepalive of a session, ms; undefined when this node does not count. */
  silence(session: number): number | undefined {
    const renewed = this.#renewed.get(session);
    return renewed === undefined ? undefined : Math.max(0, this.#replica.time - renewed);
  }

  /** Called at the end of each turn. */
  turn(): void {
    const { raft } = this.#replica;
    if (!raft.settled || this.#replica.known < raft.commit || this.#replica.stopped !== null) {
      // A stopped replica accepts no keepalives, so all TTLs must begin again when it resumes.
      if (!raft.leads || this.#replica.stopped !== null) this.#stop();
      return;
    }
    this.#begin();
    const now = this.#replica.time;
    if (now >= this.#checkAt) this.#check(now);
  }

  /** Sessions were opened or ended by entries that have been applied. */
  changed(ended: readonly number[]): void {
    for (const session of ended) {
      this.#renewed.delete(session);
      this.#told.delete(session);
      this.#ending.delete(session);
    }
    // This runs for every entry of `c`, and the time of the entry saves a look at the clock.
    if (this.#watching) this.#checkAt = Math.min(this.#checkAt, this.#replica.machine.time + CHECK_MS);
  }

  /** Cluster ms until `turn` has something to do. */
  dueIn(): number {
    return this.#watching ? Math.max(CHECK_MS / 10, this.#checkAt - this.#replica.time) : Number.POSITIVE_INFINITY;
  }

  #begin(): void {
    if (this.#watching) return;
    this.#watching = true;
    const now = this.#replica.time;
    for (const session of this.#directory.sessions.all()) this.#renewed.set(session.id, now);
    this.#checkAt = now;
  }

  #check(now: number): void {
    const over: number[] = [];
    let next = Number.POSITIVE_INFINITY;
    for (const { id, ttl_ms } of this.#directory.sessions.all()) {
      const proposed = this.#ending.get(id);
      if (proposed !== undefined && now - proposed < PROPOSE_AGAIN_MS) {
        next = Math.min(next, proposed + PROPOSE_AGAIN_MS);
        continue;
      }
      const renewed = this.#renewed.get(id);
      if (renewed === undefined) this.#renewed.set(id, now);
      const due = this.#isOrphan(id) ? now : (renewed ?? now) + ttl_ms;
      if (due > now) next = Math.min(next, due);
      else if (over.length < ENTRY_SESSIONS_MAX) over.push(id);
      else next = now;
    }
    this.#checkAt = Math.max(next, now + CHECK_MS);
    if (over.length === 0) return;
    this.expired += over.length;
    for (const id of over) this.#ending.set(id, now);
    this.#replica.propose(proposalOf(expireEntry(over)), null);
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
      (sessions.isLeaving(session) || users.find(user) === undefined) &&
      !sessions.isCacheOfOther(session, 0)
    );
  }

  #stop(): void {
    if (!this.#watching) return;
    this.#watching = false;
    this.#renewed.clear();
    this.#told.clear();
    this.#ending.clear();
    this.#checkAt = Number.POSITIVE_INFINITY;
  }
}
