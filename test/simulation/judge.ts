/**
 * Checks after every event the promises of Raft (paper, figure 3), and the assumptions behind them, from outside: in every log, and in every message between
 * nodes. That costs little, because a replica is looked at only when it has changed.
 */

import type { Node } from '../../node/node.js';
import type { RaftGroup } from '../../node/raft/group.js';
import type { LogView } from '../../node/raft/log.js';
import { allMembers, isQuorum, isVoter } from '../../node/raft/quorum.js';
import { lastIndexOf } from '../../node/raft/run.js';
import type { Configuration } from '../../node/raft/types.js';
import type { Replica } from '../../node/replicas/replica.js';
import type { CheckpointMetadata } from '../../node/storage/checkpoint-head.js';
import type { Message } from '../../protocol/messages.js';
import { GroupFacts, type GroupWitness } from './group-facts.js';
import { BrokenPromise } from './promise.js';
import type { CommittedEntry } from './shadow.js';
import { TouchWatch } from './touch-watch.js';

/** What the judge asks the simulation. */
export interface Court extends GroupWitness {
  /** Index of the checkpoint that a node's replica would have after a power cut, 0 for none. */
  checkpoint(id: string, group: string): number;
  /** True when the disk of this node was damaged, so that it needs a repair. */
  isDamaged(id: string): boolean;
  /** True when an older copy of the node's data folder was put back, and the node does not know that yet. */
  isOlder(id: string): boolean;
  /** The clock of a node, ms. */
  clock(id: string): number;
  readonly election_ms: number;
}

/** What was last seen of a replica. */
interface Seen {
  readonly replica: Replica;
  readonly raft: RaftGroup;
  term: number;
  leads: boolean;
  commit: number;
  applied: number;
  last: number;
  lastTerm: number;
  start: number;
  repairing: boolean;
  /**
   * The replica has to hold all entries up to here before its repair is over: those that were committed when the repair began, or that it had acknowledged
   * before.
   */
  owed: number;
  /** Members that got a vote or an acknowledgement from this node before its restart. Under repair, it has to hear their terms first. */
  readonly owes: ReadonlySet<string>;
  /** Under repair: the term that each other member has told first. */
  readonly terms: Map<string, number>;
  /** The log was compared with those of others up to here. */
  compared: number;
}

/** What a node has promised in a group, and must not forget. */
interface Word {
  term: number;
  /** The term of its last vote, and the candidate. */
  votedIn: number;
  vote: string;
}

export class Judge {
  readonly #facts = new Map<string, GroupFacts>();
  readonly #lives = new Map<string, { readonly node: Node; readonly seen: readonly Seen[] }>();
  readonly #words = new Map<string, Word>();
  /** "n1/c": the members that ever got a vote or an acknowledgement from the node. */
  readonly #promises = new Map<string, Set<string>>();
  readonly #touch: TouchWatch;
  readonly #court: Court;

  constructor(court: Court) {
    this.#court = court;
    this.#touch = new TouchWatch(court.election_ms);
  }

  /** Highest index of `group` that is known to be committed. */
  committed(group: string): number {
    return this.#factsOf(group).committed;
  }

  /** The committed entries of `group` behind `from`, up to `to`, in order. */
  entries(group: string, from = 0, to = this.committed(group)): CommittedEntry[] {
    return this.#factsOf(group).between(from, to);
  }

  /** The last committed configuration of `group`. */
  configuration(group: string): Configuration {
    return this.#factsOf(group).configuration;
  }

