/** Helpers for the named scenarios: a running cluster, leaders where a test wants them, load, and strangers. */
import type { Cluster, Queue } from '../../protocol/client/types.js';
import { type Connection, dial } from '../../protocol/connection.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import { hello } from '../unit/greetings.js';
import { SimulatedCluster } from './cluster.js';
import type { SimulationOptions } from './nodes.js';

/** Longest time that a healthy cluster may take for anything, ms. */
export const STEP_TIMEOUT_MS = 10_000;

/** Segments and budgets so small that old log is removed every few seconds. */
export const SMALL_BUDGETS = {
  segment_bytes: 16 << 10,
  budgets: { memory_budget: 64 << 10, log_budget: 64 << 10 },
} satisfies SimulationOptions;

/** A cluster that was just bootstrapped, with n1 as the leader of both groups. */
export async function startCluster(options: SimulationOptions = {}, seed = 1): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster(seed, options);
  cluster.start(...cluster.ids);
  await makeLeader(cluster, cluster.ids[0] ?? '', 'c', 's0');
  return cluster;
}

/** The members on the map, for example 'n1,n2,n3'. */
export function membersOf(cluster: SimulatedCluster): string {
  return [...(cluster.map?.members() ?? [])].map(({ id }) => id).join();
}

/** The leader of a group; '' while none is settled. A leader that was paused may still believe that it leads, so the one of the latest term counts. */
export function leaderOf(cluster: SimulatedCluster, group = 's0'): string {
  const term = (id: string) => cluster.replica(id, group)?.raft.term ?? 0;
  const settled = cluster.leaders(group).filter((id) => cluster.replica(id, group)?.raft.isEstablishedLeader === true);
  return settled.sort((a, b) => term(b) - term(a))[0] ?? '';
}

/** Waits for a leader of the group other than `not`, and returns it. */
export async function waitForLeader(cluster: SimulatedCluster, group = 's0', excluded = ''): Promise<string> {
  await cluster.until(() => ![excluded, ''].includes(leaderOf(cluster, group)), STEP_TIMEOUT_MS);
  return leaderOf(cluster, group);
}

/** Makes `id` the leader of these groups. */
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

/** Waits until every node has applied the same entries of `group`; true when they have the same state. */
export async function waitForConvergence(cluster: SimulatedCluster, group = 's0'): Promise<boolean> {
  await cluster.until(() => cluster.convergedIndex(group) !== null, STEP_TIMEOUT_MS);
  return new Set(cluster.fingerprints(group)).size === 1;
}

/** Produces load until all running nodes have removed the log that `id`, which is away, would need. */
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

/** The error with which a call ends. */
export async function expectFailure(cluster: SimulatedCluster, call: Promise<unknown>): Promise<ConcordError> {
  try {
    await cluster.result(call);
  } catch (error) {
    if (error instanceof ConcordError) return error;
    throw error;
  }
  throw new Error('expected an error');
}

/** Takes all messages out of the queue. */
export async function drainQueue(cluster: SimulatedCluster, queue: Queue): Promise<unknown[]> {
  const bodies: unknown[] = [];
  for (;;) {
    const message = await cluster.result(queue.dequeue({ timeout_ms: 20_000 }));
    if (message === undefined) return bodies;
    bodies.push(message.body);
  }
}

/** Enqueues numbers, a few at a time, until it is stopped. */
export class EnqueueLoad {
  readonly acknowledged: number[] = [];
  readonly failures: ConcordError[] = [];
  readonly #cluster: SimulatedCluster;
  readonly #queue: Queue;
  #nextNumber = 0;
  #activeWriters = 0;
  #stopped = false;

  constructor(cluster: SimulatedCluster, client: Cluster, options: { depth?: number; pause_ms?: number } = {}) {
    this.#cluster = cluster;
    this.#queue = client.queue();
    const { depth = 4, pause_ms = 5 } = options;
    for (let i = 0; i < depth; i++) void this.#write(pause_ms);
  }

  /** How many numbers were sent, answered or not. */
  get sent(): number {
    return this.#nextNumber;
  }

  /** Waits until `count` more commands are acknowledged. */
  async waitForAcks(count = 50): Promise<void> {
    const target = this.acknowledged.length + count;
    await this.#cluster.until(() => this.acknowledged.length >= target, STEP_TIMEOUT_MS);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#cluster.until(() => this.#activeWriters === 0, STEP_TIMEOUT_MS);
  }

  async #write(pause_ms: number): Promise<void> {
    this.#activeWriters++;
    while (!this.#stopped) {
      const number = this.#nextNumber++;
      try {
        await this.#queue.enqueue(number);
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

/** A cluster at work under n1: a client that keeps enqueuing numbers, and the present term. */
export interface LoadedCluster {
  readonly cluster: SimulatedCluster;
  readonly client: Cluster;
  readonly load: EnqueueLoad;
  readonly term: number | undefined;
}

/** A running cluster, once its load flows. */
export async function startClusterUnderLoad(): Promise<LoadedCluster> {
  const cluster = await startCluster();
  const client = await cluster.result(cluster.client('a'));
  const load = new EnqueueLoad(cluster, client, { pause_ms: 20 });
  await load.waitForAcks(20);
  return { cluster, client, load, term: cluster.replica('n1', 's0')?.raft.term };
}

/** A program that speaks the protocol by hand: it can send any message, and keeps everything that it receives. */
export class RawClient {
  readonly received: Message[] = [];
  closeReason = '';
  readonly #cluster: SimulatedCluster;
  readonly #connection: Connection;

  constructor(cluster: SimulatedCluster, node: string, helloFields: Partial<MessageOf<'hello'>> = {}) {
    const process = cluster.time.createProcess(`raw client of ${node}`);
    const env = { scheduler: process, network: cluster.network.forProcess(process), random: cluster.random };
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

  send(message: Message): void {
    this.#connection.send(message);
  }

  /** Sends a request, and waits for its answer. */
  async request(message: Message & { readonly correlation: number }): Promise<Message> {
    this.send(message);
    const { correlation } = message;
    const findResponse = () =>
      this.received.find((received) => 'correlation' in received && received.correlation === correlation);
    await this.#cluster.until(() => findResponse() !== undefined, STEP_TIMEOUT_MS);
    return findResponse() as Message;
  }
}
