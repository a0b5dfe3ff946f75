/** The part of the `bullmq` workload that calls the real backend, as BullMQ's `Queue` and `Worker` do. */
import type { IQueueBackend, JobJson, MinimalJob, WorkerOptions } from 'bullmq';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { getOrInsert } from '../../../../protocol/util/maps.js';
import { bullMQJob } from '../../../support/services/bullmq-jobs.js';
import { stub } from '../../../support/stub.js';
import {
  type CallRecord,
  checkJobEnd,
  checkOrder,
  type JobRecord,
  type Outcome,
} from '../../checkers/features/bullmq-backend-check.js';
import { ensure } from '../../checkers/features/bullmq-check.js';
import { loadBackend } from './bullmq-backend-loader.js';
import type { FeatureContext } from './context.js';

const PREFIX = 'app';
/** The backend gives a refusal the code of BullMQ's Redis scripts. */
const REFUSED = 'WRONG_STATE';
/** More calls than the backend runs at once. */
const LONG_BURST_CALLS = 530;
const DRAIN_POLL_MS = 200;
/** Exceeds the number of ids that a run generates. */
const RESERVED_ID_STEP = 1e6;

interface Backends {
  /** No worker takes the jobs of this queue. */
  readonly bursts: IQueueBackend;
  readonly producer: IQueueBackend;
  readonly worker: IQueueBackend;
}

const toJobJson = (id: string) => ({ id, name: 'job', data: '{}', opts: {}, timestamp: 0 }) as JobJson;

