/** Tests that malicious input cannot crash a node, exhaust its memory, or keep it from serving other clients. */
import { randomBytes } from 'node:crypto';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { type TestCluster, useSharedCluster } from '../../support/processes/cluster.js';
import { ConnectionFlood } from '../../support/processes/connection-flood.js';
import {
  createDecodeBomb,
  DECODE_BOMB_KINDS,
  frameBytes,
  frameMessage,
  helloFrame,
  sendAndAwait,
  sendUntilClosed,
} from '../../support/processes/raw-client.js';

const WELCOME_KIND = 2;
const REFUSED_KIND = 3;
const FAILURE_KIND = 22;

/** The flood lasts until it has made this many connections, and `FLOOD_COMMANDS_MIN` commands have succeeded. */
const FLOOD_CONNECTIONS_MIN = 2000;
const FLOOD_COMMANDS_MIN = 126;
/** Maximum memory that the flood may cost a node, in bytes. 64 connections with one frame each take at most 64 MiB. */
const MEMORY_GROWTH_BYTES_MAX = 200e6;

describe('a node that receives malicious input', function () {
  this.timeout(180_000);
  const shared = useSharedCluster();
  before(() => shared().client.queue().enqueue('first'));

  async function findLeader(): Promise<{ cluster: TestCluster; client: Cluster; leader: string; address: string }> {
    const { cluster, client } = shared();
    const leader = await cluster.leader('s0');
    return { cluster, client, leader, address: cluster.node(leader).plan.listen };
  }

  /** Asserts that no node has restarted and that the cluster still serves requests. */
  async function expectUnharmed(cluster: TestCluster, client: Cluster, pids: readonly number[]): Promise<void> {
    expect([...cluster.nodes.values()].map(({ pid }) => pid)).to.deep.equal(pids);
    const id = await client.queue().enqueue('still there');
    expect(id).to.be.above(1);
  }

  it('rejects a 256 KiB decode bomb (a payload that is very expensive to decode) at every level of a request', async () => {
    const { cluster, client, address } = await findLeader();
    const pids = [...cluster.nodes.values()].map(({ pid }) => pid);
    for (const kind of DECODE_BOMB_KINDS) {
      const payload = createDecodeBomb(kind);
      const command = frameMessage({ kind: 'command', correlation: 7, envelope: payload });
      const inEnvelope = encode([1, 's0', 2, 1, 0, 5000, '', '', '', 16, payload]);
      const inBody = frameMessage({ kind: 'command', correlation: 7, envelope: inEnvelope });
      const read = { kind: 'read', correlation: 7, deadline_ms: 1000, group: 's0', name: '', fence: '' } as const;
      const inRead = frameMessage({ ...read, operation: 18, body: payload });

      const first = await sendUntilClosed(address, frameBytes(payload));
      expect(first.map(([kind, code]) => [kind, code])).to.deep.equal([[REFUSED_KIND, 'BAD_FRAME']]);
      const later = await sendUntilClosed(address, helloFrame(), frameBytes(payload));
      expect(later[0]?.[0]).to.equal(WELCOME_KIND);
      expect(later.at(-1)?.slice(0, 2)).to.deep.equal([REFUSED_KIND, 'BAD_MESSAGE']);
      for (const bytes of [command, inBody, inRead]) {
        const response = await sendAndAwait(
          address,
          [helloFrame(), bytes],
          ([kind]) => kind === FAILURE_KIND || kind === 21,
        );
        expect(response[1]).to.equal(7);
      }
    }
    await expectUnharmed(cluster, client, pids);
  });

  it('stores a decode bomb in a message body without harm to the nodes or the consumer', async () => {
    const { cluster, client } = shared();
    const pids = [...cluster.nodes.values()].map(({ pid }) => pid);
    const lastId = await client.queue().enqueue('last');
    await client.queue().purge();
    for (const [nth, kind] of DECODE_BOMB_KINDS.entries()) {
      const body = createDecodeBomb(kind);
      const { value: id } = await client.command('queue.enqueue', [body]);
      expect(id).to.equal(lastId + 1 + nth);
      // The body cannot be decoded into a JavaScript value, so it arrives as raw bytes.
      const message = await client.queue().dequeue();
      expect(message?.id).to.equal(id);
      expect(body.equals(message?.body as Buffer), kind).to.equal(true);
    }
    await client.admin('log', { group: 's0', count: 20, from: null });
    await expectUnharmed(cluster, client, pids);
  });

  it('rejects random bytes, peer-only messages and HTTP requests', async () => {
    const { cluster, client, address } = await findLeader();
    const pids = [...cluster.nodes.values()].map(({ pid }) => pid);
    for (let size = 1; size <= 1 << 16; size *= 4) {
      await sendUntilClosed(address, randomBytes(size), Buffer.from([0xff, 0xff, 0xff, 0xff]));
      const responses = await sendUntilClosed(address, helloFrame(), frameBytes(randomBytes(size)));
      expect(responses.at(-1)?.[0]).to.equal(REFUSED_KIND);
    }
    const peer = await sendUntilClosed(
      address,
      helloFrame(),
      frameMessage({ kind: 'timeout_now', group: 's0', term: 1 }),
    );
    expect(peer.at(-1)?.slice(0, 2)).to.deep.equal([REFUSED_KIND, 'NOT_ALLOWED']);
    expect(await sendUntilClosed(address, Buffer.from('GET / HTTP/1.1\r\n\r\n'))).to.have.length(1);
    await expectUnharmed(cluster, client, pids);
  });

  it('keeps serving commands with bounded memory during a flood from 64 connections', async () => {
    const { cluster, client, leader } = await findLeader();
    const pids = [...cluster.nodes.values()].map(({ pid }) => pid);
    const node = cluster.node(leader);
    const before_bytes = node.memory_bytes;
    using flood = new ConnectionFlood(node);
    flood.start();
    for (
      let commands = 0;
      (await flood.countConnections()) < FLOOD_CONNECTIONS_MIN || commands < FLOOD_COMMANDS_MIN;
      commands++
    ) {
      await client.queue().enqueue('x');
      expect(node.memory_bytes - before_bytes).to.be.below(MEMORY_GROWTH_BYTES_MAX);
    }
    flood.stop();
    await expectUnharmed(cluster, client, pids);
  });
});
