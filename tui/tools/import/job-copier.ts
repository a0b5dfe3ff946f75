/** Adds the planned jobs of one queue to Concord, and reads them back. Every step is idempotent. */
import type { Cluster } from '../../../protocol/client/types.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { encodeValue } from '../../../protocol/encoding/user-value.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../protocol/schema/primitives/named-values.js';
import type { BullMQJob, BullMQJobFields } from '../../../protocol/schema/services/bullmq.js';
import { BULLMQ_SERVICE } from '../../../protocol/schema/services/bullmq.js';
import { CHILD_STANDINGS } from '../../../protocol/schema/services/flows.js';
import type { PlannedJob, Problems } from './plan.js';
import { toImportedId } from './plan.js';
import type { RedisChild, RedisQueue } from './redis-queues.js';
import { mapInBatches } from './redis-queues.js';

/** An item of `bullmq.add`, and the key in Redis of the job that it belongs to. */
type Addition = readonly [key: string, item: BullMQJob];
type OnProgress = (count: number, total: number) => void;

export const CALL_OPTIONS = { timeout_ms: 30_000 };
const JOBS_MAX = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;
const COMMAND_BYTES_MAX = 256 << 10;
const toWire = (fields: BullMQJobFields) => toPairs<BullMQJob[3][number]>(fields);

export class JobCopier {
  readonly #cluster: Cluster;
  readonly #source: RedisQueue;
  readonly #problems: Problems;
  readonly #options;

  constructor(cluster: Cluster, source: RedisQueue, problems: Problems) {
    this.#cluster = cluster;
    this.#source = source;
    this.#problems = problems;
    this.#options = { ...CALL_OPTIONS, queue: source.toNativeName() };
  }

  async isDedupIdTaken(id: string): Promise<boolean> {
    return fromPairs(await this.#read('bullmq.status', [['dedup', id]])).holder !== undefined;
  }

  async has(jobId: string): Promise<boolean> {
    return (await this.#read('bullmq.job', [jobId, []])).length > 0;
  }

  async copy(jobs: readonly PlannedJob[], onProgress: OnProgress): Promise<void> {
    const additions = await mapInBatches(jobs, async ({ key, body, name, id, fields }): Promise<Addition> => {
      // Redis has accepted the job, so a newer holder of its deduplication id must not drop it.
      const isTaken = fields.dedup !== undefined && (await this.isDedupIdTaken(fields.dedup));
      return [key, [body, name, toImportedId(id), toWire(isTaken ? { ...fields, dedup: undefined } : fields)]];
    });
    await this.#add(additions, onProgress);
  }

  async compare(jobs: readonly PlannedJob[], onProgress: OnProgress): Promise<void> {
    const compareJob = async (job: PlannedJob) => {
      if (this.#problems.has(job.key)) return;
      const { state = 'missing', parts } = fromPairs(await this.#read('bullmq.job', [toImportedId(job.id), ['body']]));
      const isDue = job.state === 'delayed' && (state === 'waiting' || state === 'prioritized');
      if (parts?.[0]?.equals(job.body) === false)
        this.#problems.set(
          job.key,
          `Concord has a different job with the id ${toImportedId(job.id)}: remove one of the two`,
        );
      else if (state !== job.state && !isDue)
        this.#problems.set(job.key, `it is ${job.state} on Redis, but ${state} on Concord: remove the outdated job`);
    };
    await mapInBatches(jobs, compareJob, onProgress);
  }

  /** Gives the parents their children, and compares those. `jobs` has the planned jobs of all queues, by key. */
  async attachChildren(parents: readonly PlannedJob[], jobs: ReadonlyMap<string, PlannedJob>): Promise<void> {
    const additions = await mapInBatches(parents, async (parent) => {
      if ([parent, ...parent.children].some(({ key }) => this.#problems.has(key))) return [];
      const { missing, count } = await this.#findMissingChildren(parent);
      return missing.map(({ key, standing, result }, i): Addition => {
        const [queue, id] = this.#locate(key);
        const fields = toWire({
          queue,
          parent: [this.#options.queue, toImportedId(parent.id), jobs.get(key)?.policy ?? 'wait', ''],
          record: [count + i, standing, parent.deferredFailure === `child ${key} failed`],
          expected: standing === 'unprocessed' && i === missing.length - 1,
        });
        return [parent.key, [encodeValue(result || (standing === 'processed' ? 'null' : '')), '', id, fields]];
      });
    });
    await this.#add(additions.flat());
    await mapInBatches(parents, async (parent) => {
      if (this.#problems.has(parent.key)) return;
      const { missing } = await this.#findMissingChildren(parent);
      if (missing.length > 0) this.#problems.set(parent.key, `it lacks ${missing.length} of its children on Concord`);
    });
  }

  async #findMissingChildren({ id, children }: PlannedJob): Promise<{ missing: RedisChild[]; count: number }> {
    const present = new Set<string>();
    let [from, count] = [0, 0];
    do {
      const [, rows, next] = await this.#read('bullmq.children', [toImportedId(id), [...CHILD_STANDINGS], from, 1000]);
      for (const [standing, queue, jobId] of rows) present.add([standing, queue, jobId].join(':'));
      [from, count] = [next, count + rows.length];
    } while (from !== 0);
    return {
      count,
      missing: children.filter(({ key, standing }) => !present.has([standing, ...this.#locate(key)].join(':'))),
    };
  }

  #locate(key: string): [queue: string, jobId: string] {
    const [name, ...id] = key.slice(this.#source.prefix.length + 1).split(':');
    return [this.#source.toNativeName(name), toImportedId(id.join(':'))];
  }

  async #add(additions: readonly Addition[], onProgress?: OnProgress): Promise<void> {
    const sizes = additions.map(([, [body, ...rest]]) => body.length + encode(rest).length);
    // After a rejection, the items of that command are sent one by one, to find the invalid one.
    for (let start = 0, singleUntil = 0; start < additions.length; onProgress?.(start, additions.length)) {
      let bytes = 0;
      const items = additions.slice(start, start + (start < singleUntil ? 1 : JOBS_MAX)).flatMap(([, item], i) => {
        bytes += sizes[start + i] ?? 0;
        return i === 0 || bytes <= COMMAND_BYTES_MAX ? [item] : [];
      });
      try {
        const { value } = await this.#cluster.command('bullmq.add', [Date.now(), items, []], this.#options);
        start += (value as ResultOf<'bullmq.add'>).length;
      } catch (error) {
        if (!(error instanceof ConcordError && ['INVALID', 'TOO_BIG'].includes(error.code))) throw error;
        if (items.length > 1) singleUntil = start + items.length;
        else this.#problems.set(additions[start++]?.[0] ?? '', error.message);
      }
    }
  }

  async #read<N extends OperationName>(name: N, argument: ArgumentOf<N>): Promise<ResultOf<N>> {
    return (await this.#cluster.read(name, argument, this.#options)).value as ResultOf<N>;
  }
}
