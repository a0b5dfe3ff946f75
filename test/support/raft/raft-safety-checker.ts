/** Checks Raft's safety properties (paper, figure 3) and durability rules against every log, disk and message. */

import { type EntryBatch, forEachEntry, lastIndexOf } from '../../../node/raft/entry-batch.js';
import type { RaftGroup } from '../../../node/raft/group.js';
import type { MultiRaft } from '../../../node/raft/multi-raft.js';
import type { GroupMessage, NodeId, PeerMessage } from '../../../node/raft/types.js';
import type { ReplicaDisk } from './raft-disk.js';

/** The view of a node that the safety checker inspects. */
export interface CheckedNode {
  readonly id: NodeId;
  readonly disk: ReadonlyMap<string, ReplicaDisk>;
  readonly multi: MultiRaft | null;
  /** Returns all entries of `group` that the node has applied. */
  appliedEntries(group: string): readonly string[];
}

interface CommittedEntry {
  /** Term in which the entry was created. */
  readonly term: number;
  /** Term in which the entry was committed. */
  readonly commitTerm: number;
}

export class RaftViolation extends Error {
  override readonly name = 'RaftViolation';
}

export class RaftSafetyChecker {
  readonly #nodes: () => readonly CheckedNode[];
  /** The elected leader for each Raft group and term. */
  readonly #leaderByTerm = new Map<string, NodeId>();
  readonly #candidateByVoter = new Map<string, NodeId>();
  /** Maps Raft group, index and term to the entry's contents and the term of the preceding entry. */
  readonly #entries = new Map<string, string>();
  readonly #checkedCountByBatch = new WeakMap<EntryBatch, number>();
  /** Every committed entry of each Raft group, from index 0. */
  readonly #committedByGroup = new Map<string, CommittedEntry[]>();
  readonly #commitIndexByReplica = new WeakMap<RaftGroup, number>();
  readonly #termByReplica = new WeakMap<RaftGroup, number>();
  /** The applied entries of each Raft group, as first applied by any node. */
  readonly #appliedByGroup = new Map<string, string[]>();
  readonly #checkedAppliedByReplica = new WeakMap<RaftGroup, number>();

  constructor(nodes: () => readonly CheckedNode[]) {
    this.#nodes = nodes;
  }

  /** Returns the highest index of `group` that any node has committed. */
  commitIndex(group: string): number {
    return this.#committedEntries(group).length - 1;
  }

  /** Checks a node after it has handled an event. @throws RaftViolation, InvariantError */
  checkNode(node: CheckedNode): void {
    for (const raft of node.multi?.groups.values() ?? []) {
      raft.checkInvariants();
      const before = this.#termByReplica.get(raft) ?? 0;
      if (raft.term < before) throw new RaftViolation(`${node.id}: term decreased to ${raft.term} from ${before}`);
      this.#termByReplica.set(raft, raft.term);
      this.#checkLogMatching(node.id, raft);
      this.#checkStateMachineSafety(node, raft);
      this.#checkAppliedState(node, raft);
      if (raft.isLeader) this.#checkElection(node.id, raft);
    }
  }

  /** Checks that the term, vote or entries that an outgoing message relies on are on the sender's disk. */
  checkOutgoing(node: CheckedNode, to: NodeId, message: PeerMessage): void {
    if (message.kind === 'heartbeat' || message.kind === 'heartbeat_reply') return;
    const disk = node.disk.get(message.group);
    if (disk === undefined) return;
    const violation = (detail: string) =>
      new RaftViolation(`${node.id} sent ${message.kind} to ${to} in term ${message.term}: ${detail}`);
    const { term, vote } = disk.hardState;
    const required = requiredDurability(message);
    if (required === 'vote' && (term !== message.term || vote !== votedCandidate(message, node.id, to)))
      throw violation(`its durable vote is ${vote || 'nobody'} in term ${term}`);
    if (required === 'term' && term < message.term) throw violation(`its durable term is ${term}`);
    if (message.kind === 'vote_reply' && required === 'vote')
      this.#checkSingleVote(node.id, to, message.group, message.term);
    if (message.kind === 'append_reply' && required === 'term') {
      const log = node.multi?.groups.get(message.group)?.log;
      for (let index = message.match; index > 0 && index > message.match - 3; index--)
        if (!disk.hasEntry(index, log?.termAt(index) ?? -1)) throw violation(`entry ${index} is not on its disk`);
    }
  }

  /** Checks after a repair that no leader's match index for `node` covers an entry that its disk lacks. */
  checkRepaired(node: CheckedNode, raft: RaftGroup): void {
    for (const other of this.#nodes()) {
      const leader = other.multi?.groups.get(raft.id);
      const match = leader?.matchIndexes()[node.id] ?? 0;
      if (leader === undefined || !leader.isLeader || leader.term < raft.term || match < leader.log.start.index)
        continue;
      if (node.disk.get(raft.id)?.hasEntry(match, leader.log.termAt(match) ?? -1) !== true)
        throw new RaftViolation(
          `${other.id} leads ${raft.id} in term ${leader.term} and wrongly assumes that ${node.id} has entry ${match}`,
        );
    }
  }

