/**
 * Removes the state of ended sessions from shards. A shard's leader looks for lanes (per-session sequence numbers)
 * whose session has ended according to this node's replica of the coordination group, and proposes a sweep entry.
 */

import { ENTRY_SESSIONS_MAX, encodeSweepEntry } from '../../engine/log-entries.js';
import type { SessionsProvider } from '../../services/sessions/sessions.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import { batchSessions } from './session-batches.js';

/** Delay before the leader checks that its sweep entry was applied, because a leadership transfer can drop it. */
const RECHECK_MS = 2000;

export class SessionSweeper {
  readonly #shard: Replica;
  readonly #coordination: Replica;
  readonly #sessionsProvider: SessionsProvider;
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  /** The last index that earlier leaders may have committed. Until it is applied, this replica may lack some lanes. */
  #inheritedCommitIndex = Number.POSITIVE_INFINITY;

  constructor(shard: Replica, coordination: Replica, directory: SessionsProvider) {
    this.#shard = shard;
    this.#coordination = coordination;
    this.#sessionsProvider = directory;
  }

  /** Called when sessions have ended in the coordination group, or when this shard has applied a sweep entry. */
  requestCheck(): void {
    this.#nextCheckAt = Number.NEGATIVE_INFINITY;
  }

  onIterationEnd(now: number): void {
    const { raft, applied } = this.#shard;
    if (!raft.isEstablishedLeader) {
      this.requestCheck();
      this.#inheritedCommitIndex = Number.POSITIVE_INFINITY;
      return;
    }
    this.#inheritedCommitIndex = Math.min(this.#inheritedCommitIndex, raft.commit);
    if (applied >= this.#inheritedCommitIndex && now >= this.#nextCheckAt) this.#proposeSweep(now);
  }

  deadline(): number {
    return this.#nextCheckAt === Number.NEGATIVE_INFINITY ? Number.POSITIVE_INFINITY : this.#nextCheckAt;
  }

  #proposeSweep(now: number): void {
    const { readableIndex } = this.#coordination;
    const ended: number[] = [];
    for (const id of this.#shard.machine.sessions()) {
      if (id <= readableIndex && !this.#sessionsProvider.sessions.isOpen(id)) ended.push(id);
      if (ended.length === ENTRY_SESSIONS_MAX) break;
    }
    // The cleanup of a cache's session can still orphan cache lines whose backup replica has ended too.
    const isDone = ended.length === 0 && !this.#shard.machine.hasUnfinishedCleanup;
    this.#nextCheckAt = isDone ? Number.POSITIVE_INFINITY : now + RECHECK_MS;
    for (const batch of batchSessions(ended, this.#shard.machine))
      this.#shard.propose(toProposal(encodeSweepEntry(readableIndex, batch)), null);
  }
}
