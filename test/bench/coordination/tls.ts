/** The loads that show what TLS and the permission checks of a user cost. */
import { randomBytes } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { TestCluster } from '../../support/processes/cluster.js';

export const TLS_SYSTEMS = ['Plain TCP', 'TLS'] as const;
export type TlsSystem = (typeof TLS_SYSTEMS)[number];

export interface TlsTarget {
  readonly cluster: TestCluster;
  readonly client: Cluster;
}

interface TlsLoad {
  readonly title: string;
  readonly callers: number;
  call(target: TlsTarget, name: string): Promise<unknown>;
}

const VALUE = randomBytes(256);
const FILE_BYTES = 4 << 20;
const write = ({ client }: TlsTarget, name: string) => client.cache().set(name, VALUE);

/** The load with the highest rate is first, because it warms up the servers soonest. */
export const TLS_LOADS: readonly TlsLoad[] = [
  { title: 'Durable write of a key, 64 at a time', callers: 64, call: write },
  { title: 'Durable write of a key, one at a time', callers: 1, call: write },
  { title: 'Uncontended lock, 1 client', callers: 1, call: ({ client }, name) => client.withLock(name, () => {}) },
  {
    title: 'Put and get a file of 4 MiB',
    callers: 1,
    async call({ client }, name) {
      await client.files.put(name, randomBytes(FILE_BYTES));
      await buffer(client.files.get(name));
    },
  },
  {
    title: 'Connect, take a lock and close',
    callers: 1,
    async call({ cluster }, name) {
      await using client = await connect({ nodes: cluster.addresses, ...(await cluster.login()) });
      await client.withLock(name, () => {});
    },
  },
];

export async function startTlsTarget(system: TlsSystem): Promise<TlsTarget> {
  const cluster = await TestCluster.make({ secured: system === 'TLS', shards: null });
  await cluster.start();
  return { cluster, client: await cluster.client() };
}

/** Returns the calls per second. */
export async function measureTlsLoad(target: TlsTarget, prefix: string, load: TlsLoad, duration_ms: number) {
  const startedAt = performance.now();
  let count = 0;
  const repeat = async (_: unknown, caller: number) => {
    for (; performance.now() - startedAt < duration_ms; count++) await load.call(target, `${prefix}-${caller}`);
  };
  await Promise.all(Array.from({ length: load.callers }, repeat));
  return (count * 1000) / (performance.now() - startedAt);
}
