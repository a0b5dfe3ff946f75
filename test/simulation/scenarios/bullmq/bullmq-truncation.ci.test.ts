/** Tests that the BullMQ backend marks each text that it shortens. */
import type { JobJson, MinimalJob, WorkerOptions } from 'bullmq';
import { expect } from 'chai';
import { stub } from '../../../support/stub.js';
import { loadBackend } from '../../workloads/features/bullmq-backend-loader.js';
import type { FeatureContext } from '../../workloads/features/context.js';
import { startCluster } from '../scenario-helpers.js';

const TOKEN = `${'0'.repeat(36)}:1`;
const MARK = '... [truncated]';
const marked = (length: number) => 'x'.repeat(length - MARK.length) + MARK;

describe('a long text of a BullMQ job', () => {
  it('ends in a mark if it is a truncated log line, failure reason or stack trace', async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('a'));
    const factory = loadBackend(stub<FeatureContext>({ cluster }), client, {});
    const settings: WorkerOptions = { connection: {}, lockDuration: 60_000 };
    const worker = factory('videos', settings, { withBlockingConnection: true });
    await cluster.result(worker.addJob({ name: 'job', data: '{}', opts: {}, timestamp: 0 } as JobJson, 'a'));
    await cluster.result(worker.moveToActive(TOKEN));
    const [whole, long] = ['x'.repeat(16_384), 'x'.repeat(30_000)];
    for (const line of [whole, `${whole}x`]) await cluster.result(worker.addLog('a', line));
    const job = stub<MinimalJob>({ id: 'a', parentKey: undefined, opts: {}, stacktrace: [long] });
    await cluster.result(worker.moveToFailed(job, long, false, TOKEN, false, { stacktrace: JSON.stringify([long]) }));

    const { logs } = await cluster.result(worker.getJobLogs('a', 0, -1, true));
    const stored = await cluster.result(worker.getJobData('a'));
    expect([logs, stored?.failedReason, stored?.stacktrace]).to.deep.equal([
      [whole, marked(16_384)],
      marked(20_000),
      JSON.stringify([marked(10_000)]),
    ]);
  });
});
