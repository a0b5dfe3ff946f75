/** Pins the order of the columns that releases up to 0.10.0 printed, because scripts select columns by position. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import type { CommandName } from '../../../tui/commands/parser/command-lookup.js';
import { renderText } from '../../../tui/commands/runtime/render.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { createCommandContext, runLine } from '../../support/tui/command-fakes.js';

const COUNTS = 'queue ready delayed blocked taken dead oldest workers group settings rate groupRate pausedFor';
const MESSAGE = 'id state body deliveries failures until reason';
const HOLD = 'lock mode holders queue lastToken sessions';
const FILE = 'path version size on missing at sha256';
const NODE = 'id address state role term commit applied lag leads missing since';

/** The commands run in this order. RECEIPT stands for the receipt of a newly delivered message of the queue `jobs`. */
const RELEASED_COLUMNS = {
  'produce jobs 1': 'queue id duplicate replaced blockedBy',
  'enqueue 1': 'queue id',
  'peek jobs': MESSAGE,
  queues: COUNTS,
  'queue jobs': `${COUNTS} limitedFor completed`,
  'consume jobs': 'id body receipt deliveries failures',
  'ack RECEIPT': 'receipt late',
  'extend RECEIPT 1h': 'id state until',
  'reject RECEIPT': 'id state until',
  'nack RECEIPT --delay 1h': 'id state until',
  'completed jobs': 'id body result failures created started finished',
  'result jobs 2': 'id kind value reason replacedBy',
  'dead jobs': `${MESSAGE} stack`,
  'redrive jobs': 'queue count',
  'purge jobs --yes': 'queue count',
  'schedule jobs nightly 1 --every 1h': 'queue schedule next',
  'schedules jobs': 'schedule until cron timezone every missed priority body problem state overlap skipped start end',
  'unschedule jobs nightly': 'queue schedule',
  'flow {queue: "tree", body: 1, children: [{queue: "tree", body: 2}]}': 'queue id parent',
  'acquire a': 'lock mode token session',
  'convert a s': 'lock mode token session',
  holds: HOLD,
  locks: `${HOLD} clients`,
  'lock a': 'lock mode lastToken delay',
  'fence a:1': 'lock token valid current',
  'release a': 'lock held',
  'sem s set 3': 'name limit free held',
  'write k 1': 'key version state durability',
  'cas k 1 2': 'key version',
  'increment k': 'key value ttl',
  // The library's client takes a cache line only on a named node, and `lines` needs one to print its columns.
  'write k 4 @n1': 'key version state durability',
  cache:
    'node hits misses invalidations lines dirty backup lease evictable_bytes budget_bytes evicted loading load_waiters',
  lines: 'key group version states load',
  'line k': 'key group owner backup sharers version waiting states evictable load',
  'del k': 'key version',
  'transaction {set: [{key: "k", value: 1}]}': 'action name version id duplicate',
  'put package.json f': 'path version size sha256 on missing',
  ls: `${FILE} expires`,
  'stat f': `${FILE} contentType metadata expires`,
  'versions f': 'version size sha256 at',
  'mv f g': 'path version',
  verify: 'node checked bad repaired bytes',
  nodes: NODE,
  'node n1': `${NODE} zone`,
  groups: 'group replicas learners leader term commit applied bytes doing',
  ring: 'id share replicas leads',
  log: 'index term kind session command bytes on',
  sessions: 'id client user address node ttl age locks inflight host pid',
};

describe('the text output of CLI commands', () => {
  let nodes: TestCluster;
  let cluster: Cluster;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000 });
    await cluster.queue('jobs').settings({ keep_ms: 600_000 });
  });
  after(() => nodes?.close());

  async function deliverJob(): Promise<string> {
    await cluster.queue('jobs').produce(1);
    return (await cluster.queue('jobs').consume())[0]?.receipt ?? '';
  }

  it('starts with the columns of release 0.10.0, in their order', async () => {
    const context = createCommandContext(cluster);
    const printed: Record<string, string> = {};
    for (const [line, columns] of Object.entries(RELEASED_COLUMNS)) {
      const receipt = line.includes('RECEIPT') ? await deliverJob() : '';
      const reply = await runLine(context, line.replace('RECEIPT', receipt));
      const [firstLine = ''] = renderText(reply, line.split(' ')[0] as CommandName).split('\n');
      // Two spaces separate both the names in the header of a table and the `name value` pairs of a record.
      const names = firstLine
        .trim()
        .split(/ {2,}/)
        .map((cell) => cell.split(' ')[0]);
      printed[line] = reply.error?.message ?? names.slice(0, columns.split(' ').length).join(' ');
    }
    expect(printed).to.deep.equal(RELEASED_COLUMNS);
  });
});
