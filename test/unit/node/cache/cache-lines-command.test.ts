/** Tests the `lines` command when nodes have more cached keys than fit in one response. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { parseCacheAdminRequest } from '../../../../node/cache/admin-requests.js';
import { stub } from '../../../support/stub.js';
import { createCommandContext, FakeCluster, runForResult, runLine } from '../../../support/tui/command-fakes.js';

/** Creates a `lines` handler for a fake node that caches these keys, in insertion order. */
function createLinesHandler(keys: readonly string[]) {
  const rows = keys.map((key) => [key, 'S', 1, 0] as const);
  return ({ argument }: { argument: Readonly<Record<string, unknown>> }) =>
    parseCacheAdminRequest('lines', argument).response(
      stub({
        hasLease: true,
        isEvictable: () => false,
        *list() {
          yield* rows;
        },
      }),
      '',
    );
}

describe('the `lines` command with truncated responses', () => {
  it('lists a key either with every node that caches it, or not at all', async () => {
    const keys = Array.from({ length: 1200 }, (_, index) => `k${1000 + index}`);
    const nodes: Record<string, ReturnType<typeof createLinesHandler>> = {
      n1: createLinesHandler(keys),
      n2: createLinesHandler(keys.toReversed()),
      n3: createLinesHandler(['a', 'z']),
    };
    const lines = (request: { options: { node: string }; argument: never }) => nodes[request.options.node]?.(request);
    const context = createCommandContext(new FakeCluster({ lines }));
    expect((await runLine(context, 'lines')).error).to.include({ code: 'TOO_BIG' });
    const rows = (await runForResult(context, 'lines --n 500')) as {
      key: string;
      states: object;
    }[];
    expect(rows.map(({ key }) => key)).to.deep.equal(['a', ...keys.slice(0, 500)]);
    expect(rows[0]?.states).to.deep.equal({ n3: 'S' });
    for (const { key, states } of rows.slice(1)) expect(states, key).to.deep.equal({ n1: 'S', n2: 'S' });
  });
});
