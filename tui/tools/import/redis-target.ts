/**
 * Writes the keys of BullMQ 6. BullMQ's API can add neither a job with a generated id nor one with a history, and it
 * would recompute a scheduler's next run.
 */
import type { JobsOptions } from 'bullmq';
import type { StoredScheduler } from '../../../protocol/schema/services/bullmq-format.js';
import type { CopyRecord, Excess, Job, OnProgress, Problems, QueueStatus, Target } from './queue-ends.js';
import { COPIED_STATES, chunksOf, keyOf, mapInBatches } from './queue-ends.js';
import { LEDGER_KEY, RECORD_FIELD, RedisQueue, SCORES_PER_MS } from './redis-queues.js';

type Command = readonly (string | number)[];

/** Runs commands atomically, unless the key exists. Each command is preceded by its length. */
const RUN_UNLESS_EXISTS = `
if KEYS[1] and redis.call('EXISTS', KEYS[1]) == 1 then return 0 end
local i = 1
while i <= #ARGV do
  local last = i + tonumber(ARGV[i])
  redis.call(unpack(ARGV, i + 1, last))
  i = last + 1
end
return 1`;
/** Raises a counter, and with a second argument sets its time to live. */
const RAISE = `
if tonumber(redis.call('GET', KEYS[1]) or 0) >= tonumber(ARGV[1]) then return 0 end
redis.call('SET', KEYS[1], ARGV[1])
return ARGV[2] and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 1`;
const JOB_KEY_ENDS = ['', ':logs', ':dependencies', ':processed', ':failed', ':unsuccessful'];
const SCORES_PER_PRIORITY = 2 ** 32;
/** A job with such an id would take the place of one of its queue's own keys. */
const QUEUE_KEY_ENDS = [
  ...COPIED_STATES.slice(1),
  'wait',
  'active',
  'meta',
  'id',
  'events',
  'repeat',
  'marker',
  'limiter',
  'pc',
];
const IDS_PER_COMMAND = 1000;
/** An estimate of the memory that a job needs on Redis besides its texts. */
const JOB_BYTES = 300;

export class RedisTarget extends RedisQueue implements Target {
  /** Redis's earlier jobs are gone once the export starts, so every job can keep its id. */
  readIssuedId(): Promise<number> {
    return Promise.resolve(0);
  }

  checkJob({ id }: Job): string | undefined {
    return QUEUE_KEY_ENDS.includes(id)
      ? 'its id is the name of a key of its queue on Redis: remove the job'
      : undefined;
  }

  async checkCapacity(jobs: readonly Job[], earlier: readonly Job[], isRepeat: boolean): Promise<Excess[]> {
    const info = String(await this.redis.call('info', 'memory'));
    const [used = 0, max = 0] = ['used_memory', 'maxmemory'].map((name) =>
      Number(new RegExp(`^${name}:(\\d+)`, 'm').exec(info)?.[1]),
    );
    if (!(max > 0) || jobs.length === 0) return [];
    const bytesOf = ({ hash, opts, log }: Job) => JOB_BYTES + Buffer.byteLength(JSON.stringify([hash, opts, log]));
    const total = earlier.concat(jobs).reduce((sum, job) => sum + bytesOf(job), isRepeat ? 0 : used);
    const text = `Redis would need about ${total} bytes (maximum: ${max}): raise its maxmemory, or remove jobs on Concord`;
    return total > max ? [{ text, isFatal: true }] : [];
  }

  async findJob(id: string) {
    const [timestamp, data] = await this.redis.call<(string | null)[]>('hmget', keyOf(this, id), 'timestamp', 'data');
    if (!timestamp) return undefined;
    // Searching a list takes too long. The delayed jobs are first, because only they can leave their state.
    for (const state of ['delayed', 'completed', 'failed', 'prioritized', 'waiting-children'] as const)
      if ((await this.redis.call('zscore', keyOf(this, state), id)) !== null)
        return { state, timestamp, data: data ?? '{}' };
    const state = (await this.redis.call<number>('exists', keyOf(this, `${id}:lock`))) ? 'active' : 'waiting';
    return { state, timestamp, data: data ?? '{}' } as const;
  }

  async reserveIds(lastId: number): Promise<void> {
    await this.redis.call('eval', RAISE, 1, keyOf(this, 'id'), lastId);
  }

