/** Tests what the replies of `write`, `evict` and `log` explain beyond their results. */
import { expect } from 'chai';
import type { Cache } from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { renderJson, renderText } from '../../../../../tui/commands/runtime/render.js';
import { summarizeReply } from '../../../../../tui/commands/runtime/reply-presentation.js';
import { stub } from '../../../../support/stub.js';
import { createCommandContext, FakeCluster, runLine } from '../../../../support/tui/command-fakes.js';

describe('the summary of `write`', () => {
  const UNKNOWN_COPIES = /other cached copies are invalidated$/;
  const sharedAt = (version: number) => [version, 1, 0, 0, [3, 9], 0, 1, 0];

  async function write(found: unknown, isInTui = true) {
    const cache = stub<Cache>({ set: async () => ({ version: 4, state: 'M', durability: 'memory' }) });
    const sessions = [
      { id: 3, client: 'cache:n2' },
      { id: 9, client: 'near:shop' },
    ];
    const cluster = Object.assign(new FakeCluster({ 'line.find': found, sessions }), { cache: () => cache });
    const context = createCommandContext(cluster);
    if (isInTui) context.view.display = { group: () => 's0', follow() {} };
    return { summary: summarizeReply(await runLine(context, 'write city Oslo')), requests: cluster.requests };
  }

  it('names the invalidated copies', async () => {
    expect((await write(sharedAt(3))).summary).to.match(/invalidated the copies on n2 and near:shop$/);
    expect((await write(null)).summary).to.match(/no other cache had a copy$/);
  });

  it('names no copies if another write came in between, or the shard does not respond', async () => {
    expect((await write(sharedAt(2))).summary).to.match(UNKNOWN_COPIES);
    expect((await write(new ConcordError('NO_LEADER'))).summary).to.match(UNKNOWN_COPIES);
  });

  it('costs a script no request', async () => {
    expect((await write(sharedAt(3), false)).requests).to.deep.equal([]);
  });
});

describe('the summary of `evict`', () => {
  for (const [response, summary] of [
    [{ state: 'I', previous: 'M' }, /modified, so it was written back/],
    [{ state: 'I', previous: 'S' }, /clean, so no write-back$/],
    [{ state: 'I', previous: 'I' }, /nothing was dropped$/],
  ] as const)
    it(`explains the response ${JSON.stringify(response)}, and keeps the released result`, async () => {
      const reply = await runLine(createCommandContext(new FakeCluster({ evict: response })), 'evict city');
      expect(summarizeReply(reply)).to.match(summary);
      expect(reply.result).to.deep.equal({ key: 'city', state: 'I' });
    });
});

describe('the summary of `cache`', () => {
  it('confirms a new capacity, and leaves the statistics of a plain `cache` visible', async () => {
    const context = createCommandContext(new FakeCluster({ cache: {} }));
    expect(summarizeReply(await runLine(context, 'cache capacity 1 @n1'))).to.equal(
      'set the cache capacity to 1 on n1',
    );
    expect(summarizeReply(await runLine(context, 'cache @n1'))).to.equal('');
  });
});

describe('the output of `log`', () => {
  it('has summaries and marks a retry as text, and has the released commands as JSON', async () => {
    const log = [
      { index: 1, command: 'tick' },
      { index: 2, command: 'take k X', summary: 'cache requests k', deduplicated: true },
    ];
    const reply = await runLine(createCommandContext(new FakeCluster({ log })), 'log');
    expect(renderText(reply, 'log').split('\n')).to.deep.equal([
      'index  command',
      '    1  tick',
      '    2  retry, no second effect: cache requests k',
    ]);
    expect(JSON.parse(renderJson(reply)).result).to.deep.equal(log);
  });
});
