/** Limits the effect of software bugs on a node. Routes events and messages to replica recovery and comparison. */
import { ConcordError } from '../../../protocol/errors.js';
import type { GroupState } from '../../../protocol/schema/node-state.js';
import type { WireMessage } from '../../../protocol/wire/messages.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import type { SkippedEntry } from '../../storage/identity.js';
import type { Replica } from '../replicas/replica.js';
import { errorText, isConfinedToReplica } from '../replicas/stop.js';
import type { IntegrityHost } from './host.js';
import { ReplicaComparer } from './replica-comparer.js';
import { ReplicaRecovery } from './replica-recovery.js';
import type { SkippedEntries } from './skipped-entries.js';
import type { StateCopier } from './state-copy.js';

/** At most one request exception is logged per interval, because a client could otherwise flood the log. */
const ERROR_LOG_INTERVAL_MS = 1000;

export class IntegrityManager {
  readonly recovery: ReplicaRecovery;
  readonly comparer: ReplicaComparer;
  /** Number of requests that have failed with an unexpected exception since the node started. */
  internalErrors = 0;
  readonly #host: IntegrityHost;
  readonly #skippedEntries: SkippedEntries;
  #lastErrorLoggedAt = Number.NEGATIVE_INFINITY;

  constructor(host: IntegrityHost, skipped: SkippedEntries, copyState: StateCopier, compareInterval_ms: number) {
    this.#host = host;
    this.#skippedEntries = skipped;
    this.recovery = new ReplicaRecovery(host, skipped, copyState);
    this.comparer = new ReplicaComparer(host, compareInterval_ms, (group) => this.recovery.stoppedPeers(group));
  }

  /** Reports an exception that changed no replicated state, and returns the error for the request that caused it. */
  reportException(action: string, error: unknown): ConcordError {
    const { self } = this.#host;
    if (!isConfinedToReplica(error)) {
      this.#host.fatal(error as Error);
      return new ConcordError('STOPPING', `${self} is stopping: ${errorText(error)}`, { definite: false });
    }
    this.internalErrors++;
    if (this.#host.now() >= this.#lastErrorLoggedAt + ERROR_LOG_INTERVAL_MS) {
      this.#lastErrorLoggedAt = this.#host.now();
      this.#host.logEvent('internal error', { what: action, err: error });
    }
    return new ConcordError('INTERNAL', `${action} failed on ${self} because of a bug in Concord: ${errorText(error)}`);
  }

  /** Returns the status fields that a replica has only while it is stopped or differs from its peers. */
  statusOf({ raft, stopped }: Replica): Pick<GroupState, 'stopped' | 'differs'> {
    const differs = this.comparer.differenceOf(raft.id);
    return { ...(stopped && stopped.cause !== 'discarded' && { stopped }), ...(differs && { differs }) };
  }

  /** Skips the entry at which all replicas of a Raft group have stopped. Calls `done` once the skip is durable. */
  skip(replica: Replica, index: number, force: boolean, done: (entry: SkippedEntry) => void): void {
    const entry = this.recovery.entryToSkip(replica, index, force);
    const added = this.#skippedEntries.add([entry], () => {
      this.#broadcastSkipped();
      done(entry);
    });
    if (added.length === 0) done(entry);
  }

  /** Sends the list of skipped log entries to a member. On a new link, this must precede every Raft message. */
  sendSkippedEntries(peer: NodeId): void {
    const entries = [...this.#skippedEntries.all];
    if (entries.length > 0) this.#host.send(peer, { kind: 'skipped', entries });
  }

  /** Handles a message from a member. Returns false if it is meant for another module. */
  receive(from: NodeId, message: WireMessage): boolean {
    switch (message.kind) {
      case 'replica_stopped':
        return this.#withReplica(message.group, (replica) =>
          this.recovery.onPoll(from, replica, this.#isLocalStateTrusted(replica)),
        );
      case 'replica_state':
        this.recovery.onReport(from, message);
        return true;
      case 'rebuild_request':
        return this.#withReplica(message.group, (replica) =>
          this.recovery.onRebuildRequest(from, replica, message.index),
        );
      case 'rebuild':
        return this.#withReplica(message.group, (replica) => {
          const { leader, term } = replica.raft;
          if (leader === from && term === message.term) this.recovery.scheduleRebuild(replica, message.sources);
        });
      case 'skipped':
        this.#onSkippedEntries(from, message.entries);
        return true;
      case 'digest':
        this.comparer.onDigest(from, message);
        return true;
      default:
        return false;
    }
  }

  /** Returns the monotonic time at which the next call is due. */
  onIterationEnd(now: number): number {
    return Math.min(this.recovery.onIterationEnd(now), this.comparer.onIterationEnd(now));
  }

  #onSkippedEntries(from: NodeId, entries: readonly SkippedEntry[]): void {
    for (const [group, index] of this.#skippedEntries.add(entries, () => this.#broadcastSkipped()))
      this.#withReplica(group, (replica) => {
        this.#host.logEvent('skip received', { group, index, from });
        // This node applied the entry and then went down, and an operator skipped the entry with --force.
        if (replica.applied >= index) this.recovery.scheduleRebuild(replica, [from]);
      });
  }

  #broadcastSkipped(): void {
    for (const peer of this.#host.peers()) this.sendSkippedEntries(peer);
    this.#host.notifyChanged();
  }

  #isLocalStateTrusted({ raft }: Replica): boolean {
    const { majority = [], nodes = [] } = this.comparer.differenceOf(raft.id) ?? {};
    return majority.length === 0 || !nodes.includes(this.#host.self);
  }

  #withReplica(group: GroupId, handle: (replica: Replica) => void): true {
    const replica = this.#host.groups.replica(group);
    if (replica !== undefined) handle(replica);
    return true;
  }
}
