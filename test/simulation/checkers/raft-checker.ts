/**
 * Checks the Raft safety properties (paper, figure 3) and their assumptions after every event, by inspecting every log
 * and every message between nodes. This is cheap because a replica is checked only when it has changed.
 */

import type { Node } from '../../../node/process/server/node.js';
import { lastIndexOf } from '../../../node/raft/entry-batch.js';
import type { RaftGroup } from '../../../node/raft/group.js';
import { allMembers, isQuorum, isVoter } from '../../../node/raft/quorum.js';
import type { RaftLogView } from '../../../node/raft/raft-log.js';
import type { Configuration } from '../../../node/raft/types.js';
import type { Replica } from '../../../node/replication/replicas/replica.js';
import type { CheckpointMetadata } from '../../../node/storage/checkpoint-metadata.js';
import type { WireMessage } from '../../../protocol/wire/messages.js';
import { GroupHistory, type GroupHistoryContext } from './group-history.js';
import { InvariantViolation } from './invariant-violation.js';
import { IsolationChecker } from './isolation-checker.js';
import type { CommittedEntry } from './log-replay.js';

/** The information that `RaftChecker` needs from the simulation. */
export interface RaftCheckerContext extends GroupHistoryContext {
  /** Returns the index of the replica's checkpoint that would survive a power failure, or 0 if there is none. */
  checkpointIndex(id: string, group: string): number;
  /** True if a fault has corrupted the node's disk, so that a repair is expected. */
  isCorrupted(id: string): boolean;
  /** True if the node's data directory was rolled back to an older copy, and the node has not detected that yet. */
  isRolledBack(id: string): boolean;
  /** Returns the time on the node's own clock, in ms. */
  clock(id: string): number;
  readonly election_ms: number;
}

/** The state of a replica when the checker last inspected it. */
interface ReplicaObservation {
  readonly replica: Replica;
  readonly raft: RaftGroup;
  term: number;
  isLeader: boolean;
  commitIndex: number;
  appliedIndex: number;
  lastIndex: number;
  lastTerm: number;
  startIndex: number;
  repairing: boolean;
  /**
   * Index up to which the replica must have the log before its repair ends. It covers the entries that were committed
   * when the repair began, and those that the replica had acknowledged earlier.
   */
  repairTarget: number;
  /**
   * Members that received a vote or an acknowledgement from this node before its restart. During a repair, the node
   * must learn their terms before it responds.
   */
  readonly ackRecipients: ReadonlySet<string>;
  /** The first term that each other member reported to this replica. Used during a repair. */
  readonly reportedTerms: Map<string, number>;
  /** Index up to which the replica's log has been compared with the logs of other nodes. */
  comparedIndex: number;
}

/** The term and vote that a node has sent to its peers in one Raft group, and so must not forget. */
interface AnnouncedState {
  term: number;
  /** Term of the node's last vote. `vote` is the candidate that it voted for. */
  voteTerm: number;
  vote: string;
}

export class RaftChecker {
  readonly #historyByGroup = new Map<string, GroupHistory>();
  readonly #nodeInstances = new Map<
    string,
    { readonly node: Node; readonly observed: readonly ReplicaObservation[] }
  >();
  readonly #announcedStates = new Map<string, AnnouncedState>();
  /** The members that ever received a vote or an acknowledgement from a replica, keyed by `node/group`. */
  readonly #ackRecipientsByReplica = new Map<string, Set<string>>();
  readonly #isolationChecker: IsolationChecker;
  readonly #context: RaftCheckerContext;

  constructor(context: RaftCheckerContext) {
    this.#context = context;
    this.#isolationChecker = new IsolationChecker(context.election_ms);
  }

  /** Highest index of `group` that is known to be committed. */
  committed(group: string): number {
    return this.#historyOf(group).commitIndex;
  }

  /** Returns the committed entries of `group` after `from`, up to and including `to`. */
  entries(group: string, from = 0, to = this.committed(group)): CommittedEntry[] {
    return this.#historyOf(group).entriesBetween(from, to);
  }

  /** Returns the last committed configuration of `group`. */
  configuration(group: string): Configuration {
    return this.#historyOf(group).configuration;
  }

