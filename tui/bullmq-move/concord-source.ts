/** Reads the BullMQ queues of Concord, in the form that they have on Redis. */
import { decodeSavedState, toJobJson } from '../../protocol/client/adapters/bullmq/job-format.js';
import { readJob } from '../../protocol/client/adapters/bullmq/jobs.js';
import { parseBody, toReturnValue } from '../../protocol/client/admin/bullmq-codec.js';
import type { Client } from '../../protocol/client/cluster.js';
import { rereadIfGone } from '../../protocol/client/session/chunked/downloads.js';
import type { Cluster } from '../../protocol/client/types.js';
import { decodeBody } from '../../protocol/encoding/body-value.js';
import { isHash, unescapeText } from '../../protocol/encoding/key-encoding.js';
import { parseReference } from '../../protocol/schema/chunked-values.js';
import { decodeResult } from '../../protocol/schema/job-results.js';
import type { ResultOf } from '../../protocol/schema/operations.js';
import { fromPairs } from '../../protocol/schema/primitives/named-values.js';
import { BULLMQ_CHILD, BULLMQ_SERVICE, INVENTORY_RESULT } from '../../protocol/schema/services/queues/bullmq.js';
import { bullMQKeyOf, parseBullMQKey, parseBullMQQueue } from '../../protocol/schema/services/queues/bullmq-format.js';
import { CALL_OPTIONS, ConcordQueue } from './concord-queue.js';
import type { Child, DedupId, Job, ListedJob, OnProgress, Problems, Reasons, Source } from './queue-ends.js';
import { chunksOf, keyOf, mapInBatches } from './queue-ends.js';

type Details = ResultOf<'bullmq.inventory'>[1][number];

const JOBS_MAX = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;

/** Returns the names of a prefix's queues, and the other tags that have queues. */
export async function findConcordQueues(cluster: Cluster, tag: string) {
  const all = (await cluster.queues(CALL_OPTIONS)).map(({ name }) => name);
  const names = new Set(all.flatMap((name) => (name.startsWith(tag) ? [name.slice(tag.length)] : [])));
  // An empty queue can have nothing but its cache keys.
  for await (const key of cluster.cache().keys(tag, CALL_OPTIONS)) {
    const { queue = '', kind } = parseBullMQKey(key) ?? {};
    if (kind === 'meta' || kind === 'scheduler' || kind === 'deduplication') names.add(queue.slice(tag.length));
  }
  const found = [...names].filter((name) => !name.includes(':')).sort();
  const tags = new Set(all.flatMap((name) => (name.startsWith(tag) ? [] : (parseBullMQQueue(name)?.tag ?? []))));
  return { found, otherTags: [...tags].slice(0, 10).join(', ') };
}

export class ConcordSource extends ConcordQueue implements Source {
  async readJobs<T>(
    listed: readonly ListedJob[],
    convert: (job: Job) => T,
    problems: Problems,
    onProgress: OnProgress,
  ): Promise<T[]> {
    const results: T[] = [];
    for (const chunk of chunksOf(listed, JOBS_MAX)) {
      const details = await this.#readDetails(chunk);
      const readAt = async (i: number, downloads: boolean) =>
        (await this.#readJob(chunk[i] as ListedJob, details[i] as Details, problems, downloads))?.map(convert);
      for (const [i, inline] of (await Promise.all(chunk.map((_, i) => readAt(i, false)))).entries()) {
        if (inline === undefined) onProgress(results.length, listed.length);
        results.push(...(inline ?? (await rereadIfGone(() => readAt(i, true))) ?? []));
      }
      onProgress(results.length, listed.length);
    }
    return results;
  }

  async readDedupIds(jobs: readonly Job[], { leftBehind }: Reasons): Promise<DedupId[]> {
    const toKey = (id: string) => bullMQKeyOf(this.label, 'deduplication', id);
    const start = toKey('');
    const idByKey = new Map(
      jobs.flatMap(({ hash: { deid } }) => (deid === undefined ? [] : [[toKey(deid), deid] as const])),
    );
    const expiring = new Set(await this.keysFrom(start));
    for (const key of expiring) {
      const end = key.slice(start.length);
      if (!isHash(end)) idByKey.set(key, unescapeText(end));
      else if (!idByKey.has(key))
        leftBehind.set(key, 'the long deduplication id of a removed job, which is stored only as a hash');
    }
    const ids = await mapInBatches([...idByKey], async ([key, id]): Promise<DedupId[]> => {
      const jobId = await this.findDedupHolder(id);
      if (jobId === undefined) return [];
      if (!expiring.has(key)) return [{ id, jobId, expires: undefined }];
      return [{ id, jobId, expires: Date.now() + ((await this.cache.ttl(key, CALL_OPTIONS)) ?? 0) }];
    });
    return ids.flat();
  }

  async isUnfinished(key: string): Promise<boolean> {
    const [queue, id] = this.locate(key);
    return (fromPairs(await this.read('bullmq.job', [id, []], queue)).state ?? 'completed') !== 'completed';
  }

  async hasMetrics(): Promise<boolean> {
    return (await this.keysFrom(bullMQKeyOf(this.label, 'metrics'))).length > 0;
  }

  async #readDetails(jobs: readonly ListedJob[]): Promise<readonly Details[]> {
    return INVENTORY_RESULT.toFields(
      await this.read(
        'bullmq.inventory',
        jobs.map(({ id }) => id),
      ),
    ).details;
  }

