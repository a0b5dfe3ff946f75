/** Tests which members the cluster finds slow, and when it ends a verdict. */
import { expect } from 'chai';
import { InternalClient } from '../../../../node/network/internal-client.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { decodeMessage } from '../../../../protocol/wire/message-codec.js';
import { FEATURE_AVOIDED } from '../../../../protocol/wire/messages.js';
import { patch } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { EnqueueLoad, leaderOf, makeLeader, RawClient, startCluster } from '../scenario-helpers.js';

const REACTION_MS = 15_000;
const FIVE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];

const slowMembers = (cluster: SimulatedCluster) => cluster.ids.filter((id) => cluster.map?.avoidanceOf(id)?.slow);
const verdictCount = (cluster: SimulatedCluster) => cluster.faultCounts.get('member slow') ?? 0;

async function startQuietCluster(options: SimulationOptions = {}): Promise<SimulatedCluster> {
  const cluster = await startCluster(options);
  await cluster.advance(3000);
  return cluster;
}

async function waitForSlowMembers(cluster: SimulatedCluster, ids: string[], limit_ms = REACTION_MS): Promise<void> {
  const describe = () => `the slow members are [${ids}], not [${slowMembers(cluster)}]`;
  await cluster.until(() => slowMembers(cluster).join() === ids.join(), limit_ms, describe);
}

function makeDistant(cluster: SimulatedCluster, ...ids: string[]): void {
  for (const id of ids) cluster.network.delayPackets(id, () => 100);
}

function makeLossy(cluster: SimulatedCluster, id: string): void {
  cluster.network.delayPackets(id, () => (cluster.randomBelow(100) < 15 ? 200 : 0));
}

/** Lets the node run for only 50 ms between random pauses with a mean of `pause_ms`, until the test ends. */
function starve(cluster: SimulatedCluster, id: string, pause_ms = 450): void {
  const after = (ms: number, task: () => void) => cluster.time.schedule(ms, task, cluster.testProcess);
  const stall = () => {
    cluster.pause(id);
    after(cluster.randomBelow(2 * pause_ms), () => {
      cluster.resume(id);
      after(50, stall);
    });
  };
  stall();
}

