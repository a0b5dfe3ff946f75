/** Tests that work leaves a node whose paths carry heartbeats but no large packets, and that no other node loses it. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { decodeMessage } from '../../../../protocol/wire/message-codec.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { pseudoRandomBytes } from '../files/file-client.js';
import { leaderOf, makeLeader, startCluster } from '../scenario-helpers.js';

const REACTION_MS = 20_000;
const SLOW_CALL_MS = 200;
const KEYS = 11;
/** Longer than a path test waits for its handshake. */
const SLOW_ACCEPT_MS = 4000;
const LARGE_PING_ID = 2 ** 31;

interface Fault {
  readonly node: string;
  readonly mtu?: number;
  readonly direction?: 'to' | 'from';
  readonly job_bytes?: number;
  readonly upload_bytes?: number;
  readonly handshake_bytes?: number;
  readonly nodeIds?: string[];
}

describe('a cluster in which large packets vanish', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let round: number;

  async function start(options: SimulationOptions = {}): Promise<void> {
    cluster = await startCluster(options);
    await cluster.advance(4000);
    await makeLeader(cluster, 'n1', ...cluster.groups);
    client = await cluster.result(cluster.client('client'));
    await cluster.result(client.files.put('logo', pseudoRandomBytes(10_000)));
    for (let i = 0; i < KEYS; i++) await cluster.result(client.cache().set(`setting:${i}`, i));
    round = 0;
  }

  function limitPackets({ node, mtu = 1400, direction }: Fault, others = [...cluster.ids, 'client']): void {
    for (const other of others.filter((id) => id !== node)) {
      if (direction !== 'from') cluster.network.limitPacketSize(other, node, mtu);
      if (direction !== 'to') cluster.network.limitPacketSize(node, other, mtu);
    }
  }

  /** Uses every service twice per second. Returns the kinds of the calls that were slow or failed. */
  async function offer(ms: number, { job_bytes = 4, upload_bytes = 10_000 }: Partial<Fault> = {}): Promise<string[]> {
    const calls = {
      job: (i: number) => client.queue(`queue-${i % KEYS}`).enqueue(pseudoRandomBytes(job_bytes, i)),
      lock: (i: number) => client.withLock(`order:${i}`, () => {}),
      read: (i: number) => client.cache().get(`setting:${i % KEYS}`),
      write: (i: number) => client.cache().set(`session:${i % KEYS}`, i),
      download: () => client.files.get('logo').toArray(),
      upload: (i: number) => client.files.put(`upload-${i}`, pseudoRandomBytes(upload_bytes, i)),
    };
    const harmed = new Set<string>();
    for (const end_ms = cluster.time.now() + ms; cluster.time.now() < end_ms; round++) {
      const pending = new Set(Object.keys(calls));
      for (const [kind, call] of Object.entries(calls))
        call(round).then(
          () => pending.delete(kind),
          () => {},
        );
      await cluster.advance(SLOW_CALL_MS);
      for (const kind of pending) harmed.add(kind);
      await cluster.advance(500 - SLOW_CALL_MS);
    }
    return [...harmed];
  }

  /** Lists the links that `reporters` report as refused for their MTU, such as `n2-n1`. */
  const refusedLinks = (reporters = cluster.ids) =>
    reporters.flatMap((id) =>
      cluster
        .node(id)
        .state()
        .members.flatMap((member) => (member.unreachable?.cause === 'mtu' ? [`${id}-${member.id}`] : [])),
    );
  const connectedPeersOf = (id: string) =>
    cluster
      .node(id)
      .state()
      .members.flatMap((member) => (member.connected && member.id !== id ? [member.id] : []));

  const FAULTS: Readonly<Record<string, Fault>> = {
    'the leader, with small jobs': { node: 'n1' },
    'the leader, with large jobs': { node: 'n1', job_bytes: 3000 },
    'the leader, with large files': { node: 'n1', upload_bytes: 70_000 },
    'the leader, only towards it': { node: 'n1', direction: 'to' },
    'the leader, only away from it': { node: 'n1', direction: 'from' },
    'the leader, with large jobs, only towards it': { node: 'n1', direction: 'to', job_bytes: 3000 },
    'the leader, with large jobs, only away from it': { node: 'n1', direction: 'from', job_bytes: 3000 },
    'the leader, above 576 bytes': { node: 'n1', mtu: 576 },
    'the leader, only for jumbo frames': { node: 'n1', mtu: 8950 },
    'the leader, even in TLS handshakes': { node: 'n1', handshake_bytes: 2000 },
    'the leader of five nodes': { node: 'n1', nodeIds: ['n1', 'n2', 'n3', 'n4', 'n5'] },
    'a follower, with small jobs': { node: 'n3' },
    'a follower, with large jobs': { node: 'n3', job_bytes: 3000 },
    'a follower, even in TLS handshakes': { node: 'n3', handshake_bytes: 2000 },
  };
  for (const [name, fault] of Object.entries(FAULTS))
    it(`serves all calls, names the cause, and recovers, if they vanish at ${name}`, async () => {
      await start(fault.nodeIds && { nodeIds: fault.nodeIds });
      const others = cluster.ids.filter((id) => id !== fault.node);
      await offer(2000, fault);
      cluster.network.handshake_bytes = fault.handshake_bytes ?? 0;
      limitPackets(fault);
      await offer(REACTION_MS, fault);
      expect(await offer(15_000, fault)).to.deep.equal([]);
      expect(connectedPeersOf(fault.node)).to.deep.equal([]);
      // If handshakes stall, a link that breaks by itself cannot come back to be tested.
      const links = others.map((id) => `${id}-${fault.node}`);
      expect(refusedLinks(others)).to.include.members(fault.handshake_bytes ? links.slice(0, 1) : links);
      cluster.heal();
      await cluster.until(() => connectedPeersOf(fault.node).join() === others.join(), REACTION_MS);
      await cluster.result(client.cache().get('setting:0', { node: fault.node }));
    });

  it('serves small calls with the node again if a majority needs it', async () => {
    await start();
    limitPackets({ node: 'n1' });
    await cluster.result(client.files.put('large', pseudoRandomBytes(10_000))).catch(() => {});
    await cluster.until(() => connectedPeersOf('n1').length === 0, REACTION_MS);
    cluster.kill('n3');
    await cluster.until(() => connectedPeersOf('n2').join() === 'n1', REACTION_MS);
  });

  it('serves small calls with the node if a shard needs it, although a majority of the members does not', async () => {
    await start({ nodeIds: ['n1', 'n2', 'n3', 'n4', 'n5'] });
    const [survivor = '', victim = ''] = cluster.groupMembers('s0').filter((id) => id !== 'n1');
    cluster.kill(victim);
    limitPackets({ node: 'n1' }, cluster.ids);
    cluster.network.reset('n1', survivor);
    await cluster.advance(REACTION_MS);
    expect(refusedLinks(cluster.ids.filter((id) => id !== victim))).not.to.deep.equal([]);
    expect(connectedPeersOf('n1')).to.include(survivor);
    await cluster.result(client.queue('small').enqueue('job'));
  });

  it('accepts the link again after the repair, although the node accepts connections slowly', async () => {
    await start();
    limitPackets({ node: 'n1' });
    await offer(REACTION_MS);
    expect(connectedPeersOf('n1')).to.deep.equal([]);
    cluster.heal();
    cluster.network.throttleAccepts('n1', SLOW_ACCEPT_MS);
    await cluster.until(() => connectedPeersOf('n1').join() === 'n2,n3', REACTION_MS);
  });

  it('keeps the link of a node that accepts connections slowly, and pauses during a test of that link', async () => {
    await start();
    cluster.network.throttleAccepts('n1', SLOW_ACCEPT_MS);
    let isTested = false;
    cluster.network.onFrameInFlight = (from, _to, body) => {
      const message = decodeMessage(body);
      isTested ||= from === 'n2' && message.kind === 'ping' && message.correlation === LARGE_PING_ID;
    };
    cluster.network.reset('n1', 'n2');
    await cluster.until(() => isTested, REACTION_MS);
    cluster.pause('n1');
    await cluster.until(() => !connectedPeersOf('n2').includes('n1'), REACTION_MS);
    cluster.resume('n1');
    for (let i = 0; i < 20; i++) {
      await cluster.advance(1000);
      expect(connectedPeersOf('n2')).to.include('n1');
    }
  });

  it('refuses a link that returns after each test has broken it', async () => {
    await start();
    cluster.network.throttleAccepts('n1', SLOW_ACCEPT_MS);
    limitPackets({ node: 'n1' }, ['n2']);
    cluster.network.reset('n1', 'n2');
    await cluster.advance(REACTION_MS);
    for (let i = 0; i < 20; i++) {
      await cluster.advance(1000);
      expect(refusedLinks(['n2'])).to.deep.equal(['n2-n1']);
    }
  });

  it('refuses only that link if they vanish between two nodes', async () => {
    await start();
    limitPackets({ node: 'n1' }, ['n2']);
    await offer(REACTION_MS, { job_bytes: 3000 });
    expect(await offer(15_000, { job_bytes: 3000 })).to.deep.equal([]);
    expect(refusedLinks()).to.deep.equal(['n1-n2', 'n2-n1']);
  });

  it('keeps a majority connected if they vanish on all links', async () => {
    await start();
    for (const node of cluster.ids) limitPackets({ node }, cluster.ids);
    for (const id of ['n2', 'n3']) cluster.network.reset('n1', id);
    cluster.network.reset('n2', 'n3');
    await cluster.advance(REACTION_MS);
    expect(cluster.ids.flatMap(connectedPeersOf)).to.have.length(6);
    await cluster.result(client.withLock('order', () => {}));
  });

  it('no longer blames the MTU once the node has stopped', async () => {
    await start();
    limitPackets({ node: 'n1' });
    await offer(REACTION_MS);
    expect(refusedLinks(['n2'])).to.deep.equal(['n2-n1']);
    cluster.kill('n1');
    await cluster.until(() => refusedLinks(['n2', 'n3']).length === 0, REACTION_MS);
  });

  it('does not pass on a report of a stall, although the next test stalls too', async () => {
    await start();
    for (const id of ['n2', 'n3']) cluster.network.throttle(id, 'n1', 5);
    const reporters: string[] = [];
    cluster.network.onFrameInFlight = (from, _to, body) => {
      if (decodeMessage(body).kind === 'path_stalled') reporters.push(from);
    };
    cluster.network.reset('n1', 'n2');
    await cluster.advance(2 * REACTION_MS);
    expect(reporters.sort()).to.deep.equal(['n1', 'n2']);
  });

  const HARMLESS: Readonly<Record<string, () => void>> = {
    'only the path of the client drops them': () => {},
    'the node accepts connections slowly': () => cluster.network.throttleAccepts('n1', SLOW_ACCEPT_MS),
    'the links of the node are narrow': () => {
      for (const id of ['n2', 'n3']) {
        cluster.network.throttle(id, 'n1', 8);
        cluster.network.throttle('n1', id, 8);
      }
    },
    'the node is distant': () => cluster.network.delayPackets('n1', () => 400),
    'the node pauses repeatedly': () => {
      const later = (ms: number, task: () => void) => cluster.time.schedule(ms, task, cluster.testProcess);
      const stall = () => {
        cluster.pause('n1');
        later(cluster.randomBelow(1500), () => {
          cluster.resume('n1');
          later(50, stall);
        });
      };
      stall();
    },
  };
  for (const [condition, impair] of Object.entries(HARMLESS))
    it(`refuses no link if ${condition}`, async () => {
      await start();
      impair();
      limitPackets({ node: 'n1' }, ['client']);
      for (let i = 0; i < 40; i++) {
        // Each new link is tested, as is the path for each relayed client.
        if (i % 10 === 0) cluster.network.reset('n1', 'n2');
        await offer(1000);
        expect(refusedLinks()).to.deep.equal([]);
      }
      expect(leaderOf(cluster, 'c')).not.to.equal('');
    });
});
