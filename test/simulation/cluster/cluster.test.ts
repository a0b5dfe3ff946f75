/** Tests the simulated cluster's own cleanup, which no other test would notice if it did nothing. */
import { expect } from 'chai';
import type { Task } from '../../../protocol/client/queues/types.js';
import { STEP_TIMEOUT_MS, startCluster } from '../scenarios/scenario-helpers.js';

describe('workers of a simulated client', () => {
  async function startBusyWorker() {
    const cluster = await startCluster();
    const queue = (await cluster.result(cluster.client('worker'))).queue('jobs');
    const listenerCount = process.listenerCount('SIGTERM');
    const tasks: Task[] = [];
    const worker = queue.work((_, task) => new Promise(() => tasks.push(task)));
    await cluster.result(queue.produce('job'));
    await cluster.until(() => tasks.length > 0, STEP_TIMEOUT_MS);
    const observe = () => ({
      isRunning: worker.state === 'running',
      isHandlerAborted: tasks[0]?.signal.aborted,
      signalListeners: process.listenerCount('SIGTERM') - listenerCount,
    });
    expect(observe()).to.deep.equal({ isRunning: true, isHandlerAborted: false, signalListeners: 1 });
    return { cluster, observe };
  }

  const STOPPED = { isRunning: false, isHandlerAborted: true, signalListeners: 0 };

  it('stop and remove their signal listeners when closeWorkers is called', async () => {
    const { cluster, observe } = await startBusyWorker();
    cluster.closeWorkers();
    expect(observe()).to.deep.equal(STOPPED);
  });

  it('stop and remove their signal listeners when their client is killed', async () => {
    const { cluster, observe } = await startBusyWorker();
    cluster.killClient('worker');
    await cluster.advance(1);
    expect(observe()).to.deep.equal(STOPPED);
  });
});

describe('a retired node', () => {
  it('stays down if it is retired again while an impostor has its name', async () => {
    const cluster = await startCluster();
    cluster.retire('n1');
    cluster.startImpostor('n1');
    expect(cluster.isUp('n1')).to.equal(true);
    cluster.retire('n1');
    cluster.start('n1');
    expect(cluster.isUp('n1')).to.equal(false);
  });
});
