/** Remembers a replica's part in recent elections, for display. No decision of the consensus core depends on it. */
import type { Configuration, NodeId } from './types.js';

/** Answers to vote requests that are remembered: enough for both rounds of four candidates. */
const BALLOTS_MAX = 8;

export type CampaignCause = 'bootstrap' | 'timeout' | 'disconnected' | 'transfer' | 'stepped-down' | 'retry' | 'start';
export type VoteRefusal = 'leader' | 'term' | 'voted' | 'log' | 'repairing';

export interface Campaign {
  readonly term: number;
  readonly cause: CampaignCause;
  readonly previous_leader: NodeId;
  readonly voters: readonly NodeId[];
  readonly votes: readonly NodeId[];
  readonly won: boolean;
  readonly forced?: true;
}

export type TimeoutObstacle = 'leader' | 'learner' | 'repairing' | 'voting';

export interface ForcedTimeout {
  readonly count: number;
  readonly term: number;
  readonly obstacle: TimeoutObstacle | null;
  readonly answered: readonly NodeId[];
}

export interface Ballot {
  readonly candidate: NodeId;
  readonly term: number;
  readonly pre: boolean;
  readonly refusal: VoteRefusal | null;
}

/** A snapshot of a `RaftHistory`. `ReplicaHistory` in the node status documents its fields. */
export interface RaftHistoryView {
  readonly campaign: Campaign | null;
  readonly pre_vote: Campaign | null;
  readonly ballots: readonly Ballot[];
  readonly step_down: { readonly term: number; readonly reason: string } | null;
  readonly discarded: { readonly first: number; readonly last: number; readonly term: number } | null;
  readonly forced_timeout?: ForcedTimeout;
}

export class RaftHistory {
  #view: RaftHistoryView = { campaign: null, pre_vote: null, ballots: [], step_down: null, discarded: null };
  /** Why the replica has no leader. This is the cause of its next campaign. */
  #cause: CampaignCause = 'start';
  #previousLeader: NodeId = '';

  get view(): RaftHistoryView {
    return this.#view;
  }

  onLeaderKnown(leader: NodeId): void {
    this.#cause = 'timeout';
    this.#previousLeader = leader;
    this.#update({ pre_vote: null });
  }

  onLeaderLost(cause: 'disconnected' | 'transfer'): void {
    this.#cause = cause;
  }

  /** `term` is the term that the replica would enter as a candidate. */
  onPreVote(term: number, configuration: Configuration): void {
    this.#update({ pre_vote: this.#campaignFor(term, configuration) });
  }

  /** Called after the pre-vote round for `term` has begun, unless `obstacle` has prevented it. */
  onTimeoutForced(term: number, obstacle: TimeoutObstacle | null): void {
    const { pre_vote, forced_timeout } = this.#view;
    this.#update({ forced_timeout: { count: (forced_timeout?.count ?? 0) + 1, term, obstacle, answered: [] } });
    if (obstacle === null && pre_vote !== null) this.#update({ pre_vote: { ...pre_vote, forced: true } });
  }

  onPreVoteReply(voter: NodeId): void {
    const forced = this.#view.forced_timeout;
    if (forced?.answered.includes(voter) === false)
      this.#update({ forced_timeout: { ...forced, answered: [...forced.answered, voter] } });
  }

  onCandidacy(term: number, configuration: Configuration): void {
    const forced = this.#view.pre_vote?.forced;
    this.#update({
      campaign: { ...this.#campaignFor(term, configuration), ...(forced && { forced }) },
      pre_vote: null,
    });
    this.#cause = 'retry';
  }

  onElected(self: NodeId, votes: ReadonlyMap<NodeId, boolean>): void {
    const { campaign } = this.#view;
    this.#previousLeader = self;
    const granted = [...votes.keys()].filter((id) => votes.get(id));
    this.#update({ campaign: campaign && { ...campaign, votes: granted, won: true } });
  }

  onSteppedDown(term: number, reason: string): void {
    this.#cause = 'stepped-down';
    this.#update({ step_down: { term, reason } });
  }

  onBallot(ballot: Ballot): void {
    const others = this.#view.ballots.filter(
      ({ candidate, pre }) => candidate !== ballot.candidate || pre !== ballot.pre,
    );
    this.#update({ ballots: [...others, ballot].slice(-BALLOTS_MAX) });
  }

  /** `term` is the term of the leader whose entries replace those from `first` to `last`. */
  onTruncated(first: number, last: number, term: number): void {
    this.#update({ discarded: { first, last, term } });
  }

  #campaignFor(term: number, configuration: Configuration): Campaign {
    const cause = term === 1 ? 'bootstrap' : this.#cause;
    const voters = [...new Set([...configuration.voters, ...configuration.outgoing])];
    return { term, cause, previous_leader: this.#previousLeader, voters, votes: [], won: false };
  }

  #update(changes: Partial<RaftHistoryView>): void {
    this.#view = { ...this.#view, ...changes };
  }
}
