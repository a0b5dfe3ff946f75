/** Tests that errors name a lost quorum exactly if the simulated cluster has lost one. */
import { expect } from 'chai';
import { Link } from '../../../../protocol/client/links/link.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { quorumLossOf } from '../../../../protocol/schema/quorum.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { expectFailure, leaderOf, membersOf, startCluster } from '../scenario-helpers.js';
import { DisruptedCluster, REPORT_LIMIT_MS, secretOf } from '../sessions/long-running-fixture.js';

const FIVE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];
const SEEDS = 24;

const CALLS: Readonly<Record<string, (client: Cluster) => Promise<unknown>>> = {
  enqueue: (client) => client.queue('jobs').enqueue(1),
  produce: (client) => client.queue('jobs').produce(1),
  size: (client) => client.queue('jobs').size(),
  acquire: (client) => client.lock('deploy').acquire({ wait_ms: 0 }),
  ping: (client) => client.ping(),
  get: (client) => client.cache().get('a'),
  nearGet: (client) => client.nearCache().get('b'),
  set: (client) => client.cache({ durability: 'memory' }).set('c', 1),
  durableSet: (client) => client.cache().set('d', 1, { durability: 'quorum' }),
  update: (client) => client.cache().update('e', () => 1),
  waitingUpdate: (client) => client.cache().update('e', () => 2),
  transaction: (client) => client.transaction((transaction) => transaction.get('f')),
  commit: (client) => client.transaction((transaction) => transaction.set('g', 1)),
  put: (client) => client.files.put('a.txt', Buffer.alloc(100_000)),
  stat: (client) => client.files.stat('c.txt'),
};

