/**
 * Runs BullMQ's own workers under seeded faults. An idle worker does not poll, so a lost notification would leave a job
 * waiting for hours.
 */
import type { Worker, WorkerOptions } from 'bullmq';
import { expect } from 'chai';
import { SEEDED_VERIFY_WAITS_MS } from '../../cluster/cluster.js';
import { Dice } from '../../seeds/seed-config.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { leaderOf, startCluster } from '../scenario-helpers.js';

const ROUNDS = 6;
const STEPS = 25;
/** Exceeds the return of an unconfirmed job, and the backoffs of BullMQ and of the backend. */
const RECOVERY_MS = 60_000;
/** Exceeds the rate limiter's window, and the notification of another worker. */
const LONE_JOB_MS = 1000;

export async function runFleetUnderFaults(seed: number): Promise<void> {
  const cluster = await startCluster({ verifyWaits_ms: SEEDED_VERIFY_WAITS_MS }, seed);
  const dice = new Dice(cluster.streams.get('fleet'));
  const startProcess = async (name: string, options = {}) =>
    loadBullMQ(cluster, await cluster.result(cluster.client(name, { ttl_ms: 3000 })), options);
  const queue = new (await startProcess('producer')).Queue('jobs', { connection: {} });
  const runs = new Map<string, number>();
  const workers = new Map<string, Worker>();
  for (const name of ['a', 'b', 'c'].slice(0, 1 + dice.below(3))) {
    const library = await startProcess(name, dice.happens(0.3) ? { timeout_ms: 2000 } : {});
    const options: WorkerOptions = {
      connection: {},
      concurrency: dice.pick([1, 2, 5]),
      drainDelay: dice.pick([0.02, 5]),
      maxStalledCount: ROUNDS * STEPS,
      ...(dice.happens(0.2) && { limiter: { max: 3, duration: 200 } }),
    };
    const handle = async ({ id = '', attemptsMade }: { id?: string; attemptsMade: number }) => {
      runs.set(id, (runs.get(id) ?? 0) + 1);
      const job_ms = dice.pick([0, 0, 10, 45, 300]);
      if (job_ms > 0) await new Promise<void>((resolve) => cluster.processOf(name).after(job_ms, resolve));
      if (attemptsMade === 0 && dice.happens(0.1)) throw new Error('the first attempt fails');
    };
    workers.set(
      name,
      new library.Worker('jobs', handle, options).on('error', () => {}),
    );
  }
  queue.on('error', () => {});

  const added: string[] = [];
  const add = (delay = 0) =>
    queue.add('job', {}, { attempts: 2, backoff: dice.pick([0, 30]), delay }).then(({ id = '' }) => added.push(id));
  const countCompleted = () => cluster.result(queue.getCompletedCount());
  const countUnfinished = () => cluster.result(queue.getJobCountByTypes('waiting', 'delayed', 'active', 'failed'));
  const addSome = () =>
    Promise.all(Array.from({ length: dice.pick([1, 1, 1, 2, 9]) }, () => add(dice.pick([0, 0, 70]))));

  /** Each returns its undo. */
  const disturbances: [(name: string) => () => unknown, ...((name: string) => () => unknown)[]] = [
    (name) => {
      const paused = workers.get(name)?.pause(dice.happens(0.5));
      return () => paused?.then(() => workers.get(name)?.resume());
    },
    () => {
      const changed = queue.setGlobalConcurrency(1);
      return () => changed.then(() => queue.removeGlobalConcurrency());
    },
    () => {
      const paused = queue.pause();
      return () => paused.then(() => queue.resume());
    },
    (name) => {
      cluster.processOf(name).blockEventLoop();
      return () => cluster.processOf(name).resume();
    },
    (name) => {
      for (const id of cluster.ids) cluster.network.block(id, name);
      return () => cluster.heal();
    },
    (name) => {
      cluster.network.reset(name, leaderOf(cluster));
      return () => {};
    },
    () => {
      const leader = leaderOf(cluster);
      cluster.kill(leader);
      return () => cluster.start(leader);
    },
  ];

  for (let round = 0; round < ROUNDS; round++) {
    const calls: unknown[] = [];
    const [begin, end] = [dice.below(STEPS), dice.below(STEPS)].sort((a, b) => a - b);
    let undo: () => unknown = () => {};
    for (let step = 0; step < STEPS; step++) {
      calls.push(addSome());
      // The disturbance can fall between the commands of a job.
      await cluster.advance(dice.between(0, 30));
      if (step === begin) undo = dice.pick(disturbances)([...workers.keys()][dice.below(workers.size)] as string);
      await cluster.advance(dice.pick([0, 20, 100, 600]));
      if (step === end) calls.push(undo());
    }
    await cluster.result(Promise.all(calls));
    for (let waited_ms = 0; (await countUnfinished()) > 0; waited_ms += 500) {
      expect(waited_ms, `jobs are stuck in round ${round}`).to.be.below(RECOVERY_MS);
      await cluster.advance(500);
    }
    expect(await countCompleted()).to.equal(added.length);
    await cluster.advance(6000);
    await cluster.result(add());
    await cluster.advance(LONE_JOB_MS);
    expect(runs.has(added.at(-1) as string), `no worker has noticed the lone job of round ${round}`).to.equal(true);
  }
}
