/** Checks the Raft core's logs with the simulator's `GroupHistory`, and its durability rules against the fake disks. */

import { lastIndexOf } from '../../../node/raft/entry-batch.js';
import type { RaftGroup } from '../../../node/raft/group.js';
import type { MultiRaft } from '../../../node/raft/multi-raft.js';
import { isQuorum } from '../../../node/raft/quorum.js';
import type { GroupMessage, NodeId, PeerMessage } from '../../../node/raft/types.js';
import { getOrInsert } from '../../../protocol/util/maps.js';
import { GroupHistory } from '../../simulation/checkers/group-history.js';
import { InvariantViolation } from '../../simulation/checkers/invariant-violation.js';
import type { ReplicaDisk } from './raft-disk.js';

/** The view of a node that the safety checker inspects. */
export interface CheckedNode {
  readonly id: NodeId;
  readonly disk: ReadonlyMap<string, ReplicaDisk>;
  readonly multi: MultiRaft | null;
  /** Returns all entries of `group` that the node has applied. */
  appliedEntries(group: string): readonly string[];
}

export class RaftSafetyChecker {
  readonly #nodes: () => readonly CheckedNode[];
  readonly #historyByGroup = new Map<string, GroupHistory>();
  readonly #leaderTermByReplica = new WeakMap<RaftGroup, number>();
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
    return this.#historyOf(group).commitIndex;
  }

  /** Checks a node after it has handled an event. @throws InvariantViolation, InvariantError */
  checkNode(node: CheckedNode): void {
    for (const raft of node.multi?.groups.values() ?? []) {
      raft.checkInvariants();
      const before = this.#termByReplica.get(raft) ?? 0;
      if (raft.term < before) throw new InvariantViolation(`${node.id}: term decreased to ${raft.term} from ${before}`);
      this.#termByReplica.set(raft, raft.term);
      this.#checkLogMatching(node.id, raft);
      this.#checkStateMachineSafety(node, raft);
      this.#checkAppliedState(node, raft);
      if (!raft.isLeader || this.#leaderTermByReplica.get(raft) === raft.term) continue;
      this.#leaderTermByReplica.set(raft, raft.term);
      this.#historyOf(raft.id).checkNewLeader(node.id, raft);
    }
  }

  /** Checks that the term, vote or entries that an outgoing message relies on are on the sender's disk. */
  checkOutgoing(node: CheckedNode, to: NodeId, message: PeerMessage): void {
    if (message.kind === 'heartbeat' || message.kind === 'heartbeat_reply') return;
    const disk = node.disk.get(message.group);
    if (disk === undefined) return;
    const violation = (detail: string) =>
      new InvariantViolation(`${node.id} sent ${message.kind} to ${to} in term ${message.term}: ${detail}`);
    const { term, vote } = disk.hardState;
    const required = requiredDurability(message);
    if (required === 'vote' && (term !== message.term || vote !== votedCandidate(message, node.id, to)))
      throw violation(`its durable vote is ${vote || 'nobody'} in term ${term}`);
    if (required === 'term' && term < message.term) throw violation(`its durable term is ${term}`);
    if (message.kind === 'vote_reply' && required === 'vote')
      this.#historyOf(message.group).recordVote(node.id, to, message.term);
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
        throw new InvariantViolation(
          `${other.id} leads ${raft.id} in term ${leader.term} and wrongly assumes that ${node.id} has entry ${match}`,
        );
    }
  }

  #checkLogMatching(id: NodeId, raft: RaftGroup): void {
    const first = Math.max(raft.log.first, Math.min(raft.commit, this.#commitIndexByReplica.get(raft) ?? 0) + 1);
    for (let index = first; index <= raft.log.last;) {
      const batch = raft.log.batchAt(index);
      if (batch === undefined)
        throw new InvariantViolation(`${id}: entry ${index} is missing from a log that ends at ${raft.log.last}`);
      this.#historyOf(raft.id).compareBatch(id, raft, batch);
      index = lastIndexOf(batch) + 1;
    }
  }

  #checkStateMachineSafety(node: CheckedNode, raft: RaftGroup): void {
    const history = this.#historyOf(raft.id);
    const before = this.#commitIndexByReplica.get(raft) ?? 0;
    if (raft.commit < before)
      throw new InvariantViolation(`${node.id}: commit index decreased to ${raft.commit} from ${before}`);
    for (let index = before + 1; index <= raft.commit; index++) {
      if (index > history.commitIndex) this.#checkDurableOnQuorum(node.id, raft, index, raft.log.termAt(index) ?? -1);
      history.recordCommit(node.id, raft, index);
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
        throw new InvariantViolation(`${node.id} applied a different entry at index ${i + 1} of ${raft.id}`);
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
    const configurations = [raft.view().configuration, raft.configurationAt(Math.max(index, raft.log.start.index))];
    if (!configurations.some((configuration) => isQuorum(configuration, (voter) => holders.has(voter))))
      throw new InvariantViolation(
        `${id} commits ${raft.id}/${index}, which is durable only on ${[...holders].join()}`,
      );
  }

  #historyOf(group: string): GroupHistory {
    return getOrInsert(this.#historyByGroup, group, () => new GroupHistory(group));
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
