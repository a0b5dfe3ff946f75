/** Tests a queue between the first and the last command of its restore, and the conditions for beginning one. */
import { expect } from 'chai';
import { encode } from '../../../protocol/encoding/codec.js';
import { diagnose } from '../../../protocol/schema/diagnosis.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry } from '../../../protocol/schema/services/queues/job-options.js';
import type { RestoreRecord } from '../../../protocol/schema/services/queues/queue-restore.js';
import { ReplicaPair } from '../replica-pair.js';
import { listAllIds } from './queue-views.js';
import { restoreQueues } from './repair-commands.js';
import { createExporter, ShardDriver } from './shard-driver.js';

const [QUEUE, OTHER] = ['a{t}', 'b{t}'];
const NOW = 1_800_000_000_000;
const BODY = encode('job');
const MINUTE_MS = 60_000;

describe('the restore of a queue', () => {
  let shard: ShardDriver;
  let cursor: number;

  beforeEach(() => {
    shard = new ShardDriver(new ReplicaPair('s0', {}));
    shard.pair.time = 100 * MINUTE_MS;
    shard.setClock(NOW);
    cursor = 0;
  });

  const begin = (archive = 'x') => shard.send('queue.restore_begin', [archive, [['keep_dead_ms', 1000]], 10], QUEUE);
  const end = () => shard.send('queue.restore_end', ['x', cursor, false], QUEUE);
  const add = (...options: JobOptionEntry[]) => shard.send('queue.add', [[[BODY, options]]], QUEUE)[0]?.[0] as number;
  const fetch = (queue = QUEUE) => shard.send('queue.work', [[], 10, 0, 0, false], queue).map(([id]) => id);
  const stateOf = (id: number) => shard.send('queue.get', [id], QUEUE)?.[1];

  function apply(...records: RestoreRecord[]): void {
    cursor = shard.send(
      'queue.restore',
      ['x', cursor, records.map((record, i) => [cursor + 1 + i, record] as const)],
      QUEUE,
    );
  }

  it('delivers nothing and fires no timer before its end, even after a restart', () => {
    begin();
    apply(
      ['job', [1, 'waiting', BODY, []]],
      ['job', [2, 'waiting', BODY, [['due_at', NOW + 500]]]],
      ['job', [3, 'waiting', BODY, [['expires_at', NOW + 500]]]],
      ['job', [4, 'dead', BODY, []]],
      ['dead', [4, NOW]],
      ['schedule', [['s', BODY, 4, '', '', 50_000, false], 0, 0, NOW + 100, null]],
    );
    shard.pair.restartRebuiltReplica(true);
    shard.pass(MINUTE_MS);
    expect([fetch(), listAllIds(shard, QUEUE).map(stateOf)]).to.deep.equal([[], ['ready', 'delayed', 'ready', 'dead']]);
    expect(diagnose(fromPairs(shard.send('queue.why', [], QUEUE)), 'queue')[0].cause).to.equal('restoring');
    end();
    shard.pass(5000);
    expect([fetch(), listAllIds(shard, QUEUE), add()]).to.deep.equal([[1, 2], [1, 2], 11]);
    shard.pair.compare();
  });

  it("refuses other changes, also from another queue's command", () => {
    begin();
    apply(['job', [1, 'waiting', BODY, []]]);
    for (const change of [
      () => add(),
      () => shard.send('queue.discard', [1], QUEUE),
      () => shard.send('queue.configure', [[['paused', true]]], QUEUE),
      () => shard.send('queue.commit', [[], [[QUEUE, BODY, []]]], OTHER),
    ])
      expect(change).to.throw(/is being restored/);
    expect(() => begin('y')).to.throw(/has a part of another restore/);
  });

  it('fails once the queue has been deleted, which accepts jobs again', () => {
    begin();
    apply(['job', [1, 'waiting', BODY, []]]);
    shard.deleteQueue(QUEUE);
    expect(() => apply(['job', [2, 'waiting', BODY, []]])).to.throw(/was deleted/);
    begin();
    expect(() => apply(['job', [2, 'waiting', BODY, []]]), 'after another run has begun').to.throw(/was deleted/);
    shard.deleteQueue(QUEUE);
    expect(add()).to.equal(11);
  });

  it('is refused if the queue has a job, a schedule or another setting, but not if it has the same setting', () => {
    const id = add();
    expect(begin).to.throw(/has jobs/);
    shard.send('queue.discard', [id], QUEUE);
    shard.send('schedule.set', [['s', BODY, 4, '', '', MINUTE_MS, false], false, 0, 0], QUEUE);
    expect(begin).to.throw(/has schedules/);
    shard.deleteQueue(QUEUE);
    shard.send('queue.configure', [[['keep_dead_ms', 2000]]], QUEUE);
    expect(begin).to.throw(/another value of the setting keep-dead-for/);
    shard.send('queue.configure', [[['keep_dead_ms', 1000]]], QUEUE);
    expect(begin()).to.equal('ready');
  });

  it('waits while the handler of a deleted job holds its message group', () => {
    const id = add(['group', 'g']);
    fetch();
    shard.deleteQueue(QUEUE);
    expect(begin()).to.equal('waiting');
    expect(() => apply(['job', [id, 'waiting', BODY, []]])).to.throw();
    shard.pass(MINUTE_MS);
    expect(begin()).to.equal('ready');
  });

  it('unlinks a child that its deleted parent got after the backup', () => {
    const flow = (index: number): JobOptionEntry[] => [['parent', [index, 'fail']]];
    shard.send(
      'queue.commit',
      [
        [],
        [
          [QUEUE, BODY, []],
          [QUEUE, BODY, flow(0)],
          [OTHER, BODY, flow(0)],
        ],
      ],
      QUEUE,
    );
    shard.deleteQueue(QUEUE);
    begin();
    apply(
      ['job', [1, 'waiting', BODY, []]],
      ['job', [2, 'waiting', BODY, []]],
      ['child', [1, QUEUE, 2, 'live', [['policy', 'fail']]]],
    );
    end();
    shard.send('queue.finish', [fetch(OTHER)[0] as number, 1, null], OTHER);
    expect(stateOf(1)).to.equal('blocked');
  });

  it('does not report a restored job as purged', () => {
    shard.send('queue.configure', [[['keep_ms', MINUTE_MS]]], QUEUE);
    const id = add();
    const exporter = createExporter(shard.pair.copy());
    shard.send('queue.clear', ['', 0], QUEUE);
    return restoreQueues(exporter, shard).then(() =>
      expect(shard.send('queue.result', [id, false], QUEUE)).to.deep.equal([false, null]),
    );
  });

  it('is not skipped after a purge, even if the earlier run was killed before it could remove its mark', () => {
    begin();
    end();
    shard.send('queue.clear', ['', 0], QUEUE);
    expect(shard.send('queue.restore_check', ['x', [['keep_dead_ms', 1000]]], QUEUE)).to.equal(null);
  });

  it('keeps a pause that an operator has set on the empty queue', async () => {
    const id = add();
    const exporter = createExporter(shard.pair.copy());
    shard.deleteQueue(QUEUE);
    shard.send('queue.configure', [[['paused', true]]], QUEUE);
    await restoreQueues(exporter, shard);
    expect([listAllIds(shard, QUEUE), fetch()]).to.deep.equal([[id], []]);
  });

  it("skips the IDs that the backup's cluster can have issued since, within the 15 digits of a BullMQ job id", async () => {
    add();
    const exporter = createExporter(shard.pair);
    shard = new ShardDriver(new ReplicaPair('s0', {}));
    shard.setClock(NOW);
    await restoreQueues(exporter, shard, { isForeign: true });
    expect(add()).to.be.within(2 ** 40, 10 ** 15);
  });

  it('skips IDs in all queues of the shard, and never lowers a counter', () => {
    const addTo = (queue: string) => shard.send('queue.add', [[[BODY, []]]], queue)[0]?.[0];
    add();
    for (const lastId of [100, 50]) shard.send('queue.skip_ids', [lastId], '');
    expect([add(), add(), addTo(OTHER)]).to.deep.equal([101, 102, 101]);
    shard.send('queue.skip_ids', [101], '');
    expect([add(), fetch()]).to.deep.equal([103, [1, 101, 102, 103]]);
  });

  it('keeps the times of day in an older backup, and leaves out what has expired since', async () => {
    shard.send('queue.configure', [[['keep_completed_ms', MINUTE_MS]]], QUEUE);
    const [completed, dead] = [add(), add()];
    fetch();
    shard.send('queue.finish', [completed, 1, null], QUEUE);
    shard.send('queue.reject', [dead, 1, 'no'], QUEUE);
    const [, delayed] = [add(['expire_ms', MINUTE_MS]), add(['delay_ms', 10 * MINUTE_MS])];
    shard.send('schedule.set', [['s', BODY, 4, '', '', 3 * MINUTE_MS, false], false, 0, 0], QUEUE);
    const exporter = createExporter(shard.pair, NOW + 4 * MINUTE_MS);
    shard = new ShardDriver(new ReplicaPair('s0', {}));
    shard.pair.time = 7 * MINUTE_MS;
    shard.setClock(NOW + 4 * MINUTE_MS);
    await restoreQueues(exporter, shard);
    expect(exporter.outline(QUEUE)).to.include({ jobs: 2, expired_jobs: 2 });
    expect(listAllIds(shard, QUEUE)).to.deep.equal([dead, delayed]);
    expect(shard.send('queue.get', [dead], QUEUE)?.[4]).to.deep.equal(['no', '', NOW]);
    expect(shard.send('queue.get', [delayed], QUEUE)?.[3][4]).to.equal(6 * MINUTE_MS);
    expect(shard.send('schedule.list', ['', 1], QUEUE)[0]?.[7]).to.equal(2 * MINUTE_MS);
  });
});
