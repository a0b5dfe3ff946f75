/** Sessions in a whole cluster: one that has ended has ended everywhere and for good, and none ends because the cluster had trouble. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { decode, encode } from '../../protocol/codec.js';
import { encodeEnvelope } from '../../protocol/envelope.js';
import type { Message } from '../../protocol/messages.js';
import { OPERATIONS } from '../../protocol/operations.js';
import type { SimulatedCluster } from './cluster.js';
import { lead, leaderOf, led, running, SOON_MS, Stranger } from './words.js';

const TTL_MS = 2000;

describe('client sessions', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = await running();
    client = await cluster.result(cluster.client('a', { ttl_ms: TTL_MS }));
    await cluster.result(client.queue().enqueue('first'));
  });

  const shard = (id: string) => cluster.replica(id, 's0')?.machine;
  const lanes = (id: string) => [...(shard(id)?.sessions() ?? [])];

  /** Pauses the client until its session has ended and was swept. Returns the session. */
  async function outlived(): Promise<number> {
    const { id } = client.session;
    cluster.processOf('a').pause();
    await cluster.until(() => cluster.ids.every((node) => !lanes(node).includes(id)), 3 * TTL_MS);
    return id;
  }

  /** The answer of the leader of s0 to a hand-made command of that session. */
  async function retry(session: number, lane: number): Promise<unknown> {
    return code(await ask(session, lane));
  }

  async function ask(session: number, lane: number): Promise<Message> {
    const place = { group: 's0', session, lane, confirmed: 0, name: '', fence: '', principal: '' };
    const { number } = OPERATIONS['queue.enqueue'];
    const body = encode([encode('first')]);
    const envelope = encodeEnvelope({ ...place, deadline_ms: 5000, operation: number, body });
    const stranger = await new Stranger(cluster, await led(cluster)).connected();
    return await stranger.ask({ kind: 'command', correlation: 1, envelope });
  }

  function code(answer: Message): unknown {
    if (answer.kind === 'failure') return answer.code;
    if (answer.kind === 'reply') return answer.ok ? decode(answer.result) : (decode(answer.result) as [string])[0];
    return answer.kind;
  }

  it('expires a session that is idle for its TTL, and removes its lanes from the shards', async () => {
    const session = await outlived();
    for (const id of cluster.ids) {
      expect(cluster.node(id).groups.sessions.isOpen(session), id).to.equal(false);
      expect(shard(id)?.sweptIndex, id).to.be.above(session);
    }
  });

  it('does not revive an expired session on a late retry, whether or not the command had run', async () => {
    const session = await outlived();
    for (const lane of [1, 2]) expect(await retry(session, lane), `lane ${lane}`).to.equal('SESSION_EXPIRED');
    await cluster.pass(500);
    for (const id of cluster.ids) expect(lanes(id), id).to.deep.equal([]);
    const other = await cluster.result(cluster.client('b'));
    expect(await cluster.result(other.queue().size()), 'nothing ran again').to.equal(1);
  });

  it('rejects an expired session at later leaders, which know only the session horizon', async () => {
    const session = await outlived();
    await lead(cluster, 'n2', 's0');
    expect(await retry(session, 1)).to.equal('SESSION_EXPIRED');
    cluster.kill('n2');
    cluster.start('n2');
    await led(cluster);
    expect(await retry(session, 2)).to.equal('SESSION_EXPIRED');
  });

  it('sweeps a session that expired while the shard had no leader, once a new leader has replayed its log', async () => {
    const { id } = client.session;
    cluster.processOf('a').pause();
    // The session ends in c. s0 learns that only from its log, when all nodes start again.
    for (const node of cluster.ids) cluster.replica(node, 's0')?.raft.resign('for the test', cluster.machine(node).now);
    const unreached = cluster.ids.map((node) => cluster.replica(node, 's0')?.raft);
    for (const raft of unreached) Object.assign(raft ?? {}, { receive() {}, onHeartbeat: () => null });
    await cluster.until(() => cluster.ids.every((node) => !cluster.node(node).groups.sessions.isOpen(id)), 3 * TTL_MS);
    for (const node of cluster.ids) cluster.kill(node);
    cluster.start(...cluster.ids);
    await cluster.until(() => cluster.ids.every((node) => (shard(node)?.sweptIndex ?? 0) > id), SOON_MS);
    expect(lanes('n1')).to.deep.equal([]);
  });

  it('moves a shard off a leader that is cut off from the coordination leader, so that closed sessions are swept', async () => {
    const { id } = client.session;
    await lead(cluster, 'n3', 's0');
    for (const [from, to] of [
      ['n1', 'n3'],
      ['n3', 'n1'],
    ] as const)
      cluster.network.block(from, to);
    await cluster.until(() => leaderOf(cluster) === 'n2', SOON_MS);
    await cluster.result(client.command('session.close', [id]));
    await cluster.until(() => ['n1', 'n2'].every((node) => !lanes(node).includes(id)), SOON_MS);
    await cluster.pass(SOON_MS);
    expect(leaderOf(cluster), 'the isolated node does not regain leadership').to.equal('n2');
  });

  it('reports SESSION_EXPIRED as an indefinite error for a retried command', async () => {
    const session = await outlived();
    const late = await ask(session, 1);
    expect(late).to.include({ kind: 'failure', code: 'SESSION_EXPIRED', definite: false });
  });

  it('opens a new session transparently if the expired session held nothing', async () => {
    const session = await outlived();
    cluster.processOf('a').resume();
    expect(await cluster.result(client.queue().enqueue('second'))).to.equal(2);
    expect(client.session.id).to.be.above(session);
  });

  it("keeps the session and its locks while the client's event loop is blocked", async () => {
    const { id } = client.session;
    const lock = await cluster.result(client.lock('k').acquire());
    const other = await cluster.result(cluster.client('b'));
    cluster.processOf('a').compute();
    const next = cluster.result(other.lock('k').acquire({ wait_ms: 60_000 }));
    for (const leader of ['n2', 'n3']) {
      await cluster.pass(5 * TTL_MS);
      await lead(cluster, leader, 'c');
    }
    cluster.kill('n1');
    await cluster.pass(5 * TTL_MS);
    expect([lock.state, client.session]).to.deep.equal(['held', { id, state: 'open' }]);
    cluster.processOf('a').resume();
    await cluster.pass(TTL_MS);
    expect([lock.signal.aborted, client.session.id]).to.deep.equal([false, id]);
    await cluster.result(lock.release());
    expect((await next).token).to.be.above(lock.token);
  });

  it('expires the session if the whole client process is paused while its event loop is blocked', async () => {
    const lock = await cluster.result(client.lock('k').acquire());
    const { id } = client.session;
    cluster.processOf('a').compute();
    await cluster.pass(3 * TTL_MS);
    cluster.processOf('a').pause();
    await cluster.until(() => !cluster.node('n1').groups.sessions.isOpen(id), 3 * TTL_MS);
    cluster.processOf('a').resume();
    await cluster.pass(0);
    expect(lock.signal.aborted).to.equal(true);
  });

  it('keeps a session across repeated failures of the coordination leader', async () => {
    const { id } = client.session;
    for (let round = 0; round < 3; round++) {
      const leader = await led(cluster, 'c');
      cluster.kill(leader);
      await led(cluster, 'c', leader);
      await cluster.pass(TTL_MS);
      cluster.start(leader);
      await cluster.result(client.queue().enqueue(round));
    }
    expect(client.session).to.deep.equal({ id, state: 'open' });
    expect(cluster.node('n1').groups.sessions.isOpen(id)).to.equal(true);
  });

  it('suspends but keeps a session while the whole cluster is paused for longer than the TTL', async () => {
    const { id } = client.session;
    for (const node of cluster.ids) cluster.pause(node);
    await cluster.pass(5 * TTL_MS);
    expect(client.session).to.deep.equal({ id, state: 'suspended' });
    for (const node of cluster.ids) cluster.resume(node);
    await cluster.until(() => client.session.state === 'open', SOON_MS);
    expect(await cluster.result(client.queue().enqueue('after'))).to.equal(2);
    expect(client.session.id).to.equal(id);
  });

  it('keeps serving a session in the shards while the coordination group has no leader for longer than the TTL', async () => {
    const { id } = client.session;
    await lead(cluster, 'n2', 's0');
    // Nobody can lead c, because no message about it is received.
    for (const node of cluster.ids)
      cluster.node(node).groups.coordination.raft.resign('for the test', cluster.machine(node).now);
    const unreached = new Set(cluster.ids.map((node) => cluster.node(node).groups.coordination.raft));
    for (const raft of unreached) Object.assign(raft, { receive() {}, onHeartbeat: () => null });
    await cluster.pass(3 * TTL_MS);
    expect(cluster.leaders('c')).to.deep.equal([]);
    expect(await cluster.result(client.queue().enqueue('goes on'))).to.equal(2);
    expect(client.session).to.deep.equal({ id, state: 'suspended' });
  });
});