  /**
   * True when `group` can go on with these nodes alone, by every configuration that may be in force on some node: the last committed one, and the later ones in
   * any log.
   */
  suffices(group: string, has: (id: string) => boolean): boolean {
    const { configuration, configuredAt } = this.#factsOf(group);
    const { index, term } = configuredAt;
    const rafts = [...this.#lives.keys()].flatMap((id) => this.#raft(id, group) ?? []);
    const isNewer = ({ log }: RaftGroup) =>
      log.last >= index && (log.start.index > index || log.termAt(index) === term);
    const open = rafts.filter(isNewer).map((raft) => raft.view().configuration);
    return [configuration, ...open].every((one) => isQuorum(one, has));
  }

  /** Checks a node that has done something. @throws BrokenPromise, InvariantError */
  look(id: string, node: Node): void {
    if (this.#court.isOlder(id)) return;
    let life = this.#lives.get(id);
    if (life?.node !== node) life = this.#begun(id, node);
    for (const seen of life.seen) {
      const { raft, replica } = seen;
      const { log } = raft;
      if (
        raft.commit !== seen.commit ||
        log.last !== seen.last ||
        replica.applied !== seen.applied ||
        raft.term !== seen.term ||
        raft.isLeader !== seen.leads ||
        log.lastTerm !== seen.lastTerm ||
        log.start.index !== seen.start ||
        raft.isRepairing !== seen.repairing
      )
        this.#moved(id, seen);
    }
    this.#touch.look(id, node, this.#court.now(), this.#court.clock(id));
  }

  /**
   * From now on, a checkpoint of a node survives a power cut. So the term in which its last entry was committed has to be durable: only leaders of that or a
   * later term have everything that the checkpoint covers. @throws BrokenPromise
   */
  checkpointed(id: string, group: string, { index, configuration }: CheckpointMetadata): void {
    this.#factsOf(group).checkpointed(id, index, configuration);
    // The log of an older copy is checked only once the node knows that it begins anew.
    if (this.#court.isOlder(id)) return;
    const during = this.#factsOf(group).committedIn(index);
    const term = this.#raft(id, group)?.durableTerm ?? during;
    if (term < during)
      throw new BrokenPromise(
        `${id} ${group}: the checkpoint at entry ${index} was committed in term ${during}, but the durable term is ${term}`,
      );
  }

  /** Forgets what a node has promised, because it has another disk now. */
  forget(id: string): void {
    this.#lives.delete(id);
    for (const told of [this.#words, this.#promises])
      for (const key of told.keys()) if (key.startsWith(`${id}/`)) told.delete(key);
  }

  /** A node sends a message to another one. It must not forget what it promises there. @throws BrokenPromise */
  sent(from: string, to: string, message: Message): void {
    switch (message.kind) {
      case 'vote_request':
        this.#mayVote(from, message.group);
        if (!message.pre) this.#voted(from, from, message.group, message.term);
        break;
      case 'vote_reply':
        if (message.granted) this.#mayVote(from, message.group);
        else this.#mayAnswer(from, message.group, message.term);
        if (!message.pre && message.granted) {
          this.#voted(from, to, message.group, message.term);
          this.#promisesOf(from, message.group).add(to);
        }
        break;
      case 'append':
        this.#promised(from, message.group, message.term);
        break;
      case 'append_reply': {
        this.#mayAnswer(from, message.group, message.term);
        if (message.rejected) break;
        this.#promised(from, message.group, message.term);
        this.#promisesOf(from, message.group).add(to);
        const raft = this.#raft(from, message.group);
        // Of a node on an older copy, only the log from before is known here.
        if (raft !== undefined && !this.#court.isOlder(from) && message.match > raft.log.durable)
          throw new BrokenPromise(
            `${from} ${message.group}: acknowledged entry ${message.match}, but is durable only up to ${raft.log.durable}`,
          );
        break;
      }
      case 'terms':
        for (const [group, term] of message.groups) {
          const terms = this.#seen(to, group)?.terms;
          if (!terms?.has(from)) terms?.set(from, term);
          // Nobody has to wait for removed members: those that removed them are in a later term.
          for (const id of message.removed) if (!terms?.has(id)) terms?.set(id, 0);
        }
        break;
      default:
        break;
    }
  }

  // A node has started: what it promised and what was durable must still be there.
  #begun(id: string, node: Node): { node: Node; seen: readonly Seen[] } {
    const before = this.#lives.get(id)?.seen ?? [];
    for (const { raft: old } of before) {
      const raft = node.groups.replica(old.id)?.raft;
      if (raft === undefined) continue;
      if (raft.isRepairing) {
        // The promises of the lost log no longer count, and all members that got them have lost their links.
        this.#words.delete(`${id}/${old.id}`);
        continue;
      }
      const { durable } = old.log;
      if (!this.#keeps(old.log, raft.log))
        throw new BrokenPromise(
          `${id} ${old.id}: durable entry ${durable} of term ${old.log.termAt(durable)} was lost in a restart`,
        );
      const word = this.#words.get(`${id}/${old.id}`);
      if (word === undefined) continue;
      if (raft.term < word.term) throw new BrokenPromise(`${id} ${old.id}: term ${word.term} was lost in a restart`);
      if (raft.term === word.votedIn && raft.vote !== word.vote)
        throw new BrokenPromise(
          `${id} ${old.id}: the vote for ${word.vote} in term ${word.votedIn} was lost in a restart`,
        );
    }
    const seen = [...node.groups.replicas()].map((replica) => ({
      replica,
      raft: replica.raft,
      term: 0,
      leads: false,
      commit: 0,
      applied: 0,
      last: 0,
      lastTerm: 0,
      start: 0,
      repairing: false,
      owed: replica.raft.isRepairing ? this.committed(replica.raft.id) : 0,
      owes: new Set(this.#promisesOf(id, replica.raft.id)),
      terms: new Map<string, number>(),
      compared: 0,
    }));
    const life = { node, seen };
    this.#lives.set(id, life);
    return life;
  }

  // What was durable before a start has to be there after it, or in a checkpoint. A snapshot removes entries that contradict it.
  #keeps(old: LogView, now: LogView): boolean {
    const { durable } = old;
    const { index, term } = now.start;
    if (index > durable) return true;
    const contradicted = index > old.start.index && old.termAt(index) !== term;
    return contradicted || now.termAt(durable) === old.termAt(durable);
  }

  #moved(id: string, seen: Seen): void {
    const { raft, replica } = seen;
    const { log } = raft;
    raft.checkInvariants();
    if (raft.isRepairing && !this.#court.isDamaged(id))
      throw new BrokenPromise(`${id} ${raft.id} is under repair although its disk was not corrupted`);
    if (raft.term < seen.term)
      throw new BrokenPromise(`${id} ${raft.id}: term decreased from ${seen.term} to ${raft.term}`);
    if (raft.commit < seen.commit)
      throw new BrokenPromise(`${id} ${raft.id}: commit index decreased from ${seen.commit} to ${raft.commit}`);
    if (replica.applied < seen.applied)
      throw new BrokenPromise(`${id} ${raft.id}: applied index decreased from ${seen.applied} to ${replica.applied}`);
    if (seen.repairing && !raft.isRepairing && log.durable < seen.owed)
      throw new BrokenPromise(
        `${id} ${raft.id}: the repair ended at entry ${log.durable}, but entry ${seen.owed} was already committed`,
      );
    if (raft.term !== seen.term) this.#factsOf(raft.id).entered(id, raft);
    const begins = seen.repairing && raft.isRepairing && seen.term !== raft.term;
    if (begins) this.#factsOf(raft.id).forgetVotes(id, raft.term);
    const sameOffice = seen.leads && raft.isLeader && seen.term === raft.term;
    if (sameOffice && log.start.index <= seen.last && log.termAt(seen.last) !== seen.lastTerm)
      throw new BrokenPromise(`Leader Append-Only: leader ${id} lost entry ${seen.last} of ${raft.id}`);
    this.#compare(id, seen);
    if (raft.isLeader && !(seen.leads && seen.term === raft.term)) this.#factsOf(raft.id).elected(id, raft);
    if (raft.commit > seen.commit) this.#commits(id, seen);
    if (log.start.index !== seen.start) this.#purged(id, raft);
    if (raft.isLeader) this.#checkMatches(id, raft);
    if (raft.commit !== seen.commit || log.last !== seen.last || replica.applied !== seen.applied)
      this.#court.note(`${id} ${raft.id} last ${log.last} commit ${raft.commit} applied ${replica.applied}`);
    seen.term = raft.term;
    seen.leads = raft.isLeader;
    seen.commit = raft.commit;
    seen.applied = replica.applied;
    seen.last = log.last;
    seen.lastTerm = log.lastTerm;
    seen.start = log.start.index;
    seen.repairing = raft.isRepairing;
  }

  // Purged entries are committed, and in a checkpoint that survives a power cut. Terms never fall along a log.
  #purged(id: string, raft: RaftGroup): void {
    const { index, term } = raft.log.start;
    const next = raft.log.termAt(index + 1) ?? term;
    if (next < term)
      throw new BrokenPromise(
        `Log Matching: in ${raft.id} on ${id}, an entry of term ${next} follows entry ${index} of term ${term}`,
      );
    const known = this.#factsOf(raft.id).termAt(index);
    if (known !== term)
      throw new BrokenPromise(
        `${id} ${raft.id}: the log starts after entry ${index} of term ${term}, but the committed entry has term ${known}`,
      );
    const checkpoint = this.#court.checkpoint(id, raft.id);
    if (checkpoint < index)
      throw new BrokenPromise(
        `${id} ${raft.id}: compacted up to entry ${index}, but the durable checkpoint is at ${checkpoint}`,
      );
  }

  #mayVote(id: string, group: string): void {
    if (this.#raft(id, group)?.isRepairing) throw new BrokenPromise(`${id} voted in ${group} while under repair`);
  }

  // A replica under repair must not take part in a term that a member may have left with its help (node/raft/repair.ts). Members that joined later never had
  // its help.
  #mayAnswer(id: string, group: string, term: number): void {
    const seen = this.#seen(id, group);
    if (!seen?.raft.isRepairing) return;
    const { voters, outgoing } = this.configuration(group);
    const unheard = [...voters, ...outgoing].filter((voter) => seen.owes.has(voter) && !seen.terms.has(voter));
    if (unheard.length > 0)
      throw new BrokenPromise(`${id} responded in ${group} while under repair, before learning the term of ${unheard}`);
    const latest = Math.max(...seen.terms.values());
    if (term < latest)
      throw new BrokenPromise(
        `${id} responded in term ${term} of ${group} while under repair, although it had learned of term ${latest}`,
      );
  }

  // Log Matching: compares entries that were appended, or read back from disk to be applied.
  #compare(id: string, seen: Seen): void {
    const { id: group, log } = seen.raft;
    const facts = this.#factsOf(group);
    seen.compared = Math.max(seen.compared, log.start.index);
    for (let run = log.batchAt(seen.compared + 1); run !== undefined; run = log.batchAt(lastIndexOf(run) + 1)) {
      if (lastIndexOf(run) > seen.replica.applied) break;
      seen.compared = lastIndexOf(run);
      facts.compare(id, seen.raft, run);
    }
    for (let run = log.batchAt(log.last); run !== undefined; run = log.batchAt(run.first - 1))
      if (!facts.compare(id, seen.raft, run)) break;
  }

  #commits(id: string, seen: Seen): void {
    const { raft } = seen;
    const { commit, log } = raft;
    const facts = this.#factsOf(raft.id);
    const decides = commit > facts.committed;
    for (let index = seen.commit + 1; index <= commit; index++) facts.commits(id, raft, index);
    const term = log.termAt(commit) ?? -1;
    if (raft.isLeader && seen.leads && seen.term === raft.term && term !== raft.term)
      throw new BrokenPromise(
        `${id} ${raft.id}: committed entry ${commit} of term ${term} by counting replicas in term ${raft.term}`,
      );
    // A node that learns of the commit later may be in another configuration by then, or in none.
    if (decides) this.#checkDurable(id, seen, commit, term);
  }

  #checkDurable(id: string, { raft, last }: Seen, index: number, term: number): void {
    const { configuration } = raft.view();
    const holds = (voter: string) => this.#holds(voter, raft.id, index, term);
    // A committed entry may be followed at once by the next change of members.
    const before = raft.configurationAt(Math.max(last, raft.log.start.index));
    if (isQuorum(configuration, holds) || isQuorum(before, holds)) return;
    // A voter under repair may have lost what it told the leader: it gets its vote back only when it holds that again (node/raft/repair.ts).
    const repairs = (voter: string) => !holds(voter) && this.#raft(voter, raft.id)?.isRepairing === true;
    const voters = allMembers(configuration).filter((voter) => isVoter(configuration, voter));
    if (!isQuorum(configuration, (voter) => holds(voter) || repairs(voter)))
      throw new BrokenPromise(
        `${id} ${raft.id}: committed entry ${index}, which is durable only on ${voters.filter(holds).join() || 'no node'}`,
      );
    for (const voter of voters.filter(repairs)) {
      const theirs = this.#seen(voter, raft.id);
      if (theirs !== undefined) theirs.owed = Math.max(theirs.owed, index);
    }
  }

  #holds(id: string, group: string, index: number, term: number): boolean {
    const log = this.#raft(id, group)?.log;
    if (log === undefined || log.durable < index) return false;
    return log.start.index > index || log.termAt(index) === term;
  }

