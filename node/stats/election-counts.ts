/** Counts elections and leader changes by comparing a replica's Raft state between loop iterations. */
import type { NodeId } from '../raft/types.js';

export interface ElectionState {
  readonly isLeader: boolean;
  readonly term: number;
  /** The leader's ID, or '' while the replica knows of no leader. */
  readonly leader: NodeId;
  readonly vote: NodeId;
  /** While it is being repaired, a replica votes for itself without being a candidate. */
  readonly isRepairing: boolean;
}

export class ElectionCounts {
  campaigns = 0;
  won = 0;
  lost = 0;
  /** The same leader in a new term also counts as a leader change. */
  leaderChanges = 0;
  readonly #self: NodeId;
  #term: number;
  #wasLeader = false;
  #leader: NodeId = '';
  #leaderTerm = 0;

  /** `term` is the term read from disk. Elections in that term predate this process, so they are not counted. */
  constructor(self: NodeId, term: number) {
    this.#self = self;
    this.#term = term;
  }

  /** Records the state at the end of a loop iteration. A change undone within one iteration is not counted. */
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
