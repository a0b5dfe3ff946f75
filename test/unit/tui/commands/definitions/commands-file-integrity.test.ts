/** Tests the CLI commands that verify, repair, scrub and corrupt stored files. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { exitCodeOf } from '../../../../../tui/line-mode/exit-code.js';
import {
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  runForErrorCode,
  runForResult,
  runLine,
} from '../../../../support/tui/command-fakes.js';

describe('CLI file integrity commands', () => {
  it('polls every running node until `verify` is done, and reports nulls for a stopped node', async () => {
    const queriedNodes: string[] = [];
    const cluster = new FakeCluster({
      verify: ({ options }: { options: { node: string } }) => {
        queriedNodes.push(options.node);
        const done = queriedNodes.length > 2;
        return { checked: queriedNodes.length, bad: 1, repaired: 0, bytes: 10, done };
      },
    });
    cluster.members = cluster.members.map((member) => ({ ...member, connected: member.id === 'n1' }));
    const supervisor = new FakeSupervisor();
    supervisor.updateNode('n3', { state: 'stopped', pid: null });
    expect(await runForResult(createCommandContext(cluster, supervisor), 'verify docs/a')).to.deep.equal([
      { node: 'n1', checked: 3, bad: 1, repaired: 0, bytes: 10 },
      { node: 'n2', checked: 4, bad: 1, repaired: 0, bytes: 10 },
      { node: 'n3', checked: null, bad: null, repaired: null, bytes: null },
    ]);
  });

  it("keeps the other nodes' `verify` results if a node disconnects, but fails if only that node was requested", async () => {
    const cluster = new FakeCluster({
      verify: ({ options }: { options: { node: string } }) =>
        options.node === 'n2'
          ? new ConcordError('UNREACHABLE', 'lost the connection to n2', { definite: false })
          : { checked: 4, bad: 0, repaired: 0, bytes: 10, done: true },
    });
    const [n1, n2] = (await runForResult(createCommandContext(cluster), 'verify')) as object[];
    expect([n1, n2]).to.deep.equal([
      { node: 'n1', checked: 4, bad: 0, repaired: 0, bytes: 10 },
      { node: 'n2', checked: null, bad: null, repaired: null, bytes: null },
    ]);
    expect(await runForErrorCode(createCommandContext(cluster), 'verify @n2')).to.equal('UNREACHABLE');
  });

  it('exits with code 1 if corruption remains or a node could not be checked', async () => {
    const exitCodeFor = async (line: string, bad: number, repaired: number) => {
      const response = { checked: 4, bad, repaired, bytes: 10, done: true };
      return exitCodeOf(
        await runLine(
          createCommandContext(new FakeCluster({ verify: response, repair: response, scrub: response })),
          line,
        ),
      );
    };
    expect([await exitCodeFor('verify', 0, 0), await exitCodeFor('verify @n2', 1, 0)]).to.deep.equal([0, 1]);
    expect([await exitCodeFor('repair', 1, 1), await exitCodeFor('scrub', 2, 1)]).to.deep.equal([0, 1]);
    const cluster = new FakeCluster({
      verify: ({ options }: { options: { node: string } }) =>
        options.node === 'n3'
          ? new ConcordError('UNREACHABLE')
          : { checked: 4, bad: 0, repaired: 0, bytes: 1, done: true },
    });
    const { notes, unwell } = await runLine(createCommandContext(cluster), 'verify');
    expect({ notes, unwell }).to.deep.equal({
      notes: ['n3 could not be reached: the files there were not checked'],
      unwell: true,
    });
  });

  it("flips a bit in a file's first chunk with `rot`", async () => {
    const cluster = new FakeCluster({
      locate: { file: 'files/3', offset: 100, bytes: 20 },
      flip: { file: '', offset: 110, before: 1, after: 0 },
    });
    expect(await runForResult(createCommandContext(cluster), 'rot n2 docs/a')).to.include({ node: 'n2', offset: 110 });
    expect(cluster.requests.at(-1)?.argument).to.deep.equal({ file: 'files/3', offset: 110, bit: 0 });
  });
});
