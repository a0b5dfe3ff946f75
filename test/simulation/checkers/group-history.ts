/**
 * Records what all nodes have done in one Raft group, and checks the Raft invariants that span nodes: one leader per
 * term, matching logs and one committed history.
 */
import { crc32 } from 'node:zlib';
import { type EntryBatch, forEachEntry, lastIndexOf } from '../../../node/raft/entry-batch.js';
import type { RaftGroup } from '../../../node/raft/group.js';
import { allMembers, isQuorum } from '../../../node/raft/quorum.js';
import type { Configuration } from '../../../node/raft/types.js';
import { FASTEST_CLOCK_RATE } from '../environment/time.js';
import { InvariantViolation } from './invariant-violation.js';
import type { CommittedEntry } from './log-replay.js';

/** Upper bound on terms, so that an index and a term can be packed into one number. */
const TERMS_MAX = 2 ** 20;
const CLUSTER_TIME_ROUNDING_MS = 1;

interface ObservedEntry {
  readonly digest: number;
  readonly entry: Buffer;
  /** Cluster time of the entry, in ms. */
  readonly time: number;
  /** Format version of the entry batch that contains the entry. */
  readonly version: number;
  /**
   * True simulated time at which the leader created the entry, in ms. If `mayBeOld` is set, the time at which it was
   * first seen.
   */
  readonly createdAt: number;
  /** True wall-clock time at `createdAt`, in ms since 1970. */
  readonly wallTime: number;
  /** True if the entry was first seen on a disk or in a later term, and so may have been created much earlier. */
  readonly mayBeOld: boolean;
}

interface CommitRecord {
  /** Term in which the entry was created. */
  readonly term: number;
  /**
   * Term in which the entry was first seen committed. Lowered if a deposed leader commits it later in an earlier term.
   */
  commitTerm: number;
}

const EMPTY_CONFIGURATION: Configuration = { voters: [], outgoing: [], learners: [] };
const UNKNOWN_ENTRY = { entry: Buffer.alloc(0), time: 0, version: 1, wallTime: 0, mayBeOld: true };

/** The clock, trace and counters that `GroupHistory` needs from the simulation. */
export interface GroupHistoryContext {
  /** Returns the true simulated time, in ms. */
  now(): number;
  /** Returns the true wall-clock time, in ms since 1970. */
  wallTime(): number;
  /** Adds a line to the trace. */
  note(line: string): void;
  /** Counts an event for the run's coverage statistics. */
  count(event: string): void;
}

export class GroupHistory {
  readonly #groupId: string;
  readonly #context: GroupHistoryContext | undefined;
  /** The leader of each term, for the Election Safety check. */
  readonly #leaderByTerm = new Map<number, string>();
  /** The highest term in which any node has started an election. */
  #highestElectionTerm = 0;
  readonly #votesByTermAndVoter = new Map<string, string>();
  /**
   * For the Log Matching check: each entry by index and term, with a digest of the entry and the preceding term. If the
   * digest is equal on all nodes that have the entry, then by induction all earlier entries are equal too.
   */
  readonly #entries = new Map<number, ObservedEntry>();
  readonly #entryCountByComparedBatch = new WeakMap<EntryBatch, number>();
  readonly #commitsByIndex: CommitRecord[] = [{ term: 0, commitTerm: -1 }];
  /** Committed configurations, oldest first, each with the first committed index at which it was active. */
  readonly #configurations: { readonly index: number; readonly configuration: Configuration }[] = [];
  /** The furthest that cluster time has lagged behind the fastest possible node clock at any committed entry, in ms. */
  #clusterTimeLag_max = Number.NEGATIVE_INFINITY;

  /** Without a `context`, as in the tests of the Raft core, cluster time is not checked. */
  constructor(id: string, context?: GroupHistoryContext) {
    this.#groupId = id;
    this.#context = context;
  }

  /** Highest index that is known to be committed. */
  get commitIndex(): number {
    return this.#commitsByIndex.length - 1;
  }

  /** The last committed configuration, which individual nodes may not know yet. Empty before the first commit. */
  get configuration(): Configuration {
    return this.#configurations.at(-1)?.configuration ?? EMPTY_CONFIGURATION;
  }

  /** Index and term of the first committed entry at which the current configuration was active. */
  get configurationPosition(): { readonly index: number; readonly term: number } {
    const { index } = this.#configurations.at(-1) ?? { index: 0 };
    return { index, term: this.termAt(index) ?? 0 };
  }

