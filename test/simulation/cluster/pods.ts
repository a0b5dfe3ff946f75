/** Runs a simulated cluster like a StatefulSet: each start gives a node a new IP address, and DNS answers are cached. */
import { formatAddress } from '../../../protocol/platform/address.js';
import type { Socket, SocketHandlers } from '../../../protocol/platform/env.js';
import type { SimulatedCluster } from './cluster.js';

const PORT = 7101;
export const DNS_TTL_MS = 30_000;
/** The address of the Service, which leads to each ready pod in turn and needs no DNS. */
export const SERVICE_ADDRESS = '10.96.0.1:7101';

export interface PodOptions {
  /** What happens to a connection attempt to a deleted pod's address. Default: `refuses`. */
  readonly oldAddress?: 'refuses' | 'drops';
  /** The IP addresses of the pods, which listen on all interfaces. `mapped`: IPv4, seen as IPv6. Default: `ipv4`. */
  readonly family?: 'ipv4' | 'ipv6' | 'mapped';
  /** If true, DNS caches that a deleted pod's name does not exist, instead of its old address. Default: false. */
  readonly cachesAbsence?: boolean;
  /** How long a lookup takes while the name's answer is stale, in ms. Default: 1. */
  readonly staleLookup_ms?: number;
}

export class SimulatedPods {
  readonly #cluster: SimulatedCluster;
  readonly #options: PodOptions;
  readonly #hostById = new Map<string, string>();
  readonly #staleById = new Map<string, { readonly host: string; readonly until: number }>();
  #hostCount = 0;
  #connectionCount = 0;

  /** Starts all nodes of `cluster`, which needs the option `probesQuorum`. */
  constructor(cluster: SimulatedCluster, options: PodOptions = {}) {
    this.#cluster = cluster;
    this.#options = options;
    cluster.network.lookup = (name, done) => {
      const id = name.replace('.pods', '');
      const stale = this.#staleById.get(id);
      if (stale !== undefined && cluster.time.now() < stale.until)
        cluster.time.schedule(options.staleLookup_ms ?? 1, () => done(stale.host), null);
      else cluster.time.schedule(1, () => done(this.hostOf(id)), null);
    };
    for (const id of cluster.ids) cluster.machine(id).address = `${id}.pods:${PORT}`;
    for (const id of cluster.ids) this.create(id);
    this.#openService();
  }

  hostOf(id: string): string {
    return this.#hostById.get(id) ?? '';
  }

  isReady(id: string): boolean {
    return this.#cluster.machine(id).node?.notInQuorumReason() === null;
  }

  /** Starts a pod, by default with an IP address that no pod has had. */
  create(id: string, host = this.#allocateHost()): void {
    this.#hostById.set(id, host);
    this.#cluster.network.hostByProcess.set(id, this.#options.family === 'mapped' ? `::ffff:${host}` : host);
    this.#cluster.machine(id).listen = `[::]:${PORT}`;
    this.#cluster.start(id);
  }

  /** Stops a pod gracefully. From then on, its name has a stale answer for `DNS_TTL_MS`. */
  async delete(id: string): Promise<void> {
    const cluster = this.#cluster;
    const { oldAddress, cachesAbsence } = this.#options;
    cluster.stop(id);
    await cluster.until(() => !cluster.isUp(id), DNS_TTL_MS);
    this.#staleById.set(id, { host: cachesAbsence ? '' : this.hostOf(id), until: cluster.time.now() + DNS_TTL_MS });
    if (oldAddress === 'drops') cluster.network.silentAddresses.add(formatAddress(this.hostOf(id), PORT));
  }

  #allocateHost(): string {
    return `${this.#options.family === 'ipv6' ? 'fd00::' : '10.0.0.'}${++this.#hostCount}`;
  }

  #openService(): void {
    const cluster = this.#cluster;
    const network = cluster.network.forProcess(cluster.time.createProcess('service'));
    const forwardTo = (to: () => Socket): SocketHandlers => ({
      open() {},
      data: (bytes) => void to().write(Buffer.from(bytes)),
      drain() {},
      close: () => to().end(),
    });
    const accept = (incoming: Socket) => {
      const ready = cluster.ids.filter((id) => this.isReady(id));
      const host = this.hostOf(ready[this.#connectionCount++ % ready.length] ?? '') || '10.96.0.2';
      const outgoing = network.connect(
        formatAddress(host, PORT),
        forwardTo(() => incoming),
      );
      return forwardTo(() => outgoing);
    };
    network.listen(SERVICE_ADDRESS, accept, () => {});
  }
}
