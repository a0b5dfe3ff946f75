/** The servers that Concord's writes are compared with, and the settings with which their nodes start. */
import { parseAddress } from '../../../protocol/platform/address.js';
import type { InstallableServer } from '../../support/processes/server-processes.js';
import { connectEtcd, findEtcdLeader } from './etcd.js';
import { connectRedis } from './redis.js';
import type { ServerWriter } from './writer.js';

export interface ComparedServer extends InstallableServer {
  /** Where an acknowledged write is stored: only in the memory of a process, or on the disks of a majority. */
  readonly durable: 'memory' | 'majority';
  /** Returns the address of the node that takes the writes. @throws ConcordError UNREACHABLE */
  chooseNode(addresses: readonly string[]): Promise<string>;
  /** @throws ConcordError UNREACHABLE */
  connect(address: string, size: number): Promise<ServerWriter>;
}

const etcd: ComparedServer = {
  id: 'etcd',
  name: 'etcd',
  program: 'etcd',
  versionCommand: ['etcd', '--version'],
  debianPackage: 'etcd-server',
  chooseNode: findEtcdLeader,
  connect: connectEtcd,
  nodes: 3,
  // etcd syncs every write before it responds, unless --unsafe-no-fsync is set.
  durable: 'majority',
  portsPerNode: 2,
  createSettings({ index, addresses, directory }) {
    const [clients, peers] = (addresses[index] ?? []).map((address) => `http://${address}`);
    const members = addresses.map(([, peer], i) => `e${i + 1}=http://${peer}`);
    const args = [
      ...['--name', `e${index + 1}`, '--data-dir', directory],
      ...['--listen-client-urls', `${clients}`, '--advertise-client-urls', `${clients}`],
      ...['--listen-peer-urls', `${peers}`, '--initial-advertise-peer-urls', `${peers}`],
      ...['--initial-cluster', members.join(','), '--initial-cluster-state', 'new'],
      // etcd keeps every revision of a key, and rejects writes at 2 GB by default. 8 GB is its recommended maximum.
      ...['--quota-backend-bytes', `${8 * 2 ** 30}`, '--log-level', 'error'],
    ];
    return { args };
  },
};

const redis: ComparedServer = {
  id: 'redis',
  name: 'Redis',
  program: 'redis-server',
  versionCommand: ['redis-server', '--version'],
  debianPackage: 'redis-server',
  chooseNode: async ([only = '']) => only,
  connect: connectRedis,
  nodes: 1,
  durable: 'memory',
  portsPerNode: 1,
  createSettings({ index, addresses, directory }) {
    const { host, port } = parseAddress(addresses[index]?.[0] ?? '');
    // Disable snapshots too: by default one starts a minute after the last, which could be during a measurement.
    return { args: ['--bind', host, '--port', `${port}`, '--dir', directory, '--save', '', '--appendonly', 'no'] };
  },
};

/** The servers that Concord is compared with, in the order in which they are measured. */
export const OTHER_SERVERS: readonly ComparedServer[] = [etcd, redis];