describe('slow verdict', () => {
  for (const [kind, impair] of Object.entries({ distant: makeDistant, lossy: makeLossy, starved: starve }))
    for (const [role, id] of Object.entries({ 'the leader of all groups': 'n1', 'a follower': 'n3' }))
      it(`is given to ${role} if it is ${kind}, and lasts`, async () => {
        const cluster = await startQuietCluster();
        new EnqueueLoad(cluster, await cluster.result(cluster.client('a')), { depth: 1, pause_ms: 200 });
        impair(cluster, id);
        await waitForSlowMembers(cluster, [id], 20_000);
        await cluster.advance(40_000);
        expect([slowMembers(cluster), verdictCount(cluster)]).to.deep.equal([[id], 1]);
      });

  it('is given to two distant members of five in an idle cluster', async () => {
    const cluster = await startQuietCluster({ nodeIds: FIVE_NODES });
    makeDistant(cluster, 'n4', 'n5');
    await waitForSlowMembers(cluster, ['n4', 'n5'], 20_000);
  });

  it('follows the injected fault `slow`, and shows in the status and the metrics', async () => {
    const cluster = await startQuietCluster({ allowsFaultInjection: true });
    const client = await cluster.result(cluster.client('a'));
    await cluster.result(client.admin('slow', { ms: 200, disk: false, peers: null }, { node: 'n1' }));
    await waitForSlowMembers(cluster, ['n1']);
    await cluster.advance(1000);
    const [n1, , n3] = cluster.node('n2').state().members;
    expect(n1?.avoided?.slow?.median_ms).to.be.within(200, 210);
    expect(n1?.round_trip?.median_ms).to.be.within(200, 210);
    expect(n3).not.to.have.property('avoided');
    expect(JSON.stringify(cluster.node('n2').metrics.rows('*member_round_trip_seconds'))).to.match(/0\.20\d/);
    await cluster.result(client.admin('heal', { peers: null }, { node: 'n1' }));
    await waitForSlowMembers(cluster, []);
  });

  it('exports no round-trip time for a member that is down', async () => {
    const cluster = await startQuietCluster();
    const peers = () => JSON.stringify(cluster.node('n2').metrics.rows('*member_round_trip*')).match(/n\d/g);
    await cluster.until(() => peers()?.length === 4, 30_000);
    cluster.kill('n1');
    await cluster.advance(5000);
    expect(peers()).to.deep.equal(['n3', 'n3']);
  });

  it('lasts longer after a relapse, even under another leader', async () => {
    const cluster = await startQuietCluster();
    makeDistant(cluster, 'n3');
    await waitForSlowMembers(cluster, ['n3']);
    cluster.network.delayPackets('n3', null);
    await waitForSlowMembers(cluster, []);
    makeDistant(cluster, 'n3');
    await waitForSlowMembers(cluster, ['n3']);
    cluster.kill('n2');
    cluster.start('n2');
    await cluster.advance(3000);
    await makeLeader(cluster, 'n2', 'c');
    cluster.network.delayPackets('n3', null);
    await cluster.advance(REACTION_MS);
    expect([leaderOf(cluster, 'c'), slowMembers(cluster)]).to.deep.equal(['n2', ['n3']]);
    await waitForSlowMembers(cluster, []);
  });

  describe('around a change of leader or release', () => {
    const { runCommand } = InternalClient.prototype;
    afterEach(() => patch(InternalClient.prototype, { runCommand }));

    /** Lists the term and the result of each `member.slow` that a node sends. `onSent` gets their count so far. */
    function recordVerdicts(onSent = (_count: number) => {}): [term: unknown, hasChanged: unknown][] {
      const verdicts: [unknown, unknown][] = [];
      let count = 0;
      InternalClient.prototype.runCommand = function (name, argument, done) {
        if (name === 'member.slow') onSent(++count);
        runCommand.call(this, name, argument, (result) => {
          if (name === 'member.slow') verdicts.push([(argument as unknown[])[5], result]);
          done(result as never);
        });
      };
      return verdicts;
    }
    const termOf = (cluster: SimulatedCluster) => cluster.replica('n1', 'c')?.raft.term;

    it('has no effect if it reaches the successor of the leader that gave it', async () => {
      const cluster = await startQuietCluster();
      await makeLeader(cluster, 'n1', 'c');
      const firstTerm = termOf(cluster);
      const verdicts = recordVerdicts((count) => {
        if (count === 1) cluster.replica('n1', 'c')?.raft.transferLeadership('n2', cluster.machine('n1').now);
      });
      makeDistant(cluster, 'n3');
      await waitForSlowMembers(cluster, ['n3']);
      await cluster.advance(1000);
      const reporters = cluster.trace.flatMap((line) => /(n\d) reports member slow/.exec(line)?.[1] ?? []);
      expect(reporters).to.deep.equal(['n2']);
      expect(verdicts).to.deep.equal([
        [firstTerm, false],
        [termOf(cluster), true],
      ]);
    });
  });

  it('outlasts the death of a fast member, and then ends when the slow member recovers', async () => {
    const cluster = await startQuietCluster();
    makeDistant(cluster, 'n3');
    await waitForSlowMembers(cluster, ['n3']);
    cluster.cutPower('n2');
    await cluster.advance(40_000);
    expect(slowMembers(cluster)).to.deep.equal(['n3']);
    cluster.network.delayPackets('n3', null);
    await waitForSlowMembers(cluster, []);
  });

  it('is pushed once to each client that asks for it, before the leaders if the client connects later', async () => {
    const cluster = await startQuietCluster();
    const connect = (...features: string[]) => new RawClient(cluster, 'n2', { features }).waitUntilConnected();
    const listsOf = ({ received }: RawClient) =>
      received.flatMap((push) => (push.kind === 'avoided' ? [push.members] : []));
    const [early, older] = [await connect(FEATURE_AVOIDED), await connect()];
    makeDistant(cluster, 'n3');
    await waitForSlowMembers(cluster, ['n3']);
    await cluster.advance(1000);
    const late = await connect(FEATURE_AVOIDED);
    await cluster.advance(1000);
    expect([early, older, late].map(listsOf)).to.deep.equal([[[], ['n3']], [], [['n3']]]);
    expect(late.received[0]?.kind).to.equal('avoided');
  });

  it('is cleared and not given again with `avoid_slow_nodes: false`', async () => {
    const cluster = await startQuietCluster({ avoid_slow_nodes: false });
    makeDistant(cluster, 'n3');
    const client = await cluster.result(cluster.client('a'));
    expect((await cluster.result(client.command('member.slow', ['n3', true, 200, 200, 1]))).value).to.equal(true);
    await cluster.advance(30_000);
    expect([slowMembers(cluster), verdictCount(cluster)]).to.deep.equal([[], 0]);
  });

  const HARMLESS: Readonly<Record<string, (cluster: SimulatedCluster) => unknown>> = {
    'all members are distant': (cluster) => makeDistant(cluster, ...cluster.ids),
    'all members are starved': (cluster) => cluster.ids.map((id) => starve(cluster, id, 200)),
    'a member dies silently': (cluster) => cluster.cutPower('n1'),
    'a member pauses once for 2, 5 or 12 s': async (cluster) => {
      for (const pause_ms of [2000, 5000, 12_000]) {
        cluster.pause('n1');
        await cluster.advance(pause_ms);
        cluster.resume('n1');
        await cluster.advance(REACTION_MS);
      }
    },
  };
  for (const [condition, cause] of Object.entries(HARMLESS))
    it(`is not given if ${condition}`, async () => {
      const cluster = await startQuietCluster();
      await cause(cluster);
      await cluster.advance(40_000);
      expect([slowMembers(cluster), verdictCount(cluster)]).to.deep.equal([[], 0]);
    });

  it('is not given to a member whose own uploads congest its links', async () => {
    const cluster = await startQuietCluster();
    const client = await cluster.result(cluster.client('a'));
    makeDistant(cluster, 'n1');
    const uploadUntil = cluster.time.now() + 20_000;
    for (let i = 0; cluster.time.now() < uploadUntil; i++)
      await cluster.result(client.files.put('large', Buffer.alloc(1 << 20, `${i} `), { node: 'n1' }));
    expect(verdictCount(cluster)).to.equal(0);
    await waitForSlowMembers(cluster, ['n1']);
  });

  describe('for the leader of the only busy queue', () => {
    /** Adds about 500 kB of jobs per second for `ms`, and calls `beforeAdd` before each job. */
    async function addLargeJobs(cluster: SimulatedCluster, ms: number, beforeAdd = () => {}): Promise<void> {
      const client = await cluster.result(cluster.client('a'));
      for (const until = cluster.time.now() + ms; cluster.time.now() < until;) {
        beforeAdd();
        const added = client.command('queue.enqueue', [encode(Buffer.alloc(200_000))]);
        await cluster.advance(400);
        await cluster.result(added);
      }
    }

    it('is given and lasts if the leader is distant', async () => {
      const cluster = await startQuietCluster();
      const leader = leaderOf(cluster);
      makeDistant(cluster, leader);
      await addLargeJobs(cluster, 70_000);
      expect([slowMembers(cluster), verdictCount(cluster)]).to.deep.equal([[leader], 1]);
      expect(leaderOf(cluster)).not.to.equal(leader);
    });

    it('is given only once if the queue delays each of its leaders', async () => {
      const cluster = await startQuietCluster();
      await addLargeJobs(cluster, 120_000, () => {
        for (const id of cluster.ids)
          cluster.network.delayPackets(id, cluster.leaders('s0').includes(id) ? () => 100 : null);
      });
      expect([slowMembers(cluster), verdictCount(cluster)]).to.deep.equal([[], 1]);
    });
  });

  it('needs at most one ping per second and link while the member stays distant', async () => {
    const cluster = await startQuietCluster();
    makeDistant(cluster, 'n3');
    await cluster.advance(20_000);
    let pings = 0;
    cluster.network.onFrameInFlight = (from, to, body) => {
      if (from === 'n2' && to === 'n3' && decodeMessage(body).kind === 'ping') pings++;
    };
    await cluster.advance(30_000);
    // Both ends of the period can have a ping.
    expect(pings).to.be.within(1, 31);
    expect([slowMembers(cluster), verdictCount(cluster)]).to.deep.equal([['n3'], 1]);
  });

  it('needs no messages in an idle cluster', async () => {
    const cluster = await startQuietCluster({ nodeIds: FIVE_NODES });
    await cluster.advance(10_000);
    const kinds = new Set<string>();
    cluster.network.onFrameInFlight = (_from, _to, body) => kinds.add(decodeMessage(body).kind);
    await cluster.advance(60_000);
    expect([...kinds])
      .to.include('heartbeat')
      .and.not.include('latency');
  });
});
