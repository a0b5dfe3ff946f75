/** Tests that a step which always takes longer than its internal deadline still finishes, and is not repeated. */
import { expect } from 'chai';
import { REQUEST_OUTCOMES } from '../../../../node/stats/request-counts.js';
import type { ConnectOptions } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { takeNearCopy } from '../cache/near-copy.js';
import { pseudoRandomBytes } from '../files/file-client.js';
import { forEachPair } from '../network/link-fixture.js';
import { EnqueueLoad, leaderOf, startCluster } from '../scenario-helpers.js';

const CALL_TIMEOUT_MS = 140_000;
/** 100 KB/s. */
const SLOW_BYTES_PER_MS = 100;

async function start(options: SimulationOptions = {}) {
  const cluster = await startCluster(options);
  const connect = (name: string, settings: Partial<ConnectOptions> = {}) =>
    cluster.result(cluster.client(name, { timeout_ms: CALL_TIMEOUT_MS, ...settings }));
  const client = await connect('a');
  await cluster.result(client.queue().enqueue(0));
  // The nodes open the sessions of their caches, and connect for file transfers.
  await cluster.advance(1500);
  return { cluster, client, connect };
}

function slowDisks(cluster: SimulatedCluster, ms: number, ids = cluster.ids): void {
  for (const id of ids) cluster.disk(id).faults.slow({ operation: 'sync', ms });
}

function slowLinks(cluster: SimulatedCluster, bytes_per_ms = SLOW_BYTES_PER_MS): void {
  forEachPair(cluster.ids, (from, to) => cluster.network.throttle(from, to, bytes_per_ms));
}

function sessionCountOf(cluster: SimulatedCluster, client: string): number {
  return [...cluster.node('n1').groups.sessions.all()].filter((session) => session.client === client).length;
}

const termOf = (cluster: SimulatedCluster) => cluster.replica('n2', 's0')?.raft.term ?? 0;

describe('a cluster whose disk syncs take seconds', () => {
  it('opens one session for a new client', async () => {
    const { cluster, connect } = await start();
    slowDisks(cluster, 8000);
    const client = await connect('b', { ttl_ms: 60_000 });
    await cluster.result(client.queue().enqueue(1));
    expect(sessionCountOf(cluster, 'b')).to.equal(1);
  });

  it('keeps a new session whose TTL is shorter than one sync', async () => {
    const { cluster, client } = await start();
    slowDisks(cluster, 8000);
    expect(await cluster.result(takeNearCopy(client, 'key'))).to.equal(undefined);
  });

  it('sends a large entry to each follower once', async () => {
    const { cluster, client } = await start();
    const body = Buffer.alloc(400_000);
    let largeFrames = 0;
    cluster.network.onFrameInFlight = (_from, _to, frame) => {
      if (frame.length > body.length) largeFrames++;
    };
    slowDisks(cluster, 8000);
    await cluster.result(client.queue().enqueue(body));
    expect(largeFrames).to.equal(2);
  });

  it('transfers leadership under load at the first attempt', async () => {
    const { cluster, client } = await start();
    slowDisks(cluster, 3500);
    const load = new EnqueueLoad(cluster, client, { depth: 1, pause_ms: 300 });
    await cluster.until(() => load.acknowledged.length > 2 && load.sent > load.acknowledged.length, CALL_TIMEOUT_MS);
    await cluster.advance(100);
    const term = termOf(cluster);
    expect(cluster.replica('n1', 's0')?.raft.transferLeadership('n2', cluster.machine('n1').now)).to.equal(true);
    await cluster.until(() => leaderOf(cluster) === 'n2', CALL_TIMEOUT_MS);
    expect(termOf(cluster)).to.equal(term + 1);
  });

  it('replaces its leader with a new node under load', async () => {
    const { cluster, client } = await start();
    slowDisks(cluster, 3500);
    const enqueueSteadily = () => {
      client
        .queue()
        .enqueue(1)
        .catch(() => {});
      cluster.time.schedule(700, enqueueSteadily, cluster.testProcess);
    };
    enqueueSteadily();
    cluster.join('n4');
    slowDisks(cluster, 3500, ['n4']);
    await cluster.until(() => cluster.replica('n4', 'c') !== undefined, CALL_TIMEOUT_MS);
    await cluster.result(client.command('member.leave', ['n1']));
    await cluster.until(() => !cluster.isUp('n1'), 2 * CALL_TIMEOUT_MS);
    expect(cluster.groupMembers('s0')).to.deep.equal(['n2', 'n3', 'n4']);
  });

  it('commits concurrent appends to one file without conflicts', async () => {
    const { cluster, client, connect } = await start();
    const clients = [client, await connect('b'), await connect('c'), await connect('d')];
    for (const { files } of clients) await cluster.result(files.append('log', Buffer.from('first')));
    slowDisks(cluster, 3500);
    let conflicts = 0;
    const { commands } = cluster.replica('n1', 'c')?.counts ?? expect.fail('n1 is down');
    const increment = commands.increment.bind(commands);
    commands.increment = (operation, outcome) => {
      if (outcome === REQUEST_OUTCOMES.refused) conflicts++;
      increment(operation, outcome);
    };
    await cluster.result(Promise.all(clients.map(({ files }, i) => files.append('log', Buffer.from([i])))));
    expect(conflicts).to.equal(0);
  });
});

