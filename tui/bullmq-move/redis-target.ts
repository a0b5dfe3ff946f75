/**
 * Writes the keys of BullMQ 6. BullMQ's API can add neither a job with a generated id nor one with a history, and it
 * would recompute a scheduler's next run.
 */
import type { JobsOptions } from 'bullmq';
import type { StoredScheduler } from '../../protocol/schema/services/queues/bullmq-format.js';
import { pendingChildrenOf } from './flows.js';
import { omittedBytesOf } from './job-values.js';
import type {
  CopyRecord,
  Excess,
  Hash,
  Job,
  LimitName,
  OnProgress,
  Problems,
  SourceMarker,
  Target,
} from './queue-ends.js';
import { COPIED_STATES, chunksOf, keyOf, mapInBatches } from './queue-ends.js';
import { LEDGER_KEY, MARKER_FIELD, RECORD_FIELD, RedisQueue, SCORES_PER_MS } from './redis-queues.js';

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
/** Deletes jobs. The arguments are the start of the queue's keys, and the job ids. */
const REMOVE_JOBS = `
local start = ARGV[1]
for i = 2, #ARGV do
  local id, count = ARGV[i], 0
  local key = start .. id
  local dedup = redis.call('HGET', key, 'deid')
  dedup = dedup and start .. 'de:' .. dedup
  if dedup and redis.call('GET', dedup) == id and redis.call('PTTL', dedup) == -1 then redis.call('DEL', dedup) end
  redis.call('DEL', key, key .. ':logs', key .. ':dependencies', key .. ':processed', key .. ':failed', key .. ':unsuccessful')
  for _, set in ipairs({'${COPIED_STATES.slice(1).join("', '")}'}) do count = count + redis.call('ZREM', start .. set, id) end
  for _, list in ipairs({'active', 'paused', 'wait'}) do
    if count == 0 then count = redis.call('LREM', start .. list, -1, id) end
  end
end`;
const SCORES_PER_PRIORITY = 2 ** 32;
/** The arguments are the start of the queue's keys, the parent's id, and the keys of the children. */
const DETACH_CHILDREN = `
local start, id = ARGV[1], ARGV[2]
local awaited = start .. id .. ':dependencies'
for i = 3, #ARGV do redis.call('SREM', awaited, ARGV[i]) end
if redis.call('EXISTS', awaited) == 1 or redis.call('ZREM', start .. 'waiting-children', id) == 0 then return 0 end
local priority = tonumber(redis.call('HGET', start .. id, 'priority')) or 0
if priority == 0 then return redis.call('LPUSH', start .. 'wait', id) end
local position = redis.call('INCR', start .. 'pc') % ${SCORES_PER_PRIORITY}
return redis.call('ZADD', start .. 'prioritized', priority * ${SCORES_PER_PRIORITY} + position, id)`;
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
  /** Keeps the order of the delayed jobs that have one due time, across batches. */
  readonly #countByDue = new Map<number, number>();

  /** The application uses Concord's ids, so only a job whose id is taken gets another one. */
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
    const total = earlier
      .concat(jobs)
      .reduce((sum, job) => sum + bytesOf(job) + omittedBytesOf(job), isRepeat ? 0 : used);
    const text = `Redis would need about ${total} bytes (maximum: ${max}): raise its maxmemory, or remove jobs on Concord`;
    return total > max ? [{ text, isFatal: true }] : [];
  }

  async reserveIds(lastId: number): Promise<void> {
    await this.redis.call('eval', RAISE, 1, keyOf(this, 'id'), lastId);
  }

  async addJobs(jobs: readonly Job[], _problems: Problems, onProgress: OnProgress): Promise<void> {
    // One connection keeps the order of its calls, and each job takes its counter value before the first `await`.
    let counter = (await this.redis.call<number>('incrby', keyOf(this, 'pc'), jobs.length)) - jobs.length;
    const toEntry = ({ id, state, due = 0, hash }: Job): Command => {
      if (state === 'waiting') return ['LPUSH', keyOf(this, 'wait'), id];
      let score = Number(hash['finishedOn'] ?? hash['timestamp']);
      if (state === 'prioritized')
        score = Number(hash['priority']) * SCORES_PER_PRIORITY + (++counter % SCORES_PER_PRIORITY);
      if (state === 'delayed') {
        const count = this.#countByDue.get(due) ?? 0;
        this.#countByDue.set(due, count + 1);
        score = due * SCORES_PER_MS + Math.min(count, SCORES_PER_MS - 1);
      }
      return ['ZADD', keyOf(this, state), score, id];
    };
    const add = (job: Job) => {
      const { id, hash, opts, log, dedup } = job;
      const key = keyOf(this, id);
      if (log.length > 0 || job.children.length > 0) this.keys.delete(id);
      else this.keys.add(id);
      return this.#run(key, [
        ['HSET', key, ...toArguments({ ...hash, opts: this.#encodeOptions(opts) })],
        ...(log.length > 0 ? [['RPUSH', `${key}:logs`, ...log]] : []),
        ...(dedup === undefined ? [] : [['SETNX', keyOf(this, `de:${dedup}`), id]]),
        toEntry(job),
        // `CopyRecord.idGap` depends on this.
        ['INCRBY', keyOf(this, 'id'), 1],
      ]);
    };
    await mapInBatches(jobs, add, onProgress);
  }

  async attachChildren(parents: readonly Job[], jobs: ReadonlyMap<string, Job>): Promise<void> {
    const now = Date.now();
    // The last scan lacks the keys that a parent gets here.
    for (const { id } of parents) this.keys.delete(id);
    const commands = parents.flatMap(({ id, children }) =>
      children.map(({ key, standing, result = '' }): Command => {
        const parent = keyOf(this, id);
        if (standing === 'unprocessed') return ['SADD', `${parent}:dependencies`, key];
        if (standing === 'failed') return ['ZADD', `${parent}:unsuccessful`, now, key];
        return ['HSET', `${parent}:${standing === 'processed' ? 'processed' : 'failed'}`, key, result];
      }),
    );
    // A job that Redis keeps can have got its parent on Concord. Without the link, its end releases no parent.
    const links = parents.flatMap((parent) => {
      const link = JSON.stringify({ id: parent.id, queueKey: `${this.prefix}:${this.name}` });
      return pendingChildrenOf(parent)
        .filter((key) => jobs.has(key) && !jobs.get(key)?.hash['parentKey'])
        .map((key): Command => ['HSET', key, 'parentKey', keyOf(this, parent.id), 'parent', link]);
    });
    for (const chunk of chunksOf(commands.concat(links), IDS_PER_COMMAND)) await this.#run(undefined, chunk);
  }

  async detachChildren({ id }: Job, keys: readonly string[]): Promise<void> {
    for (const chunk of chunksOf(keys, IDS_PER_COMMAND))
      await this.redis.call('eval', DETACH_CHILDREN, 0, keyOf(this, ''), id, chunk);
  }

  async writeScheduler({ id, next, data, opts, ...fields }: StoredScheduler): Promise<void> {
    const template = {
      data: data === '{}' ? undefined : data,
      opts: opts === '{}' ? undefined : this.#encodeOptions(JSON.parse(opts)),
    };
    await this.#run(undefined, [
      ['DEL', keyOf(this, `repeat:${id}`)],
      ['HSET', keyOf(this, `repeat:${id}`), ...toArguments({ ...fields, ...template })],
      ['ZADD', keyOf(this, 'repeat'), next, id],
    ]);
  }

  async addDedupId(id: string, jobId: string, expire_ms: number): Promise<void> {
    await this.redis.call('set', keyOf(this, `de:${id}`), jobId, 'PX', expire_ms, 'NX');
  }

  writeLimit(name: LimitName, { concurrency, max, duration }: Hash = {}): Promise<void> {
    return this.redis.withQueue(this.prefix, this.name, (queue) => {
      if (name === 'rate')
        return max ? queue.setGlobalRateLimit(Number(max), Number(duration)) : queue.removeGlobalRateLimit();
      return concurrency ? queue.setGlobalConcurrency(Number(concurrency)) : queue.removeGlobalConcurrency();
    });
  }

  async addWindow(count: number, left_ms: number): Promise<void> {
    await this.redis.call('eval', RAISE, 1, keyOf(this, 'limiter'), count, left_ms);
  }

  /** BullMQ's `remove()` searches the waiting list for each job, and releases the parents of removed children. */
  async removeJobs(ids: readonly string[], onProgress: OnProgress): Promise<void> {
    for (const [i, chunk] of chunksOf(ids, IDS_PER_COMMAND).entries()) {
      await this.redis.call('eval', REMOVE_JOBS, 0, keyOf(this, ''), chunk);
      onProgress(i * IDS_PER_COMMAND + chunk.length, ids.length);
    }
  }

  removeScheduler(id: string): Promise<void> {
    return this.#run(undefined, [
      ['ZREM', keyOf(this, 'repeat'), id],
      ['DEL', keyOf(this, `repeat:${id}`)],
    ]);
  }

  async removeDedupId(id: string): Promise<void> {
    await this.redis.call('del', keyOf(this, `de:${id}`));
  }

  async writeMarker(marker: SourceMarker): Promise<void> {
    await this.redis.call('hset', keyOf(this, 'meta'), MARKER_FIELD, JSON.stringify(marker));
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