  async addJobs(jobs: readonly Job[], _problems: Problems, onProgress: OnProgress): Promise<void> {
    // One connection keeps the order of its calls, and each job takes its counter value before the first `await`.
    let counter = (await this.redis.call<number>('incrby', keyOf(this, 'pc'), jobs.length)) - jobs.length;
    const countByDue = new Map<number, number>();
    const toEntry = ({ id, state, due = 0, hash }: Job): Command => {
      if (state === 'waiting') return ['LPUSH', keyOf(this, 'wait'), id];
      let score = Number(hash['finishedOn'] ?? hash['timestamp']);
      if (state === 'prioritized')
        score = Number(hash['priority']) * SCORES_PER_PRIORITY + (++counter % SCORES_PER_PRIORITY);
      if (state === 'delayed') {
        const count = countByDue.get(due) ?? 0;
        countByDue.set(due, count + 1);
        score = due * SCORES_PER_MS + Math.min(count, SCORES_PER_MS - 1);
      }
      return ['ZADD', keyOf(this, state), score, id];
    };
    const add = (job: Job) => {
      const { id, key, hash, opts, log, dedup } = job;
      return this.#run(key, [
        ['HSET', key, ...toArguments({ ...hash, opts: this.#encodeOptions(opts) })],
        ...(log.length > 0 ? [['RPUSH', `${key}:logs`, ...log]] : []),
        ...(dedup === undefined ? [] : [['SETNX', keyOf(this, `de:${dedup}`), id]]),
        toEntry(job),
      ]);
    };
    await mapInBatches(jobs, add, onProgress);
  }

  async attachChildren(parents: readonly Job[]): Promise<void> {
    const now = Date.now();
    const commands = parents.flatMap(({ key: parent, children }) =>
      children.map(({ key, standing, result = '' }): Command => {
        if (standing === 'unprocessed') return ['SADD', `${parent}:dependencies`, key];
        if (standing === 'failed') return ['ZADD', `${parent}:unsuccessful`, now, key];
        return ['HSET', `${parent}:${standing === 'processed' ? 'processed' : 'failed'}`, key, result];
      }),
    );
    for (const chunk of chunksOf(commands, IDS_PER_COMMAND)) await this.#run(undefined, chunk);
  }

  async writeScheduler({ id, next, data, opts, ...fields }: StoredScheduler): Promise<void> {
    const template = {
      data: data === '{}' ? undefined : data,
      opts: opts === '{}' ? undefined : this.#encodeOptions(JSON.parse(opts)),
    };
    await this.#run(undefined, [
      ['HSET', keyOf(this, `repeat:${id}`), ...toArguments({ ...fields, ...template })],
      ['ZADD', keyOf(this, 'repeat'), next, id],
    ]);
  }

  async addDedupId(id: string, jobId: string, expire_ms: number): Promise<void> {
    await this.redis.call('set', keyOf(this, `de:${id}`), jobId, 'PX', expire_ms, 'NX');
  }

  async addLimits({ concurrency, max, duration }: QueueStatus['limits']): Promise<void> {
    const { limits: own } = await this.readStatus();
    await this.redis.withQueue(this.prefix, this.name, async (queue) => {
      if (concurrency && !own.concurrency) await queue.setGlobalConcurrency(Number(concurrency));
      if (max && duration && !own.max) await queue.setGlobalRateLimit(Number(max), Number(duration));
    });
  }

  async addWindow(count: number, left_ms: number): Promise<void> {
    await this.redis.call('eval', RAISE, 1, keyOf(this, 'limiter'), count, left_ms);
  }

  /** BullMQ's `remove()` searches the waiting list for each job, and releases the parents of removed children. */
  async removeJobs(ids: readonly string[]): Promise<void> {
    if (ids.length === 0) return;
    const removed = new Set(ids);
    const held = (await this.readDedupIds()).filter(
      ({ jobId, expires }) => expires === undefined && removed.has(jobId),
    );
    await mapInBatches(held, ({ id }) => this.redis.call('del', keyOf(this, `de:${id}`)));
    // The ids stay listed until the jobs are gone, so that a repeat finds them.
    for (const chunk of chunksOf(ids, IDS_PER_COMMAND)) {
      await this.redis.call(
        'del',
        chunk.flatMap((id) => JOB_KEY_ENDS.map((end) => keyOf(this, id + end))),
      );
      for (const state of COPIED_STATES)
        if (state !== 'waiting') await this.redis.call('zrem', keyOf(this, state), chunk);
    }
    for (const list of ['wait', 'paused']) {
      const oldestFirst = (await this.redis.call('lrange', keyOf(this, list), 0, -1)).reverse();
      await mapInBatches(
        oldestFirst.filter((id) => removed.has(id)),
        (id) => this.redis.call('lrem', keyOf(this, list), -1, id),
      );
    }
  }

  removeScheduler(id: string): Promise<void> {
    return this.redis.withQueue(this.prefix, this.name, (queue) => queue.removeJobScheduler(id));
  }

  async removeSettings(): Promise<void> {
    const expiring = (await this.readDedupIds()).flatMap(({ id, expires }) =>
      expires === undefined ? [] : [`de:${id}`],
    );
    await mapInBatches([...expiring, 'limiter'], (end) => this.redis.call('del', keyOf(this, end)));
    await this.redis.call('hdel', keyOf(this, 'meta'), 'concurrency', 'max', 'duration');
  }

  async removeLedger(): Promise<void> {
    await this.redis.call('del', keyOf(this, LEDGER_KEY));
  }

  async writeRecord(record: CopyRecord): Promise<void> {
    await this.redis.call('hset', keyOf(this, 'meta'), RECORD_FIELD, JSON.stringify(record));
  }

  async appendToLedger(entries: readonly string[]): Promise<void> {
    await this.redis.call('sadd', keyOf(this, LEDGER_KEY), entries);
  }

  #encodeOptions({ telemetry, ...opts }: JobsOptions): string {
    const entries = Object.entries(opts).map(([name, value]) => [this.redis.encodedNames?.[name] ?? name, value]);
    return JSON.stringify({ ...Object.fromEntries(entries), tm: telemetry?.metadata, omc: telemetry?.omitContext });
  }

  async #run(unlessExists: string | undefined, commands: readonly Command[]): Promise<void> {
    const keys = unlessExists === undefined ? [] : [unlessExists];
    await this.redis.call(
      'eval',
      RUN_UNLESS_EXISTS,
      keys.length,
      keys,
      commands.flatMap((command) => [command.length, ...command]),
    );
  }
}

const toArguments = (fields: Readonly<Record<string, string | number | undefined>>) =>
  Object.entries(fields).flatMap(([name, value]) => (value === undefined ? [] : [name, value]));
