/** Tests the receipts that the handlers of a deleted queue's jobs send while that queue is being restored. */
import { expect } from 'chai';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../../../protocol/schema/operations.js';
import { ReplicaPair } from '../../../../../differential/replica-pair.js';
import { ShardDriver } from '../../../../../differential/restore/shard-driver.js';

const QUEUE = 'a';
const BODY = encode('job');

describe('the receipt of a deleted job, while its queue is being restored', () => {
  let shard: ShardDriver;

  const begin = () => shard.send('queue.restore_begin', ['x', [], 10], QUEUE);

  beforeEach(() => {
    shard = new ShardDriver(new ReplicaPair('s0', {}));
    shard.setClock(1_800_000_000_000);
  });

  it("ends the job's hold on its message group, for which the restore waits", () => {
    shard.send('queue.add', [[[BODY, [['group', 'g']]]]], QUEUE);
    shard.send('queue.work', [[], 1, 0, 0, false], QUEUE);
    shard.deleteQueue(QUEUE);
    expect(begin()).to.equal('waiting');
    shard.send('queue.finish', [1, 1, null], QUEUE);
    expect(begin()).to.equal('ready');
  });

  it('does not settle the restored job, whose flow can still be missing', () => {
    begin();
    shard.send('queue.restore', ['x', 0, [[1, ['job', [1, 'waiting', BODY, [['deliveries', 1]]]]]]], QUEUE);
    const finish = [0, OPERATIONS['queue.finish'].number, encode([1, 1, null])] as const;
    shard.send('queue.batch', [[QUEUE], [[...finish]]], QUEUE);
    expect(shard.send('queue.get', [1], QUEUE)?.[1]).to.equal('ready');
  });
});
