/** Tests that writes of keys with the default durability survive a power failure on all nodes. */
import { expect } from 'chai';
import { ConcordKeyvStore } from '../../../protocol/client/adapters/keyv.js';
import { startTestCluster } from '../../../tui/testing.js';
import { runBash } from '../../support/processes/shell.js';

const CLI_LINES = ['write cli:set 1', 'cas cli:cas null 1', 'increment cli:count', 'del cli:gone'];

describe('a power failure on all nodes', function () {
  this.timeout(180_000);

  it('loses no default write of the library, a near cache, an adapter or the CLI', async () => {
    // A `memory` write would still be unflushed when the nodes are killed.
    await using nodes = await startTestCluster({ faults: 'hold-writes', settings: { cache_flush_ms: 60_000 } });
    const writer = await nodes.connect({ timeout_ms: 30_000 });
    const cache = writer.cache<number>();
    await cache.setMany(
      [
        ['gone', 1],
        ['cli:gone', 1],
      ],
      { durability: 'quorum' },
    );

    const commands = CLI_LINES.map((line) => `'${line}'`).join(' ');
    const { code, out, err } = await runBash(nodes.folder, `concord exec ${commands} --data . --timeout 30s`);
    expect(code, out + err).to.equal(0);
    await Promise.all([
      cache.set('set', 1),
      cache.cas('cas', undefined, 1),
      cache.increment('count'),
      cache.update('update', () => 1),
      cache.delete('gone'),
      writer.nearCache().set('near', 1),
      new ConcordKeyvStore(writer).set('page', 'text'),
    ]);

    // A running node would flush its writes as soon as it noticed the first kill.
    await Promise.all(nodes.nodes.map((node) => nodes.pause(node)));
    await Promise.all(nodes.nodes.map((node) => nodes.kill(node)));
    await Promise.all(nodes.nodes.map((node) => nodes.start(node)));

    const reader = await nodes.connect({ timeout_ms: 30_000 });
    const written = ['set', 'cas', 'count', 'update', 'near', 'cli:set', 'cli:cas', 'cli:count'];
    const found = await reader.cache().getMany([...written, 'gone', 'cli:gone']);
    const page = await new ConcordKeyvStore(reader).get('page');
    expect({ ...Object.fromEntries(found), page }).to.deep.equal({
      ...Object.fromEntries(written.map((key) => [key, 1])),
      page: 'text',
    });
  });
});
