/** Tests that a client leaves a path or a node that has stopped responding without closing its connections. */
import { expect } from 'chai';
import { Link } from '../../../../protocol/client/links/link.js';
import { LinkPool } from '../../../../protocol/client/links/links.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { OutgoingMessage } from '../../../../protocol/wire/message-codec.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { pseudoRandomBytes } from '../files/file-client.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const PACKET_BYTES_MAX = 1400;
const QUORUM = { durability: 'quorum' } as const;
const LARGE = pseudoRandomBytes(3000);
/** Files above 64 KiB have their own message and their own connections. */
const UPLOADS = [
  ['file_stage', 50_000],
  ['chunk_write', 70_000],
] as const;

describe('a client with a broken path', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let sent: { readonly kind: OutgoingMessage['kind']; readonly node: string; readonly isRelayed: boolean }[];
  const { send } = Link.prototype;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const isClient = () => cluster.time.recentlyRunProcesses.every(({ name }) => !cluster.ids.includes(name));
  const connect = async (nodes = cluster.ids) => {
    client = await run(cluster.client('client', { nodes: nodes.map((id) => cluster.address(id)) }));
    await cluster.advance(100);
  };
  const blockClientFrom = (...ids: readonly string[]) => {
    for (const id of ids) {
      cluster.network.block('client', id);
      cluster.network.block(id, 'client');
    }
  };
  const isConnectedTo = (node: string) => client.members.some(({ id, connected }) => id === node && connected);
  const download = async (path: string) => Buffer.concat(await client.files.get(path).toArray());
  const receiversOf = (kind: OutgoingMessage['kind']) =>
    sent.filter((row) => row.kind === kind).map(({ node }) => node);

  beforeEach(async () => {
    cluster = await startCluster();
    await cluster.advance(4000);
    await makeLeader(cluster, 'n1', ...cluster.groups);
    sent = [];
    Link.prototype.send = function (message, bytes) {
      if (isClient()) sent.push({ kind: message.kind, node: this.node, isRelayed: this.isRelayed });
      send.call(this, message, bytes);
    };
  });

  afterEach(() => {
    Link.prototype.send = send;
  });

  describe('behind a firewall that admits one node', () => {
    it('relays to a member whose address it was given', async () => {
      blockClientFrom('n1');
      await connect();
      await run(client.queue().enqueue('job'));
    });

    it('serves the first read of its near cache without waiting for the firewall', async () => {
      blockClientFrom('n1', 'n3');
      await connect(['n2']);
      await run(client.cache().set('city', 'Oslo', { durability: 'quorum' }));
      expect(await run(client.nearCache().get('city', { timeout_ms: 1000 }))).to.equal('Oslo');
    });
  });

  describe('to the living home node of a key', () => {
    beforeEach(async () => {
      await connect();
      await run(client.cache({ durability: 'memory' }).set('count', 0));
    });

    it('resends a write through a relay', async () => {
      blockClientFrom('n1');
      await run(client.cache({ durability: 'memory' }).set('count', 1));
      expect(await run(client.cache().get('count'))).to.equal(1);
    });

    it('resends a write whose response was lost only to the node that has run it', async () => {
      cluster.network.block('n1', 'client');
      // A second run of the write would find its own value, and fail.
      await run(client.cache({ durability: 'memory' }).cas('count', 0, 1));
      expect(receiversOf('cache_write').slice(1)).to.deep.equal(['n1', 'n1']);
    });

    it('does not resend a write to a new process of the node', async () => {
      blockClientFrom('n1');
      const write = client.cache({ durability: 'memory' }).set('count', 1, { timeout_ms: STEP_TIMEOUT_MS });
      await cluster.advance(100);
      cluster.kill('n1');
      cluster.start('n1');
      expect((await expectFailure(cluster, write)).message).to.include('n1 restarted before it responded');
    });

    it('keeps the order of the writes that it starts while it changes the path', async () => {
      blockClientFrom('n1');
      const first = client.cache({ durability: 'memory' }).set('count', 1);
      await cluster.until(() => !isConnectedTo('n1'), STEP_TIMEOUT_MS);
      await run(Promise.all([first, client.cache({ durability: 'memory' }).set('count', 2)]));
      expect(await run(client.cache().get('count'))).to.equal(2);
    });
  });

  describe('on which large packets vanish', () => {
    for (const [from, to] of [
      ['client', 'n1'],
      ['n1', 'client'],
    ] as const)
      for (const [kind, size] of [['file_stage', LARGE.length], ...UPLOADS] as const)
        it(`completes jobs and transfers of ${size} bytes if they vanish from ${from} to ${to}`, async () => {
          const data = pseudoRandomBytes(size);
          await connect();
          cluster.network.limitPacketSize(from, to, PACKET_BYTES_MAX);
          await run(client.queue().enqueue(LARGE));
          expect((await run(client.queue().dequeue()))?.body).to.deep.equal(LARGE);
          await run(client.files.put('logo', data));
          expect(await run(download('logo'))).to.deep.equal(data);
          expect(receiversOf(kind), 'the file links learn from the main links').to.have.length(1);
        });

    it('leaves a relay that drops them too', async () => {
      await connect();
      for (const id of ['n1', 'n2']) cluster.network.limitPacketSize('client', id, PACKET_BYTES_MAX);
      await run(client.cache({ durability: 'memory' }).set('key', LARGE, { node: 'n1', timeout_ms: STEP_TIMEOUT_MS }));
    });

    it('completes an upload that is the first to stall', async () => {
      await connect();
      cluster.network.limitPacketSize('client', 'n1', PACKET_BYTES_MAX);
      await run(client.files.put('logo', LARGE));
      await cluster.advance(2000);
      await run(client.queue().enqueue(LARGE, { timeout_ms: 1000 }));
    });

    it('notices the stall although the node keeps pushing events', async () => {
      await connect();
      const writer = await run(cluster.client('writer'));
      const watch = client.cache().watch('tick');
      void (async () => {
        for await (const _ of watch);
      })();
      await cluster.advance(100);
      cluster.network.limitPacketSize('client', 'n1', PACKET_BYTES_MAX);
      const enqueued = client.queue().enqueue(LARGE);
      enqueued.catch(() => {});
      for (let tick = 0; tick < 12; tick++) {
        await run(writer.cache().set('tick', tick, { durability: 'quorum' }));
        await cluster.advance(500);
      }
      await run(enqueued);
    });

    it('sends no request on that path after a reconnect, until the path works again', async () => {
      await connect();
      const routesAfterReconnect = async (relay: string) => {
        cluster.network.reset('client', relay);
        sent = [];
        await cluster.advance(200);
        await run(client.queue().enqueue(LARGE, { timeout_ms: 2000 }));
        const commands = sent.filter(({ kind, node }) => kind === 'command' && node === 'n1');
        return [...new Set(commands.map(({ isRelayed }) => (isRelayed ? 'relay' : 'direct')))];
      };
      cluster.network.limitPacketSize('client', 'n1', PACKET_BYTES_MAX);
      await run(client.queue().enqueue(LARGE));
      await cluster.advance(2000);
      expect(await routesAfterReconnect('n2')).to.deep.equal(['relay']);
      cluster.heal();
      await cluster.advance(2000);
      cluster.network.reset('client', 'n2');
      expect(await routesAfterReconnect('n3')).to.deep.equal(['direct']);
    });
  });

  describe('that has made it change to a relay', () => {
    /** The first test of the direct path has ended by this time. */
    const FIRST_TEST_MS = 90_000;
    let lostNodes: string[];
    let directHellos: number;
    const { buildHello, onLinkDown } = LinkPool.prototype;
    const isRelayed = async () => {
      sent = [];
      await run(client.cache().get('key', { node: 'n1' }));
      return sent.find(({ kind }) => kind === 'cache_read')?.isRelayed;
    };

    beforeEach(async () => {
      await connect();
      cluster.network.limitPacketSize('client', 'n1', PACKET_BYTES_MAX);
      await run(client.queue().enqueue(LARGE));
      lostNodes = [];
      directHellos = 0;
      LinkPool.prototype.buildHello = function (to) {
        if (isClient() && to === '') directHellos++;
        return buildHello.call(this, to);
      };
      LinkPool.prototype.onLinkDown = function (link, wasUp, reason) {
        if (isClient()) lostNodes.push(link.node);
        onLinkDown.call(this, link, wasUp, reason);
      };
    });

    afterEach(() => {
      Object.assign(LinkPool.prototype, { buildHello, onLinkDown });
    });

    it('returns to the repaired direct path, and runs each call in flight once', async () => {
      cluster.heal();
      await cluster.advance(30_000);
      expect(await isRelayed()).to.equal(true);
      let count = 0;
      const end_ms = cluster.time.now() + FIRST_TEST_MS - 30_000;
      cluster.network.delayPackets('client', () => 100);
      while (cluster.time.now() < end_ms) {
        const increments = [
          client.cache({ durability: 'memory' }).increment('memory'),
          client.cache().increment('log', 1, QUORUM),
        ];
        count++;
        expect(await run(Promise.all(increments))).to.deep.equal([count, count]);
      }
      expect(await isRelayed()).to.equal(false);
      expect(lostNodes).to.deep.equal(['n1']);
    });

    it('fails no read at that node while it returns, even with `follow: false`', async () => {
      await run(client.close());
      const nodes = cluster.ids.map((id) => cluster.address(id));
      client = await run(cluster.client('client', { nodes, follow: false }));
      await cluster.advance(100);
      await expectFailure(cluster, client.cache({ durability: 'memory' }).set('large', LARGE, { node: 'n1' }));
      await cluster.advance(2000);
      expect(await isRelayed()).to.equal(true);
      cluster.heal();
      cluster.network.delayPackets('client', () => 100);
      const end_ms = cluster.time.now() + FIRST_TEST_MS;
      while (cluster.time.now() < end_ms) await run(client.cache().get('key', { node: 'n1' }));
      expect(await isRelayed()).to.equal(false);
    });

    for (const [fault, inject] of [
      ['drops large packets', () => {}],
      ['is blocked', () => blockClientFrom('n1')],
    ] as const)
      it(`keeps the relay, and tests with backoff, while the direct path ${fault}`, async () => {
        inject();
        // The third test begins after 280 s at the earliest, and the second after 240 s at the latest.
        await cluster.advance(260_000);
        expect({ lostNodes, directHellos }).to.deep.equal({ lostNodes: [], directHellos: 2 });
        cluster.heal();
        await cluster.advance(310_000);
        expect(await isRelayed()).to.equal(false);
      });

    it('keeps the relay while a request is in flight that cannot be resent', async () => {
      let relayed: Link | undefined;
      Link.prototype.send = function (message, bytes) {
        if (isClient() && this.isRelayed) relayed = this;
        send.call(this, message, bytes);
      };
      await isRelayed();
      cluster.heal();
      relayed?.register({ failsIfLost: true, onResponse() {}, onLost() {} });
      await cluster.advance(FIRST_TEST_MS);
      expect(relayed?.isRelayed).to.equal(true);
    });
  });

  describe('to a node that has lost power', () => {
    const calls = {
      download: () => download('logo'),
      upload: () => client.files.put('other', pseudoRandomBytes(3000, 2)),
      append: () => client.files.append('logo', LARGE),
    };
    for (const [name, call] of Object.entries(calls))
      it(`completes a file's ${name} before it gives up the connection`, async () => {
        await connect();
        await run(client.files.put('logo', LARGE));
        cluster.cutPower('n1');
        await run<unknown>(call());
        expect(isConnectedTo('n1')).to.equal(true);
      });

    it('begins a read at another node if it has noticed the silence while it was idle', async () => {
      await connect();
      cluster.cutPower('n1');
      sent = [];
      await cluster.until(() => receiversOf('ping').includes('n1'), STEP_TIMEOUT_MS);
      await cluster.advance(1100);
      await run(client.files.stat('logo'));
      expect(receiversOf('read')).to.not.include('n1');
    });

    it('sends it no further read, even if the other nodes reject the read', async () => {
      await connect();
      cluster.cutPower('n1');
      await run(client.files.stat('logo'));
      cluster.network.block('n2', 'n3');
      cluster.network.block('n3', 'n2');
      sent = [];
      // The call ends before n2 and n3 count as cut off, after which the client prefers even a silent node to them.
      await expectFailure(cluster, client.files.stat('logo', { timeout_ms: 2000 }));
      expect(receiversOf('read')).to.include('n3').and.not.include('n1');
    });
  });

  describe('that is only slow', () => {
    it('moves a read only once while one node after another pauses', async () => {
      await connect();
      for (const id of cluster.ids) cluster.pause(id);
      sent = [];
      await expectFailure(cluster, client.files.stat('logo', { timeout_ms: 2800 }));
      expect(receiversOf('read')).to.deep.equal(['n1', 'n2']);
    });

    for (const [kind, size] of UPLOADS)
      it(`uploads a chunk of ${size} bytes once over a narrow link`, async () => {
        await connect();
        await run(client.files.put('logo', pseudoRandomBytes(size, 2)));
        cluster.network.throttle('client', 'n1', 10);
        sent = [];
        await run(client.files.put('large', pseudoRandomBytes(size)));
        expect(receiversOf(kind)).to.deep.equal(['n1']);
      });

    it('connects directly again to a node that was paused', async () => {
      await connect();
      cluster.pause('n1');
      await cluster.advance(4500);
      cluster.resume('n1');
      await cluster.advance(2000);
      sent = [];
      await run(client.cache().get('key', { node: 'n1' }));
      expect(sent.filter(({ kind }) => kind === 'cache_read')).to.deep.equal([
        { kind: 'cache_read', node: 'n1', isRelayed: false },
      ]);
    });
  });
});
