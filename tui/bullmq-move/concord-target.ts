/** Writes a BullMQ queue on Concord. */

import { randomUUID } from 'node:crypto';
import { encode } from '../../protocol/encoding/codec.js';
import { encodeValue } from '../../protocol/encoding/user-value.js';
import { ConcordError } from '../../protocol/errors.js';
import { fromPairs } from '../../protocol/schema/primitives/named-values.js';
import {
  BULLMQ_SERVICE,
  type BullMQJob,
  type BullMQJobFields,
  CHANGE_RESULT,
} from '../../protocol/schema/services/queues/bullmq.js';
import type { StoredScheduler } from '../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQKeyOf } from '../../protocol/schema/services/queues/bullmq-format.js';
import { QUEUE_SETTINGS } from '../../protocol/schema/services/queues/queue-settings.js';
import { checkCapacity } from './concord-capacity.js';
import { checkJob, policyOf, toAddition, toWire } from './concord-jobs.js';
import { CALL_OPTIONS } from './concord-queue.js';
import { ConcordSource } from './concord-source.js';
import { batchByBytes, omittedBytesOf, restoreValues } from './job-values.js';
import type { CopyRecord, Hash, Job, LimitName, OnProgress, Problems, SourceMarker, Target } from './queue-ends.js';
import { mapInBatches, toCount } from './queue-ends.js';

/** An item of `bullmq.add`, and the key of the job that it belongs to. */
type Addition = readonly [key: string, item: BullMQJob];

const JOBS_MAX = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;
const COMMAND_BYTES_MAX = 256 << 10;
/** A command's timeout includes the upload of its values, so it allows for this rate. */
const UPLOAD_BYTES_PER_MS_MIN = 200;

function sizeOf([body, name, id, pairs]: BullMQJob): number {
  const { result, ...fields } = fromPairs(pairs);
  return body.length + (result?.length ?? 0) + encode([name, id, toWire(fields)]).length;
}

export class ConcordTarget extends ConcordSource implements Target {
  async readIssuedId(): Promise<number> {
    return (await this.readInventory()).issued_id ?? 0;
  }

  checkJob(job: Job) {
    return checkJob(job, this.prefix);
  }

  async checkCapacity(jobs: readonly Job[], earlier: readonly Job[], isRepeat: boolean) {
    return checkCapacity(this.label, await this.readInventory(), jobs, earlier, isRepeat);
  }

  async reserveIds(lastId: number): Promise<void> {
    await this.command('bullmq.reserve', [['last_id', lastId]]);
  }

  async addJobs(jobs: readonly Job[], problems: Problems, onProgress: OnProgress): Promise<void> {
    const additions = await mapInBatches(jobs, async (job): Promise<Addition> => {
      // The source has accepted the job, so a newer holder of its deduplication id must not drop it.
      const isTaken = job.dedup !== undefined && (await this.findDedupHolder(job.dedup)) !== undefined;
      return [job.key, toAddition(isTaken ? { ...job, dedup: undefined } : job)];
    });
    await this.#add(additions, problems, onProgress);
  }

  async attachChildren(parents: readonly Job[], jobs: ReadonlyMap<string, Job>, problems: Problems): Promise<void> {
    const additions = await mapInBatches(parents, async (parent) => {
      const { missing, count } = await this.#findMissingChildren(parent);
      return missing.map(({ key, standing, result }, i): Addition => {
        const [queue, id] = this.locate(key);
        const fields = toWire({
          queue,
          parent: [this.label, parent.id, policyOf(jobs.get(key)), ''],
          record: [count + i, standing, parent.hash['defa'] === `child ${key} failed`],
          expected: standing === 'unprocessed' && i === missing.length - 1,
        });
        return [parent.key, [encodeValue(result || (standing === 'processed' ? 'null' : '')), '', id, fields]];
      });
    });
    await this.#add(additions.flat(), problems);
    await mapInBatches(parents, async (parent) => {
      if (problems.has(parent.key)) return;
      const { missing: refused } = await this.#findMissingChildren(parent);
      if (refused.length === 0) return;
      await this.#adoptChildren(parent, refused, jobs, problems);
      const { missing } = await this.#findMissingChildren(parent);
      if (missing.length > 0) problems.set(parent.key, `it lacks ${missing.length} of its children on Concord`);
    });
  }

  /** Concord has detached each child when it removed it. */
  detachChildren(): Promise<void> {
    return Promise.resolve();
  }

  async writeScheduler(scheduler: StoredScheduler): Promise<void> {
    await this.cache.set(bullMQKeyOf(this.label, 'scheduler', scheduler.id), scheduler, CALL_OPTIONS);
  }

  async addDedupId(id: string, jobId: string, expire_ms: number): Promise<void> {
    if ((await this.findDedupHolder(id)) === undefined)
      await this.cache.set(bullMQKeyOf(this.label, 'deduplication', id), jobId, { ...CALL_OPTIONS, expire_ms });
  }

