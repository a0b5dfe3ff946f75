/**
 * Removes the lanes of ended sessions from shards. Sessions are kept in `c`, their lanes in shards: the leader of a shard looks for lanes of sessions that have
 * ended according to this node's replica of `c`, and proposes to sweep them.
 */
import { type Replica, toProposal } from '../replicas/replica.js';
import { ENTRY_SESSIONS_MAX, encodeSweepEntry } from '../services/entry.js';
import type { SessionsProvider } from '../services/sessions.js';

/** Delay before checking a sweep that was proposed, ms: if the leader was transferring its leadership, it may not have been applied. */
const RECHECK_MS = 2000;

export class SessionSweeper {
  readonly #shard: Replica;
  readonly #coordination: Replica;
  readonly #directory: SessionsProvider;
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  /** On a leader: the last entry that earlier leaders may have committed. Before it is applied, some lanes may be missing here. */
  #inheritedCommit = Number.POSITIVE_INFINITY;

  constructor(shard: Replica, coordination: Replica, directory: SessionsProvider) {
    this.#shard = shard;
    this.#coordination = coordination;
    this.#directory = directory;
  }

  /** Sessions have ended in `c`, or a sweep was applied here. */
  requestCheck(): void {
    this.#nextCheckAt = Number.NEGATIVE_INFINITY;
  }

  /** Called at the end of each turn. */
  onIterationEnd(now: number): void {
    const { raft, applied } = this.#shard;
    if (!raft.isEstablishedLeader) {
      this.requestCheck();
      this.#inheritedCommit = Number.POSITIVE_INFINITY;
      return;
    }
    this.#inheritedCommit = Math.min(this.#inheritedCommit, raft.commit);
    if (applied >= this.#inheritedCommit && now >= this.#nextCheckAt) this.#proposeSweep(now);
  }

  deadline(): number {
    return this.#nextCheckAt === Number.NEGATIVE_INFINITY ? Number.POSITIVE_INFINITY : this.#nextCheckAt;
  }

  #proposeSweep(now: number): void {
    const { readableIndex } = this.#coordination;
    const ended: number[] = [];
    for (const id of this.#shard.machine.sessions()) {
      if (id <= readableIndex && !this.#directory.sessions.isOpen(id)) ended.push(id);
      if (ended.length === ENTRY_SESSIONS_MAX) break;
    }
    this.#nextCheckAt = ended.length === 0 ? Number.POSITIVE_INFINITY : now + RECHECK_MS;
    if (ended.length > 0) this.#shard.propose(toProposal(encodeSweepEntry(readableIndex, ended)), null);
  }
}
