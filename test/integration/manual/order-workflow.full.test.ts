/** Runs an order workflow (charge and reserve, then ship) as flows, while worker processes and nodes are killed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { ChildJob, Cluster } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const ORDER_COUNT = 400;
const STEPS = ['charge', 'reserve', 'ship'] as const;
/** A worker process and a node are killed each time this many more orders have shipped. */
const ORDERS_PER_FAULT = 150;
const ORDERS_PER_BATCH = 160;
const TIMEOUT_MS = 240_000;

interface Shipment {
  readonly order: number;
  readonly children: readonly ChildJob[];
}

/**
 * The effect of shipping is a message in `shipped{shop}`, which the acknowledgement adds atomically.
 * If `hangsOnce` is true, the first step never ends, so that killing the worker is certain to interrupt a step.
 */
const workerSource = (addresses: readonly string[], hangsOnce: boolean) => `
  const cluster = await connect({ nodes: ${JSON.stringify(addresses)}, ttl_ms: 3000, timeout_ms: 60_000 });
  let runs = 0;
  const work = (step, handler) =>
    cluster.queue(step + '{shop}').work(async (order, task) => {
      console.log(step, order);
      if (${hangsOnce} && runs++ === 0) await new Promise(() => {});
      await new Promise((resolve) => setTimeout(resolve, 50));
      return await handler(order, task);
    }, { concurrency: 4, onFailure() {} });
  work('charge', (order) => 'payment ' + order);
  work('reserve', (order) => 'reservation ' + order);
  work('ship', async (order, task) => {
    const children = await task.children();
    await task.ack({ produce: [{ queue: 'shipped{shop}', body: { order, children } }] });
  });`;

describe('an order workflow with killed workers and nodes', function () {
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

  it('ships each of 400 orders once, after both of its children, with their results', async () => {
    const startWorker = () =>
      workers.push(ChildProgram.fromSource(workerSource(cluster.addresses, workers.length === 0)));
    const shipped = client.queue<Shipment>('shipped{shop}');
    const waitFor = (description: string, condition: () => Promise<boolean>) =>
      until(description, () => sleep(50).then(condition), undefined, TIMEOUT_MS);
    // Failures that the kills cause must not turn an order into a dead letter.
    for (const step of STEPS) await client.queue(`${step}{shop}`).settings({ max_deliver: 0 });
    // Add the orders in batches, so that the workers cannot finish them all while a node restarts.
    const remaining = Array.from({ length: ORDER_COUNT }, (_, order) => order);
    const addOrder = (body: number) =>
      client.flow({
        queue: 'ship{shop}',
        body,
        children: [
          { queue: 'charge{shop}', body },
          { queue: 'reserve{shop}', body },
        ],
      });
    const addOrders = () => Promise.all(remaining.splice(0, ORDERS_PER_BATCH).map(addOrder));
    const flows = await addOrders();
    startWorker();
    await workers[0]?.waitForOutput('charge');
    startWorker();

    const countRuns = () => workers.flatMap(({ lines }) => lines).length;
    let faults = 0;
    for (; (faults + 1) * ORDERS_PER_FAULT < ORDER_COUNT; faults++) {
      await waitFor('more orders have shipped', async () => (await shipped.size()) >= (faults + 1) * ORDERS_PER_FAULT);
      const target = countRuns() + ORDERS_PER_BATCH / 4;
      flows.push(...(await addOrders()));
      await waitFor('the workers are busy with the batch', async () => countRuns() >= target);
      const leader = await cluster.leaderOfQueue('ship{shop}');
      workers[faults]?.process.kill('SIGKILL');
      await cluster.kill(leader);
      startWorker();
      await cluster.start(leader);
    }
    await waitFor('the queues are empty', async () => {
      for (const step of STEPS) if ((await client.queue(`${step}{shop}`).peek({ n: 1 })).length > 0) return false;
      return true;
    });

    const shipments = (await shipped.peek({ n: 2 * ORDER_COUNT })).map(({ body }) => body);
    expect(shipments.sort((a, b) => a.order - b.order)).to.deep.equal(
      flows.map(({ children: [charge, reserve] }, order) => ({
        order,
        children: [
          { queue: 'charge{shop}', id: charge?.id, state: 'completed', value: `payment ${order}` },
          { queue: 'reserve{shop}', id: reserve?.id, state: 'completed', value: `reservation ${order}` },
        ],
      })),
    );
    const runs = STEPS.map(
      (step) => workers.flatMap(({ lines }) => lines).filter((line) => line.startsWith(step)).length,
    );
    expect(countRuns(), 'the kills interrupted handlers').to.be.above(3 * ORDER_COUNT);
    console.log(
      `      ${shipments.length} orders shipped once; ${faults} workers and ${faults} shard leaders killed; handler runs: ${STEPS.map((step, i) => `${runs[i]} ${step}`).join(', ')}`,
    );
  });
});
