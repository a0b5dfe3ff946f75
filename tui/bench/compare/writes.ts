/** The load on another server: writes of a value under many keys, by connections that share them. */
import { ConcordError } from '../../../protocol/errors.js';
import { messagesMax } from '../loads.js';
import type { Watched } from '../measure.js';
import { FAILURES_MAX } from '../pipeline.js';
import type { Workload } from '../workload.js';
import { connectEtcd, leaderOfEtcd } from './etcd.js';
import { connectRabbitmq, leaderOfRabbitmq } from './rabbitmq.js';
import { connectRedis } from './redis.js';
import type { OtherServer } from './servers.js';
import type { Writer } from './writer.js';
import { connectZookeeper, leaderOfZookeeper } from './zookeeper.js';

/** Keys that are written in turn, fewer of large values: a server keeps all of them in memory. */
const KEYS_MAX = 1000;
const BYTES_MAX = 64 << 20;

/** To which of its nodes the load connects, and how. */
const SERVERS = {
  etcd: { nodeOf: leaderOfEtcd, connect: connectEtcd },
  rabbitmq: { nodeOf: leaderOfRabbitmq, connect: connectRabbitmq },
  redis: { nodeOf: async ([only = '']: readonly string[]) => only, connect: connectRedis },
  zookeeper: { nodeOf: leaderOfZookeeper, connect: connectZookeeper },
};

/** Takes the place of a cluster. Other servers are asked nothing about themselves: what they use is measured at their processes. */
export const SILENT: Watched['cluster'] = {
  members: [],
  admin: () => Promise.reject(new ConcordError('UNKNOWN_COMMAND')),
  leaderOf: () => '',
};

/** Connects so many times to a server whose nodes listen there. @throws ConcordError UNREACHABLE */
export async function writersTo(
  server: OtherServer,
  addresses: readonly string[],
  { clients, size }: { readonly clients: number; readonly size: number },
): Promise<readonly Writer[]> {
  const { nodeOf, connect } = SERVERS[server];
  const address = await nodeOf(addresses);
  return Promise.all(Array.from({ length: clients }, () => connect(address, size)));
}

/** Writes by these connections. */
export class Writes implements Workload {
  readonly group = '';
  readonly calls_max: number;
  readonly #keys: readonly string[];
  readonly #writers: readonly Writer[];
  readonly #calls: readonly (() => Promise<void>)[];
  /** What the server said, when it takes no more writes. */
  #end: ConcordError | null = null;

  constructor(writers: readonly Writer[], size: number) {
    const count = Math.min(KEYS_MAX, Math.ceil(BYTES_MAX / Math.max(1, size)));
    const keys = Array.from({ length: count }, (_, i) => `bench:${i}`);
    this.#keys = keys;
    this.#writers = writers;
    this.calls_max = writers[0]?.empty === undefined ? Number.POSITIVE_INFINITY : messagesMax(size);
    this.#calls = writers.map((writer, i) => {
      let next = i;
      return () => {
        next = (next + 1) % count;
        return writer.write(keys[next] ?? '');
      };
    });
  }

  callsOf(): readonly (() => Promise<void>)[] {
    return this.#calls;
  }

  async prepare(): Promise<void> {
    const [first] = this.#writers;
    await Promise.all(this.#keys.map((key) => first?.make?.(key)));
  }

  failed(calls: number, first: ConcordError | null): void {
    if (calls >= FAILURES_MAX) this.#end = first;
  }

  async check(): Promise<void> {
    if (this.#end !== null) throw this.#end;
  }

  async makeRoom(): Promise<void> {
    await this.#writers[0]?.empty?.();
  }

  async leave(): Promise<void> {
    await this.#writers[0]?.leave?.();
  }
}
