/** Record types and helpers of the reference model of locks. */

export interface ModelHold {
  readonly lock: string;
  readonly ownerKey: string;
  mode: number;
  count: number;
  readonly grantedAt: number;
  end: number;
  revoked: boolean;
  delay: number;
  minHoldEnd: number;
  isUsed: boolean;
  /** The end of a revocation's grace period, or Infinity. */
  graceEnd: number;
  /** The time at which a revocation ends the lock delay, or Infinity. */
  delayCutoff: number;
}

export interface ModelRequestedLock {
  readonly lock: string;
  readonly mode: number;
  readonly isConversion: boolean;
  readonly isAlreadyHeld: boolean;
}

export interface ModelRequest {
  readonly key: string;
  readonly session: number;
  readonly ownerKey: string;
  readonly logIndex: number;
  readonly requestedAt: number;
  readonly deadline: number;
  readonly convert: boolean;
  readonly items: readonly ModelRequestedLock[];
  readonly hold: number;
  readonly delay: number;
  readonly minHold: number;
}

export interface AcquireArguments {
  readonly session: number;
  readonly lane: number;
  readonly owner: number;
  readonly locks: readonly (readonly [string, number])[];
  readonly wait: number;
  readonly hold: number;
  readonly delay: number;
  readonly minHold: number;
  readonly birth: number;
  readonly convert: boolean;
}

export interface ModelWaitEdge {
  readonly from: ModelRequest;
  readonly to: string;
}

export const modesConflict = (a: number, b: number): boolean => a + b > 3;
export const sessionOf = (ownerKey: string): number => Number(ownerKey.split('/')[0]);
export const ownerOf = (ownerKey: string): number => Number(ownerKey.split('/')[1]);
export const compareOwners = (a: string, b: string): number => sessionOf(a) - sessionOf(b) || ownerOf(a) - ownerOf(b);