  // Checks what a leader believes about the logs of others. A member in a later term may have cut its log since.
  #checkMatches(id: string, raft: RaftGroup): void {
    for (const [other, match] of Object.entries(raft.matchIndexes())) {
      const theirs = this.#raft(other, raft.id);
      if (match === 0 || theirs === undefined || theirs.term !== raft.term || theirs.isRepairing) continue;
      const purged = Math.max(theirs.log.start.index, raft.log.start.index) > match;
      if (theirs.log.durable < match || (!purged && theirs.log.termAt(match) !== raft.log.termAt(match)))
        throw new BrokenPromise(
          `leader ${id} of ${raft.id} has match index ${match} for ${other}, which lacks that entry`,
        );
    }
  }

  #voted(voter: string, candidate: string, group: string, term: number): void {
    this.#factsOf(group).voted(voter, candidate, term);
    this.#promised(voter, group, term);
    const word = this.#word(voter, group);
    word.votedIn = term;
    word.vote = candidate;
  }

  #promised(id: string, group: string, term: number): void {
    const word = this.#word(id, group);
    word.term = Math.max(word.term, term);
  }

  #promisesOf(id: string, group: string): Set<string> {
    const key = `${id}/${group}`;
    const promises = this.#promises.get(key) ?? new Set();
    this.#promises.set(key, promises);
    return promises;
  }

  #word(id: string, group: string): Word {
    const key = `${id}/${group}`;
    const word = this.#words.get(key) ?? { term: 0, votedIn: 0, vote: '' };
    this.#words.set(key, word);
    return word;
  }

  // The last state before a node ended still counts: what was durable then is on the disk.
  #seen(id: string, group: string): Seen | undefined {
    return this.#lives.get(id)?.seen.find(({ raft }) => raft.id === group);
  }

  #raft(id: string, group: string): RaftGroup | undefined {
    return this.#seen(id, group)?.raft;
  }

  #factsOf(group: string): GroupFacts {
    const facts = this.#facts.get(group) ?? new GroupFacts(group, this.#court);
    this.#facts.set(group, facts);
    return facts;
  }
}
