/** Everything that is known of a simulated group, from any node, and the promises of Raft that all its nodes have to keep: one leader, one log, one history. */
import { crc32 } from 'node:zlib';
import type { RaftGroup } from '../../node/raft/group.js';
import { allMembers, isQuorum } from '../../node/raft/quorum.js';
import { type EntryBatch, forEachEntry, lastIndexOf } from '../../node/raft/run.js';
import type { Configuration } from '../../node/raft/types.js';
import { InvariantViolation } from './promise.js';
import type { CommittedEntry } from './shadow.js';
import { FASTEST_CLOCK_RATE } from './time.js';

/** Terms that fit into one number beside an index. */
const TERMS_MAX = 2 ** 20;
/** Cluster time is cut to whole ms. */
const TRUNCATION_MS = 1;

interface ObservedEntry {
  readonly digest: number;
  readonly entry: Buffer;
  /** Cluster time, ms. */
  readonly time: number;
  /** The version of all entries in its run. */
  readonly version: number;
  /** True time at which its leader made the entry, ms; or at which it was first read, if `readBack`. */
  readonly createdAt: number;
  /** The true date at that time, ms since 1970. */
  readonly wallTime: number;
  /** True when the entry was first seen on a disk, or on a node in a later term: then it may have been made long before. */
  readonly readBack: boolean;
}

interface CommitRecord {
  /** Term of the entry. */
  readonly term: number;
  /** The term in which the entry was first seen committed; or an earlier one, if a replaced leader learned that late. */
  commitTerm: number;
}

const EMPTY_CONFIGURATION: Configuration = { voters: [], outgoing: [], learners: [] };
const UNKNOWN_ENTRY = { entry: Buffer.alloc(0), time: 0, version: 1, wallTime: 0, readBack: true };

/** What the facts need from the simulation. */
export interface GroupHistoryContext {
  /** True time, ms. */
  now(): number;
  /** The true date, ms since 1970. */
  wallTime(): number;
  /** Notes a change for people, in one line. */
  note(line: string): void;
  /** Counts an event that seeds should meet. */
  count(event: string): void;
}

export class GroupHistory {
  readonly #id: string;
  readonly #context: GroupHistoryContext;
  /** Election Safety: the leader of each term. */
  readonly #leaders = new Map<number, string>();
  /** The latest term in which a node has stood for election. */
  #highestElectionTerm = 0;
  /** Votes, by term and voter. */
  readonly #votes = new Map<string, string>();
  /**
   * Log Matching: for each index and term, the entry, and a digest of it and of the term before it. If these are the same on all nodes that have an entry with
   * that index and term, then all entries before it are the same too.
   */
  readonly #entries = new Map<number, ObservedEntry>();
  /** Runs that were compared, with the number of their entries then. */
  readonly #comparedBatches = new WeakMap<EntryBatch, number>();
  /** The committed entries, from index 0 on. */
  readonly #committed: CommitRecord[] = [{ term: 0, commitTerm: -1 }];
  /** Committed configurations, oldest first, with the first committed entry at which each was in force. */
  readonly #configurations: { readonly index: number; readonly configuration: Configuration }[] = [];
  /** The most by which cluster time was behind the fastest possible clock when a committed entry was made, ms. */
  #lag_max = Number.NEGATIVE_INFINITY;

  constructor(id: string, context: GroupHistoryContext) {
    this.#id = id;
    this.#context = context;
  }

  /** Highest index that is known to be committed. */
  get committed(): number {
    return this.#committed.length - 1;
  }

  /** The last committed configuration, whatever single nodes believe. Without members before anything is committed. */
  get configuration(): Configuration {
    return this.#configurations.at(-1)?.configuration ?? EMPTY_CONFIGURATION;
  }

  /** The first committed entry at which that configuration was in force. */
  get configuredAt(): { readonly index: number; readonly term: number } {
    const { index } = this.#configurations.at(-1) ?? { index: 0 };
    return { index, term: this.termAt(index) ?? 0 };
  }

