/**
 * Helpers for scripted simulator tests: starting a cluster, placing leaders, generating load and sending raw messages.
 */

import type { Cluster, Queue } from '../../../protocol/client/types.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { SocketHandlers, TlsConnectOptions } from '../../../protocol/platform/env.js';
import { type Connection, dial } from '../../../protocol/wire/connection.js';
import type { MessageOf, WireMessage } from '../../../protocol/wire/messages.js';
import { hello } from '../../support/protocol/handshake-messages.js';
import { SimulatedCluster } from '../cluster/cluster.js';
import type { SimulationOptions } from '../cluster/nodes.js';

/** Maximum time that a healthy cluster may take for any step of a test, in ms. */
export const STEP_TIMEOUT_MS = 10_000;

/** A log segment size and storage budgets so small that a node compacts its log every few seconds. */
export const SMALL_BUDGETS = {
  segment_bytes: 16 << 10,
  budgets: { memory_budget: 64 << 10, log_budget: 64 << 10 },
} satisfies SimulationOptions;

/** Bootstraps a cluster, and makes its first node the leader of the Raft groups `c` and `s0`. */
export async function startCluster(options: SimulationOptions = {}, seed = 1): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster(seed, options);
  cluster.start(...cluster.ids);
  await makeLeader(cluster, cluster.ids[0] ?? '', 'c', 's0');
  return cluster;
}

/** Waits for the checkpoints that follow a new cluster's rules switch, after which an idle node writes nothing. */
export async function waitForFirstCheckpoints(cluster: SimulatedCluster): Promise<void> {
  const isWritten = (id: string) =>
    cluster.groups.every((group) => cluster.machine(id).checkpoint(group) !== undefined);
  await cluster.until(() => cluster.ids.every(isWritten), STEP_TIMEOUT_MS);
}

/** Returns the members in the cluster map, for example 'n1,n2,n3'. */
export function membersOf(cluster: SimulatedCluster): string {
  return [...(cluster.map?.members() ?? [])].map(({ id }) => id).join();
}

/**
 * Returns the established leader of a Raft group, or ''. A paused former leader can still consider itself leader, so
 * the highest term wins.
 */
export function leaderOf(cluster: SimulatedCluster, group = 's0'): string {
  const term = (id: string) => cluster.replica(id, group)?.raft.term ?? 0;
  const settled = cluster.leaders(group).filter((id) => cluster.replica(id, group)?.raft.isEstablishedLeader === true);
  return settled.sort((a, b) => term(b) - term(a))[0] ?? '';
}

/** Waits until the Raft group has a leader other than `excluded`, and returns it. */
export async function waitForLeader(cluster: SimulatedCluster, group = 's0', excluded = ''): Promise<string> {
  await cluster.until(() => ![excluded, ''].includes(leaderOf(cluster, group)), STEP_TIMEOUT_MS);
  return leaderOf(cluster, group);
}

/** Transfers the leadership of the given Raft groups to node `id`. */
export async function makeLeader(cluster: SimulatedCluster, id: string, ...groups: readonly string[]): Promise<void> {
  for (const group of groups) {
    const leader = await waitForLeader(cluster, group);
    if (leader === id) continue;
    await cluster.until(() => {
      cluster.replica(leader, group)?.raft.transferLeadership(id, cluster.machine(leader).now);
      return leaderOf(cluster, group) === id;
    }, STEP_TIMEOUT_MS);
  }
}

/** Waits until all running members have applied the same entries of `group`. Returns true if their states are equal. */
export async function waitForConvergence(cluster: SimulatedCluster, group = 's0'): Promise<boolean> {
  await cluster.until(() => cluster.convergedIndex(group) !== null, STEP_TIMEOUT_MS);
  return new Set(cluster.fingerprints(group)).size === 1;
}

/**
 * Runs the load until all other running nodes have compacted their logs past index `last`, so that node `id` needs a
 * snapshot.
 */
export async function runUntilCompacted(
  cluster: SimulatedCluster,
  load: EnqueueLoad,
  id: string,
  last: number,
  group = 's0',
): Promise<void> {
  const others = cluster.ids.filter((other) => other !== id && cluster.isUp(other));
  while (others.some((other) => (cluster.replica(other, group)?.raft.log.start.index ?? 0) <= last))
    await load.waitForAcks(20);
}

/** Waits for a call that must fail, and returns its error. */
export async function expectFailure(cluster: SimulatedCluster, call: Promise<unknown>): Promise<ConcordError> {
  try {
    await cluster.result(call);
  } catch (error) {
    if (error instanceof ConcordError) return error;
    throw error;
  }
  throw new Error('expected an error');
}

