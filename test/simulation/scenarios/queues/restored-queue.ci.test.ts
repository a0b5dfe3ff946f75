/** Tests that the restore and the merge of a queue work with a real leader, and survive its crash. */

import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { QueueMerger } from '../../../../tui/commands/definitions/backup/queue-merger.js';
import { QueueRestorer, type RestoreTarget } from '../../../../tui/commands/definitions/backup/queue-restorer.js';
import { startCluster } from '../scenario-helpers.js';

const IDS = Array.from({ length: 900 }, (_, i) => 2 * i + 1);
const OUTLINE = {
  ...{ queue: 'mail', settings: [], last_id: 2000, linked_queues: [], jobs: IDS.length, schedules: 0 },
  ...{ expired_jobs: 0, events: 0, quarantines: 0, missed_runs: 0, has_dedup_ids: false },
};

const targetOf = (client: Cluster): RestoreTarget => ({
  send: async (operation, argument, queue) =>
    (await client[OPERATIONS[operation].kind](operation, argument, { queue })).value as never,
  wait: async () => {},
});

describe('a queue that is restored while its leaders crash', () => {
  it('delivers each job once and in order, and only after the last command', async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('operator', { timeout_ms: 30_000 }));
    const worker = await cluster.result(cluster.client('worker', { timeout_ms: 30_000 }));
    const group = client.groupOf('mail');
    const received: number[] = [];
    void worker.queue<number>('mail').work((id) => void received.push(id), { signals: false, onFailure() {} });
    const restorer = new QueueRestorer(targetOf(client), 'a', OUTLINE);
    await cluster.result(restorer.begin());
    for (let from = 0; from < IDS.length; from += 300) {
      const sent = (async () => {
        for (const id of IDS.slice(from, from + 300))
          await restorer.add(['record', id, ['job', [id, 'waiting', encode(id), []]]], 20);
        await restorer.flush();
      })();
      await cluster.advance(from / 100);
      const [leader = ''] = cluster.leaders(group);
      cluster.kill(leader);
      await cluster.result(sent);
      cluster.start(leader);
      await cluster.advance(3000);
    }
    expect(received).to.deep.equal([]);
    await cluster.result(restorer.end());
    await cluster.until(() => received.length >= IDS.length, 60_000);
    await cluster.advance(1000);
    expect(received).to.deep.equal(IDS);
    expect(new Set(cluster.fingerprints(group)).size).to.equal(1);
    await cluster.closeWorkers();
  });
});

describe('a queue that is merged while its leader crashes', () => {
  it('delivers each old and new job once, as its first delivery', async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('operator', { timeout_ms: 30_000 }));
    const queue = client.queue<number>('mail');
    const ids = (await cluster.result(queue.produceMany(IDS))).map(({ id }) => id);
    await cluster.result(queue.purge());
    const received: number[] = [];
    void queue.work((body, { deliveries }) => void received.push(deliveries === 1 ? body : -1), { signals: false });
    const merger = new QueueMerger(targetOf(client), OUTLINE);
    await cluster.result(merger.findMissing(ids, []));
    const merged = (async () => {
      for (const [i, id] of ids.entries())
        await merger.add(['record', id, ['job', [id, 'waiting', encode(IDS[i]), []]]], 20);
      await merger.flush();
    })();
    await cluster.until(() => received.length > 0, 10_000);
    cluster.kill(cluster.leaders(client.groupOf('mail'))[0] ?? '');
    await cluster.result(Promise.all([merged, queue.produce(0)]));
    await cluster.until(() => received.length > IDS.length, 60_000);
    await cluster.advance(1000);
    expect(received.sort((a, b) => a - b)).to.deep.equal([0, ...IDS]);
    await cluster.closeWorkers();
  });
});

describe('a restored schedule with a single date that has passed', () => {
  it('runs once, after the restore has ended', async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('operator', { timeout_ms: 30_000 }));
    const restorer = new QueueRestorer(targetOf(client), 'a', OUTLINE);
    const schedule = ['once', encode(1), 4, '2001-01-01T00:00:00', 'UTC', 0, false] as const;
    await cluster.result(restorer.begin());
    await restorer.add(['record', 1, ['schedule', [schedule, 0, 0, Date.UTC(2001, 0), null]]], 50);
    await cluster.result(restorer.flush());
    await cluster.advance(5000);
    expect(await cluster.result(client.queue('mail').size())).to.equal(0);
    await cluster.result(restorer.end());
    await cluster.advance(10_000);
    expect(await cluster.result(client.queue('mail').size())).to.equal(1);
  });
});