  /** Checks the configuration in a checkpoint at a committed entry. @throws BrokenPromise when it was not in force there */
  checkCheckpoint(id: string, index: number, configuration: Configuration): void {
    const expected = this.#configurations.findLast((item) => item.index <= index)?.configuration ?? configuration;
    if (formatConfiguration(configuration) !== formatConfiguration(expected))
      throw new InvariantViolation(
        `${id} ${this.#id}: the checkpoint at entry ${index} has configuration ${formatConfiguration(configuration)}, expected ${formatConfiguration(expected)}`,
      );
  }

  /** Term of a committed entry; undefined when it is not known. */
  termAt(index: number): number | undefined {
    return this.#committed[index]?.term;
  }

  /** The term in which an entry was committed; 0 when it is not known. */
  commitTermOf(index: number): number {
    return Math.max(0, this.#committed[index]?.commitTerm ?? 0);
  }

  /** The committed entries behind `from`, up to `to`, in order. */
  entriesBetween(from: number, to: number): CommittedEntry[] {
    return this.#committed.slice(from + 1, to + 1).map(({ term }, i) => {
      const index = from + 1 + i;
      const { entry, time, version, wallTime, readBack } = this.#entries.get(keyOf(index, term)) ?? UNKNOWN_ENTRY;
      return { entry, at: { index, term, time, version }, createdAt: readBack ? undefined : wallTime };
    });
  }

  /** A node votes. @throws BrokenPromise when it has voted for another one in that term */
  recordVote(voter: string, candidate: string, term: number): void {
    const known = this.#votes.get(`${term}/${voter}`) ?? candidate;
    if (known !== candidate)
      throw new InvariantViolation(`${voter} voted for both ${known} and ${candidate} in term ${term} of ${this.#id}`);
    this.#votes.set(`${term}/${voter}`, candidate);
  }

  /** Forgets votes of a node in terms later than `term`: only nodes that are gone have heard of them, if any. */
  forgetVotes(voter: string, term: number): void {
    for (const key of [...this.#votes.keys()])
      if (key.endsWith(`/${voter}`) && Number(key.split('/', 1)[0]) > term) this.#votes.delete(key);
  }

  /** A node enters another term. @throws BrokenPromise when nobody stood for election in it: a pre-vote must not change terms (thesis, 9.6) */
  checkNewTerm(id: string, { term, vote }: RaftGroup): void {
    if (vote === id) this.#highestElectionTerm = Math.max(this.#highestElectionTerm, term);
    else if (term > this.#highestElectionTerm)
      throw new InvariantViolation(
        `${id} is in term ${term} of ${this.#id}, but no node started an election in that term`,
      );
  }

  /** A node becomes leader. @throws BrokenPromise when another one leads, too few have voted for it, or it lacks an entry */
  checkNewLeader(id: string, raft: RaftGroup): void {
    const leader = this.#leaders.get(raft.term) ?? id;
    if (leader !== id)
      throw new InvariantViolation(`Election Safety: both ${leader} and ${id} lead ${raft.id} in term ${raft.term}`);
    this.#leaders.set(raft.term, id);
    const { configuration } = raft.view();
    const hasVoted = (voter: string) => voter === id || this.#votes.get(`${raft.term}/${voter}`) === id;
    if (!isQuorum(configuration, hasVoted))
      throw new InvariantViolation(
        `${id} leads ${raft.id} in term ${raft.term} with only the votes of ${allMembers(configuration).filter(hasVoted)}`,
      );
    // A node that learns late that it has won need not have entries that were committed in later terms.
    const index = this.#committed.findLastIndex(({ commitTerm }) => commitTerm < raft.term);
    if (index > raft.log.start.index && raft.log.termAt(index) !== this.termAt(index))
      throw new InvariantViolation(
        `Leader Completeness: ${id} leads ${raft.id} in term ${raft.term} without entry ${index}`,
      );
  }

  /** Compares a run with those of other nodes; false when there was nothing to compare. @throws BrokenPromise when an entry differs */
  compareBatch(id: string, { log, term: currentTerm }: RaftGroup, batch: EntryBatch): boolean {
    if (batch.bytes === null || this.#comparedBatches.get(batch) === batch.count) return false;
    this.#comparedBatches.set(batch, batch.count);
    const { term } = batch;
    const readBack = batch.location !== null || term !== currentTerm;
    const first = Math.max(batch.first, log.first);
    let before = log.termAt(first - 1) ?? 0;
    forEachEntry(batch.bytes, first, lastIndexOf(batch), (index, entry, time, version) => {
      const digest = crc32(entry, (before * 31 + time) >>> 0);
      const key = keyOf(index, term);
      const known = this.#entries.get(key);
      if (known === undefined)
        this.#entries.set(key, {
          digest,
          entry: Buffer.from(entry),
          time,
          version,
          createdAt: this.#context.now(),
          wallTime: this.#context.wallTime(),
          readBack,
        });
      else if (known.digest !== digest)
        throw new InvariantViolation(
          `Log Matching: ${id} has a different entry ${index} of term ${term} in ${this.#id}`,
        );
      before = term;
    });
    return true;
  }

  /** A node considers an entry committed, after all entries before it. @throws BrokenPromise when others have another entry there, or none */
  recordCommit(id: string, raft: RaftGroup, index: number): void {
    const term = raft.log.termAt(index);
    const known = this.termAt(index);
    if (term === undefined) {
      // The entry came with a snapshot, or is in a checkpoint: so another node has to have committed it.
      if (known === undefined)
        throw new InvariantViolation(
          `${id} ${raft.id}: entry ${index} is in a checkpoint, but no node has committed it`,
        );
    } else if (known === undefined) {
      this.#committed.push({ term, commitTerm: raft.term });
      this.#checkClusterTime(index, term);
      this.#recordConfiguration(raft.configurationAt(index), index);
    } else if (known !== term)
      throw new InvariantViolation(
        `State Machine Safety: ${id} committed entry ${index} of ${raft.id} with term ${term}, other nodes with term ${known}`,
      );
    const committed = this.#committed[index];
    if (committed !== undefined && raft.isLeader) committed.commitTerm = Math.min(committed.commitTerm, raft.term);
  }

  // Configurations change step by step: every majority of the new one has to share a member with every majority of the old one.
  #recordConfiguration(next: Configuration, index: number): void {
    const before = this.#configurations.at(-1)?.configuration ?? null;
    if (before !== null && (next === before || formatConfiguration(next) === formatConfiguration(before))) return;
    this.#configurations.push({ index, configuration: next });
    this.#context.note(`${this.#id} has configuration ${formatConfiguration(next)} from entry ${index}`);
    if (before !== null) this.#context.count('group changed its members');
    if (before !== null && !haveIntersectingQuorums(before, next))
      throw new InvariantViolation(
        `${this.#id} changed from ${formatConfiguration(before)} to ${formatConfiguration(next)} in entry ${index}, but their quorums need not intersect`,
      );
  }

  // Cluster time may be late, but never early: between two entries it must not advance by more than true time, whichever nodes made them.
  #checkClusterTime(index: number, term: number): void {
    const known = this.#entries.get(keyOf(index, term));
    if (known === undefined) return;
    const lag = known.createdAt * FASTEST_CLOCK_RATE - known.time;
    const early = this.#lag_max - lag;
    if (early > TRUNCATION_MS)
      throw new InvariantViolation(
        `cluster time of ${this.#id} jumped ahead by ${early.toFixed(1)} ms at entry ${index}`,
      );
    // An entry that was written just before a power cut may first be seen on a disk, long after it was made.
    if (!known.readBack) this.#lag_max = Math.max(this.#lag_max, lag);
  }
}

function keyOf(index: number, term: number): number {
  return index * TERMS_MAX + term;
}

/** True when every quorum of one configuration shares a member with every quorum of the other. */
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
