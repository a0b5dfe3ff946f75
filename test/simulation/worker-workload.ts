/** Simulated clients that produce and work. At the end everything that is left is done, and nothing may have been lost, or done twice without a reason. */
import type { Node } from '../../node/node.js';
import type { Cluster } from '../../protocol/client/types.js';
import { routeQueue } from '../../protocol/groups.js';
import { Calls } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import { BrokenPromise } from './promise.js';
import { endedSessions } from './queue-workload.js';
import type { Dice, Swarm } from './swarm.js';
import { ALL_QUEUES, QUEUES, WorkClient, type WorkWorld } from './work-client.js';
import { judgeWork } from './work-judge.js';
import { WorkRecord } from './work-record.js';
import type { Work } from './workload.js';

const PATIENT_MS = 400_000;
/** How often a client dies before it does something. Each other client then dies with a probability of one half, as if their host had failed. */
const HOST_DIES = 0.001;
/** How often a message is deadly, as long as there may be more of these. */
const DEADLY = 0.05;
const LOOK_MS = 200;
/**
 * Errors that a worker may get although it did nothing wrong: the message belongs to another one; or the leader has not met all members yet, and one of them
 * may be of the first release.
 */
const FAIR_OF_WORK: ReadonlySet<string> = new Set(['STALE_RECEIPT', 'NOT_FOUND', 'UNKNOWN_COMMAND', 'CLOSED']);

export class WorkerWork implements Work {
  readonly calls: Calls;
  readonly atOnce_max = 16;
  readonly #cluster: SimulatedCluster;
  readonly #world: WorkWorld;
  readonly #record = new WorkRecord();
  readonly #clients = new Map<Cluster, WorkClient>();
  /** How many messages of the first queue may be taken at once, after a client has set that; 0: no limit. */
  #most: number;
  /** Messages that kill their workers and are still to be produced. */
  #deadly: number;
  /** For each queue, since when its shard knows the rules that came with dates. */
  readonly #datedSince = new Map<string, number>();
  #now = 0;
  #emptied = 0;
  kill: (client: Cluster) => void = () => {};

  constructor(cluster: SimulatedCluster, { body_bytes }: Swarm, dice: Dice) {
    this.#cluster = cluster;
    this.#most = dice.one([0, 0, 1, 4]);
    this.#deadly = dice.one([0, 1, 3]);
    this.calls = new Calls(cluster);
    this.#world = {
      dice,
      isDeadly: () => this.#deadly > 0 && dice.happens(DEADLY) && this.#deadly-- > 0,
      die: (client) => {
        cluster.count('message kills its worker');
        this.kill(client);
      },
      body_bytes,
      now: () => this.#moment(),
      write: (line) => this.#record.add(line),
      pause: (ms) => this.#pause(ms),
      call: ({ client, ...asking }, run, ended) =>
        this.calls.call(client, { ...asking, fair: FAIR_OF_WORK }, async () => ({ output: await run() }), {
          ok: () => ended('ok', ''),
          refused: (code) => ended('refused', code),
          unknown: (code) => ended('unknown', code),
        }),
    };
  }

  async act(client: Cluster): Promise<void> {
    if (this.#world.dice.happens(HOST_DIES)) this.#killHost(client);
    const most = this.#most;
    this.#most = 0;
    if (most > 0) await this.#client(client).limit(QUEUES[0], most);
    else await this.#client(client).act();
  }

  actPatiently(client: Cluster): Promise<string> {
    return this.#client(client).produce(QUEUES[0], PATIENT_MS, true);
  }

  serve(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#client(client).produce(QUEUES[0], timeout_ms, false);
  }

  #killHost(client: Cluster): void {
    this.#cluster.count('host of clients killed');
    const others = [...this.#clients.keys()].filter((one) => one !== client && this.#world.dice.happens(0.5));
    for (const one of [client, ...others]) this.kill(one);
  }

  looked({ groups }: Node): void {
    for (const queue of ALL_QUEUES) {
      if (this.#datedSince.has(queue)) continue;
      const { group } = routeQueue(queue, this.#cluster.groups.length - 1);
      if (groups.replica(group)?.machine.timeline.hasTimestamp === true) this.#datedSince.set(queue, this.#moment());
    }
  }

  /** Taken messages come back, failed ones are tried again, and everything is done. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const { time } = this.#cluster;
    const worker = this.#client(client);
    for (const queue of ALL_QUEUES)
      for (let end = time.now() + timeout_ms; ; ) {
        await worker.redrive(queue, timeout_ms);
        // A queue that gives out one message at a time takes long to become empty.
        if ((await worker.finish(queue, timeout_ms)) > 0) end = time.now() + timeout_ms;
        const { value } = await client.read('queue.look', ['', 9, 0, 1], { queue, timeout_ms });
        const [left] = value as unknown[][];
        if (left === undefined) break;
        if (time.now() > end) throw new BrokenPromise(`message ${left[0]} of ${queue} is stuck in state ${left[1]}`);
        await this.#pause(LOOK_MS);
      }
    this.#emptied = this.#moment();
  }

  check(): void {
    const ended = endedSessions(this.#cluster.judge.entries('c'));
    const hasEnded = (session: number) => ended.has(session);
    const { broken, again } = judgeWork({
      ...this.#record.facts,
      emptied: this.#emptied,
      hasEnded,
      datedSince: (queue) => this.#datedSince.get(queue) ?? Number.POSITIVE_INFINITY,
      dateAt: (time) => this.#cluster.dateAt(time),
    });
    const [first] = broken;
    if (first !== undefined) throw new BrokenPromise(`Work queues: ${first}`);
    for (const [cause, count] of Object.entries(again))
      for (let i = 0; i < count; i++) this.#cluster.count(`message given again: ${cause}`);
  }

  #client(client: Cluster): WorkClient {
    const known = this.#clients.get(client) ?? new WorkClient(client, this.#world);
    this.#clients.set(client, known);
    return known;
  }

  #moment(): number {
    this.#now = Math.max(this.#cluster.time.now(), this.#now + 1e-6);
    return this.#now;
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#cluster.time.add(ms, resolve, this.#cluster.tester));
  }
}
