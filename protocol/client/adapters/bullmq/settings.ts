/** BullMQ's queue metadata. The pause and the global concurrency are native settings, and the rest is one cache key. */
import type { IQueueBackend } from 'bullmq';
import { FINISHED_JOBS_MAX } from '../../../schema/services/queues/queue-settings.js';
import { unsupported } from './failures.js';
import { toMs } from './job-format.js';
import type { NativeQueue } from './native-queue.js';
import { toTextFields, toWellFormed } from './well-formed.js';

interface Metadata {
  readonly fields?: Readonly<Record<string, string>>;
  /** Present if a worker of 0.4.0 has stored its options as settings of the queue. */
  readonly worker?: unknown;
}

/** A worker or a `QueueEvents`, as `getWorkers()` reports it. */
export interface RegisteredClient {
  readonly name: string;
  readonly id: string;
  readonly since: number;
  /** The shard treats a worker without this flag as one of 0.4.0. */
  readonly sendsOptions?: true;
}

const NO_RATE_LIMIT = { rate: 0, rate_period_ms: 1000 };
const KEEP_ALL = {
  keep_completed: FINISHED_JOBS_MAX,
  keep_completed_ms: 0,
  keep_dead: FINISHED_JOBS_MAX,
  keep_dead_ms: 0,
};

export const isNativeField = (field: unknown) => field === 'paused' || field === 'concurrency';

const readMetadata = async (queue: NativeQueue) =>
  (await queue.cache.get<Metadata>(queue.keyOf('meta'), queue.options)) ?? {};
const changeMetadata = (queue: NativeQueue, change: (metadata: Metadata) => Metadata) =>
  queue.cache.update<Metadata>(queue.keyOf('meta'), (metadata) => change(metadata ?? {}), queue.options);

/** Resets the rate limit and the retention that workers of 0.4.0 have stored, which would otherwise still apply. */
export async function dropOldWorkerSettings(queue: NativeQueue): Promise<void> {
  if ((await readMetadata(queue)).worker === undefined) return;
  await queue.handle.settings({ ...NO_RATE_LIMIT, ...KEEP_ALL }, queue.options);
  await changeMetadata(queue, ({ worker: _, ...metadata }) => metadata);
}

export function createSettingsMethods(queue: NativeQueue) {
  /** An undefined value removes the field. Returns the number of added and removed fields. */
  async function writeFields(values: Readonly<Record<string, string | undefined>>): Promise<number> {
    const { fields: known = {} } = await readMetadata(queue);
    // Each new `Queue` sets the same values again.
    const changed = Object.keys(values).filter((name) => known[name] !== values[name]);
    if (changed.length === 0) return 0;
    const write = () =>
      changeMetadata(queue, (current) => ({
        ...current,
        fields: JSON.parse(JSON.stringify({ ...current.fields, ...values })),
      }));
    const { version, 'opts.maxLenEvents': maxLenEvents, ...others } = values;
    if (version === undefined || maxLenEvents === undefined || Object.keys(others).length > 0) await write();
    else await queue.administer('open', { library: [version, maxLenEvents] }, write);
    // Release 0.4.0 has also stored the global rate limit as a setting, which would outlast the change.
    if ('max' in values && known['max']) await queue.handle.settings(NO_RATE_LIMIT, queue.options);
    return changed.filter((name) => known[name] === undefined || values[name] === undefined).length;
  }

  /** Returns 1 if the call has added or removed the limit. */
  async function writeConcurrency(concurrency: number): Promise<number> {
    const previous = await queue.handle.settings({}, queue.options);
    await queue.handle.settings({ concurrency }, queue.options);
    return Number(Boolean(previous.concurrency) !== Boolean(concurrency));
  }

  async function readNativeFields(): Promise<Record<string, string>> {
    const { paused, concurrency = 0 } = await queue.status();
    return { ...(paused && { paused: '1' }), ...(concurrency > 0 && { concurrency: String(concurrency) }) };
  }

  async function getQueueMeta(): Promise<Record<string, string>> {
    const [{ fields }, native] = await Promise.all([readMetadata(queue), readNativeFields()]);
    return { ...fields, ...native };
  }

  async function getQueueMetaField(field: string): Promise<string | null> {
    return (isNativeField(field) ? await readNativeFields() : (await readMetadata(queue)).fields)?.[field] ?? null;
  }

  return {
    getQueueMeta,
    getQueueMetaField,
    hasQueueMetaField: async (field) => (await getQueueMetaField(field)) !== null,
    async getQueueMetaFields(fields) {
      const meta = await getQueueMeta();
      return fields.map((field) => meta[toWellFormed(field)] ?? null);
    },
    async setQueueMeta({ concurrency, ...values }) {
      if (concurrency === undefined) return await writeFields(toTextFields(values));
      if (!(Number(concurrency) >= 1))
        unsupported(`the global concurrency ${concurrency}`, 'call pause() or removeGlobalConcurrency()');
      return await writeConcurrency(Number(concurrency));
    },
    removeQueueMetaFields: (names) =>
      names.includes('concurrency')
        ? writeConcurrency(0)
        : writeFields(Object.fromEntries(names.map((name) => [toWellFormed(name), undefined]))),
    pause: async (paused) => void (await queue.command('queue.configure', [[['paused', paused]]])),
    isMaxed: async () => (await queue.status()).maxed === true,
    setRateLimit(duration_ms) {
      const fields = { value: Math.max(1, toMs(duration_ms)) };
      return queue.administer('throttle', fields, () => queue.manage('limit', fields));
    },
    removeRateLimitKey: async () => (await queue.manage('limit', {})).count,
    async getRateLimitTtl(maxJobs) {
      const { window: [count, left_ms, globalMax] = [0, 0, 0] } = await queue.status();
      const max = maxJobs || globalMax;
      // Without a limit to compare with, BullMQ returns Redis's value for a key that does not exist.
      return max ? (count >= max ? left_ms : 0) : left_ms || -2;
    },
  } satisfies Partial<IQueueBackend>;
}
