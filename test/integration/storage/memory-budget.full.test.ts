/** Tests the memory use of a real node whose shards hold far more queue data than its `memory_budget`. */

import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import { EVENT_ROW } from '../../../protocol/schema/services/queues/queue-events.js';
import { heapFlags } from '../../../tui/supervisor/node-process.js';
import { MIB } from '../../soak/measurements.js';
import { PeakUsage } from '../../soak/peak-usage.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { memoryLimitFlags } from '../../support/processes/memory-limit.js';

const BUDGET_BYTES = 16 * MIB;
/** A node needs about 100 MB in addition to its memory budget, and keeps up to 100 MB more while it writes or replays. */
const MEMORY_OVERHEAD_BYTES = 220 * MIB;
const QUEUE_NAMES = Array.from({ length: 32 }, (_, i) => `q${i}`);
const JOB_RESULT = encode(Buffer.alloc(60_000, 1));
const SCHEDULE_BODY = encode(Buffer.alloc(900_000, 2));
const HOUR_MS = 3_600_000;

/** Stores 6 MB of results, 3,000 grouped messages and 3.6 MB of schedule bodies. */
async function fillQueue(client: Cluster, queue: string): Promise<void> {
  const newMessages = (count: number) => new Array(count).fill([encode(0), 0, 4, '', 0]);
  await client.queue(queue).settings({ keep_ms: HOUR_MS });
  await client.command('queue.produce', [newMessages(100), 0], { queue });
  const { value } = await client.command('queue.consume', [100, 0, HOUR_MS, false], { queue });
  const deliveries = value as ResultOf<'queue.consume'>;
  await Promise.all(
    deliveries.map(([id, , delivery]) => client.command('queue.finish', [id, delivery, JOB_RESULT], { queue })),
  );
  for (let i = 0; i < 3; i++) await client.command('queue.line', [`${i}`.repeat(200), newMessages(1000)], { queue });
  for (let i = 0; i < 4; i++)
    await client.command('schedule.set', [[`s${i}`, SCHEDULE_BODY, 4, '', '', HOUR_MS, false], false, 0, 0], { queue });
}

describe('memory_budget', function () {
  this.timeout(600_000);

  it('limits the memory for job results, message groups and schedules of 32 shards, while writing and after a restart', async () => {
    const flags = ['--memory-budget', `${BUDGET_BYTES}`, '--segment-bytes', `${16 * MIB}`];
    // Without regular collections, the peak would depend on when V8 frees garbage, and not only on what the node keeps.
    const collector = import.meta.resolve('../../support/processes/collect-garbage.js');
    const runtimeFlags = () => [...heapFlags(BUDGET_BYTES), '--expose-gc', '--import', collector];
    await using cluster = await TestCluster.make({ nodes: 1, shards: 32, flags, runtimeFlags });
    using memory = PeakUsage.ofMemory(cluster);
    await cluster.start();
    const client = await cluster.client({ timeout_ms: 60_000 });
    for (const queue of QUEUE_NAMES) await fillQueue(client, queue);
    expect(memory.max, `${memory}`).to.be.below(BUDGET_BYTES + MEMORY_OVERHEAD_BYTES);

    await cluster.stop('n1');
    memory.clear();
    await cluster.start();
    for (const queue of QUEUE_NAMES) {
      const { value } = await client.read('queue.follow', [['after', 0]], { queue });
      const { events = [] } = fromPairs(value as ResultOf<'queue.follow'>);
      expect(events.map(EVENT_ROW.toFields)[0]?.value).to.deep.equal(JOB_RESULT);
    }
    expect(memory.max, `${memory}`).to.be.below(BUDGET_BYTES + MEMORY_OVERHEAD_BYTES);
  });
});

describe('a memory limit', function () {
  this.timeout(600_000);

  it('holds while 60 clients produce large jobs at once, and then consume them', async () => {
    const limit = 300 * MIB;
    await using cluster = await TestCluster.make({ nodes: 1, runtimeFlags: () => memoryLimitFlags(limit) });
    using memory = PeakUsage.ofMemory(cluster);
    await cluster.start();
    const clients = await Promise.all(Array.from({ length: 60 }, () => cluster.client({ timeout_ms: 300_000 })));
    const queues = clients.flatMap((client, i) => Array.from({ length: 12 }, () => client.queue(`q${i}`)));
    const body = Buffer.alloc(500_000, 1);
    await Promise.all(queues.map((queue) => queue.produce(body)));
    const delivered = await Promise.all(queues.map(async (queue) => (await queue.dequeue()) !== undefined));
    expect(delivered).to.not.include(false);
    expect(memory.max, `${memory}`).to.be.below(limit);
  });
});
