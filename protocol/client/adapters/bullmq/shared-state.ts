/** The state of a backend factory. */
import type { AddBatcher } from './add-batcher.js';
import type { BullMQLibrary } from './failures.js';
import type { KeptJob } from './kept-jobs.js';
import type { Pipelines } from './pipeline.js';
import type { SharedClient } from './shared-client.js';

/** A job that a worker of this process has received. */
export interface JobLock {
  readonly token: string;
  readonly id: number;
  readonly delivery: number;
  readonly kept: KeptJob;
}

/** What all backends of one factory share. */
export interface SharedState {
  readonly library: BullMQLibrary;
  readonly client: SharedClient;
  readonly pipelines: Pipelines;
  readonly adds: AddBatcher;
  /** The normalized addresses of each Redis server that has several. */
  readonly sameServers: readonly string[][];
  readonly timeout_ms: number;
  /** False if `timeout_ms` is the default, which applies neither to workers nor to the first connection. */
  readonly hasTimeout: boolean;
  /** By job key. A job that any `Queue` of the process has loaded can be settled with the worker's token. */
  readonly locks: Map<string, JobLock>;
  warnOnce(text: string): void;
}