describe('a lost quorum', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function start(options: SimulationOptions = {}, seed = 1): Promise<void> {
    cluster = await startCluster(options, seed);
    client = await cluster.result(cluster.client('a'));
    await cluster.result(client.queue('jobs').enqueue(0));
  }

  function split(...sides: readonly string[][]): void {
    for (const side of sides)
      for (const from of side) for (const to of sides.flat()) if (!side.includes(to)) cluster.network.block(from, to);
  }

  function inject(fault: 'kill' | 'pause', ...ids: readonly string[]): void {
    for (const id of ids) cluster[fault](id);
  }

  const toError = (call: Promise<unknown>) =>
    call.then(
      () => undefined,
      (error: unknown) => (error instanceof ConcordError ? error : Promise.reject(error)),
    );
  const failToEnqueue = (timeout_ms = 5000) => expectFailure(cluster, client.queue('jobs').enqueue(1, { timeout_ms }));

  for (const [name, cause, expected] of [
    [
      'the leader and a follower are killed',
      () => inject('kill', 'n1', 'n2'),
      { unreachable: ['n1', 'n2'], certain: true },
    ],
    ['only the leader survives', () => inject('kill', 'n2', 'n3'), { unreachable: ['n2', 'n3'], certain: true }],
    ['two nodes are paused', () => inject('pause', 'n1', 'n2'), { unreachable: ['n1', 'n2'], certain: false }],
    [
      'all nodes are separated',
      () => split(['n1'], ['n2'], ['n3']),
      { unreachable: [], separated: ['n2', 'n3'], certain: true },
    ],
    [
      'the client is with the minority',
      () => split(['n1', 'n2'], ['n3', 'a', 'late']),
      { available: ['n3'], certain: false },
    ],
  ] as const)
    for (const isLate of [false, true])
      it(`is named by every service of ${isLate ? 'a new' : 'a connected'} client if ${name}`, async () => {
        await start();
        cause();
        if (isLate) client = await cluster.result(cluster.client('late'));
        const errors = await cluster.result(Promise.all(Object.values(CALLS).map((call) => toError(call(client)))));
        for (const [i, call] of Object.keys(CALLS).entries()) {
          const error = errors[i];
          // A write that was sent to a killed node fails at once.
          if (call === 'set' && error?.message.includes('no longer accepts connections')) continue;
          expect(error?.message, call).to.match(/quorum: it needs a majority, 2 of its 3 voters.*reconnect 1 of them/);
          expect(error?.details['quorum'], call).to.deep.include({ needed: 2, ...expected });
          expect(`${error?.message} ${error?.hint}`, call).to.not.match(/leader|address/);
        }
      });

  for (const method of ['put', 'append'] as const)
    it(`ends files.${method}() by the caller's timeout, not by that of a transfer, if all nodes are separated`, async () => {
      await start();
      await cluster.result(client.files.put('a.txt', Buffer.from('b')));
      split(['n1'], ['n2'], ['n3']);
      await cluster.advance(10_000);
      let error: ConcordError | undefined;
      void toError(client.files[method]('b.txt', Buffer.from('b'), { timeout_ms: 3000 })).then((end) => (error = end));
      await cluster.advance(10_000);
      expect(error && quorumLossOf(error)).to.include({ group: 'c' });
    });

  it('is distinguished from a shard whose majority is on another side than group c', async () => {
    await start({ nodeIds: FIVE_NODES, shards: 4 });
    await cluster.advance(3000);
    const group = client.groupOf('jobs');
    const side = cluster.groupMembers(group).slice(0, 2);
    split(
      side,
      FIVE_NODES.filter((id) => !side.includes(id)),
    );
    await cluster.advance(10_000);
    await cluster.result(client.queue('jobs').enqueue(1));
    client = await cluster.result(cluster.client('late'));
    const error = await failToEnqueue();
    expect(error.message).to.include(`the leader of Raft group ${group}, is cut off from Raft group c`);
    expect(quorumLossOf(error)).to.equal(undefined);
  });

  it('is named by an append to a file', async () => {
    await start();
    inject('kill', 'n1', 'n2');
    const error = await expectFailure(cluster, client.files.append('b.txt', Buffer.from('b')));
    expect(error.details).to.have.property('quorum');
  });

  it('keeps the code and the definiteness of each error', async () => {
    await start();
    inject('pause', 'n1', 'n2');
    const [sent, unsent] = [await failToEnqueue(), await failToEnqueue()];
    expect(sent).to.include({ code: 'TIMEOUT', definite: false });
    expect(sent.hint).to.contain('Start or resume').and.contain('Check whether the operation took effect');
    expect(unsent).to.include({ code: 'UNREACHABLE', definite: true });
  });

  it('is not claimed during an election, after the recovery, or if no node is reachable', async () => {
    await start({ raft: { election_ms: 10_000 } });
    inject('kill', 'n2', 'n3');
    expect((await failToEnqueue(30_000)).details).to.have.property('quorum');
    cluster.start('n2', 'n3');
    await cluster.result(client.queue('jobs').enqueue(1, { timeout_ms: 30_000 }));
    await cluster.advance(3000);
    inject('pause', client.leaderOf('s0'));
    expect((await failToEnqueue()).details).to.not.have.property('quorum');
    expect((await failToEnqueue(1000)).message).to.contain('the last known leader');
    inject('kill', ...cluster.ids);
    await cluster.advance(100);
    expect((await failToEnqueue()).message).to.contain('no node of the cluster could be reached');
  });

  it('is reported to workers and watches', async () => {
    await start();
    const messages: Record<string, string> = {};
    const recordAs = (name: string) => (error: unknown) => void Object.assign(messages, { [name]: String(error) });
    void client.queue('jobs').work(() => {}, { signals: false, onFailure: ({ error }) => recordAs('worker')(error) });
    await cluster.result(client.cache().watch('a', { onError: recordAs('watch') }).ready);
    await cluster.advance(1000);
    inject('kill', 'n1', 'n2');
    await cluster.advance(REPORT_LIMIT_MS);
    cluster.closeWorkers();
    for (const name of ['worker', 'watch']) expect(messages[name], name).to.contain('has no quorum');
  });

  it('names the current voters after a member was replaced', async () => {
    await start();
    cluster.join('n4');
    await cluster.until(() => membersOf(cluster) === 'n1,n2,n3,n4', 30_000);
    await cluster.result(client.command('member.leave', ['n3']));
    await cluster.until(() => membersOf(cluster) === 'n1,n2,n4', 60_000);
    await cluster.advance(5000);
    inject('kill', 'n1', 'n4');
    expect(quorumLossOf(await failToEnqueue())).to.deep.include({ available: ['n2'], unreachable: ['n1', 'n4'] });
  });

  it('is named to a user who cannot read the status', async () => {
    const secured = await DisruptedCluster.open();
    await secured.grant([['write', 'queue', 'jobs']]);
    [cluster, client] = [secured, await secured.connectAsAnn()];
    await cluster.advance(1000);
    inject('kill', 'n1', 'n2');
    expect((await failToEnqueue()).details).to.have.property('quorum');
  });

  it('is named by a node that cannot verify a secret without it', async () => {
    const secured = await DisruptedCluster.open();
    cluster = secured;
    inject('kill', 'n1', 'n2');
    const identity = { user: 'bob', secret: () => Buffer.from(secretOf('bob')), trust: null };
    const { message } = await expectFailure(cluster, cluster.client('b', {}, identity));
    expect(message).to.contain('a quorum of Raft group c');
  });

  describe('the requests for evidence', () => {
    const { send } = Link.prototype;
    let words: string[];

    beforeEach(() => {
      words = [];
      Link.prototype.send = function (message, bytes) {
        if (message.kind === 'admin') words.push(message.word);
        send.call(this, message, bytes);
      };
    });
    afterEach(() => {
      Link.prototype.send = send;
    });

    it('are sent only while a leader is missing, and do not grow with the number of calls', async () => {
      await start();
      inject('kill', 'n3');
      await cluster.advance(20_000);
      expect(words).to.deep.equal([]);
      inject('kill', 'n1');
      for (let i = 0; i < 100; i++) void toError(client.queue('jobs').enqueue(i, { timeout_ms: 500 * (i + 1) }));
      await cluster.advance(60_000);
      expect(words.length).to.be.within(1, 25);
      cluster.start('n1');
      await cluster.advance(10_000);
      words = [];
      await cluster.advance(20_000);
      expect(words).to.deep.equal([]);
    });
  });

  for (let seed = 1; seed <= SEEDS; seed++)
    it(`is reported for exactly the Raft groups that lack one, with seed ${seed}`, async () => {
      await start({ nodeIds: FIVE_NODES.slice(0, 3 + (seed % 3)), shards: 4 }, seed);
      await cluster.advance(3000);
      const random = cluster.streams.get('client faults');
      const draw = (count: number) => random.uint32() % count;
      const votersByGroup = new Map(
        cluster.groups.map((group) => [
          group,
          cluster.replica(leaderOf(cluster, group), group)?.raft.view().configuration.voters ?? [],
        ]),
      );
      const survivor = cluster.ids[draw(cluster.ids.length)];
      const down = cluster.ids.filter((id) => id !== survivor && draw(5) < 2);
      const sides: string[][] = Array.from({ length: 1 + draw(3) }, () => []);
      for (const id of cluster.ids)
        if (down.includes(id)) inject(draw(2) === 0 ? 'kill' : 'pause', id);
        else sides[draw(sides.length)]?.push(id);
      split(...sides);
      const names = Array.from({ length: 100 }, (_, i) => `q${i}`);
      const check = async ([group, voters]: [string, readonly string[]], timeout_ms: number, isSettled: boolean) => {
        const name = names.find((each) => client.groupOf(each) === group);
        const error = await toError(
          name === undefined ? client.ping({ timeout_ms }) : client.queue(name).size({ timeout_ms }),
        );
        const loss = error && quorumLossOf(error);
        const available = Math.max(...sides.map((side) => side.filter((id) => voters.includes(id)).length));
        if (available > voters.length / 2) expect(loss, group).to.equal(undefined);
        else if (isSettled) {
          expect(loss, group).to.deep.include({ group, voters, unreachable: voters.filter((id) => down.includes(id)) });
          expect(loss?.available, group).to.have.length(available);
        }
      };
      const checkAll = (timeout_ms: number, isSettled: boolean) =>
        cluster.result(Promise.all([...votersByGroup].map((entry) => check(entry, timeout_ms, isSettled))));
      for (let i = 0; i < 12; i++) await checkAll(300, false);
      await checkAll(5000, true);
    });
});
