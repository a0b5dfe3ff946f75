/** Everything that is known of a simulated group, from any node, and the promises of Raft that all its nodes have to keep: one leader, one log, one history. */
import { crc32 } from 'node:zlib';
import type { RaftGroup } from '../../node/raft/group.js';
import { allMembers, isQuorum } from '../../node/raft/quorum.js';
import { type EntryBatch, forEachEntry, lastIndexOf } from '../../node/raft/run.js';
import type { Configuration } from '../../node/raft/types.js';
import { BrokenPromise } from './promise.js';
import type { CommittedEntry } from './shadow.js';
import { FASTEST_CLOCK } from './time.js';

/** Terms that fit into one number beside an index. */
const TERMS_MAX = 2 ** 20;
/** Cluster time is cut to whole ms. */
const CUT_MS = 1;

interface Known {
  readonly digest: number;
  readonly entry: Buffer;
  /** Cluster time, ms. */
  readonly time: number;
  /** The version of all entries in its run. */
  readonly version: number;
  /** True time at which its leader made the entry, ms; or at which it was first read, if `readBack`. */
  readonly madeAt: number;
  /** The true date at that time, ms since 1970. */
  readonly date: number;
  /** True when the entry was first seen on a disk, or on a node in a later term: then it may have been made long before. */
  readonly readBack: boolean;
}

interface Committed {
  /** Term of the entry. */
  readonly term: number;
  /** The term in which the entry was first seen committed; or an earlier one, if a replaced leader learned that late. */
  during: number;
}

const NOBODY: Configuration = { voters: [], outgoing: [], learners: [] };
const NOTHING = { entry: Buffer.alloc(0), time: 0, version: 1, date: 0, readBack: true };

/** What the facts need from the simulation. */
export interface GroupWitness {
  /** True time, ms. */
  now(): number;
  /** The true date, ms since 1970. */
  date(): number;
  /** Notes a change for people, in one line. */
  note(line: string): void;
  /** Counts an event that seeds should meet. */
  count(what: string): void;
}

export class GroupFacts {
  readonly #id: string;
  readonly #witness: GroupWitness;
  /** Election Safety: the leader of each term. */
  readonly #leaders = new Map<number, string>();
  /** The latest term in which a node has stood for election. */
  #begun = 0;
  /** Votes, by term and voter. */
  readonly #votes = new Map<string, string>();
  /**
   * Log Matching: for each index and term, the entry, and a digest of it and of the term before it. If these are the same on all nodes that have an entry with
   * that index and term, then all entries before it are the same too.
   */
  readonly #entries = new Map<number, Known>();
  /** Runs that were compared, with the number of their entries then. */
  readonly #compared = new WeakMap<EntryBatch, number>();
  /** The committed entries, from index 0 on. */
  readonly #committed: Committed[] = [{ term: 0, during: -1 }];
  /** Committed configurations, oldest first, with the first committed entry at which each was in force. */
  readonly #configurations: { readonly index: number; readonly configuration: Configuration }[] = [];
  /** The most by which cluster time was behind the fastest possible clock when a committed entry was made, ms. */
  #behind = Number.NEGATIVE_INFINITY;

  constructor(id: string, witness: GroupWitness) {
    this.#id = id;
    this.#witness = witness;
  }

  /** Highest index that is known to be committed. */
  get committed(): number {
    return this.#committed.length - 1;
  }

  /** The last committed configuration, whatever single nodes believe. Without members before anything is committed. */
  get configuration(): Configuration {
    return this.#configurations.at(-1)?.configuration ?? NOBODY;
  }

  /** The first committed entry at which that configuration was in force. */
  get configuredAt(): { readonly index: number; readonly term: number } {
    const { index } = this.#configurations.at(-1) ?? { index: 0 };
    return { index, term: this.termAt(index) ?? 0 };
  }