export class BullMQBackendWorkload {
  readonly #context: FeatureContext;
  readonly #backends = new Map<Cluster, Backends>();
  readonly #jobs = new Map<string, JobRecord>();
  #lastNumber = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const roll = this.#context.dice.fraction();
    if (roll < 0.04) return this.#importJob(client);
    return roll < 0.25 ? this.#runBurst(client) : roll < 0.6 ? this.#add(client) : this.#work(client);
  }

  /** Completes the remaining jobs, and checks how each job has ended. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const context = this.#context;
    const deadline = context.cluster.time.now() + timeout_ms;
    const backends = this.#backendsOf(client, timeout_ms);
    const { producer, worker } = backends;
    for (;;) {
      await worker.moveStalledJobsToWait();
      const [waiting = 0, active] = await producer.getCounts(['waiting', 'active']);
      if (waiting === 0 && active === 0) break;
      ensure(context.cluster.time.now() < deadline, `${waiting} waiting and ${active} active jobs are stuck`);
      await Promise.all([context.sleep(DRAIN_POLL_MS), ...Array.from({ length: waiting }, () => this.#work(client))]);
    }
    for (const [jobId, job] of this.#jobs)
      context.recordCoverage(checkJobEnd(jobId, job, await producer.getJobData(jobId)));
    await Promise.all(Object.values(backends).map((backend) => backend.close()));
  }

  #backendsOf(client: Cluster, timeout_ms?: number): Backends {
    return getOrInsert(this.#backends, client, () => {
      const { dice } = this.#context;
      const factory = loadBackend(this.#context, client, { timeout_ms: timeout_ms ?? dice.pick([300, 3000, 20_000]) });
      const options: WorkerOptions = {
        connection: {},
        prefix: PREFIX,
        concurrency: 3,
        lockDuration: timeout_ms ?? dice.pick([150, 3000]),
      };
      return {
        bursts: factory('bursts', options),
        producer: factory('jobs', options),
        worker: factory('jobs', options, { withBlockingConnection: true }),
      };
    });
  }

  /** Starts the call at once. It can wait for earlier calls, so its duration has no limit. */
  async #call<T>(client: Cluster, description: string, call: () => Promise<T>): Promise<Outcome<T>> {
    const toConcordError = (error: Error & { code?: unknown }) => {
      if (typeof error.code === 'number') throw new ConcordError(REFUSED, error.message, { definite: true });
      throw error.cause ?? error;
    };
    const outcome = await this.#context.call(client, `backend: ${description}`, () => call().catch(toConcordError), {
      timeout_ms: Number.POSITIVE_INFINITY,
      allowed: [REFUSED],
    });
    return { ...outcome, isRefused: outcome.code === REFUSED };
  }

  /** Starts calls that append to a job's log or read it. Each line starts with `writer`. */
  #startLogCalls(client: Cluster, backend: IQueueBackend, jobId: string, count: number, writer: string) {
    const readShare = count < LONG_BURST_CALLS ? 0.3 : 0;
    return Array.from({ length: count }, async (_, i): Promise<CallRecord> => {
      const line = `${writer}/${i}`;
      if (!this.#context.dice.happens(readShare))
        return { line, ...(await this.#call(client, `log ${line}`, () => backend.addLog(jobId, line))) };
      const read = await this.#call(client, `read the log of ${jobId}`, () => backend.getJobLogs(jobId, 0, -1, true));
      return { ...read, seen: read.value?.logs.filter((text) => text.startsWith(`${writer}/`)) };
    });
  }

  /** Adds a job, uses its log and removes it, without awaiting any of these calls. */
  async #runBurst(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    const { bursts } = this.#backendsOf(client);
    const jobId = `burst${++this.#lastNumber}`;
    const [added, calls] = await Promise.all([
      this.#call(client, `add ${jobId}`, () => bursts.addJob(toJobJson(jobId), jobId)),
      Promise.all(this.#startLogCalls(client, bursts, jobId, 2 + dice.below(8), jobId)),
      this.#call(client, `remove ${jobId}`, () => bursts.remove(jobId, true)),
    ]);
    if (added.code === 'ok') this.#checkOrder(jobId, calls);
  }

  /** Reserves an id as an import does. That id must then name the imported job, and never a new one. */
  async #importJob(client: Cluster): Promise<void> {
    const context = this.#context;
    const { bursts } = this.#backendsOf(client);
    const queue = `{${PREFIX}}bursts`;
    const id = ++this.#lastNumber * RESERVED_ID_STEP;
    const send = <N extends OperationName>(name: N, argument: ArgumentOf<N>) =>
      context.call(client, `${name} of ${id}`, (options) => client.command(name, argument, { ...options, queue }));
    if ((await send('bullmq.reserve', [['last_id', id]])).code !== 'ok') return;
    const { value: inventory } = await context.call(client, 'read the inventory', (options) =>
      client.read('bullmq.inventory', [], { ...options, queue }),
    );
    const { last_id = id } = fromPairs((inventory?.value as ResultOf<'bullmq.inventory'> | undefined)?.[0] ?? []);
    ensure(last_id >= id, `the last id is ${last_id}, although ${id} was reserved`);
    const imported = await send('bullmq.add', [0, [bullMQJob(`${id}`, { history: [[], [], 0, 0, 0] }, `${id}`)], []]);
    const added = await this.#call(client, `add after ${id}`, () => bursts.addJob(toJobJson(''), ''));
    ensure(added.code !== 'ok' || Number(added.value) > id, `a new job has the reserved id ${added.value}`);
    const read = await this.#call(client, `read job ${id}`, () => bursts.getJobData(`${id}`));
    if (imported.code !== 'ok' || read.code !== 'ok') return;
    ensure(read.value?.data === `${id}`, `the id ${id} does not find its imported job`);
    context.recordCoverage('imported job with a reserved id');
  }

  async #add(client: Cluster): Promise<void> {
    const { producer } = this.#backendsOf(client);
    const jobId = `job${++this.#lastNumber}`;
    const job: JobRecord = { completions: [] };
    this.#jobs.set(jobId, job);
    job.added = await this.#call(client, `add ${jobId}`, () => producer.addJob(toJobJson(jobId), jobId));
  }

  /** The handler does not await its calls, and can take longer than its lock lasts. */
  async #work(client: Cluster): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    const { worker } = this.#backendsOf(client);
    // BullMQ's own tokens have this form.
    const token = `${'0'.repeat(36)}:${++this.#lastNumber}`;
    const attempt = `attempt${this.#lastNumber}`;
    if (dice.happens(0.3)) await this.#call(client, 'check for stalled jobs', () => worker.moveStalledJobsToWait());
    let next = (await this.#call(client, 'fetch', () => worker.moveToActive(token))).value;
    for (let round = 0; next?.[1] !== undefined; round++) {
      const jobId = String(next[1]);
      const job = this.#jobs.get(jobId);
      ensure(job !== undefined, `job ${jobId} runs, but was never added`);
      await context.sleep(dice.between(0, 250), client);
      const completion: JobRecord['completions'][number] = {
        result: `${attempt}.${round}`,
        removes: dice.happens(0.5),
      };
      job.completions.push(completion);
      const count = dice.happens(0.005) ? LONG_BURST_CALLS : dice.below(5);
      const [calls, outcome] = await Promise.all([
        Promise.all(this.#startLogCalls(client, worker, jobId, count, completion.result)),
        this.#call(client, `complete ${jobId}`, () =>
          worker.moveToCompleted(
            stub<MinimalJob>({ id: jobId, parentKey: undefined }),
            completion.result,
            completion.removes,
            token,
            dice.happens(0.3),
          ),
        ).then((outcome) => {
          // The client can die before its other calls end.
          completion.outcome = outcome;
          return outcome;
        }),
      ]);
      if (outcome.code !== 'ok') return;
      this.#checkOrder(jobId, calls);
      if (count === LONG_BURST_CALLS) context.recordCoverage('completion after a long burst');
      next = outcome.value?.result || undefined;
    }
  }

  #checkOrder(jobId: string, calls: readonly CallRecord[]): void {
    for (const description of checkOrder(jobId, calls)) this.#context.recordCoverage(description);
  }
}
