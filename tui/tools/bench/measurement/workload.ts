/** The interface between a benchmark and its workload: the calls to make, and hooks for setup and verification. */
import { ConcordError } from '../../../../protocol/errors.js';
import type { LatencyHistogram } from './histogram.js';

export type LoadKind = 'queue' | 'read' | 'lock';

/** The calls that a benchmark makes, with optional hooks for setup, verification and cleanup. */
export interface Workload {
  /** The Raft group that gets most of the load. */
  readonly group: string;
  /** Recorded times from a lock's release until the next holder has it; null without contended locks. */
  readonly handOverLatencies?: LatencyHistogram | null;
  /** Returns the functions that make the calls. A pipeline assigns them to its `depth` slots round-robin. */
  createCalls(depth: number): readonly (() => Promise<unknown>)[];
  /** Number of calls after which `drain` must run. Default: no limit. */
  readonly calls_max?: number;
  /** Sets up the data that the workload needs. @throws ConcordError INVALID if the cluster is unsuitable */
  prepare?(): Promise<void>;
  setRecording?(isRecording: boolean): void;
  /** Receives the number of failed calls, which may still have taken effect, and the first error. */
  recordFailures?(calls: number, firstError: ConcordError | null): void;
  /** @throws ConcordError INTERNAL if acknowledged data has been lost */
  checkNoDataLoss?(): Promise<void>;
  /** Removes the data written so far, to free capacity for more calls. @throws ConcordError */
  drain?(): Promise<void>;
  /** Restores the cluster to its state before the benchmark. @throws ConcordError */
  cleanUp?(): Promise<void>;
}

export function createInterruptedError(): ConcordError {
  return new ConcordError('CANCELLED', 'the benchmark was interrupted', { definite: true });
}
