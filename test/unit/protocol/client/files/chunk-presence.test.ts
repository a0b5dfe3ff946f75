/** Tests the probes for chunks while the connections for file data are still opening. */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect } from 'chai';
import { ChunkPresence } from '../../../../../protocol/client/files/chunk-presence.js';
import type { DataChannel } from '../../../../../protocol/client/files/data-channel.js';
import type { Link } from '../../../../../protocol/client/links/link.js';
import type { LinkPool } from '../../../../../protocol/client/links/links.js';
import type { CallResponse } from '../../../../../protocol/client/session/types.js';
import type { TimerHeap } from '../../../../../protocol/platform/timer-heap.js';
import { patch, stub } from '../../../../support/stub.js';

const NODES = ['n1', 'n2', 'n3'];

/** Begins a probe before any link is up. The arguments describe the links at the time when the probe is sent. */
function probe(known: readonly string[], connected: readonly string[], holders: readonly string[]): Promise<unknown> {
  const links = stub<LinkPool>({ members: [], all: [] });
  const channel = stub<DataChannel>({
    links,
    timers: stub<TimerHeap>({ defer: queueMicrotask }),
    ask: async (_request, { node }) => stub<CallResponse>({ value: [0, [holders.includes(node)]] }),
  });
  const isReplicated = new ChunkPresence(channel).isReplicated(Buffer.alloc(32));
  patch(links, {
    members: known.map((id) => ({ id, address: id, connected: connected.includes(id) })),
    all: connected.map((node) => stub<Link>({ node, isUp: true })),
  });
  return Promise.race([isReplicated, nextIteration('never settled')]);
}

describe('a probe for a chunk that begins before the client knows the members', () => {
  it('ends if only a minority of the nodes has connected since', async () => {
    expect(await probe(NODES, ['n1'], NODES)).to.equal(false);
  });

  it('needs the chunk on a majority of the nodes', async () => {
    expect(await probe(NODES, NODES, ['n1'])).to.equal(false);
    expect(await probe(NODES, NODES, ['n1', 'n3'])).to.equal(true);
  });

  it('does not take one node for a majority while the members are still unknown', async () => {
    expect(await probe([], ['n1'], ['n1'])).to.equal(false);
  });
});
