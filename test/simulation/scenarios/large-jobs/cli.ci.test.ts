/** Tests how CLI commands download and print job bodies and results that are stored in chunks. */
import { mock } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { ChunkWindow } from '../../../../protocol/client/session/chunked/chunk-window.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { executeLine } from '../../../../tui/commands/runtime/execute.js';
import { createCommandContext, runForResult } from '../../../support/tui/command-fakes.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';
import { beforeTransfer } from './interference.js';

const TEXT = 'é'.repeat(600_000);
/** Includes the MessagePack header. */
const TEXT_BYTES = 1_200_005;
const RETAINED = { keep_completed_ms: 3_600_000 };

/** A diff of such values would take minutes. */
const expectSame = (actual: unknown, expected: unknown) => expect(isDeepStrictEqual(actual, expected)).to.equal(true);

describe('large jobs in the CLI', () => {
  let nodes: SimulatedCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    nodes = await startCluster({ nodeIds: ['n1'], shards: 1, segment_bytes: 4 << 20 });
    cluster = await nodes.result(nodes.client('a'));
  });
  afterEach(() => mock.restoreAll());

  const itInSimulation = (title: string, run: () => Promise<void>) => it(title, () => nodes.result(run()));
  const run = async (line: string) =>
    Object([await runForResult(createCommandContext(cluster), `${line} --timeout 60s`)].flat()[0]);

  for (const line of ['dequeue', 'consume interrupted --auto-ack --n 2'])
    itInSimulation(`keeps the messages if a download is interrupted: ${line}`, async () => {
      const queue = cluster.queue(line.split(' ')[1] ?? 'default');
      const bodies = line === 'dequeue' ? [TEXT] : [TEXT, 1];
      const [first] = await queue.produceMany(bodies, { max_deliver: 1, ...RETAINED });
      const abort = new AbortController();
      beforeTransfer(async () => abort.abort());
      const context = createCommandContext(cluster);
      expect((await executeLine(line, context, abort.signal)).error).to.include({ code: 'CANCELLED', definite: true });
      const rows = [await runForResult(context, line)].flat();
      expectSame(
        rows.map((row) => Object(row).body ?? row),
        bodies,
      );
      expect((await queue.get(Number(first?.id)))?.state).to.equal('completed');
    });

  itInSimulation('prints the new body of a message that changes during its download', async () => {
    const queue = cluster.queue('changed');
    const { id } = await queue.produce(TEXT);
    beforeTransfer(() => queue.update(id, { body: 'new' }));
    expect(await run('consume changed')).to.include({ id, body: 'new' });
  });

  itInSimulation('includes a download in the timeout of a command only with --timeout', async () => {
    await cluster.queue('slow').produceMany([TEXT, TEXT]);
    const watch = mock.method(ChunkWindow.prototype, 'watch');
    await runForResult(createCommandContext(cluster), 'consume slow');
    await run('consume slow');
    expect(watch.mock.calls.map(({ arguments: [{ isPerChunk }] }) => isPerChunk)).to.eql([true, false]);
  });

  itInSimulation('downloads the results of `events` only if it prints them one at a time', async () => {
    const queue = cluster.queue('events');
    await queue.settings({ keep_ms: 600_000 });
    await queue.produce(1);
    await (await queue.consume())[0]?.ack({ result: TEXT });
    const transfer = mock.method(ChunkWindow.prototype, 'run');
    const line = 'events events --after 0 --n 1';
    const { value, reason } = await run(line);
    expect(transfer.mock.callCount()).to.equal(0);
    expect([value, reason.includes(TEXT_BYTES)]).to.eql([null, true]);
    const printed: string[] = [];
    await runForResult(
      { ...createCommandContext(cluster), printLine: async (...lines) => printed.push(...lines) > 0 },
      line,
    );
    expectSame(JSON.parse(String(printed)).value, TEXT);
  });

  itInSimulation('states the size and the limit if the body of a schedule is too large', async () => {
    const error = await cluster.queue('big').schedule('s', TEXT, { every_ms: 60_000 }).catch(String);
    expect(error).to.contain(`${TEXT_BYTES} bytes, and the limit is 1000000`);
  });

  itInSimulation('shows the size of a result in listings, and the result itself on request', async () => {
    const { id, children } = await cluster.flow({
      queue: 'flow',
      body: 0,
      children: [{ queue: 'flow', body: 1, ...RETAINED }],
    });
    await (await cluster.queue('flow').consume())[0]?.ack({ result: TEXT });
    for (const line of ['completed flow', `children flow ${id}`])
      expect(await run(line)).to.include({ result: null, resultBytes: TEXT_BYTES });
    expectSame((await run('completed flow --raw')).result, TEXT);
    expectSame((await run(`result flow ${children[0]?.id}`)).value, TEXT);
  });
});
