/** Tests that a shard removes expired deduplication IDs without further traffic, so that a purge can erase them. */
import { expect } from 'chai';
import { RULES_V9, RULES_V10 } from '../../../../../../node/engine/rules.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { ReplicaPair } from '../../../../../differential/replica-pair.js';
import { ShardDriver } from '../../../../../differential/restore/shard-driver.js';

const WINDOW_MS = 300_000;

describe('the deduplication IDs of an idle shard', () => {
  for (const [rulesVersion, remaining] of [
    [RULES_V9, 2],
    [RULES_V10, 0],
  ] as const)
    it(`${remaining === 0 ? 'are removed' : 'stay'} after their window under entry version ${rulesVersion}`, () => {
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
