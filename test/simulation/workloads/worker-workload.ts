/**
 * Workload of job producers and workers. At the end it drains all queues, and checks that no job was lost or
 * redelivered without a valid cause.
 */
import type { Node } from '../../../node/process/server/node.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { CallChecker } from '../checkers/call-checker.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import { checkJobHistory } from '../checkers/job-checker.js';
import { JobJournal } from '../checkers/job-journal.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import type { Dice, SeedConfig } from '../seeds/seed-config.js';
import { ALL_QUEUES, JOB_QUEUES, JobClient, type JobClientEnvironment } from './job-client.js';
import { findExpiredSessions } from './queue-workload.js';
import type { ClientWorkload } from './workload-runner.js';

const LONG_TIMEOUT_MS = 400_000;
/**
 * Probability per action that a client's host fails. That kills the client, and each other client with probability 0.5.
 */
const HOST_FAILURE_PROBABILITY = 0.001;
/** Probability that a new message is a poison message, until the seed's quota of them is used up. */
const POISON_PROBABILITY = 0.05;
const POLL_INTERVAL_MS = 200;
/** Error codes that workers may also receive, because a message was redelivered to another worker. */
const ALLOWED_WORKER_ERRORS: ReadonlySet<string> = new Set(['STALE_RECEIPT', 'NOT_FOUND', 'CLOSED']);

export class WorkerWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 16;
  readonly #cluster: SimulatedCluster;
  readonly #env: JobClientEnvironment;
  readonly #journal = new JobJournal();
  readonly #jobClients = new Map<Cluster, JobClient>();
  /** The concurrency limit that the next client action sets on the first job queue, or 0 if there is none to set. */
  #pendingConcurrencyLimit: number;
  /** Number of poison messages that can still be produced. */
  #poisonRemaining: number;
  /**
   * For each queue, when its shard first recorded a wall-clock time. Failure counts are checked only for later jobs,
   * because the release that added wall-clock times also changed which deliveries count as failures.
   */
  readonly #wallTimeSinceByQueue = new Map<string, number>();
  #lastTimestamp = 0;
  #drainedAt = 0;
  killClient: (client: Cluster) => void = () => {};

  constructor(cluster: SimulatedCluster, { body_bytes }: SeedConfig, dice: Dice) {
    this.#cluster = cluster;
    this.#pendingConcurrencyLimit = dice.pick([0, 0, 1, 4]);
    this.#poisonRemaining = dice.pick([0, 1, 3]);
    this.calls = new CallChecker(cluster);
    this.#env = {
      dice,
      shouldPoison: () => this.#poisonRemaining > 0 && dice.happens(POISON_PROBABILITY) && this.#poisonRemaining-- > 0,
      killClient: (client) => {
        cluster.count('message kills its worker');
        this.killClient(client);
      },
      body_bytes,
      count: (event) => cluster.count(event),
      now: () => this.#nextTimestamp(),
      write: (line) => this.#journal.add(line),
      sleep: (ms) => this.#sleep(ms),
      call: ({ client, ...spec }, run, onOutcome) =>
        this.calls.call(
          client,
          { ...spec, allowedErrors: ALLOWED_WORKER_ERRORS },
          async () => ({ output: await run() }),
          {
            ok: () => onOutcome('ok', ''),
            rejected: (code) => onOutcome('refused', code),
            unknown: (code) => onOutcome('unknown', code),
          },
        ),
    };
  }

  async runRandomAction(client: Cluster): Promise<void> {
    if (this.#env.dice.happens(HOST_FAILURE_PROBABILITY)) this.#killHost(client);
    const limit = this.#pendingConcurrencyLimit;
    this.#pendingConcurrencyLimit = 0;
    if (limit > 0) await this.#jobClientFor(client).setConcurrency(JOB_QUEUES[0], limit);
    else await this.#jobClientFor(client).runRandomAction();
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.#jobClientFor(client).produce(JOB_QUEUES[0], LONG_TIMEOUT_MS, true);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#jobClientFor(client).produce(JOB_QUEUES[0], timeout_ms, false);
  }

  #killHost(client: Cluster): void {
    this.#cluster.count('host of clients killed');
    const others = [...this.#jobClients.keys()].filter((other) => other !== client && this.#env.dice.happens(0.5));
    for (const other of [client, ...others]) this.killClient(other);
  }

  onNodeActivity({ groups }: Node): void {
    for (const queue of ALL_QUEUES) {
      if (this.#wallTimeSinceByQueue.has(queue)) continue;
      const { group } = routeQueue(queue, this.#cluster.groups.length - 1);
      if (groups.replica(group)?.machine.timeline.hasTimestamp === true)
        this.#wallTimeSinceByQueue.set(queue, this.#nextTimestamp());
    }
  }

  /** Redrives dead letters and acks all messages, including redelivered ones, until every queue is empty. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const { time } = this.#cluster;
    const worker = this.#jobClientFor(client);
    for (const queue of ALL_QUEUES)
      for (let end = time.now() + timeout_ms; ;) {
        await worker.redrive(queue, timeout_ms);
        const hasProgress = (await worker.consumeAndAck(queue, timeout_ms)) > 0;
        // Extend the deadline on progress, because a queue with a concurrency limit of 1 drains slowly.
        if (hasProgress) end = time.now() + timeout_ms;
        const { value } = await client.read('queue.peek', ['', 9, 0, 1], { queue, timeout_ms });
        const [remaining] = value;
        if (remaining === undefined) break;
        if (time.now() > end)
          throw new InvariantViolation(`message ${remaining[0]} of ${queue} is stuck in state ${remaining[1]}`);
        if (!hasProgress) await this.#sleep(POLL_INTERVAL_MS);
      }
    this.#drainedAt = this.#nextTimestamp();
  }

  check(): void {
    const ended = findExpiredSessions(this.#cluster.raftChecker.entries('c'));
    const hasEnded = (session: number) => ended.has(session);
    const { violations, redeliveries } = checkJobHistory({
      ...this.#journal.history,
      drainedAt: this.#drainedAt,
      hasEnded,
      wallTimeSince: (queue) => this.#wallTimeSinceByQueue.get(queue) ?? Number.POSITIVE_INFINITY,
      wallTimeAt: (time) => this.#cluster.wallTimeAt(time),
      timeSkipCount: this.#cluster.timeSkipCount,
    });
    const [first] = violations;
    if (first !== undefined) throw new InvariantViolation(`Work queues: ${first}`);
    for (const [cause, count] of Object.entries(redeliveries))
      for (let i = 0; i < count; i++) this.#cluster.count(`message given again: ${cause}`);
  }

  #jobClientFor(client: Cluster): JobClient {
    const known = this.#jobClients.get(client) ?? new JobClient(client, this.#env);
    this.#jobClients.set(client, known);
    return known;
  }

  #nextTimestamp(): number {
    this.#lastTimestamp = Math.max(this.#cluster.time.now(), this.#lastTimestamp + 1e-6);
    return this.#lastTimestamp;
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#cluster.time.schedule(ms, resolve, this.#cluster.testProcess));
  }
}
