/** Tests the merge of a backup into a queue that is in use. */

import { mock } from 'node:test';
import { expect } from 'chai';
import { MessagePage, PAGE_MESSAGES_MAX } from '../../../node/services/messages/message-page.js';
import { QUEUE_LIMITS } from '../../../node/services/queues/core/limits.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { VALUE_ID_LENGTH } from '../../../protocol/schema/services/queues/job-chunks.js';
import type { JobOptionEntry } from '../../../protocol/schema/services/queues/job-options.js';
import { ACK_STATUS } from '../../../protocol/schema/services/queues/queue-model.js';
import type { MergeEntry } from '../../../protocol/schema/services/queues/queue-restore.js';
import { findMergeGaps, findScheduleGaps } from '../../../tui/commands/definitions/backup/restore-errors.js';
import { listIds } from '../../support/services/queue-invariants.js';
import { ReplicaPair } from '../replica-pair.js';
import { listAllIds } from './queue-views.js';
import { mergeQueue, restoreQueues } from './repair-commands.js';
import { createExporter, ShardDriver } from './shard-driver.js';

const [QUEUE, OTHER] = ['a{t}', 'b{t}'];
const BODY = encode('job');

describe('the merge of a queue', () => {
  let shard: ShardDriver;

  beforeEach(() => {
    shard = new ShardDriver(new ReplicaPair('s0', {}));
    shard.setClock(1_800_000_000_000);
  });

  const add = (...options: JobOptionEntry[]) => shard.send('queue.add', [[[BODY, options]]], QUEUE)[0]?.[0] as number;
  const take = (queue = QUEUE) =>
    shard.send('queue.work', [[], 10, 0, 0, false], queue).map(([id, , delivery]) => [id, delivery] as const);
  const finish = (receipt: readonly [number, number], queue = QUEUE) =>
    shard.send('queue.finish', [...receipt, null], queue);
  const finishAll = () => take().map((receipt) => finish(receipt));
  const backUp = () => createExporter(shard.pair.copy());
  const purge = () => shard.send('queue.clear', ['', 0], QUEUE);

  it('adds the missing jobs ahead of the newer ones, once, and again after a later accident', async () => {
    const old = [add(), add()];
    const backup = backUp();
    for (const newer of [[3], [4]]) {
      purge();
      expect([add()]).to.deep.equal(newer);
      expect((await mergeQueue(backup, shard, QUEUE)).counts.merged).to.equal(2);
      expect((await mergeQueue(backup, shard, QUEUE)).counts.merged).to.equal(0);
      expect(listIds(shard.queues.lifecycle, QUEUE, 'prioritized')).to.deep.equal([...old, ...newer]);
    }
    expect(shard.pair.tableNames).not.to.include('queues.restores');
  });

  it('adds many jobs in order, and copies a page of newer jobs only for the first of them', async () => {
    const addMany = (count: number) =>
      shard.send('queue.add', [Array.from({ length: count }, () => [BODY, []])], QUEUE);
    addMany(1000);
    const backup = backUp();
    shard.deleteQueue(QUEUE);
    addMany(37);
    const rebuildWith = mock.method(MessagePage.prototype, 'rebuildWith');
    await mergeQueue(backup, shard, QUEUE).finally(() => rebuildWith.mock.restore());
    expect(listIds(shard.queues.lifecycle, QUEUE, 'prioritized')).to.deep.equal(
      Array.from({ length: 1037 }, (_, i) => i + 1),
    );
    // Each of the two replicas copies the page until it is full.
    expect(rebuildWith.mock.callCount()).to.be.below(2 * PAGE_MESSAGES_MAX);
    shard.pair.restartRebuiltReplica(true);
    shard.pair.compare();
  });

  it('skips a job that the queue retains, or that completes during the merge', async () => {
    const [retained] = [add(['keep_completed', 5]), add(), add()];
    const backup = backUp();
    const [first, second] = take();
    finish(first as [number, number]);
    let requests = 0;
    shard.send('queue.discard', [3], QUEUE);
    await mergeQueue(backup, shard, QUEUE, {
      beforeRequest: () => void (++requests === 4 && finish(second as [number, number])),
    });
    expect([listAllIds(shard, QUEUE), take().map(([id]) => id)]).to.deep.equal([[retained, 3], [3]]);
  });

  it('names flows and jobs whose keys are taken, and adds the rest', async () => {
    const [keyed, unique] = [add(['key', 'k']), add(['unique', 'u'])];
    shard.send(
      'queue.commit',
      [
        [],
        [
          [QUEUE, BODY, []],
          [QUEUE, BODY, [['parent', [0, 'fail']]]],
        ],
      ],
      QUEUE,
    );
    const plain = add();
    const backup = backUp();
    purge();
    const newer = [add(['key', 'k']), add(['unique', 'u'])];
    const { unmerged } = await mergeQueue(backup, shard, QUEUE);
    expect(unmerged.map(({ id, reason }) => `${id} ${reason}`)).to.deep.equal([
      '3 flow',
      '4 flow',
      `${keyed} key_taken`,
      `${unique} key_taken`,
    ]);
    expect(listAllIds(shard, QUEUE)).to.deep.equal([plain, ...newer]);
  });

  for (const group of [[], [['group', 'g']]] as JobOptionEntry[][])
    it(`keeps a redriven job behind the newer job with its unique key, ${group.length > 0 ? 'in a' : 'without a'} message group`, async () => {
      const redriven = add(['unique', 'u'], ...group);
      shard.send('queue.reject', [...(take()[0] as [number, number]), 'no'], QUEUE);
      const newer = add(['unique', 'u'], ...group);
      const running = take();
      shard.send('queue.retry_many', [[[QUEUE, redriven]]], QUEUE);
      const backup = backUp();
      finish(running[0] as [number, number]);
      purge();
      expect((await mergeQueue(backup, shard, QUEUE)).unmerged).to.deep.equal([]);
      expect([listAllIds(shard, QUEUE), take().map(([id]) => id)]).to.deep.equal([[redriven, newer], [newer]]);
    });

  it('keeps a redriven job behind the next job of its message group, which has not started', async () => {
    const [redriven, next] = [add(['group', 'g']), add(['group', 'g'])];
    shard.send('queue.reject', [...(take()[0] as [number, number]), 'no'], QUEUE);
    shard.send('queue.retry_many', [[[QUEUE, redriven]]], QUEUE);
    const backup = backUp();
    expect(listIds(shard.queues.lifecycle, QUEUE, 'prioritized')).to.deep.equal([next]);
    purge();
    await mergeQueue(backup, shard, QUEUE);
    expect([listAllIds(shard, QUEUE), take().map(([id]) => id)]).to.deep.equal([[redriven, next], [next]]);
  });

  it('names the jobs and schedules for which the shard has no space, and adds the rest', async () => {
    const queue = { ...QUEUE_LIMITS, schedules_max: 1, bytes_max: 10_000, full_queues_max: 1 };
    shard = new ShardDriver(new ReplicaPair('s0', { queue }));
    shard.setClock(1_800_000_000_000);
    const addLarge = () => shard.send('queue.add', [[[encode('x'.repeat(6000)), []]]], QUEUE)[0]?.[0];
    const schedule = (name: string, target: string) =>
      shard.send('schedule.set', [[name, BODY, 4, '', '', 60_000, false], false, 0, 0], target);
    const [large, small] = [addLarge(), add()];
    schedule('lost', QUEUE);
    const backup = backUp();
    shard.deleteQueue(QUEUE);
    const newer = addLarge();
    schedule('newer', OTHER);
    const merger = await mergeQueue(backup, shard, QUEUE);
    expect(listAllIds(shard, QUEUE)).to.deep.equal([small, newer]);
    const unmerged = merger.unmerged.map((job) => ({ queue: QUEUE, ...job }));
    const gaps = [...findMergeGaps(unmerged, []), ...findScheduleGaps(merger)];
    expect(gaps.map(({ problem }) => problem)).to.deep.equal([
      `queue ${QUEUE} lacks 1 job (${large}), because the queue or its shard is full`,
      `queue ${QUEUE} lacks 1 schedule (lost), because its shard has reached a limit`,
    ]);
  });

  for (const isRunning of [false, true])
    it(`runs a message group in the order of its IDs${isRunning ? ', after a newer job that is running' : ''}`, async () => {
      const addToGroup = () => add(['group', 'g']);
      const old = [addToGroup(), addToGroup()];
      const backup = backUp();
      purge();
      const [first, second] = [addToGroup(), addToGroup()];
      const running = isRunning ? take() : [];
      await mergeQueue(backup, shard, QUEUE);
      const order: number[][] = [];
      for (let taken = [...running, ...take()]; taken.length > 0; taken = take()) {
        order.push(taken.map(([id]) => id));
        for (const receipt of taken) finish(receipt);
      }
      expect(order).to.deep.equal((isRunning ? [first, ...old, second] : [...old, first, second]).map((id) => [id]));
    });

  it('displaces no newer finished job, and leaves the settings alone', async () => {
    shard.send('queue.configure', [[['keep_completed', 5]]], QUEUE);
    const [, old] = [add(), add()];
    finishAll();
    const backup = backUp();
    shard.deleteQueue(QUEUE);
    shard.send('queue.configure', [[['keep_completed', 2]]], QUEUE);
    const newer = add();
    finishAll();
    const { counts, changedSettings } = await mergeQueue(backup, shard, QUEUE);
    expect([counts, changedSettings]).to.deep.equal([{ merged: 1, expired: 1 }, ['keep-completed']]);
    expect(listIds(shard.queues.lifecycle, QUEUE, 'completed')).to.deep.equal([old, newer]);
  });

  it('adds a missing schedule, and keeps a changed one', async () => {
    const schedule = (name: string, every_ms: number) =>
      shard.send('schedule.set', [[name, BODY, 4, '', '', every_ms, false], false, 0, 0], QUEUE);
    for (const name of ['changed', 'lost']) schedule(name, 60_000);
    const backup = backUp();
    shard.deleteQueue(QUEUE);
    schedule('changed', 5000);
    expect((await mergeQueue(backup, shard, QUEUE)).addedSchedules).to.deep.equal(['lost']);
    expect(shard.queues.schedules.get(QUEUE, 'changed')?.every_ms).to.equal(5000);
  });

  it('waits for the handler of a removed job that holds its message group, and names the job if that takes too long', async () => {
    const id = add(['group', 'g']);
    const backup = backUp();
    const [receipt] = take();
    shard.deleteQueue(QUEUE);
    expect((await mergeQueue(backup, shard, QUEUE)).unmerged).to.deep.equal([{ id, reason: 'busy' }]);
    await mergeQueue(backup, shard, QUEUE, { onWait: () => finish(receipt as [number, number]) });
    expect(take().map(([taken]) => taken)).to.deep.equal([id]);
  });

  it('adds a job that exceeds one command together with its state, and keeps no upload', async () => {
    const [[id] = [0]] = shard.send('queue.add', [[[encode('b'.repeat(999_000)), []]]], QUEUE);
    shard.send(
      'queue.update',
      [
        ['id', id],
        ['state', [['cursor', encode('s'.repeat(60_000))]]],
      ],
      QUEUE,
    );
    const [backup, state] = [backUp(), shard.send('queue.state', [['id', id]], QUEUE)];
    purge();
    const beforeRequest = () => {
      if (shard.queues.lifecycle.hasJob(QUEUE, id))
        expect(shard.send('queue.state', [['id', id]], QUEUE)).to.deep.equal(state);
    };
    await mergeQueue(backup, shard, QUEUE, { beforeRequest });
    beforeRequest();
    shard.pass();
    expect([listAllIds(shard, QUEUE), shard.queues.lifecycle.chunks.usage.total.stored]).to.deep.equal([[id], 0]);
  });

  it('adds no part of a job if one of its records is invalid', () => {
    const id = add();
    purge();
    const merge = (details: MergeEntry[1], uploads: string[] = []) =>
      shard.send('queue.merge', [null, [[['job', [id, 'waiting', BODY, []]], details, uploads]]], QUEUE);
    const upload = '1'.repeat(VALUE_ID_LENGTH);
    expect(() => merge([['log', [id + 1, ['line']]]])).to.throw(/belongs to another job/);
    expect(() => merge([['successor', [id, [BODY, '', '', []]]]])).to.throw(/cannot have this successor/);
    expect(() => merge([], [upload])).to.throw(/upload/);
    shard.send('queue.upload', [upload, BODY.length, 0, BODY, 0], QUEUE);
    expect(() => merge([], [upload])).to.throw(/not one of its records/);
    expect(listAllIds(shard, QUEUE)).to.deep.equal([]);
  });

  it("keeps the children of a job's former run from affecting its new children", async () => {
    const id = add();
    const backup = backUp();
    const spawn = (count: number) => {
      const children = Array.from({ length: count }, () => [OTHER, BODY, [['parent', [0, 'fail']]]] as const);
      shard.send('queue.spawn', [...(take()[0] as [number, number]), [], children as never], QUEUE);
      return take(OTHER);
    };
    const orphans = spawn(2);
    purge();
    await mergeQueue(backup, shard, QUEUE);
    const [child] = spawn(1);
    for (const orphan of orphans) finish(orphan, OTHER);
    expect(shard.send('queue.get', [id], QUEUE)?.[1]).to.equal('blocked');
    finish(child as [number, number], OTHER);
    expect(shard.send('queue.get', [id], QUEUE)?.[1]).to.equal('ready');
  });

  it('is refused while the queue is being restored', async () => {
    add();
    const backup = backUp();
    purge();
    shard.send('queue.restore_begin', ['x', [], 1], QUEUE);
    expect(() => shard.send('queue.merge', [null, []], QUEUE)).to.throw(/is being restored/);
    expect(await mergeQueue(backup, shard, QUEUE).catch(String)).to.match(/is being restored/);
  });

  describe('and the receipts from before it', () => {
    const repairs = {
      merge: (backup: ReturnType<typeof backUp>) => mergeQueue(backup, shard, QUEUE),
      restore: (backup: ReturnType<typeof backUp>) => restoreQueues(backup, shard),
    };

    for (const [name, repair] of Object.entries(repairs))
      it(`are stale after each ${name}, while the job counts only its own deliveries`, async () => {
        const id = add();
        const backup = backUp();
        const receipts = take();
        for (let accidents = 0; accidents < 3; accidents++) {
          shard.deleteQueue(QUEUE);
          await repair(backup);
          const fresh = take();
          for (const receipt of receipts) expect(finish(receipt)[0]).to.equal(ACK_STATUS.stale);
          expect(shard.send('queue.get', [id], QUEUE)?.[3][2]).to.equal(1);
          receipts.push(...fresh);
        }
      });

    it('are stale after the restore of a whole cluster, also from the backup of such a cluster', () => {
      const id = add();
      for (let restores = 0; restores < 2; restores++) {
        const backup = shard.pair.copy();
        const [old] = take();
        backup.restoreBackup();
        shard = new ShardDriver(backup, 10 * (restores + 1));
        const [fresh] = take();
        expect(finish(old as [number, number])[0]).to.equal(ACK_STATUS.stale);
        shard.send('queue.nack', [...(fresh as [number, number]), 0, true], QUEUE);
      }
      const newId = add();
      expect([take().at(-1), shard.send('queue.get', [id], QUEUE)?.[3][2]]).to.deep.equal([[newId, 1], 3]);
    });

    it('keep their plain numbers in a cluster that 0.10.0 has restored, whose workers can be of that release', () => {
      const id = add();
      shard.pair.restoreBackup(([key]) => !key.includes('receipts'));
      shard = new ShardDriver(shard.pair, 10);
      expect(take()).to.deep.equal([[id, 1]]);
    });

    it('stay stale while the job is delivered 200 times, completes and runs again', async () => {
      const id = add(['keep_completed', 1]);
      const backup = backUp();
      const numbers = take().map(([, delivery]) => delivery);
      shard.deleteQueue(QUEUE);
      await repairs.merge(backup);
      for (let i = 0; i < 200; i++) {
        const [[, delivery] = [0, 0]] = take();
        numbers.push(delivery);
        if (i === 100) {
          finish([id, delivery]);
          expect(shard.send('queue.get', [id], QUEUE)?.[3][2]).to.equal(101);
          shard.send('queue.rerun', [['id', id]], QUEUE);
        } else shard.send('queue.nack', [id, delivery, 0, true], QUEUE);
      }
      expect([new Set(numbers).size, shard.send('queue.get', [id], QUEUE)?.[3][2]]).to.deep.equal([201, 200]);
    });
  });
});
