/**
 * Injects faults into the nodes and clients of a soak test: kills, pauses, partitions, delays and loss. Every fault is
 * undone.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import type { TestCluster } from '../support/processes/cluster.js';
import { now } from './journal.js';
import type { SoakRandom } from './soak-random.js';
import type { WorkerProcesses } from './worker-processes.js';

/** Delay before retrying an admin request that injects or removes a fault, in ms. */
const ADMIN_RETRY_DELAY_MS = 200;
const ADMIN_TIMEOUT_MS = 1000;

/** A fault that affects nodes or a client process until it is undone. */
export type SoakFault =
  | { readonly kind: 'kill'; readonly nodes: readonly string[] }
  | { readonly kind: 'pause'; readonly nodes: readonly string[] }
  | {
      readonly kind: 'cut';
      readonly nodes: readonly string[];
      readonly way: 'both' | 'in' | 'out';
      /** If set, the nodes are partitioned only from these peers. */
      readonly peers?: readonly string[];
    }
  | { readonly kind: 'slow'; readonly nodes: readonly string[]; readonly ms: number }
  | { readonly kind: 'lose'; readonly nodes: readonly string[]; readonly percent: number }
  | { readonly kind: 'pause clients'; readonly place: number }
  | { readonly kind: 'kill clients'; readonly place: number };

/** The number of injected faults of each kind. */
export interface FaultCounts {
  kills: number;
  pauses: number;
  networkFaults: number;
}

/** Injects faults, and keeps a log of them. */
export class SoakFaultInjector {
  readonly faultCounts: FaultCounts = { kills: 0, pauses: 0, networkFaults: 0 };
  /** One timestamped line for each injected or removed fault. */
  readonly faultLog: string[] = [];
  readonly #cluster: TestCluster;
  readonly #adminClient: Cluster;
  readonly #workers: WorkerProcesses;

  /** `control` is the client that sends the admin requests. */
  constructor(cluster: TestCluster, control: Cluster, workers: WorkerProcesses) {
    this.#cluster = cluster;
    this.#adminClient = control;
    this.#workers = workers;
  }

  /** Injects random node faults and client faults independently until `signal` is aborted, then undoes them. */
  async injectRandomFaults(random: SoakRandom, ttl_ms: number, signal: AbortSignal): Promise<void> {
    const loop = async (pickDelay: () => number, pickFault: () => SoakFault, pickDuration: () => number) => {
      while (await sleepUnlessAborted(pickDelay(), signal)) await this.inject(pickFault(), pickDuration(), signal);
    };
    await Promise.all([
      loop(
        () => random.between(1500, 6000),
        () => this.#pickNodeFault(random),
        () => random.between(ttl_ms / 2, ttl_ms * 2.5),
      ),
      loop(
        () => random.between(2000, 6000),
        () => this.#pickClientFault(random),
        () => random.between(ttl_ms * 1.2, ttl_ms * 2.5),
      ),
    ]);
  }

  /** Injects a fault, and undoes it after `ms` or as soon as `signal` is aborted. */
  async inject(fault: SoakFault, ms: number, signal?: AbortSignal): Promise<void> {
    this.#logFault(`${JSON.stringify(fault)} for ${ms} ms`);
    const undo = await this.#applyFault(fault);
    await sleepUnlessAborted(ms, signal);
    await undo();
    this.#logFault(`${fault.kind} ended`);
  }

  #pickNodeFault(random: SoakRandom): SoakFault {
    const all = [...this.#cluster.nodes.keys()];
    const leader = this.#adminClient.leaderOf('c') || random.pick(all);
    const targets = [random.percentChance(60) ? leader : random.pick(all)];
    const roll = random.below(100);
    if (roll < 6) return { kind: 'kill', nodes: all };
    if (roll < 40) return { kind: 'kill', nodes: targets };
    if (roll < 60) return { kind: 'pause', nodes: targets };
    if (roll < 80) return { kind: 'cut', nodes: targets, way: random.pick(['both', 'in', 'out']) };
    if (roll < 90) return { kind: 'slow', nodes: all, ms: random.between(20, 250) };
    return { kind: 'lose', nodes: all, percent: random.between(5, 40) };
  }

  #pickClientFault(random: SoakRandom): SoakFault {
    const workerIndex = random.below(this.#workers.count);
    return { kind: random.percentChance(20) ? 'kill clients' : 'pause clients', place: workerIndex };
  }

  /** Applies a fault, and returns a function that undoes it. */
  async #applyFault(fault: SoakFault): Promise<() => Promise<void>> {
    const cluster = this.#cluster;
    const { kind } = fault;
    switch (kind) {
      case 'kill':
        this.faultCounts.kills += fault.nodes.length;
        await cluster.kill(...fault.nodes);
        return () => cluster.start(...fault.nodes);
      case 'pause':
        this.faultCounts.pauses += fault.nodes.length;
        for (const node of fault.nodes) cluster.pause(node);
        return async () => {
          for (const node of fault.nodes) cluster.resume(node);
        };
      case 'cut':
        return this.#applyNetworkFault(fault.nodes, 'partition', { peers: fault.peers ?? null, way: fault.way });
      case 'slow':
        return this.#applyNetworkFault(fault.nodes, 'slow', { ms: fault.ms, disk: false, peers: null });
      case 'lose':
        return this.#applyNetworkFault(fault.nodes, 'lose', { percent: fault.percent, peers: null });
      case 'pause clients':
        this.faultCounts.pauses++;
        this.#workers.pause(fault.place);
        return async () => this.#workers.resume(fault.place);
      case 'kill clients':
        this.faultCounts.kills++;
        this.#workers.replace(fault.place);
        return async () => {};
    }
  }

  async #applyNetworkFault(nodes: readonly string[], request: string, argument: object): Promise<() => Promise<void>> {
    this.faultCounts.networkFaults += nodes.length;
    await Promise.all(nodes.map((node) => this.#sendAdmin(node, request, argument)));
    return async () => {
      await Promise.all(nodes.map((node) => this.#sendAdmin(node, 'heal', { peers: null })));
    };
  }

  async #sendAdmin(node: string, request: string, argument: object): Promise<void> {
    for (;;) {
      try {
        await this.#adminClient.admin(request, argument, { node, timeout_ms: ADMIN_TIMEOUT_MS });
        return;
      } catch (error) {
        this.#logFault(`admin request ${request} failed on ${node}: ${(error as Error).message}`);
        await sleep(ADMIN_RETRY_DELAY_MS);
      }
    }
  }

  #logFault(message: string): void {
    this.faultLog.push(`${now().toFixed(3)} ${message}`);
  }
}

/** Returns true after `ms`, or false as soon as `signal` is aborted. */
async function sleepUnlessAborted(ms: number, signal: AbortSignal | undefined): Promise<boolean> {
  await sleep(ms, undefined, signal === undefined ? {} : { signal }).catch(() => {});
  return signal?.aborted !== true;
}