/** Dequeues all messages, and returns their bodies. */
export async function drainQueue(cluster: SimulatedCluster, queue: Queue): Promise<unknown[]> {
  const bodies: unknown[] = [];
  for (;;) {
    const message = await cluster.result(queue.dequeue({ timeout_ms: 20_000 }));
    if (message === undefined) return bodies;
    bodies.push(message.body);
  }
}

/** Background load that enqueues consecutive numbers, a few at a time, until it is stopped. */
export class EnqueueLoad {
  readonly acknowledged: number[] = [];
  readonly failures: ConcordError[] = [];
  readonly #cluster: SimulatedCluster;
  readonly #client: Cluster;
  #nextNumber = 0;
  #activeWriters = 0;
  #stopped = false;

  constructor(cluster: SimulatedCluster, client: Cluster, options: { depth?: number; pause_ms?: number } = {}) {
    this.#cluster = cluster;
    this.#client = client;
    const { depth = 4, pause_ms = 5 } = options;
    for (let i = 0; i < depth; i++) void this.#enqueueUntilStopped(pause_ms);
  }

  /** Number of enqueues that were started, whatever their outcome. */
  get sent(): number {
    return this.#nextNumber;
  }

  /** Waits until `count` more enqueues have been acknowledged. */
  async waitForAcks(count = 50): Promise<void> {
    const target = this.acknowledged.length + count;
    await this.#cluster.until(() => this.acknowledged.length >= target, STEP_TIMEOUT_MS);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#cluster.until(() => this.#activeWriters === 0, STEP_TIMEOUT_MS);
  }

  async #enqueueUntilStopped(pause_ms: number): Promise<void> {
    this.#activeWriters++;
    while (!this.#stopped) {
      const number = this.#nextNumber++;
      try {
        // Unlike `enqueue()`, `command()` is never batched, so each number gets its own log entry.
        await this.#client.command('queue.enqueue', [encode(number)]);
        this.acknowledged.push(number);
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        this.failures.push(error);
      }
      await new Promise<void>((resolve) => {
        this.#cluster.time.schedule(pause_ms, resolve, this.#cluster.testProcess);
      });
    }
    this.#activeWriters--;
  }
}

/** A cluster led by n1, a client that keeps enqueuing numbers, and the initial term of shard s0. */
export interface LoadedCluster {
  readonly cluster: SimulatedCluster;
  readonly client: Cluster;
  readonly load: EnqueueLoad;
  readonly term: number | undefined;
}

/** Starts a cluster with background load, and waits for the first 20 acknowledgements. */
export async function startClusterUnderLoad(): Promise<LoadedCluster> {
  const cluster = await startCluster();
  const client = await cluster.result(cluster.client('a'));
  const load = new EnqueueLoad(cluster, client, { pause_ms: 20 });
  await load.waitForAcks(20);
  return { cluster, client, load, term: cluster.replica('n1', 's0')?.raft.term };
}

/** A raw protocol client, which can send any message and records all messages that it receives. */
export class RawClient {
  readonly received: WireMessage[] = [];
  closeReason = '';
  readonly #cluster: SimulatedCluster;
  readonly #connection: Connection;

  constructor(
    cluster: SimulatedCluster,
    node: string,
    helloFields: Partial<MessageOf<'hello'>> = {},
    tls: TlsConnectOptions = {},
  ) {
    const process = cluster.time.createProcess(`raw client of ${node}`);
    const network = cluster.network.forProcess(process);
    const env = {
      scheduler: process,
      network: {
        ...network,
        connect: (address: string, handlers: SocketHandlers) => network.connect(address, handlers, tls),
      },
      random: cluster.streams.get(`client ${process.name}`),
    };
    this.#cluster = cluster;
    this.#connection = dial(env, cluster.address(node), hello({ id: 'stranger', ...helloFields }), {
      onReady() {},
      onMessage: (_, message) => this.received.push(message),
      onClose: (_, reason) => {
        this.closeReason = reason.error?.code ?? reason.message;
      },
    });
  }

  async waitUntilConnected(): Promise<this> {
    await this.#cluster.until(() => this.#connection.isOpen, STEP_TIMEOUT_MS);
    return this;
  }

  send(message: WireMessage): void {
    this.#connection.send(message);
  }

  /** Sends a request, and waits for its response. */
  async request(message: WireMessage & { readonly correlation: number }): Promise<WireMessage> {
    this.send(message);
    const { correlation } = message;
    const findResponse = () =>
      this.received.find((received) => 'correlation' in received && received.correlation === correlation);
    await this.#cluster.until(() => findResponse() !== undefined, STEP_TIMEOUT_MS);
    return findResponse() as WireMessage;
  }
}
