/** What all loads have in common. */
import type { BenchJob, BenchQueue, ResultMode } from './job-system.js';
import type { SystemId } from './systems.js';

/** One measurement of one load on one system. */
export interface LoadRun {
  readonly duration_ms: number;
  /** Seeds the load's random choices. All systems get the same seed in the same run. */
  readonly seed: number;
  /** Creates an empty queue, which is closed after the measurement. */
  openQueue(results: ResultMode): Promise<BenchQueue>;
}

export interface Load<Result> {
  /** The first cell of the load's row in the report. */
  readonly title: string;
  /** A system on which the load cannot finish. */
  readonly excludes?: SystemId;
  measure(run: LoadRun): Promise<Result>;
}

/** A job of 256 bytes as JSON. */
export const JOB: BenchJob = { text: 'x'.repeat(245) };
/** The value that every handler returns. */
export const JOB_RESULT = { sent: true };