  /** Checks that a checkpoint stores the configuration that was active at its index. @throws InvariantViolation */
  checkCheckpoint(id: string, index: number, configuration: Configuration): void {
    const expected = this.#configurations.findLast((item) => item.index <= index)?.configuration ?? configuration;
    if (formatConfiguration(configuration) !== formatConfiguration(expected))
      throw new InvariantViolation(
        `${id} ${this.#groupId}: the checkpoint at entry ${index} has configuration ${formatConfiguration(configuration)}, expected ${formatConfiguration(expected)}`,
      );
  }

  /** Returns the term of a committed entry, or undefined if the entry is not known to be committed. */
  termAt(index: number): number | undefined {
    return this.#commitsByIndex[index]?.term;
  }

  /** Returns the term in which an entry was committed, or 0 if that is unknown. */
  commitTermOf(index: number): number {
    return Math.max(0, this.#commitsByIndex[index]?.commitTerm ?? 0);
  }

  /** Returns the committed entries after `from`, up to and including `to`. */
  entriesBetween(from: number, to: number): CommittedEntry[] {
    return this.#commitsByIndex.slice(from + 1, to + 1).map(({ term }, i) => {
      const index = from + 1 + i;
      const { entry, time, version, wallTime, mayBeOld } = this.#entries.get(entryKey(index, term)) ?? UNKNOWN_ENTRY;
      return { entry, at: { index, term, time, version }, createdAt: mayBeOld ? undefined : wallTime };
    });
  }

  /** Records a vote. @throws InvariantViolation if the voter has voted for another candidate in this term */
  recordVote(voter: string, candidate: string, term: number): void {
    const known = this.#votesByTermAndVoter.get(`${term}/${voter}`) ?? candidate;
    if (known !== candidate)
      throw new InvariantViolation(
        `${voter} voted for both ${known} and ${candidate} in term ${term} of ${this.#groupId}`,
      );
    this.#votesByTermAndVoter.set(`${term}/${voter}`, candidate);
  }

  /**
   * Forgets a node's votes in terms after `term`, or only those for `candidate`. No surviving node can have received
   * those votes.
   */
  forgetVotes(voter: string, term: number, candidate?: string): void {
    for (const [key, vote] of this.#votesByTermAndVoter)
      if (key.endsWith(`/${voter}`) && Number(key.split('/', 1)[0]) > term && vote === (candidate ?? vote))
        this.#votesByTermAndVoter.delete(key);
  }

  /**
   * Checks that a node enters only a term in which some node started an election, because a pre-vote must not change
   * the term (Raft thesis, 9.6).
   * @throws InvariantViolation
   */
  checkNewTerm(id: string, { term, vote }: RaftGroup): void {
    if (vote === id) this.#highestElectionTerm = Math.max(this.#highestElectionTerm, term);
    else if (term > this.#highestElectionTerm)
      throw new InvariantViolation(
        `${id} is in term ${term} of ${this.#groupId}, but no node started an election in that term`,
      );
  }

  /**
   * Checks that a new leader is the only one of its term, has a quorum of votes, and has all committed entries.
   * @throws InvariantViolation
   */
  checkNewLeader(id: string, raft: RaftGroup): void {
    const leader = this.#leaderByTerm.get(raft.term) ?? id;
    if (leader !== id)
      throw new InvariantViolation(`Election Safety: both ${leader} and ${id} lead ${raft.id} in term ${raft.term}`);
    this.#leaderByTerm.set(raft.term, id);
    const { configuration } = raft.view();
    const hasVoted = (voter: string) => voter === id || this.#votesByTermAndVoter.get(`${raft.term}/${voter}`) === id;
    if (!isQuorum(configuration, hasVoted))
      throw new InvariantViolation(
        `${id} leads ${raft.id} in term ${raft.term} with only the votes of ${allMembers(configuration).filter(hasVoted)}`,
      );
    // A node that learns of its election win late need not have the entries that were committed in later terms.
    const index = this.#commitsByIndex.findLastIndex(({ commitTerm }) => commitTerm < raft.term);
    if (index > raft.log.start.index && raft.log.termAt(index) !== this.termAt(index))
      throw new InvariantViolation(
        `Leader Completeness: ${id} leads ${raft.id} in term ${raft.term} without entry ${index}`,
      );
  }

  /**
   * Compares an entry batch with the entries of other nodes. Returns false if the batch is not in memory or was already
   * compared.
   * @throws InvariantViolation if an entry differs
   */
  compareBatch(id: string, { log, term: currentTerm }: RaftGroup, batch: EntryBatch): boolean {
    if (batch.bytes === null || this.#entryCountByComparedBatch.get(batch) === batch.count) return false;
    this.#entryCountByComparedBatch.set(batch, batch.count);
    const { term } = batch;
    const mayBeOld = batch.location !== null || term !== currentTerm;
    const first = Math.max(batch.first, log.first);
    let before = log.termAt(first - 1) ?? 0;
    forEachEntry(batch.bytes, first, lastIndexOf(batch), (index, entry, time, version) => {
      const digest = crc32(entry, (before * 31 + time) >>> 0);
      const key = entryKey(index, term);
      const known = this.#entries.get(key);
      if (known === undefined)
        this.#entries.set(key, {
          digest,
          entry: Buffer.from(entry),
          time,
          version,
          createdAt: this.#context?.now() ?? 0,
          wallTime: this.#context?.wallTime() ?? 0,
          mayBeOld,
        });
      else if (known.digest !== digest)
        throw new InvariantViolation(
          `Log Matching: ${id} has a different entry ${index} of term ${term} in ${this.#groupId}`,
        );
      before = term;
    });
    return true;
  }

  /**
   * Records that a node has committed an entry. Must be called in index order.
   * @throws InvariantViolation if the entry conflicts with what other nodes committed
   */
  recordCommit(id: string, raft: RaftGroup, index: number): void {
    const term = raft.log.termAt(index);
    const known = this.termAt(index);
    if (term === undefined) {
      // The entry is covered by a snapshot or checkpoint, so some node must already have committed it.
      if (known === undefined)
        throw new InvariantViolation(
          `${id} ${raft.id}: entry ${index} is in a checkpoint, but no node has committed it`,
        );
    } else if (known === undefined) {
      this.#commitsByIndex.push({ term, commitTerm: raft.term });
      this.#checkClusterTime(index, term);
      this.#recordConfiguration(raft.configurationAt(index), index);
    } else if (known !== term)
      throw new InvariantViolation(
        `State Machine Safety: ${id} committed entry ${index} of ${raft.id} with term ${term}, other nodes with term ${known}`,
      );
    const committed = this.#commitsByIndex[index];
    if (committed !== undefined && raft.isLeader) committed.commitTerm = Math.min(committed.commitTerm, raft.term);
  }

  // Every quorum of a new configuration must share a member with every quorum of the previous configuration.
  #recordConfiguration(next: Configuration, index: number): void {
    const before = this.#configurations.at(-1)?.configuration ?? null;
    if (before !== null && (next === before || formatConfiguration(next) === formatConfiguration(before))) return;
    this.#configurations.push({ index, configuration: next });
    this.#context?.note(`${this.#groupId} has configuration ${formatConfiguration(next)} from entry ${index}`);
    if (before !== null) this.#context?.count('group changed its members');
    if (before !== null && !haveIntersectingQuorums(before, next))
      throw new InvariantViolation(
        `${this.#groupId} changed from ${formatConfiguration(before)} to ${formatConfiguration(next)} in entry ${index}, but their quorums need not intersect`,
      );
  }

  // Cluster time may lag but must never run ahead: between two entries, it must not advance by more than true time,
  // whichever nodes created them.
  #checkClusterTime(index: number, term: number): void {
    const known = this.#entries.get(entryKey(index, term));
    if (known === undefined || this.#context === undefined) return;
    const lag = known.createdAt * FASTEST_CLOCK_RATE - known.time;
    const early = this.#clusterTimeLag_max - lag;
    if (early > CLUSTER_TIME_ROUNDING_MS)
      throw new InvariantViolation(
        `cluster time of ${this.#groupId} jumped ahead by ${early.toFixed(1)} ms at entry ${index}`,
      );
    // An entry that was written just before a power failure may first be seen on disk, long after it was created.
    if (!known.mayBeOld) this.#clusterTimeLag_max = Math.max(this.#clusterTimeLag_max, lag);
  }
}

function entryKey(index: number, term: number): number {
  return index * TERMS_MAX + term;
}

/** True if every quorum of configuration `a` shares a member with every quorum of configuration `b`. */
function haveIntersectingQuorums(a: Configuration, b: Configuration): boolean {
  const ids = allMembers({ ...a, learners: allMembers(b) });
  for (let subset = 0; subset < 2 ** ids.length; subset++) {
    const isIn = (id: string) => ((subset >> ids.indexOf(id)) & 1) === 1;
    if (isQuorum(a, isIn) && isQuorum(b, (id) => !isIn(id))) return false;
  }
  return true;
}

function formatConfiguration({ voters, outgoing, learners }: Configuration): string {
  const voting = outgoing.length === 0 ? voters.join() : `${outgoing} and ${voters}`;
  return learners.length === 0 ? voting : `${voting} with learners ${learners}`;
}
