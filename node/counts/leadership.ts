/** Counts elections and changes of leader, by comparing a replica's state after each turn with the one before. */
import type { NodeId } from '../raft/types.js';

/** What has to be known of the replica's state. */
export interface ElectionState {
  readonly isLeader: boolean;
  readonly term: number;
  /** '' while the replica knows no leader. */
  readonly leader: NodeId;
  /** The candidate that the replica voted for in `term`. */
  readonly vote: NodeId;
  /** While it is being repaired, a replica votes for itself without being a candidate (raft/repair.ts). */
  readonly isRepairing: boolean;
}

export class ElectionCounts {
  /** Elections in which this node was a candidate, and those that it won. */
  campaigns = 0;
  won = 0;
  /** Times it stopped leading. */
  lost = 0;
  /** Changes of leader. The same leader in a new term counts as a change. */
  leaderChanges = 0;
  readonly #self: NodeId;
  #term: number;
  #wasLeader = false;
  #leader: NodeId = '';
  #leaderTerm = 0;

  /** `term` was read from disk: what this node did in that term happened before its last start, and is not counted. */
  constructor(self: NodeId, term: number) {
    this.#self = self;
    this.#term = term;
  }

  /** Takes the state at the end of a turn. A change that is undone within the same turn is not counted. */
  observe({ isLeader, term, leader, vote, isRepairing }: ElectionState): void {
    const isNewTerm = term > this.#term;
    // A candidate votes for itself in a new term.
    if (isNewTerm && vote === this.#self && !isRepairing) this.campaigns++;
    if (this.#wasLeader && (!isLeader || isNewTerm)) this.lost++;
    if (isLeader && (!this.#wasLeader || isNewTerm)) this.won++;
    if (leader !== '' && (leader !== this.#leader || term > this.#leaderTerm)) {
      this.leaderChanges++;
      this.#leader = leader;
      this.#leaderTerm = term;
    }
    this.#term = term;
    this.#wasLeader = isLeader;
  }
}
