/** The names and keys of jobs. A key is taken for as long as its job has a row, which includes the job's retention. */
import { createHash } from 'node:crypto';
import { text } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { JOB_KEY_BYTES_MAX } from '../../../../protocol/schema/services/queues/queue-model.js';
import { type Rejection, rejection } from '../../../engine/service.js';
import { maintainIndex } from '../../../engine/tables/indexes.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { AddOptions, JobFeature, JobProperty, NewJob } from './job-feature.js';
import { type JobRowCodec, type JobTable, type JobTables, jobRowBytes } from './job-table.js';

/** '' means that the job has no name, or no key. */
export interface JobIdentity {
  readonly name: string;
  readonly key: string;
}

const IDENTITY_ROW: JobRowCodec<JobIdentity> = {
  ...recordRow({ name: text(LIMITS.name_length_max), key: text(JOB_KEY_BYTES_MAX) }),
  // The key counts twice, because it is also in the index.
  sizeOf: ({ name, key }) => Buffer.byteLength(name) + 2 * (key === '' ? 0 : Buffer.byteLength(key)),
  isDense: true,
};

export class JobIdentities implements JobFeature {
  readonly #table: JobTable<JobIdentity>;
  readonly #idByKey: PagedIndex<readonly [queue: string, indexedKey: string], number>;
  /** Consecutive jobs usually have the same name, and then share one row in memory. */
  #lastAdded: JobIdentity = { name: '', key: '' };

  constructor(tables: Tables, jobTables: JobTables) {
    this.#table = jobTables.open('queues.identities', IDENTITY_ROW, { since: 6 });
    this.#idByKey = openPagedV5(
      tables,
      'queues.identities.keys',
      tupleKey('string', 'string'),
      { ...numberRow, since: 6, bytesOf: ([queue, key]) => 40 + queue.length + key.length },
      true,
    );
    maintainIndex(
      this.#table,
      this.#idByKey,
      ([queue], { key }) => (key === '' ? undefined : ([queue, toIndexedKey(key)] as const)),
      ([, id]) => id,
    );
  }

  get(queue: string, id: number): JobIdentity | undefined {
    return this.#table.get(queue, id);
  }

  /** Returns the ID of the job that has the key, or undefined if the key is free. */
  findId(queue: string, key: string | undefined): number | undefined {
    return key && this.#table.hasRowsOf(queue) ? this.#idByKey.get([queue, toIndexedKey(key)]) : undefined;
  }

  check(jobs: readonly NewJob[]): Rejection | undefined {
    for (const { options } of jobs) {
      const length = options.key === undefined ? 0 : Buffer.byteLength(options.key);
      if (length > JOB_KEY_BYTES_MAX)
        return rejection('INVALID', `the job key has ${length} bytes, and the limit is ${JOB_KEY_BYTES_MAX}`);
    }
    return undefined;
  }

  rowBytesOf({ queue, options: { name = '', key = '' } }: NewJob): number {
    return name === '' && key === '' ? 0 : jobRowBytes(queue, IDENTITY_ROW.sizeOf({ name, key }));
  }

  onAdded(queue: string, id: number, { name = '', key = '' }: AddOptions): void {
    if (name === '' && key === '') return;
    if (name !== this.#lastAdded.name || key !== this.#lastAdded.key) this.#lastAdded = { name, key };
    this.#table.put(queue, id, this.#lastAdded, true);
  }

  describe(queue: string, id: number): JobProperty[] {
    const { name, key } = this.get(queue, id) ?? {};
    const properties: JobProperty[] = name ? [['name', name]] : [];
    if (key) properties.push(['key', key]);
    return properties;
  }

  deliveryPropertiesOf(queue: string, id: number): JobProperty[] {
    return this.describe(queue, id);
  }
}

/** A long key is hashed, because the state store limits the size of a row's key. The prefixes keep both forms apart. */
function toIndexedKey(key: string): string {
  return key.length < LIMITS.name_length_max ? `=${key}` : `#${createHash('sha256').update(key).digest('base64')}`;
}
