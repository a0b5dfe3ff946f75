/** Runs orders with three durable steps and a sleep, while worker processes and nodes are killed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const ORDER_COUNT = 500;
const STEPS = ['charge', 'reserve', 'ship'] as const;
/** A worker process and a node are killed each time this many more steps have run. */
const RUNS_PER_FAULT = 500;
const ORDERS_PER_BATCH = 185;
const TIMEOUT_MS = 240_000;

/**
 * A step's result is its delivery number. `writeSync` cannot lose a line when the process is killed.
 * If `hangsOnce` is true, the first step never ends, so that killing the worker is certain to interrupt a step.
 */
const workerSource = (addresses: readonly string[], hangsOnce: boolean) => `
  import { writeSync } from 'node:fs';
  const cluster = await connect({ nodes: ${JSON.stringify(addresses)}, ttl_ms: 3000, timeout_ms: 60_000 });
  let runs = 0;
  cluster.queue('orders').work(async (order, task) => {
    const print = (event, name, delivery) => writeSync(1, JSON.stringify([event, name + ' ' + order, delivery]) + '\\n');
    const step = async (name) => {
      const result = await task.step(name, async () => {
        print('ran', name, task.deliveries);
        if (${hangsOnce} && runs++ === 0) await new Promise(() => {});
        await new Promise((resolve) => setTimeout(resolve, 50));
        return task.deliveries;
      });
      print('stored', name, result);
      return result;
    };
    const results = [await step('charge'), await step('reserve')];
    await task.sleep('pack', 500);
    return [...results, await step('ship')];
  }, { concurrency: 20, onFailure() {} });`;

type StepEvent = readonly [event: 'ran' | 'stored', step: string, delivery: number];

describe('durable steps with killed workers and nodes', function () {
  this.timeout(2 * TIMEOUT_MS);
  let cluster: TestCluster;
  let client: Cluster;
  const workers: ChildProgram[] = [];

  before(async () => {
    cluster = await startTestCluster();
    client = await cluster.connect({ timeout_ms: 60_000 });
  });
  after(async () => {
    for (const { process } of workers) process.kill('SIGKILL');
    await cluster?.close();
  });

  it('finishes each of 500 orders, and runs no step again after its result was stored', async () => {
    const startWorker = () =>
      workers.push(ChildProgram.fromSource(workerSource(cluster.addresses, workers.length === 0)));
    const waitFor = (description: string, condition: () => boolean | Promise<boolean>) =>
      until(
        description,
        () => sleep(50).then(condition),
        () => workers.map(({ stderr }) => stderr).join(),
        TIMEOUT_MS,
      );
    const lines = () => workers.flatMap((worker) => worker.lines);
    const orders = client.queue<number, number[]>('orders');
    // Failures that the kills cause must not turn an order into a dead letter.
    await orders.settings({ max_deliver: 0, keep_ms: 3_600_000 });
    // Add the orders in batches, so that the workers cannot finish them all while a node restarts.
    const remaining = Array.from({ length: ORDER_COUNT }, (_, order) => order);
    const addOrders = () => orders.produceMany(remaining.splice(0, ORDERS_PER_BATCH));
    await addOrders();
    startWorker();
    await workers[0]?.waitForOutput('ran');
    startWorker();

    let faults = 0;
    for (; (faults + 1) * RUNS_PER_FAULT < STEPS.length * ORDER_COUNT; faults++) {
      const wanted = (faults + 1) * RUNS_PER_FAULT;
      await waitFor('more steps have run', () => lines().filter((line) => line.includes('ran')).length >= wanted);
      const target = lines().length + ORDERS_PER_BATCH / 2;
      await addOrders();
      await waitFor('the workers are busy with the batch', () => lines().length >= target);
      const leader = await cluster.leaderOfQueue('orders');
      workers[faults]?.process.kill('SIGKILL');
      await cluster.kill(leader);
      startWorker();
      await cluster.start(leader);
    }
    await waitFor('the queue is empty', async () => (await orders.peek({ n: 1 })).length === 0);
    for (const { process } of workers) process.kill('SIGKILL');
    await Promise.all(workers.map(({ ended }) => ended));

    const completed = await orders.completed({ n: 2 * ORDER_COUNT });
    const storingDeliveries = new Map<string, number>(
      completed.flatMap(({ body, result = [] }) =>
        result.map((delivery, i) => [`${STEPS[i]} ${body}`, delivery] as const),
      ),
    );
    expect([completed.length, storingDeliveries.size]).to.deep.equal([ORDER_COUNT, STEPS.length * ORDER_COUNT]);
    expect(
      completed.filter(({ result = [] }) => result[1] === result[2]),
      'orders that did not sleep',
    ).to.deep.equal([]);
    const events = lines().map((line) => JSON.parse(line) as StepEvent);
    const violations = events.filter(([event, step, delivery]) => {
      const stored = storingDeliveries.get(step) ?? 0;
      return event === 'ran' ? delivery > stored : delivery !== stored;
    });
    expect(violations, 'steps that ran again, or returned another result').to.deep.equal([]);
    const runCount = events.filter(([event]) => event === 'ran').length;
    expect(runCount, 'the kills interrupted steps').to.be.above(storingDeliveries.size);
    console.log(
      `      ${completed.length} orders finished; ${faults} workers and ${faults} shard leaders killed; ${runCount} step runs for ${storingDeliveries.size} stored results, none after its result was stored`,
    );
  });
});
