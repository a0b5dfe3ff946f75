/** Describes a cluster of three NATS servers with JetStream, all on loopback. */
import { parseAddress } from '../../../protocol/platform/address.js';
import type { InstallableServer } from './server-processes.js';

export const NATS_SERVER = {
  id: 'nats',
  name: 'NATS',
  program: 'nats-server',
  versionCommand: ['nats-server', '--version'],
  debianPackage: 'nats-server',
  nodes: 3,
  portsPerNode: 2,
  createSettings({ index, addresses, directory }) {
    const [clients = '', peers = ''] = addresses[index] ?? [];
    const { host, port } = parseAddress(clients);
    const routes = addresses.map(([, peer]) => `nats://${peer}`);
    const args = [
      ...['--name', `nats${index + 1}`, '--addr', host, '--port', `${port}`, '--jetstream', '--store_dir', directory],
      ...['--cluster_name', 'bench', '--cluster', `nats://${peers}`, '--routes', routes.join(',')],
    ];
    return { args };
  },
} as const satisfies InstallableServer;
