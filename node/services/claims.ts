/**
 * What sessions have in a Raft group beyond the request that was checked: waiting commands and holds. Each needs a
 * permission for as long as it lasts. Services only list their claims; group-machine.ts ends the forbidden ones.
 */
import type { Need } from '../../protocol/rights.js';
import type { Effects, Position } from './machine.js';

export interface Claim {
  readonly session: number;
  readonly need: Need;
}

/** A pending command. A command that needs several permissions is listed once for each. */
export interface WaitClaim extends Claim {
  readonly lane: number;
}

/** A lock, permits, an in-flight message or a cache line. */
export interface HoldClaim extends Claim {
  /** Takes the hold from its session. Other holds may have ended since it was listed. */
  end(at: Position, effects: Effects): void;
}

/** A service with operations that are declared `lasting`. */
export interface ClaimSource {
  /** The commands of these sessions that wait here. The order must depend only on the rows and on `sessions`. */
  waitClaims?(sessions: ReadonlySet<number>): Iterable<WaitClaim>;
  /** What these sessions hold here. The order must depend only on the rows and on `sessions`. */
  holdClaims?(sessions: ReadonlySet<number>): Iterable<HoldClaim>;
}
