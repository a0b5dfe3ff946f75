/** Maps BullMQ's queue metadata and worker options to native settings. The other metadata is one cache key. */
import { isDeepStrictEqual } from 'node:util';
import type { IQueueBackend, WorkerOptions } from 'bullmq';
import type { QueueSettings } from '../../types.js';
import { unsupported } from './failures.js';
import { KEEP_ALL, toMs, toRetention } from './job-format.js';
import type { NativeQueue } from './native-queue.js';

type RateLimit = Pick<QueueSettings, 'rate' | 'rate_period_ms'>;

interface Metadata {
  readonly fields?: Readonly<Record<string, string>>;
  /** The settings that the last worker has asked for. An operator's change stays until a worker asks for others. */
  readonly worker?: ReturnType<typeof settingsOf>;
}

const NO_RATE_LIMIT: RateLimit = { rate: 0, rate_period_ms: 1000 };

const readMetadata = async (queue: NativeQueue) =>
  (await queue.cache.get<Metadata>(queue.keyOf('meta'), queue.options)) ?? {};
const changeMetadata = (queue: NativeQueue, change: (metadata: Metadata) => Metadata) =>
  queue.cache.update<Metadata>(queue.keyOf('meta'), (metadata) => change(metadata ?? {}), queue.writeOptions);

/** @throws ConcordError INVALID for an option that Concord does not support */
export function settingsOf({ limiter, removeOnComplete, removeOnFail }: Partial<WorkerOptions>) {
  const [completed, completed_ms] = toRetention(removeOnComplete) ?? [KEEP_ALL, 0];
  const [keep_dead, keep_dead_ms] = toRetention(removeOnFail) ?? [KEEP_ALL, 0];
  return {
    // With neither a count nor an age, the queue would retain completed jobs for as long as its events.
    retention: {
      keep_completed: completed,
      keep_completed_ms: completed === 0 ? 1 : completed_ms,
      keep_dead,
      keep_dead_ms,
    },
    rateLimit: limiter ? toRateLimit(limiter.max, limiter.duration) : NO_RATE_LIMIT,
  };
}

export async function configureForWorker(queue: NativeQueue, options: Partial<WorkerOptions>): Promise<void> {
  const worker = settingsOf(options);
  const [metadata, { max_deliver, rate, rate_period_ms }] = await Promise.all([
    readMetadata(queue),
    queue.handle.settings({}, queue.options),
  ]);
  const rateLimit = globalRateLimitOf(metadata) ?? worker.rateLimit;
  const isConfigured = max_deliver === 0 && isDeepStrictEqual(metadata.worker, worker);
  // The application relies on its rate limit, so an operator's change of it lasts only until a worker starts.
  if (isConfigured && (rateLimit.rate === 0 || isDeepStrictEqual(rateLimit, { rate, rate_period_ms }))) return;
  // The native failure count then counts only stalls, after which a job is ready at once.
  const stalls = { max_deliver: 0, quarantine: false };
  await queue.handle.settings({ ...stalls, ...(!isConfigured && worker.retention), ...rateLimit }, queue.options);
  const latest =
    globalRateLimitOf(await changeMetadata(queue, (current) => ({ ...current, worker }))) ?? worker.rateLimit;
  // A global limit is written to the metadata first, so this finds a change that the settings above have overwritten.
  if (!isDeepStrictEqual(latest, rateLimit)) await queue.handle.settings(latest, queue.options);
}

function globalRateLimitOf({ fields: { max, duration } = {} }: Metadata): RateLimit | undefined {
  return max === undefined ? undefined : toRateLimit(Number(max), Number(duration));
}

function toRateLimit(max: number, duration_ms: number): RateLimit {
  if (!(Number.isInteger(max) && max >= 1 && max <= 100_000 && duration_ms >= 100))
    unsupported(
      `the rate limit of ${max} jobs in ${duration_ms} ms`,
      'use a max from 1 to 100000, and a duration of at least 100 ms',
    );
  // With a period of exactly 1 s, the queue would spread the deliveries evenly, whereas BullMQ allows a burst.
  return { rate: max, rate_period_ms: duration_ms === 1000 ? 1001 : toMs(duration_ms) };
}

export async function rateLimitTtlOf(queue: NativeQueue): Promise<number> {
  const [paused_ms, limited_ms] = await queue.read('queue.throttling', ['']);
  if (limited_ms <= paused_ms) return paused_ms;
  // The native window rounds up, and BullMQ promises at most the limiter's duration.
  return Math.min(limited_ms, (await queue.handle.settings({}, queue.options)).rate_period_ms);
}