describe('a cluster with slow links', () => {
  it('commits an entry whose transfer takes many election timeouts', async () => {
    const { cluster, client } = await start();
    const term = termOf(cluster);
    slowLinks(cluster);
    await cluster.result(client.queue().enqueue(Buffer.alloc(900_000)));
    expect(termOf(cluster) - term).to.be.at.most(3);
  });

  it('commits a backlog of small entries', async () => {
    const { cluster, client } = await start();
    const term = termOf(cluster);
    slowLinks(cluster);
    const body = encode(Buffer.alloc(20_000));
    const calls = [];
    for (let i = 0; i < 100; i++) {
      calls.push(client.command('queue.enqueue', [body]));
      await cluster.advance(10);
    }
    await cluster.result(Promise.all(calls));
    expect(termOf(cluster) - term).to.be.at.most(3);
  });

  it('replaces a leader if only its own links are slow', async () => {
    const { cluster, client } = await start();
    for (const peer of ['n2', 'n3']) cluster.network.throttle('n1', peer, SLOW_BYTES_PER_MS / 10);
    await cluster.result(client.queue().enqueue(Buffer.alloc(900_000)));
    expect(leaderOf(cluster)).to.be.oneOf(['n2', 'n3']);
  });

  it('keeps a session whose keepalives wait longer than its TTL for the followers', async () => {
    const { cluster, client, connect } = await start({ raft: { election_ms: 20_000 } });
    const holder = await connect('b', { ttl_ms: 3000 });
    await cluster.result(holder.queue().enqueue(1));
    slowLinks(cluster);
    await cluster.result(client.queue().enqueue(Buffer.alloc(900_000)));
    await cluster.advance(1000);
    expect(cluster.node('n1').groups.sessionExpirer.expiredCount).to.equal(0);
  });

  it('ends a session whose first expiry proposal was dropped, although its keepalives arrive again', async () => {
    const { cluster, connect } = await start();
    const client = await connect('b', { ttl_ms: 1000 });
    await cluster.result(client.queue().enqueue(1));
    const { coordination, sessionExpirer } = cluster.node('n1').groups;
    const { propose } = coordination;
    coordination.propose = () => {};
    cluster.processOf('b').pause();
    await cluster.until(() => sessionExpirer.expiredCount > 0, CALL_TIMEOUT_MS);
    coordination.propose = propose;
    cluster.processOf('b').resume();
    await cluster.advance(5000);
    expect(sessionCountOf(cluster, 'b')).to.equal(0);
  });

  it('stores a file whose chunks each take longer than the response timeout', async () => {
    const { cluster, client } = await start({ raft: { election_ms: 2000 } });
    slowLinks(cluster, SLOW_BYTES_PER_MS / 4);
    const content = pseudoRandomBytes(500_000);
    let sent_bytes = 0;
    const delayOf = cluster.network.transmissionDelay.bind(cluster.network);
    cluster.network.transmissionDelay = (from, to, bytes) => {
      if (cluster.ids.includes(from) && cluster.ids.includes(to)) sent_bytes += bytes;
      return delayOf(from, to, bytes);
    };
    await cluster.result(client.files.put('file', content));
    expect(sent_bytes).to.be.below(2.5 * content.length);
  });

  it('keeps the lease of a client whose keepalives take longer than their interval', async () => {
    const { cluster, connect } = await start();
    const client = await connect('b', { ttl_ms: 1500 });
    await cluster.result(client.cache().set('key', 1, { durability: 'quorum' }));
    // A keepalive crosses the network four times, because the leader must hear from a follower.
    cluster.network.delay_ms = { min: 150, spread: 0 };
    await cluster.advance(5000);
    expect(client.session.state).to.equal('open');
  });
});
