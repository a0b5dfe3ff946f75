/** BullMQ's Redis keys in memory, so that the import is also tested without redis-server. */
import { Job, type Queue } from 'bullmq';
import type { RedisServer } from '../../../../tui/bullmq-move/redis-queues.js';
import { stub } from '../../stub.js';

export class RedisKeys implements RedisServer {
  db = 0;
  readonly prefix: string;
  /** By the key without its prefix. A sorted set alternates members and scores. */
  readonly values: Record<string, unknown>;

  constructor(prefix: string, values: Record<string, unknown>) {
    this.prefix = prefix;
    this.values = { 'a:meta': { paused: '1' }, ...values };
  }

  async call<T>(command: string, key: unknown = '', field: unknown = '', value: unknown = ''): Promise<T> {
    if (command === 'scan') return ['0', Object.keys(this.values).map((end) => `${this.prefix}:${end}`)] as T;
    if (command === 'pttl') return (/:(expiring|limiter)$/.test(String(key)) ? 3_600_000 : -1) as T;
    const stored = this.values[String(key).slice(this.prefix.length + 1)];
    if (command === 'exists') return Number(stored !== undefined) as T;
    const hash = Object(stored);
    if (command === 'hkeys') return Object.keys(hash) as T;
    if (command === 'hexists') return Number(String(field) in hash) as T;
    if (command === 'hstrlen') return Buffer.byteLength(hash[String(field)] ?? '') as T;
    if (command === 'hset') Object.assign(stored as object, { [String(field)]: value });
    return (stored ?? (command === 'hgetall' ? {} : [])) as T;
  }

  async withQueue(_prefix: string, name: string, use: (queue: Queue) => Promise<unknown>): Promise<void> {
    const pause = async () => void Object.assign(this.values[`${name}:meta`] as object, { paused: '1' });
    await use(stub<Queue>({ pause }));
  }

  decodeOptions(json: string | undefined) {
    return Job.optsFromJSON(json);
  }
}

export function jobHash(fields: Record<string, unknown> = {}): Record<string, string> {
  const entries = Object.entries({ name: 'job', timestamp: 1000, ...fields });
  return Object.fromEntries(
    entries.map(([name, value]) => [name, typeof value === 'string' ? value : JSON.stringify(value)]),
  );
}
