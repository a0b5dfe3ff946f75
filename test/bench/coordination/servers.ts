/** Starts and stops the servers of the comparison, all on loopback. */
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { NATS_SERVER } from '../../support/processes/nats.js';
import { detectServerVersion, ServerProcesses } from '../../support/processes/server-processes.js';
import { findEtcdLeader } from '../compare/etcd.js';
import { OTHER_SERVERS } from '../compare/servers.js';

export type PeerId = 'redis' | 'etcd' | 'nats';
/** The client addresses of each server. A server that no selected load needs has none. */
export type Addresses = Readonly<Record<PeerId | 'concord', readonly string[]>>;

const selectServers = (peers: readonly PeerId[]) =>
  [...OTHER_SERVERS, NATS_SERVER].filter((server) => peers.some((id) => id === server.id));

/** Returns the name and version of each peer. @throws Error if a peer is not installed */
export function describePeers(peers: readonly PeerId[]): Promise<string[]> {
  return Promise.all(
    selectServers(peers).map(async (server) => {
      const version = await detectServerVersion(server);
      if (version !== null) return `${server.name} ${version}`;
      throw new Error(
        `\`${server.program}\` is not in PATH: install it with \`sudo apt install ${server.debianPackage}\``,
      );
    }),
  );
}

export class BenchServers {
  readonly #peerProcesses = new ServerProcesses();
  #cluster: TestCluster | undefined;

  /** `stop()` must be called even if the start fails. */
  async start(peers: readonly PeerId[]): Promise<Addresses> {
    this.#cluster = await startTestCluster({ nodes: 3 });
    let addresses: Addresses = { concord: this.#cluster.addresses, redis: [], etcd: [], nats: [] };
    for (const server of selectServers(peers))
      addresses = { ...addresses, [server.id]: (await this.#peerProcesses.start(server)).addresses };
    if (peers.includes('etcd')) await findEtcdLeader(addresses.etcd);
    return addresses;
  }

  /** Resolves when every server has exited and its data is deleted. */
  async stop(): Promise<void> {
    await Promise.all([this.#peerProcesses.stopAndDeleteData(), this.#cluster?.close()]);
  }
}
