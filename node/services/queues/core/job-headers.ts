/** Stores the headers of jobs. They stay with a job until it is deleted, so retries and redrives need no code. */
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { bytes } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { findHeaderProblem } from '../../../../protocol/schema/services/queues/job-headers.js';
import { type Rejection, rejection } from '../../../engine/service.js';
import type { AddOptions, JobFeature, JobProperty, NewJob } from './job-feature.js';
import { type JobTable, type JobTables, jobRowBytes } from './job-table.js';

const ROW_FIELD = bytes(LIMITS.body_bytes_max);

export class JobHeaders implements JobFeature {
  /** Each row is the encoded list of a job's headers, which takes far less memory than its strings. */
  readonly #table: JobTable<Buffer>;

  constructor(tables: JobTables) {
    this.#table = tables.open(
      'queues.headers',
      {
        pack: (row) => row,
        unpack: (packed) => ROW_FIELD.check(packed),
        sizeOf: (row) => row.length,
      },
      { since: 5 },
    );
  }

  check(jobs: readonly NewJob[]): Rejection | undefined {
    for (const { options } of jobs) {
      const problem = options.headers && findHeaderProblem(options.headers);
      if (problem !== undefined) return rejection('INVALID', problem);
    }
    return undefined;
  }

  rowBytesOf({ queue, options: { headers } }: NewJob): number {
    return headers?.length ? jobRowBytes(queue, encode(headers).length) : 0;
  }

  onAdded(queue: string, id: number, { headers }: AddOptions): void {
    if (headers?.length) this.#table.put(queue, id, encode(headers), true);
  }

  describe(queue: string, id: number): JobProperty[] {
    const row = this.#table.get(queue, id);
    return row === undefined ? [] : [['headers', decode(row)]];
  }

  deliveryPropertiesOf(queue: string, id: number): JobProperty[] {
    const row = this.#table.get(queue, id);
    return row === undefined ? [] : [['headers', row]];
  }
}