  async writeLimit(name: LimitName, { concurrency, max, duration }: Hash = {}): Promise<void> {
    if (name === 'rate')
      await this.#changeMetadata(({ max: _max, duration: _duration, ...fields }) =>
        max && duration ? { ...fields, max, duration } : fields,
      );
    else {
      const count = Math.min(toCount(concurrency) ?? 1, QUEUE_SETTINGS.concurrency.default);
      await this.handle.settings({ concurrency: concurrency ? count : 0 }, CALL_OPTIONS);
    }
  }

  async addWindow(count: number, left_ms: number): Promise<void> {
    await this.command('bullmq.reserve', [['window', [count, left_ms]]]);
  }

  async removeJobs(ids: readonly string[], onProgress: OnProgress): Promise<void> {
    await mapInBatches(
      ids,
      async (id) => {
        let cursor: number[] = [];
        do
          ({ cursor } = CHANGE_RESULT.toFields(
            await this.command('bullmq.change', [id, 'remove', [['cursor', cursor]]]),
          ));
        while (cursor.length > 0);
      },
      onProgress,
    );
  }

  async removeScheduler(id: string): Promise<void> {
    await this.command('bullmq.schedule', [id, 'remove', []]);
  }

  async removeDedupId(id: string): Promise<void> {
    await this.cache.delete(bullMQKeyOf(this.label, 'deduplication', id), CALL_OPTIONS);
  }

  async writeMarker(marker: SourceMarker): Promise<void> {
    await this.cache.set(this.markerKey, marker, CALL_OPTIONS);
  }

  async removeLedger(): Promise<void> {
    await this.cache.deleteMany(await this.keysFrom(`${this.recordKey}:`), CALL_OPTIONS);
  }

  async writeRecord(record: CopyRecord): Promise<void> {
    await this.cache.set(this.recordKey, record, CALL_OPTIONS);
  }

  async appendToLedger(entries: readonly string[]): Promise<void> {
    await this.cache.set(`${this.recordKey}:${randomUUID()}`, entries, CALL_OPTIONS);
  }

  async #changeMetadata(change: (fields: Readonly<Record<string, string>>) => Record<string, string>): Promise<void> {
    await this.cache.update<{ fields?: Record<string, string> }>(
      bullMQKeyOf(this.label, 'meta'),
      (meta) => ({ ...meta, fields: change(meta?.fields ?? {}) }),
      CALL_OPTIONS,
    );
  }

  /** A child can still be linked to a deleted copy of its parent. Adding the child again replaces that link. */
  async #adoptChildren(parent: Job, children: Job['children'], jobs: ReadonlyMap<string, Job>, problems: Problems) {
    for (const { key, standing } of children)
      if (!jobs.has(key) || standing !== 'unprocessed' || !(await this.isUnfinished(key))) return;
    for (const batch of batchByBytes(children, ({ key }) => omittedBytesOf(jobs.get(key) as Job))) {
      const additions: Addition[] = [];
      for (const { key } of batch) {
        const child = await restoreValues(jobs.get(key) as Job);
        if (child === undefined) return;
        const [queue, id] = this.locate(key);
        const link = JSON.stringify({ ...JSON.parse(child.hash['parent'] ?? '{}'), id: parent.id });
        const fields = {
          queue,
          parent: [this.label, parent.id, policyOf(child), link],
          expected: key === children.at(-1)?.key,
          children: undefined,
        } satisfies BullMQJobFields;
        additions.push([parent.key, toAddition({ ...child, id }, fields)]);
      }
      await this.#add(additions, problems);
    }
  }

  async #findMissingChildren({ id, children }: Job) {
    const rows = await this.readChildren(id);
    const present = new Set(rows.map(([standing, queue, jobId]) => [standing, queue, jobId].join(':')));
    return {
      count: rows.length,
      missing: children.filter(({ key, standing }) => !present.has([standing, ...this.locate(key)].join(':'))),
    };
  }

  async #add(additions: readonly Addition[], problems: Problems, onProgress?: OnProgress): Promise<void> {
    const sizes = additions.map(([, item]) => sizeOf(item));
    // After a rejection, the items of that command are sent one by one, to find the invalid one.
    for (let start = 0, singleUntil = 0; start < additions.length; onProgress?.(start, additions.length)) {
      let bytes = 0;
      const items = additions.slice(start, start + (start < singleUntil ? 1 : JOBS_MAX)).flatMap(([, item], i) => {
        bytes += sizes[start + i] ?? 0;
        return i === 0 || bytes <= COMMAND_BYTES_MAX ? [item] : [];
      });
      const timeout_ms = CALL_OPTIONS.timeout_ms + Math.floor((sizes[start] ?? 0) / UPLOAD_BYTES_PER_MS_MIN);
      try {
        start += (await this.command('bullmq.add', [Date.now(), items, []], { timeout_ms })).length;
      } catch (error) {
        if (!(error instanceof ConcordError && ['INVALID', 'TOO_BIG'].includes(error.code))) throw error;
        if (items.length > 1) singleUntil = start + items.length;
        else problems.set(additions[start++]?.[0] ?? '', error.message);
      }
    }
  }
}