  #checkLogMatching(id: NodeId, raft: RaftGroup): void {
    const first = Math.max(raft.log.first, Math.min(raft.commit, this.#commitIndexByReplica.get(raft) ?? 0) + 1);
    let previous = raft.log.termAt(first - 1) ?? 0;
    for (let index = first; index <= raft.log.last; ) {
      const batch = raft.log.batchAt(index);
      if (batch === undefined)
        throw new RaftViolation(`${id}: entry ${index} is missing from a log that ends at ${raft.log.last}`);
      if (this.#checkedCountByBatch.get(batch) !== batch.count && batch.bytes !== null) {
        let before = index === batch.first ? previous : batch.term;
        forEachEntry(batch.bytes, index, lastIndexOf(batch), (at, entry, time) => {
          const detail = `${before}:${time}:${entry.toString('base64')}`;
          const key = `${raft.id}/${at}/${batch.term}`;
          const known = this.#entries.get(key);
          if (known === undefined) this.#entries.set(key, detail);
          else if (known !== detail) throw new RaftViolation(`Log Matching: ${id} has a different entry at ${key}`);
          before = batch.term;
        });
        if (index === batch.first) this.#checkedCountByBatch.set(batch, batch.count);
      }
      previous = batch.term;
      index = lastIndexOf(batch) + 1;
    }
  }

  #checkStateMachineSafety(node: CheckedNode, raft: RaftGroup): void {
    const committed = this.#committedEntries(raft.id);
    const before = this.#commitIndexByReplica.get(raft) ?? 0;
    if (raft.commit < before)
      throw new RaftViolation(`${node.id}: commit index decreased to ${raft.commit} from ${before}`);
    for (let index = before + 1; index <= raft.commit; index++) {
      const known = committed[index];
      // Compacted entries have no term to compare, so `#checkAppliedState` covers them.
      if (index < raft.log.start.index && known !== undefined) continue;
      const term = raft.log.termAt(index) ?? -1;
      if (known === undefined) {
        this.#checkDurableOnQuorum(node.id, raft, index, term);
        committed.push({ term, commitTerm: raft.term });
      } else if (known.term !== term)
        throw new RaftViolation(
          `State Machine Safety: ${node.id} commits ${raft.id}/${index} with term ${term}, expected ${known.term}`,
        );
    }
    this.#commitIndexByReplica.set(raft, raft.commit);
  }

  // Every replica must have the same state at the same index, whether it applied entries or installed a snapshot.
  #checkAppliedState(node: CheckedNode, raft: RaftGroup): void {
    const state = node.appliedEntries(raft.id);
    const known = this.#appliedByGroup.get(raft.id) ?? [];
    this.#appliedByGroup.set(raft.id, known);
    for (let i = this.#checkedAppliedByReplica.get(raft) ?? 0; i < state.length; i++) {
      const entry = state[i] ?? '';
      if (known[i] === undefined) known.push(entry);
      else if (known[i] !== entry)
        throw new RaftViolation(`${node.id} applied a different entry at index ${i + 1} of ${raft.id}`);
    }
    this.#checkedAppliedByReplica.set(raft, state.length);
  }

  // A committed entry must be on the disks of a majority. The event that commits it can also activate a new
  // configuration, so a majority of either the current configuration or the configuration at `index` is accepted.
  #checkDurableOnQuorum(id: NodeId, raft: RaftGroup, index: number, term: number): void {
    const holders = new Set(
      this.#nodes()
        .filter(({ disk }) => disk.get(raft.id)?.hasOrLostEntry(index, term))
        .map((node) => node.id),
    );
    const isHeldBy = (half: readonly NodeId[]) =>
      half.length === 0 || half.filter((voter) => holders.has(voter)).length * 2 > half.length;
    const configurations = [raft.view().configuration, raft.configurationAt(Math.max(index, raft.log.start.index))];
    if (!configurations.some(({ voters, outgoing }) => isHeldBy(voters) && isHeldBy(outgoing)))
      throw new RaftViolation(`${id} commits ${raft.id}/${index}, which is durable only on ${[...holders].join()}`);
  }

  #checkElection(id: NodeId, raft: RaftGroup): void {
    const key = `${raft.id}/${raft.term}`;
    const known = this.#leaderByTerm.get(key);
    if (known === id) return;
    if (known !== undefined) throw new RaftViolation(`Election Safety: ${known} and ${id} both lead ${key}`);
    this.#leaderByTerm.set(key, id);
    this.#committedEntries(raft.id).forEach(({ term, commitTerm }, index) => {
      // A leader can learn late that it has won, so it need not have entries that were committed in later terms.
      if (commitTerm < raft.term && index >= raft.log.start.index && raft.log.termAt(index) !== term)
        throw new RaftViolation(
          `Leader Completeness: ${id} leads ${key} without entry ${index}, committed in term ${commitTerm}`,
        );
    });
  }

  #checkSingleVote(id: NodeId, to: NodeId, group: string, term: number): void {
    const key = `${group}/${term}/${id}`;
    const known = this.#candidateByVoter.get(key) ?? to;
    if (known !== to) throw new RaftViolation(`${id} votes for both ${known} and ${to} in term ${term} of ${group}`);
    this.#candidateByVoter.set(key, to);
  }

  #committedEntries(group: string): CommittedEntry[] {
    const entries = this.#committedByGroup.get(group) ?? [{ term: 0, commitTerm: -1 }];
    this.#committedByGroup.set(group, entries);
    return entries;
  }
}

function requiredDurability(message: GroupMessage): 'vote' | 'term' | 'nothing' {
  switch (message.kind) {
    case 'vote_request':
      return message.pre ? 'nothing' : 'vote';
    case 'vote_reply':
      return message.granted && !message.pre ? 'vote' : 'nothing';
    case 'append':
    case 'timeout_now':
      return 'term';
    case 'append_reply':
      return message.rejected ? 'nothing' : 'term';
    default:
      return 'nothing';
  }
}

function votedCandidate(message: GroupMessage, self: NodeId, to: NodeId): NodeId {
  return message.kind === 'vote_request' ? self : to;
}