  /** Checks the configuration in a checkpoint at a committed entry. @throws BrokenPromise when it was not in force there */
  checkpointed(id: string, index: number, configuration: Configuration): void {
    const then = this.#configurations.findLast((one) => one.index <= index)?.configuration ?? configuration;
    if (told(configuration) !== told(then))
      throw new BrokenPromise(
        `${id} ${this.#id}: the checkpoint at entry ${index} has configuration ${told(configuration)}, expected ${told(then)}`,
      );
  }

  /** Term of a committed entry; undefined when it is not known. */
  termAt(index: number): number | undefined {
    return this.#committed[index]?.term;
  }

  /** The term in which an entry was committed; 0 when it is not known. */
  committedIn(index: number): number {
    return Math.max(0, this.#committed[index]?.during ?? 0);
  }

  /** The committed entries behind `from`, up to `to`, in order. */
  between(from: number, to: number): CommittedEntry[] {
    return this.#committed.slice(from + 1, to + 1).map(({ term }, i) => {
      const index = from + 1 + i;
      const { entry, time, version, date, readBack } = this.#entries.get(keyOf(index, term)) ?? NOTHING;
      return { entry, at: { index, term, time, version }, made: readBack ? undefined : date };
    });
  }

  /** A node votes. @throws BrokenPromise when it has voted for another one in that term */
  voted(voter: string, candidate: string, term: number): void {
    const known = this.#votes.get(`${term}/${voter}`) ?? candidate;
    if (known !== candidate)
      throw new BrokenPromise(`${voter} voted for both ${known} and ${candidate} in term ${term} of ${this.#id}`);
    this.#votes.set(`${term}/${voter}`, candidate);
  }

  /** Forgets votes of a node in terms later than `term`: only nodes that are gone have heard of them, if any. */
  forgetVotes(voter: string, term: number): void {
    for (const key of [...this.#votes.keys()])
      if (key.endsWith(`/${voter}`) && Number(key.split('/', 1)[0]) > term) this.#votes.delete(key);
  }

  /** A node enters another term. @throws BrokenPromise when nobody stood for election in it: a pre-vote must not change terms (thesis, 9.6) */
  entered(id: string, { term, vote }: RaftGroup): void {
    if (vote === id) this.#begun = Math.max(this.#begun, term);
    else if (term > this.#begun)
      throw new BrokenPromise(`${id} is in term ${term} of ${this.#id}, but no node started an election in that term`);
  }

  /** A node becomes leader. @throws BrokenPromise when another one leads, too few have voted for it, or it lacks an entry */
  elected(id: string, raft: RaftGroup): void {
    const leader = this.#leaders.get(raft.term) ?? id;
    if (leader !== id)
      throw new BrokenPromise(`Election Safety: both ${leader} and ${id} lead ${raft.id} in term ${raft.term}`);
    this.#leaders.set(raft.term, id);
    const { configuration } = raft.view();
    const voted = (voter: string) => voter === id || this.#votes.get(`${raft.term}/${voter}`) === id;
    if (!isQuorum(configuration, voted))
      throw new BrokenPromise(
        `${id} leads ${raft.id} in term ${raft.term} with only the votes of ${allMembers(configuration).filter(voted)}`,
      );
    // A node that learns late that it has won need not have entries that were committed in later terms.
    const index = this.#committed.findLastIndex(({ during }) => during < raft.term);
    if (index > raft.log.start.index && raft.log.termAt(index) !== this.termAt(index))
      throw new BrokenPromise(
        `Leader Completeness: ${id} leads ${raft.id} in term ${raft.term} without entry ${index}`,
      );
  }

  /** Compares a run with those of other nodes; false when there was nothing to compare. @throws BrokenPromise when an entry differs */
  compare(id: string, { log, term: present }: RaftGroup, run: EntryBatch): boolean {
    if (run.bytes === null || this.#compared.get(run) === run.count) return false;
    this.#compared.set(run, run.count);
    const { term } = run;
    const readBack = run.location !== null || term !== present;
    const first = Math.max(run.first, log.first);
    let before = log.termAt(first - 1) ?? 0;
    forEachEntry(run.bytes, first, lastIndexOf(run), (index, entry, time, version) => {
      const digest = crc32(entry, (before * 31 + time) >>> 0);
      const key = keyOf(index, term);
      const known = this.#entries.get(key);
      if (known === undefined)
        this.#entries.set(key, {
          digest,
          entry: Buffer.from(entry),
          time,
          version,
          madeAt: this.#witness.now(),
          date: this.#witness.date(),
          readBack,
        });
      else if (known.digest !== digest)
        throw new BrokenPromise(`Log Matching: ${id} has a different entry ${index} of term ${term} in ${this.#id}`);
      before = term;
    });
    return true;
  }

  /** A node considers an entry committed, after all entries before it. @throws BrokenPromise when others have another entry there, or none */
  commits(id: string, raft: RaftGroup, index: number): void {
    const term = raft.log.termAt(index);
    const known = this.termAt(index);
    if (term === undefined) {
      // The entry came with a snapshot, or is in a checkpoint: so another node has to have committed it.
      if (known === undefined)
        throw new BrokenPromise(`${id} ${raft.id}: entry ${index} is in a checkpoint, but no node has committed it`);
    } else if (known === undefined) {
      this.#committed.push({ term, during: raft.term });
      this.#checkTime(index, term);
      this.#follow(raft.configurationAt(index), index);
    } else if (known !== term)
      throw new BrokenPromise(
        `State Machine Safety: ${id} committed entry ${index} of ${raft.id} with term ${term}, other nodes with term ${known}`,
      );
    const committed = this.#committed[index];
    if (committed !== undefined && raft.isLeader) committed.during = Math.min(committed.during, raft.term);
  }

  // Configurations change step by step: every majority of the new one has to share a member with every majority of the old one.
  #follow(next: Configuration, index: number): void {
    const before = this.#configurations.at(-1)?.configuration ?? null;
    if (before !== null && (next === before || told(next) === told(before))) return;
    this.#configurations.push({ index, configuration: next });
    this.#witness.note(`${this.#id} has configuration ${told(next)} from entry ${index}`);
    if (before !== null) this.#witness.count('group changed its members');
    if (before !== null && !mustMeet(before, next))
      throw new BrokenPromise(
        `${this.#id} changed from ${told(before)} to ${told(next)} in entry ${index}, but their quorums need not intersect`,
      );
  }

  // Cluster time may be late, but never early: between two entries it must not advance by more than true time, whichever nodes made them.
  #checkTime(index: number, term: number): void {
    const known = this.#entries.get(keyOf(index, term));
    if (known === undefined) return;
    const behind = known.madeAt * FASTEST_CLOCK - known.time;
    const early = this.#behind - behind;
    if (early > CUT_MS)
      throw new BrokenPromise(`cluster time of ${this.#id} jumped ahead by ${early.toFixed(1)} ms at entry ${index}`);
    // An entry that was written just before a power cut may first be seen on a disk, long after it was made.
    if (!known.readBack) this.#behind = Math.max(this.#behind, behind);
  }
}

function keyOf(index: number, term: number): number {
  return index * TERMS_MAX + term;
}

/** True when every quorum of one configuration shares a member with every quorum of the other. */
function mustMeet(one: Configuration, other: Configuration): boolean {
  const ids = allMembers({ ...one, learners: allMembers(other) });
  for (let some = 0; some < 2 ** ids.length; some++) {
    const isIn = (id: string) => ((some >> ids.indexOf(id)) & 1) === 1;
    if (isQuorum(one, isIn) && isQuorum(other, (id) => !isIn(id))) return false;
  }
  return true;
}

function told({ voters, outgoing, learners }: Configuration): string {
  const voting = outgoing.length === 0 ? voters.join() : `${outgoing} and ${voters}`;
  return learners.length === 0 ? voting : `${voting} with learners ${learners}`;
}
