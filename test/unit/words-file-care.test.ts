/** The words that look after the bytes of files. */
import { expect } from 'chai';
import { ConcordError } from '../../protocol/errors.js';
import { exitCodeOf } from '../../tui/plain/exit-code.js';
import { code, contextOf, FakeCluster, FakeKeeper, reply, result } from './terminal-fakes.js';

describe('CLI file integrity commands', () => {
  it('polls every running node until `verify` is done, and reports nulls for a stopped node', async () => {
    const asked: string[] = [];
    const cluster = new FakeCluster({
      verify: ({ options }: { options: { node: string } }) => {
        asked.push(options.node);
        const done = asked.length > 2;
        return { checked: asked.length, bad: 1, repaired: 0, bytes: 10, done };
      },
    });
    cluster.members = cluster.members.map((member) => ({ ...member, connected: member.id === 'n1' }));
    const keeper = new FakeKeeper();
    keeper.become('n3', { state: 'stopped', pid: null });
    expect(await result(contextOf(cluster, keeper), 'verify docs/a')).to.deep.equal([
      { node: 'n1', checked: 3, bad: 1, repaired: 0, bytes: 10 },
      { node: 'n2', checked: 4, bad: 1, repaired: 0, bytes: 10 },
      { node: 'n3', checked: null, bad: null, repaired: null, bytes: null },
    ]);
  });

  it("reports the other nodes' results if a node disconnects, and fails if that node was the named target", async () => {
    const cluster = new FakeCluster({
      verify: ({ options }: { options: { node: string } }) =>
        options.node === 'n2'
          ? new ConcordError('UNREACHABLE', 'lost the connection to n2', { definite: false })
          : { checked: 4, bad: 0, repaired: 0, bytes: 10, done: true },
    });
    const [n1, n2] = (await result(contextOf(cluster), 'verify')) as object[];
    expect([n1, n2]).to.deep.equal([
      { node: 'n1', checked: 4, bad: 0, repaired: 0, bytes: 10 },
      { node: 'n2', checked: null, bad: null, repaired: null, bytes: null },
    ]);
    expect(await code(contextOf(cluster), 'verify @n2')).to.equal('UNREACHABLE');
  });

  it('exits with code 1 if corruption remains or a node could not be checked', async () => {
    const found = async (line: string, bad: number, repaired: number) => {
      const told = { checked: 4, bad, repaired, bytes: 10, done: true };
      return exitCodeOf(await reply(contextOf(new FakeCluster({ verify: told, repair: told, scrub: told })), line));
    };
    expect([await found('verify', 0, 0), await found('verify @n2', 1, 0)]).to.deep.equal([0, 1]);
    expect([await found('repair', 1, 1), await found('scrub', 2, 1)]).to.deep.equal([0, 1]);
    const cluster = new FakeCluster({
      verify: ({ options }: { options: { node: string } }) =>
        options.node === 'n3'
          ? new ConcordError('UNREACHABLE')
          : { checked: 4, bad: 0, repaired: 0, bytes: 1, done: true },
    });
    const { notes, unwell } = await reply(contextOf(cluster), 'verify');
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
    expect(await result(contextOf(cluster), 'rot n2 docs/a')).to.include({ node: 'n2', offset: 110 });
    expect(cluster.asked.at(-1)?.argument).to.deep.equal({ file: 'files/3', offset: 110, bit: 0 });
  });
});
