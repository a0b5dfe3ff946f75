/** Tests that the restore of a queue survives changes of the leader, while a worker waits for its jobs. */
import { expect } from 'chai';
import { encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { QueueRestorer, type RestoreTarget } from '../../../../tui/commands/definitions/backup/queue-restorer.js';
import { startCluster } from '../scenario-helpers.js';

const IDS = Array.from({ length: 900 }, (_, i) => 2 * i + 1);

describe('a queue that is restored while its leaders crash', () => {
  it('delivers each job once and in order, and only after the last command', async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('operator', { timeout_ms: 30_000 }));
    const worker = await cluster.result(cluster.client('worker', { timeout_ms: 30_000 }));
    const group = client.groupOf('mail');
    const received: number[] = [];
    void worker.queue<number>('mail').work((id) => void received.push(id), { signals: false, onFailure() {} });
    const target: RestoreTarget = {
      send: async (operation, argument, queue) =>
        (await client[OPERATIONS[operation].kind](operation, argument, { queue })).value as never,
      wait: async () => {},
    };
    const restorer = new QueueRestorer(target, 'a', {
      ...{ queue: 'mail', settings: [], last_id: 2000, linked_queues: [], jobs: IDS.length, schedules: 0 },
      ...{ expired_jobs: 0, events: 0, quarantines: 0, has_dedup_ids: false },
    });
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