  /**
   * True if the nodes that `has` selects are a quorum of `group` in every configuration that can be active on some
   * node: the last committed one, and any later one in a log.
   */
  hasQuorum(group: string, has: (id: string) => boolean): boolean {
    const { configuration, configurationPosition } = this.#historyOf(group);
    const { index, term } = configurationPosition;
    const rafts = [...this.#nodeInstances.keys()].flatMap((id) => this.#raftOf(id, group) ?? []);
    const isNewer = ({ log }: RaftGroup) =>
      log.last >= index && (log.start.index > index || log.termAt(index) === term);
    const pending = rafts.filter(isNewer).map((raft) => raft.view().configuration);
    return [configuration, ...pending].every((candidate) => isQuorum(candidate, has));
  }

  /** Checks the replicas of a node that has just run. @throws InvariantViolation, InvariantError */
  checkNode(id: string, node: Node): void {
    if (this.#context.isRolledBack(id)) return;
    let instance = this.#nodeInstances.get(id);
    if (instance?.node !== node) instance = this.#onNodeStarted(id, node);
    for (const observed of instance.observed) {
      const { raft, replica } = observed;
      const { log } = raft;
      if (
        raft.commit !== observed.commitIndex ||
        log.last !== observed.lastIndex ||
        replica.applied !== observed.appliedIndex ||
        raft.term !== observed.term ||
        raft.isLeader !== observed.isLeader ||
        log.lastTerm !== observed.lastTerm ||
        log.start.index !== observed.startIndex ||
        raft.isRepairing !== observed.repairing
      )
        this.#checkReplica(id, observed);
    }
    this.#isolationChecker.checkNode(id, node, this.#context.now(), this.#context.clock(id));
  }

  /**
   * Checks a checkpoint that can now survive a power failure. The node's durable term must be at least the term in
   * which the checkpoint's last entry was committed, because only leaders from that term on have all entries that the
   * checkpoint covers.
   * @throws InvariantViolation
   */
  checkCheckpoint(id: string, group: string, { index, configuration }: CheckpointMetadata): void {
    this.#historyOf(group).checkCheckpoint(id, index, configuration);
    // The log of a rolled-back data directory is not checked until the node has detected the rollback.
    if (this.#context.isRolledBack(id)) return;
    const commitTerm = this.#historyOf(group).commitTermOf(index);
    const term = this.#raftOf(id, group)?.durableTerm ?? commitTerm;
    if (term < commitTerm)
      throw new InvariantViolation(
        `${id} ${group}: the checkpoint at entry ${index} was committed in term ${commitTerm}, but the durable term is ${term}`,
      );
  }

  /** Forgets a node's terms, votes and acknowledgements, because its disk was replaced. */
  forgetNode(id: string): void {
    this.#nodeInstances.delete(id);
    for (const map of [this.#announcedStates, this.#ackRecipientsByReplica])
      for (const key of map.keys()) if (key.startsWith(`${id}/`)) map.delete(key);
  }

  /**
   * Checks a message between nodes, and records the term, vote or acknowledgement that the sender must not forget.
   * @throws InvariantViolation
   */
  checkMessage(from: string, to: string, message: WireMessage): void {
    switch (message.kind) {
      case 'vote_request':
        this.#checkCanVote(from, message.group);
        if (!message.pre) this.#recordVote(from, from, message.group, message.term);
        break;
      case 'vote_reply':
        if (message.granted) this.#checkCanVote(from, message.group);
        else this.#checkCanRespond(from, message.group, message.term);
        if (!message.pre && message.granted) {
          this.#recordVote(from, to, message.group, message.term);
          this.#ackRecipientsOf(from, message.group).add(to);
        }
        break;
      case 'append':
        this.#recordTerm(from, message.group, message.term);
        break;
      case 'append_reply': {
        this.#checkCanRespond(from, message.group, message.term);
        if (message.rejected) break;
        this.#recordTerm(from, message.group, message.term);
        this.#ackRecipientsOf(from, message.group).add(to);
        const raft = this.#raftOf(from, message.group);
        // For a node with a rolled-back data directory, the checker knows only the log from before the rollback.
        if (raft !== undefined && !this.#context.isRolledBack(from) && message.match > raft.log.durable)
          throw new InvariantViolation(
            `${from} ${message.group}: acknowledged entry ${message.match}, but is durable only up to ${raft.log.durable}`,
          );
        break;
      }
      case 'terms':
        for (const [group, term] of message.groups) {
          const terms = this.#observationOf(to, group)?.reportedTerms;
          if (!terms?.has(from)) terms?.set(from, term);
          // A replica under repair need not learn the terms of removed members, because the members that removed them
          // are in a later term.
          for (const id of message.removed) if (!terms?.has(id)) terms?.set(id, 0);
        }
        break;
      default:
        break;
    }
  }

  // Checks that a restarted node still has its durable entries, its term and its vote.
  #onNodeStarted(id: string, node: Node): { node: Node; observed: readonly ReplicaObservation[] } {
    const before = this.#nodeInstances.get(id)?.observed ?? [];
    for (const { raft: old } of before) {
      const raft = node.groups.replica(old.id)?.raft;
      if (raft === undefined) continue;
      if (raft.isRepairing) {
        // A replica under repair has lost its log, so its earlier term and vote no longer bind it. Every member that
        // received them has since lost its link to the node.
        this.#announcedStates.delete(`${id}/${old.id}`);
        continue;
      }
      const { durable } = old.log;
      if (!this.#keepsDurableEntries(old.log, raft.log))
        throw new InvariantViolation(
          `${id} ${old.id}: durable entry ${durable} of term ${old.log.termAt(durable)} was lost in a restart`,
        );
      const announced = this.#announcedStates.get(`${id}/${old.id}`);
      if (announced === undefined) continue;
      if (raft.term < announced.term)
        throw new InvariantViolation(`${id} ${old.id}: term ${announced.term} was lost in a restart`);
      if (raft.term === announced.voteTerm && raft.vote !== announced.vote)
        throw new InvariantViolation(
          `${id} ${old.id}: the vote for ${announced.vote} in term ${announced.voteTerm} was lost in a restart`,
        );
    }
    const observed = [...node.groups.replicas()].map((replica) => ({
      replica,
      raft: replica.raft,
      term: 0,
      isLeader: false,
      commitIndex: 0,
      appliedIndex: 0,
      lastIndex: 0,
      lastTerm: 0,
      startIndex: 0,
      repairing: false,
      repairTarget: replica.raft.isRepairing ? this.committed(replica.raft.id) : 0,
      ackRecipients: new Set(this.#ackRecipientsOf(id, replica.raft.id)),
      reportedTerms: new Map<string, number>(),
      comparedIndex: 0,
    }));
    const instance = { node, observed };
    this.#nodeInstances.set(id, instance);
    return instance;
  }

  // Entries that were durable before a restart must still be in the log or in a checkpoint, unless a snapshot has
  // replaced them because they conflict with it.
  #keepsDurableEntries(old: RaftLogView, current: RaftLogView): boolean {
    const { durable } = old;
    const { index, term } = current.start;
    if (index > durable) return true;
    const contradicted = index > old.start.index && old.termAt(index) !== term;
    return contradicted || current.termAt(durable) === old.termAt(durable);
  }

  #checkReplica(id: string, observed: ReplicaObservation): void {
    const { raft, replica } = observed;
    const { log } = raft;
    raft.checkInvariants();
    if (raft.isRepairing && !this.#context.isCorrupted(id))
      throw new InvariantViolation(`${id} ${raft.id} is under repair although its disk was not corrupted`);
    if (raft.term < observed.term)
      throw new InvariantViolation(`${id} ${raft.id}: term decreased from ${observed.term} to ${raft.term}`);
    if (raft.commit < observed.commitIndex)
      throw new InvariantViolation(
        `${id} ${raft.id}: commit index decreased from ${observed.commitIndex} to ${raft.commit}`,
      );
    if (replica.applied < observed.appliedIndex)
      throw new InvariantViolation(
        `${id} ${raft.id}: applied index decreased from ${observed.appliedIndex} to ${replica.applied}`,
      );
    if (observed.repairing && !raft.isRepairing && log.durable < observed.repairTarget)
      throw new InvariantViolation(
        `${id} ${raft.id}: the repair ended at entry ${log.durable}, but entry ${observed.repairTarget} was already committed`,
      );
    if (raft.term !== observed.term) this.#historyOf(raft.id).checkNewTerm(id, raft);
    const isRepairTermChange = observed.repairing && raft.isRepairing && observed.term !== raft.term;
    if (isRepairTermChange) this.#historyOf(raft.id).forgetVotes(id, raft.term);
    // A repair can also stay in the term on disk, if no peer saw the candidacy that the replica has lost.
    if (observed.repairing && !raft.isRepairing) this.#historyOf(raft.id).forgetVotes(id, observed.term, id);
    const isSameLeadership = observed.isLeader && raft.isLeader && observed.term === raft.term;
    if (
      isSameLeadership &&
      log.start.index <= observed.lastIndex &&
      log.termAt(observed.lastIndex) !== observed.lastTerm
    )
      throw new InvariantViolation(`Leader Append-Only: leader ${id} lost entry ${observed.lastIndex} of ${raft.id}`);
    this.#checkLogMatching(id, observed);
    if (raft.isLeader && !(observed.isLeader && observed.term === raft.term))
      this.#historyOf(raft.id).checkNewLeader(id, raft);
    if (raft.commit > observed.commitIndex) this.#checkCommits(id, observed);
    if (log.start.index !== observed.startIndex) this.#checkCompaction(id, raft);
    if (raft.isLeader) this.#checkMatchIndexes(id, raft);
    if (
      raft.commit !== observed.commitIndex ||
      log.last !== observed.lastIndex ||
      replica.applied !== observed.appliedIndex
    )
      this.#context.note(`${id} ${raft.id} last ${log.last} commit ${raft.commit} applied ${replica.applied}`);
    observed.term = raft.term;
    observed.isLeader = raft.isLeader;
    observed.commitIndex = raft.commit;
    observed.appliedIndex = replica.applied;
    observed.lastIndex = log.last;
    observed.lastTerm = log.lastTerm;
    observed.startIndex = log.start.index;
    observed.repairing = raft.isRepairing;
  }

  // Compacted entries must be committed and covered by a durable checkpoint, and terms must not decrease along the log.
  #checkCompaction(id: string, raft: RaftGroup): void {
    const { index, term } = raft.log.start;
    const next = raft.log.termAt(index + 1) ?? term;
    if (next < term)
      throw new InvariantViolation(
        `Log Matching: in ${raft.id} on ${id}, an entry of term ${next} follows entry ${index} of term ${term}`,
      );
    const known = this.#historyOf(raft.id).termAt(index);
    if (known !== term)
      throw new InvariantViolation(
        `${id} ${raft.id}: the log starts after entry ${index} of term ${term}, but the committed entry has term ${known}`,
      );
    const checkpoint = this.#context.checkpointIndex(id, raft.id);
    if (checkpoint < index)
      throw new InvariantViolation(
        `${id} ${raft.id}: compacted up to entry ${index}, but the durable checkpoint is at ${checkpoint}`,
      );
  }

  #checkCanVote(id: string, group: string): void {
    if (this.#raftOf(id, group)?.isRepairing)
      throw new InvariantViolation(`${id} voted in ${group} while under repair`);
  }

  // A replica under repair must learn the term of every member that received its lost votes or acknowledgements, and
  // must not respond in an earlier term. Members that joined later never received any.
  #checkCanRespond(id: string, group: string, term: number): void {
    const observed = this.#observationOf(id, group);
    if (!observed?.raft.isRepairing) return;
    const { voters, outgoing } = this.configuration(group);
    const missing = [...voters, ...outgoing].filter(
      (voter) => observed.ackRecipients.has(voter) && !observed.reportedTerms.has(voter),
    );
    if (missing.length > 0)
      throw new InvariantViolation(
        `${id} responded in ${group} while under repair, before learning the term of ${missing}`,
      );
    const latest = Math.max(...observed.reportedTerms.values());
    if (term < latest)
      throw new InvariantViolation(
        `${id} responded in term ${term} of ${group} while under repair, although it had learned of term ${latest}`,
      );
  }

  // Checks Log Matching for entries that were appended, or read back from disk to be applied.
  #checkLogMatching(id: string, observed: ReplicaObservation): void {
    const { id: group, log } = observed.raft;
    const history = this.#historyOf(group);
    observed.comparedIndex = Math.max(observed.comparedIndex, log.start.index);
    for (
      let batch = log.batchAt(observed.comparedIndex + 1);
      batch !== undefined;
      batch = log.batchAt(lastIndexOf(batch) + 1)
    ) {
      if (lastIndexOf(batch) > observed.replica.applied) break;
      observed.comparedIndex = lastIndexOf(batch);
      history.compareBatch(id, observed.raft, batch);
    }
    for (let batch = log.batchAt(log.last); batch !== undefined; batch = log.batchAt(batch.first - 1))
      if (!history.compareBatch(id, observed.raft, batch)) break;
  }

  #checkCommits(id: string, observed: ReplicaObservation): void {
    const { raft } = observed;
    const { commit, log } = raft;
    const history = this.#historyOf(raft.id);
    const isFirstToCommit = commit > history.commitIndex;
    for (let index = observed.commitIndex + 1; index <= commit; index++) history.recordCommit(id, raft, index);
    const term = log.termAt(commit) ?? -1;
    if (raft.isLeader && observed.isLeader && observed.term === raft.term && term !== raft.term)
      throw new InvariantViolation(
        `${id} ${raft.id}: committed entry ${commit} of term ${term} by counting replicas in term ${raft.term}`,
      );
    // Check only the first node to commit the entry. A node that learns of the commit later can be in another
    // configuration, or in none.
    if (isFirstToCommit) this.#checkDurable(id, observed, commit, term);
  }

  #checkDurable(id: string, { raft, lastIndex }: ReplicaObservation, index: number, term: number): void {
    const { configuration } = raft.view();
    const holds = (voter: string) => this.#hasDurableEntry(voter, raft.id, index, term);
    // The next membership change can immediately follow a committed entry, so also accept a quorum of the previous
    // configuration.
    const before = raft.configurationAt(Math.max(lastIndex, raft.log.start.index));
    if (isQuorum(configuration, holds) || isQuorum(before, holds)) return;
    // A voter under repair may have lost an entry that it acknowledged. It regains its vote only once it has that entry
    // again.
    const isRepairing = (voter: string) => !holds(voter) && this.#raftOf(voter, raft.id)?.isRepairing === true;
    const voters = allMembers(configuration).filter((voter) => isVoter(configuration, voter));
    if (!isQuorum(configuration, (voter) => holds(voter) || isRepairing(voter)))
      throw new InvariantViolation(
        `${id} ${raft.id}: committed entry ${index}, which is durable only on ${voters.filter(holds).join() || 'no node'}`,
      );
    for (const voter of voters.filter(isRepairing)) {
      const peer = this.#observationOf(voter, raft.id);
      if (peer !== undefined) peer.repairTarget = Math.max(peer.repairTarget, index);
    }
  }

  #hasDurableEntry(id: string, group: string, index: number, term: number): boolean {
    const log = this.#raftOf(id, group)?.log;
    if (log === undefined || log.durable < index) return false;
    return log.start.index > index || log.termAt(index) === term;
  }

