/** A fleet of clients that each hold a lock, and a count of their connection attempts. */
import type { Cluster } from '../../../../protocol/client/types.js';
import { patch } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';

export class Fleet {
  readonly clients: Cluster[] = [];
  readonly names: string[] = [];
  lostLocks = 0;
  readonly #cluster: SimulatedCluster;
  #dialed: string[] = [];

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
    const forProcess = cluster.network.forProcess.bind(cluster.network);
    patch(cluster.network, {
      forProcess: (process) => {
        const network = forProcess(process);
        if (!process.name.startsWith('app')) return network;
        return {
          ...network,
          connect: (address, ...rest) => {
            this.#dialed.push(address);
            return network.connect(address, ...rest);
          },
        };
      },
    });
  }

  async grow(count: number, options: Parameters<SimulatedCluster['client']>[1] = {}): Promise<this> {
    const join = async () => {
      const name = `app${this.names.length}`;
      this.names.push(name);
      const client = await this.#cluster.client(name, options);
      this.clients.push(client);
      (await client.lock(name).acquire()).signal.addEventListener('abort', () => this.lostLocks++);
    };
    // A node limits its pending handshakes.
    for (let left = count; left > 0; left -= 100)
      await this.#cluster.result(Promise.all(Array.from({ length: Math.min(left, 100) }, join)));
    return this;
  }

  /** Lets `duration_ms` pass, and counts the attempts at the address of `node` and at all other addresses. */
  async countAttempts(node: string, duration_ms: number): Promise<{ atNode: number; atOthers: number }> {
    this.#dialed = [];
    await this.#cluster.advance(duration_ms);
    const atNode = this.#dialed.filter((address) => address === this.#cluster.address(node)).length;
    return { atNode, atOthers: this.#dialed.length - atNode };
  }

  countConnectedTo(node: string): number {
    return this.clients.filter(({ members }) => members.some(({ id, connected }) => id === node && connected)).length;
  }
}
