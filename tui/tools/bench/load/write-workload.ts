/** The workload for a comparison server: several connections write one value to a shared set of keys. */
import { ConcordError } from '../../../../protocol/errors.js';
import { connectEtcd, findEtcdLeader } from '../drivers/etcd.js';
import { connectRabbitmq, declareRabbitmqQueue } from '../drivers/rabbitmq.js';
import { connectRedis } from '../drivers/redis.js';
import type { OtherServerId } from '../drivers/servers.js';
import type { ServerWriter } from '../drivers/writer.js';
import { connectZookeeper, findZookeeperLeader } from '../drivers/zookeeper.js';
import type { MonitoredCluster } from '../measurement/measure.js';
import { PIPELINE_FAILURES_MAX } from '../measurement/pipeline.js';
import type { Workload } from '../measurement/workload.js';
import { countPutKeys, messagesBeforeDrain } from './workloads.js';

const DRIVERS = {
  etcd: { chooseNode: findEtcdLeader, connect: connectEtcd },
  rabbitmq: { chooseNode: declareRabbitmqQueue, connect: connectRabbitmq },
  redis: { chooseNode: async ([only = '']: readonly string[]) => only, connect: connectRedis },
  zookeeper: { chooseNode: findZookeeperLeader, connect: connectZookeeper },
};

/** Replaces the cluster client when another server is measured, whose resource usage is read from /proc. */
export const STUB_CLUSTER: MonitoredCluster['cluster'] = {
  members: [],
  admin: () => Promise.reject(new ConcordError('UNKNOWN_COMMAND')),
  leaderOf: () => '',
};

/** Opens `clients` connections to the server's leader or only node. @throws ConcordError UNREACHABLE */
export async function connectWriters(
  server: OtherServerId,
  addresses: readonly string[],
  { clients, size }: { readonly clients: number; readonly size: number },
): Promise<readonly ServerWriter[]> {
  const { chooseNode, connect } = DRIVERS[server];
  const address = await chooseNode(addresses);
  return Promise.all(Array.from({ length: clients }, () => connect(address, size)));
}

export class WriteWorkload implements Workload {
  readonly group = '';
  readonly calls_max: number;
  readonly #keys: readonly string[];
  readonly #writers: readonly Omit<ServerWriter, 'close'>[];
  readonly #calls: readonly (() => Promise<void>)[];
  #fatalError: ConcordError | null = null;

  constructor(writers: readonly Omit<ServerWriter, 'close'>[], size: number) {
    const count = countPutKeys(size);
    const keys = Array.from({ length: count }, (_, i) => `bench:${i}`);
    this.#keys = keys;
    this.#writers = writers;
    this.calls_max = writers[0]?.purge === undefined ? Number.POSITIVE_INFINITY : messagesBeforeDrain(size);
    this.#calls = writers.map((writer, i) => {
      // Connections that started on adjacent keys would write to the same few shards, which would favour Concord.
      let next = Math.floor((i * count) / writers.length);
      return () => {
        next = (next + 1) % count;
        return writer.write(keys[next] ?? '');
      };
    });
  }

  createCalls(): readonly (() => Promise<void>)[] {
    return this.#calls;
  }

  async prepare(): Promise<void> {
    const [first] = this.#writers;
    await Promise.all(this.#keys.map((key) => first?.createKey?.(key)));
  }

  recordFailures(calls: number, first: ConcordError | null): void {
    if (calls >= PIPELINE_FAILURES_MAX) this.#fatalError = first;
  }

  async checkNoDataLoss(): Promise<void> {
    if (this.#fatalError !== null) throw this.#fatalError;
  }

  async drain(): Promise<void> {
    await this.#writers[0]?.purge?.();
  }

  async cleanUp(): Promise<void> {
    await this.#writers[0]?.cleanUp?.();
  }
}