  /** Unless `downloads` is true, returns undefined for a job that has chunked values. */
  async #readJob(
    { id }: ListedJob,
    [due, childCount, hasSuccessor]: Details,
    problems: Problems,
    downloads: boolean,
  ): Promise<Job[] | undefined> {
    const key = keyOf(this, id);
    const stored = await readJob(this, id, ['body', 'saved', 'result', 'log']);
    if (stored === undefined) return [];
    const { state, parts, failures = 0, deliveries = 0, started = 0, finished, reason = '', failed_child } = stored;
    if (state === 'active') {
      // A dry run can read a queue that is running.
      if ((await this.readStatus()).isPaused) problems.set(key, 'it was active during the export: repeat the export');
      return [];
    }
    if (hasSuccessor)
      problems.set(
        `${key}:next`,
        'this successor of keepLastIfActive is not a job yet: let its predecessor end, or remove that job',
      );
    const [storedBody = null, savedBytes, storedResult = null, log] = parts;
    const rows = childCount === 0 ? [] : (await this.readChildren(id)).map((row) => BULLMQ_CHILD.toFields(row));
    if (!downloads && [storedBody, storedResult, ...rows.map(({ value }) => value)].some(parseReference))
      return undefined;
    const [body, result] = [await this.#download(storedBody), await this.#download(storedResult)];
    const saved = decodeSavedState(savedBytes);
    const json = toJobJson(id, parseBody(body && decodeBody(body), stored.name), state, failures, saved);
    const childFailure = failed_child && `child ${this.#keyOfChild(...failed_child)} failed`;
    // The native API can have failed the job.
    const ownFailure = json.failedReason?.startsWith(reason.slice(0, -1)) ? json.failedReason : reason;
    const fields = {
      name: json.name,
      data: json.data,
      timestamp: json.timestamp,
      delay: json.delay,
      priority: json.priority,
      progress: saved.progress,
      atm: json.attemptsMade || undefined,
      ats: json.attemptsStarted || undefined,
      stc: json.stalledCounter || undefined,
      processedOn: started && deliveries > (saved.retriedAfter ?? 0) ? started : undefined,
      finishedOn: finished ? Math.max(finished, started) : undefined,
      returnvalue: state === 'completed' ? toReturnValue(decodeResult(result).value) : undefined,
      failedReason: state === 'failed' ? (childFailure ?? ownFailure) : json.failedReason,
      defa: state === 'failed' ? undefined : childFailure,
      stacktrace: json.stacktrace,
      pb: json.processedBy,
      rjk: json.repeatJobKey,
      deid: json.opts.deduplication?.id,
      parentKey: json.parentKey,
      parent: json.parent && JSON.stringify(json.parent),
    };
    return [
      {
        id,
        key,
        state,
        due: state === 'delayed' ? due || Date.now() : undefined,
        hash: Object.fromEntries(
          Object.entries(fields).flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]])),
        ),
        opts: json.opts,
        log: log ? (decodeBody(log) as string[]) : [],
        children: await this.#toChildren(rows),
      },
    ];
  }

  async #download(stored: Buffer | null): Promise<Buffer | null> {
    return stored && (await (this.server.cluster as Client).download(this.label, stored, CALL_OPTIONS));
  }

  async #toChildren(rows: readonly ReturnType<typeof BULLMQ_CHILD.toFields>[]): Promise<Child[]> {
    const children: Child[] = [];
    for (const { standing, queue, jobId, value } of rows) {
      if (standing === 'none') continue;
      const toText = standing === 'processed' ? toReturnValue : standing === 'ignored' ? String : undefined;
      children.push({
        key: this.#keyOfChild(queue, jobId),
        standing,
        result: toText?.(decodeResult(await this.#download(value)).value),
      });
    }
    return children.sort((a, b) => Number(a.standing === 'unprocessed') - Number(b.standing === 'unprocessed'));
  }

  #keyOfChild(queue: string, jobId: string): string {
    return `${this.prefix}:${queue.slice(this.server.tag.length)}:${jobId}`;
  }
}