export function createSettingsMethods(queue: NativeQueue) {
  const { handle, options } = queue;
  /** BullMQ does not await the write of a new `Queue`, and expects later reads to include it. */
  let lastWrite: Promise<unknown> = Promise.resolve();

  async function writeFields(values: Readonly<Record<string, string>>): Promise<number> {
    const { fields: known = {} } = await readMetadata(queue);
    // Each new `Queue` sets the same values again.
    const count = Object.keys(values).filter((name) => known[name] !== values[name]).length;
    if (count > 0) await changeMetadata(queue, (current) => ({ ...current, fields: { ...current.fields, ...values } }));
    return count;
  }

  async function getQueueMeta(): Promise<Record<string, string>> {
    await lastWrite;
    const [metadata, { paused, concurrency, rate, rate_period_ms }] = await Promise.all([
      readMetadata(queue),
      handle.settings({}, options),
    ]);
    const { max, duration = '', ...fields } = metadata.fields ?? {};
    // An operator can have changed the global rate limit in the native settings.
    if (max !== undefined && rate > 0) {
      const hasSamePeriod = globalRateLimitOf(metadata)?.rate_period_ms === rate_period_ms;
      Object.assign(fields, { max: String(rate), duration: hasSamePeriod ? duration : String(rate_period_ms) });
    }
    return { ...fields, ...(paused && { paused: '1' }), ...(concurrency > 0 && { concurrency: String(concurrency) }) };
  }
  return {
    getQueueMeta,
    getQueueMetaField: async (field) => (await getQueueMeta())[field] ?? null,
    hasQueueMetaField: async (field) => field in (await getQueueMeta()),
    async getQueueMetaFields(fields) {
      const meta = await getQueueMeta();
      return fields.map((field) => meta[field] ?? null);
    },
    async setQueueMeta({ concurrency, ...values }) {
      if (concurrency !== undefined && !(Number(concurrency) >= 1))
        unsupported(`the global concurrency ${concurrency}`, 'call pause() or removeGlobalConcurrency()');
      if (concurrency !== undefined) await handle.settings({ concurrency: Number(concurrency) }, options);
      const fields = Object.fromEntries(Object.entries(values).map(([name, value]) => [name, String(value)]));
      const rateLimit = globalRateLimitOf({ fields });
      const writing = lastWrite.then(() => writeFields(fields));
      lastWrite = writing.catch(() => {});
      const count = await writing;
      if (rateLimit !== undefined) await handle.settings(rateLimit, options);
      return count + Number(concurrency !== undefined);
    },
    async removeQueueMetaFields(names) {
      const meta = await getQueueMeta();
      const { worker } = await changeMetadata(queue, (current) => ({
        ...current,
        fields: Object.fromEntries(Object.entries(current.fields ?? {}).filter(([name]) => !names.includes(name))),
      }));
      if (names.includes('concurrency')) await handle.settings({ concurrency: 0 }, options);
      if (names.includes('max')) await handle.settings(worker?.rateLimit ?? NO_RATE_LIMIT, options);
      return names.filter((name) => name in meta).length;
    },
    pause: async (paused) => void (await handle.settings({ paused }, options)),
    async isMaxed() {
      const [{ concurrency }, { taken }] = await Promise.all([handle.settings({}, options), handle.counts(options)]);
      return concurrency > 0 && taken >= concurrency;
    },
    setRateLimit: (duration_ms) => handle.pause({ for_ms: Math.max(1, toMs(duration_ms)), ...options }),
    // Without a limit to compare with, BullMQ returns Redis's value for a key that does not exist.
    getRateLimitTtl: async (maxJobs) => (await rateLimitTtlOf(queue)) || (maxJobs ? 0 : -2),
    async removeRateLimitKey() {
      const [paused_ms, limited_ms] = await queue.read('queue.throttling', ['']);
      const { paused, rate } = await handle.settings({}, options);
      // Resuming ends a timed pause, and turning the rate limit off forgets its deliveries.
      if (paused_ms > 0 && !paused) await handle.resume(options);
      if (limited_ms > 0)
        await Promise.all([handle.settings({ rate: 0 }, options), handle.settings({ rate }, options)]);
      return Number(paused_ms + limited_ms > 0);
    },
  } satisfies Partial<IQueueBackend>;
}
