/**
 * Decides whether a member should get work, and why not. The verdict is a preference: if no usable member can do the
 * work, another member does it. Raft's safety and its elections do not depend on the verdict.
 */
import type { Avoidance } from './node-state.js';

/** What one node knows about a member. An absent fact does not count against the member. */
export interface MemberFacts {
  readonly isDown?: boolean;
  readonly isStopping?: boolean;
  readonly isLowOnSpace?: boolean;
  /** True while the member catches up, or its disk is stalled. */
  readonly isBehind?: boolean;
  readonly hasStoppedReplica?: boolean;
  /** True if the member does not reach the leader of the coordination group. */
  readonly isCutOff?: boolean;
  /** True if the member has had several outages in a row. */
  readonly isFlapping?: boolean;
  /** The member's row on the cluster map. */
  readonly avoidance?: Avoidance | undefined;
}

export type MemberVerdict =
  | 'usable'
  | 'down'
  | 'stopping'
  | 'no space'
  | 'behind'
  | 'stopped replica'
  | 'cut off'
  | 'drained'
  | 'slow'
  | 'flapping';

/** If several reasons apply, returns the most severe one. */
export function verdictOf(facts: MemberFacts): MemberVerdict {
  if (facts.isDown) return 'down';
  if (facts.isStopping) return 'stopping';
  if (facts.isLowOnSpace) return 'no space';
  if (facts.isBehind) return 'behind';
  if (facts.hasStoppedReplica) return 'stopped replica';
  if (facts.isCutOff) return 'cut off';
  if (facts.avoidance?.drained) return 'drained';
  if (facts.avoidance?.slow) return 'slow';
  return facts.isFlapping ? 'flapping' : 'usable';
}

/** True if the member can do work when no usable member can. */
export function canServe(verdict: MemberVerdict): boolean {
  return verdict === 'usable' || verdict === 'drained' || verdict === 'slow' || verdict === 'flapping';
}
