/** The workload for a comparison server: several connections write one value to a shared set of keys. */
import type { ConcordError } from '../../../protocol/errors.js';
import { PIPELINE_FAILURES_MAX } from '../../../tui/tools/bench/measurement/pipeline.js';
import type { Workload } from '../../../tui/tools/bench/measurement/workload.js';
import type { ServerWriter } from './writer.js';

const KEYS_MAX = 1000;
const STORED_BYTES_MAX = 64 << 20;

/** Large values use fewer keys, because servers keep them in memory. */
export function countPutKeys(size: number): number {
  return Math.min(KEYS_MAX, Math.ceil(STORED_BYTES_MAX / Math.max(1, size)));
}

export class WriteWorkload implements Workload {
  readonly group = '';
  readonly #calls: readonly (() => Promise<void>)[];
  #fatalError: ConcordError | null = null;

  constructor(writers: readonly Pick<ServerWriter, 'write'>[], size: number) {
    const count = countPutKeys(size);
    const keys = Array.from({ length: count }, (_, i) => `bench:${i}`);
    this.#calls = writers.map((writer, i) => {
      // Connections that started on adjacent keys would write to the same few shards, which would favour Concord.
      let next = Math.floor((i * count) / writers.length);
      return () => {
        next = (next + 1) % count;
        return writer.write(keys[next] ?? '');
      };
    });
  }

  createCalls(): readonly (() => Promise<void>)[] {
    return this.#calls;
  }

  recordFailures(calls: number, first: ConcordError | null): void {
    if (calls >= PIPELINE_FAILURES_MAX) this.#fatalError = first;
  }

  async checkNoDataLoss(): Promise<void> {
    if (this.#fatalError !== null) throw this.#fatalError;
  }
}
