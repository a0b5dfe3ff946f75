/** Tests that a shard removes expired deduplication IDs without further traffic, so that a purge can erase them. */
import { expect } from 'chai';
import { RULES_V9 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { ReplicaPair } from '../../../../../differential/replica-pair.js';
import { ShardDriver } from '../../../../../differential/restore/shard-driver.js';

const WINDOW_MS = 300_000;

describe('the deduplication IDs of an idle shard', () => {
  for (const [title, rulesVersion, remaining] of [
    ['stay after their window under rules 9', RULES_V9, 2],
    ['are removed after their window', NEWEST_ENTRY_VERSION, 0],
  ] as const)
    it(title, () => {
      const shard = new ShardDriver(new ReplicaPair('s0', {}));
      shard.pair.rulesVersion = rulesVersion;
      shard.setClock(1_800_000_000_000);
      for (const queue of ['a', 'b']) shard.send('queue.add', [[[encode('job'), [['dedup', 'alice']]]]], queue);
      shard.pass(WINDOW_MS - 1);
      expect(shard.queues.lifecycle.dedupWindow.size).to.equal(2);
      shard.pair.restartRebuiltReplica(true);
      shard.pass(10_001);
      expect(shard.queues.lifecycle.dedupWindow.size).to.equal(remaining);
      shard.pair.compare();
    });
});