  // Checks the leader's match indexes against the followers' logs. Skips a member in another term, which may have
  // truncated its log.
  #checkMatchIndexes(id: string, raft: RaftGroup): void {
    for (const [other, match] of Object.entries(raft.matchIndexes())) {
      const peer = this.#raftOf(other, raft.id);
      if (match === 0 || peer === undefined || peer.term !== raft.term || peer.isRepairing) continue;
      const purged = Math.max(peer.log.start.index, raft.log.start.index) > match;
      if (peer.log.durable < match || (!purged && peer.log.termAt(match) !== raft.log.termAt(match)))
        throw new InvariantViolation(
          `leader ${id} of ${raft.id} has match index ${match} for ${other}, which lacks that entry`,
        );
    }
  }

  #recordVote(voter: string, candidate: string, group: string, term: number): void {
    this.#historyOf(group).recordVote(voter, candidate, term);
    this.#recordTerm(voter, group, term);
    const announced = this.#announcedStateOf(voter, group);
    announced.voteTerm = term;
    announced.vote = candidate;
  }

  #recordTerm(id: string, group: string, term: number): void {
    const announced = this.#announcedStateOf(id, group);
    announced.term = Math.max(announced.term, term);
  }

  #ackRecipientsOf(id: string, group: string): Set<string> {
    const key = `${id}/${group}`;
    const recipients = this.#ackRecipientsByReplica.get(key) ?? new Set();
    this.#ackRecipientsByReplica.set(key, recipients);
    return recipients;
  }

  #announcedStateOf(id: string, group: string): AnnouncedState {
    const key = `${id}/${group}`;
    const announced = this.#announcedStates.get(key) ?? { term: 0, voteTerm: 0, vote: '' };
    this.#announcedStates.set(key, announced);
    return announced;
  }

  // Also returns the last state of a node that is down, because what was durable then is still on its disk.
  #observationOf(id: string, group: string): ReplicaObservation | undefined {
    return this.#nodeInstances.get(id)?.observed.find(({ raft }) => raft.id === group);
  }

  #raftOf(id: string, group: string): RaftGroup | undefined {
    return this.#observationOf(id, group)?.raft;
  }

  #historyOf(group: string): GroupHistory {
    const facts = this.#historyByGroup.get(group) ?? new GroupHistory(group, this.#context);
    this.#historyByGroup.set(group, facts);
    return facts;
  }
}
