/** Collects the evidence of one injected fault from successive observations of the cluster. */

import { findLeader } from '../../../protocol/schema/cluster-reports.js';
import type { QuorumLoss } from '../../../protocol/schema/quorum.js';
import { formatElapsed } from '../batch/attempt.js';
import type { ClusterObservation } from './drill-cluster.js';
import { type FaultCommand, listTargets } from './fault-commands.js';
import { defineSigns, type FaultSigns } from './fault-signs.js';
import { describeLostQuorums, findLostQuorums } from './lost-quorums.js';

/** A fault fails its drill if the cluster shows no trace of it for this long after the command has returned. */
const INJECTION_TIMEOUT_MS = 5000;
/** A fault fails its drill if it lasts this long without its effect. */
const EFFECT_TIMEOUT_MS = 15_000;

/** An entry of `faults` in a drill's JSON report. */
export interface FaultReport {
  /** The step's command, as the file has it. */
  readonly command: string;
  /** The command's name, such as `kill`. */
  readonly fault: string;
  /** The nodes that the command named. */
  readonly nodes: readonly string[];
  /** When the command returned, relative to the start of the drill's steps. */
  readonly at_ms: number;
  readonly verified: boolean;
  /** What the runner observed. */
  readonly evidence: string;
  /** The Raft group that the step meant. */
  readonly group: string;
  /** The group's leader before the fault; null if it had none. */
  readonly old_leader: string | null;
  readonly old_term: number | null;
  /** The first leader of a later term while the fault lasted; null if there was no election. */
  readonly new_leader: string | null;
  readonly new_term: number | null;
  /** The Raft groups that had a quorum before the fault, and none with it. */
  readonly lost_quorums: readonly QuorumLoss[];
}

interface Leadership {
  readonly id: string;
  readonly term: number;
}

export class FaultWitness {
  readonly #command: FaultCommand;
  readonly #group: string;
  readonly #at_ms: number;
  readonly #signs: FaultSigns;
  readonly #oldLeader: Leadership | undefined;
  readonly #before: ClusterObservation;
  #lostQuorums: QuorumLoss[] | undefined;
  #newLeader: Leadership | undefined;
  #injection: string | null = null;
  #effect: string | null;
  #end: string | null = null;
  #failure: string | null = null;

  constructor(command: FaultCommand, before: ClusterObservation, group: string, at_ms: number) {
    this.#command = command;
    this.#before = before;
    this.#group = group;
    this.#at_ms = at_ms;
    this.#signs = defineSigns(command, before, group);
    this.#oldLeader = findLeadership(before, group);
    this.#effect = this.#signs.effect === undefined ? '' : null;
  }

  /** Why the fault is not real, or null. */
  get failure(): string | null {
    return this.#failure;
  }

  get command(): FaultCommand {
    return this.#command;
  }

  get lostQuorums(): readonly QuorumLoss[] {
    return this.#lostQuorums ?? [];
  }

  get awaitsInjection(): boolean {
    return this.#injection === null && !this.isFinished;
  }

  get awaitsEffect(): boolean {
    return this.#effect === null && !this.isFinished;
  }

  /** True if further observations cannot add evidence. */
  get isFinished(): boolean {
    return this.#failure !== null || this.#end !== null;
  }

  /** `at_ms` is when the observation began. An observation from before the fault is ignored. */
  update(now: ClusterObservation, at_ms: number): void {
    const age_ms = at_ms - this.#at_ms;
    if (this.isFinished || age_ms < 0) return;
    const { injection, effect } = this.#signs;
    this.#injection ??= injection.find(now);
    if (this.#injection === null) {
      if (age_ms >= INJECTION_TIMEOUT_MS) this.#failure = `the command reported success, but ${injection.absence}`;
      return;
    }
    this.#lostQuorums ??= this.#signs.findEnd(now) === null ? findLostQuorums(this.#before, now) : [];
    const leader = findLeadership(now, this.#group);
    if (leader !== undefined && this.#oldLeader !== undefined && leader.term > this.#oldLeader.term)
      this.#newLeader ??= leader;
    this.#effect ??= effect?.find(now) ?? null;
    this.#end = this.#signs.findEnd(now);
    if (this.awaitsEffect && age_ms >= EFFECT_TIMEOUT_MS)
      this.#failure = `${this.#injection}, but after ${formatElapsed(EFFECT_TIMEOUT_MS)} ${effect?.absence}`;
  }

  toReport(): FaultReport {
    const [old, next] = [this.#oldLeader, this.#newLeader];
    const change = old && next ? `, then ${next.id} in term ${next.term}` : '';
    const leaders = old === undefined ? '' : `${old.id} led ${this.#group} in term ${old.term}${change}`;
    const effect = this.#effect ?? 'the fault ended before the cluster reacted';
    const quorums = describeLostQuorums(this.lostQuorums, this.#group);
    return {
      command: this.#command.line,
      fault: this.#command.word,
      nodes: listTargets(this.#command),
      at_ms: this.#at_ms,
      verified: this.#injection !== null && this.#failure === null,
      evidence: this.#failure ?? [this.#injection, effect, quorums, leaders, this.#end].filter(Boolean).join('; '),
      group: this.#group,
      old_leader: old?.id ?? null,
      old_term: old?.term ?? null,
      new_leader: next?.id ?? null,
      new_term: next?.term ?? null,
      lost_quorums: this.lostQuorums,
    };
  }
}

function findLeadership({ status }: ClusterObservation, group: string): Leadership | undefined {
  const leader = findLeader(status, group);
  return leader && { id: leader.id, term: leader.state.term };
}
