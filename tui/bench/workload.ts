/** What a bench asks of a load: calls to make, and what is to hold before and after. */
import { ConcordError } from '../../protocol/errors.js';
import type { LatencyHistogram } from './histogram.js';

/** The kinds of load. */
export type LoadKind = 'queue' | 'read' | 'lock';

/** A load on a cluster. It implements only the hooks that it needs. */
export interface Workload {
  /** The group that has most to do. */
  readonly group: string;
  /** From the release of a lock to the next holder, of what counted; null where there is no such thing. */
  readonly handOvers?: LatencyHistogram | null;
  /** Ways to make its calls, dealt out to the places of a pipeline of this depth in turn. */
  createCalls(depth: number): readonly (() => Promise<unknown>)[];
  /** Calls that may be made before it has to make room. Default: no limit. */
  readonly calls_max?: number;
  /** Brings about what it needs. @throws ConcordError INVALID when the cluster is not fit for it */
  prepare?(): Promise<void>;
  /** Hears when what is answered begins to count, and when no more. */
  setRecording?(isRecording: boolean): void;
  /** Hears how many calls have failed, whatever became of them, and how the first of them did. */
  recordFailures?(calls: number, firstError: ConcordError | null): void;
  /** Nothing is lost that was acknowledged. @throws ConcordError INTERNAL when something is */
  check?(): Promise<void>;
  /** Makes room for further calls. @throws ConcordError */
  drain?(): Promise<void>;
  /** Leaves the cluster as it was found. @throws ConcordError */
  cleanUp?(): Promise<void>;
}

export function createInterruptedError(): ConcordError {
  return new ConcordError('CANCELLED', 'the benchmark was interrupted', { definite: true });
}
