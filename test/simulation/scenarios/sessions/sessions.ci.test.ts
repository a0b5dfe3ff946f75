/**
 * Tests sessions across a cluster: an expired session is gone from every group permanently, and no session expires
 * because of a cluster fault.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { encodeEnvelope } from '../../../../protocol/wire/envelope.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import { patch } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf, makeLeader, RawClient, STEP_TIMEOUT_MS, startCluster, waitForLeader } from '../scenario-helpers.js';

const SESSION_TTL_MS = 2000;

describe('client sessions', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a', { ttl_ms: SESSION_TTL_MS }));
    await cluster.result(client.queue().enqueue('first'));
  });

  const shard = (id: string) => cluster.replica(id, 's0')?.machine;
  const sessionsInShard = (id: string) => [...(shard(id)?.sessions() ?? [])];

  /**
   * Pauses the client until its session has expired and the shard has removed the session's state. Returns the session
   * ID.
   */
  async function expireSession(): Promise<number> {
    const { id } = client.session;
    cluster.processOf('a').pause();
    await cluster.until(() => cluster.ids.every((node) => !sessionsInShard(node).includes(id)), 3 * SESSION_TTL_MS);
    return id;
  }

  /**
   * Sends a raw enqueue with the given session and sequence number to the leader of s0. Returns its result or error
   * code.
   */
  async function retry(session: number, lane: number): Promise<unknown> {
    return outcomeOf(await sendEnqueue(session, lane));
  }

  async function sendEnqueue(session: number, lane: number): Promise<WireMessage> {
    const header = { group: 's0', session, lane, confirmed: 0, name: '', fence: '', principal: '' };
    const { number } = OPERATIONS['queue.enqueue'];
    const body = encode([encode('first')]);
    const envelope = encodeEnvelope({ ...header, deadline_ms: 5000, operation: number, body });
    const rawClient = await new RawClient(cluster, await waitForLeader(cluster)).waitUntilConnected();
    return await rawClient.request({ kind: 'command', correlation: 1, envelope });
  }

  function outcomeOf(response: WireMessage): unknown {
    if (response.kind === 'failure') return response.code;
    if (response.kind === 'reply')
      return response.ok ? decode(response.result) : (decode(response.result) as [string])[0];
    return response.kind;
  }

  it('expires a session that is idle for its TTL, and removes its state from the shards', async () => {
    const session = await expireSession();
    for (const id of cluster.ids) {
      expect(cluster.node(id).groups.sessions.isOpen(session), id).to.equal(false);
      expect(shard(id)?.sessionSweepIndex, id).to.be.above(session);
    }
  });

  it('does not revive an expired session on a late retry, whether or not the command had run', async () => {
    const session = await expireSession();
    for (const lane of [1, 2]) expect(await retry(session, lane), `lane ${lane}`).to.equal('SESSION_EXPIRED');
    await cluster.advance(500);
    for (const id of cluster.ids) expect(sessionsInShard(id), id).to.deep.equal([]);
    const other = await cluster.result(cluster.client('b'));
    expect(await cluster.result(other.queue().size()), 'nothing ran again').to.equal(1);
  });

  it('still rejects an expired session after a change of shard leader and a restart', async () => {
    const session = await expireSession();
    await makeLeader(cluster, 'n2', 's0');
    expect(await retry(session, 1)).to.equal('SESSION_EXPIRED');
    cluster.kill('n2');
    cluster.start('n2');
    await waitForLeader(cluster);
    expect(await retry(session, 2)).to.equal('SESSION_EXPIRED');
  });

  it('removes the shard state of a session that expired while the shard had no leader, once a new leader has replayed its log', async () => {
    const { id } = client.session;
    cluster.processOf('a').pause();
    // Disable shard s0, so that the session expires only in the coordination group. The shard can clean up only after
    // all nodes restart.
    for (const node of cluster.ids) cluster.replica(node, 's0')?.raft.resign('for the test', cluster.machine(node).now);
    const mutedReplicas = cluster.ids.map((node) => cluster.replica(node, 's0')?.raft);
    for (const raft of mutedReplicas) patch(raft ?? {}, { receive() {}, onHeartbeat: () => null });
    await cluster.until(
      () => cluster.ids.every((node) => !cluster.node(node).groups.sessions.isOpen(id)),
      3 * SESSION_TTL_MS,
    );
    for (const node of cluster.ids) cluster.kill(node);
    cluster.start(...cluster.ids);
    await cluster.until(() => cluster.ids.every((node) => (shard(node)?.sessionSweepIndex ?? 0) > id), STEP_TIMEOUT_MS);
    expect(sessionsInShard('n1')).to.deep.equal([]);
  });

  it('transfers shard leadership away from a node that cannot reach the coordination leader, so that closed sessions are cleaned up', async () => {
    const { id } = client.session;
    await makeLeader(cluster, 'n3', 's0');
    for (const [from, to] of [
      ['n1', 'n3'],
      ['n3', 'n1'],
    ] as const)
      cluster.network.block(from, to);
    await cluster.advance(STEP_TIMEOUT_MS / 2);
    expect(leaderOf(cluster), 'the leader of the shard').to.equal('n2');
    await cluster.result(client.command('session.close', [id]));
    await cluster.until(() => ['n1', 'n2'].every((node) => !sessionsInShard(node).includes(id)), STEP_TIMEOUT_MS);
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(leaderOf(cluster), 'the isolated node does not regain leadership').to.equal('n2');
  });

  it('reports SESSION_EXPIRED as an indefinite error for a retried command', async () => {
    const session = await expireSession();
    const lateResponse = await sendEnqueue(session, 1);
    expect(lateResponse).to.include({ kind: 'failure', code: 'SESSION_EXPIRED', definite: false });
  });

  it('opens a new session transparently if the expired session held nothing', async () => {
    const session = await expireSession();
    cluster.processOf('a').resume();
    expect(await cluster.result(client.queue().enqueue('second'))).to.equal(2);
    expect(client.session.id).to.be.above(session);
  });

  it("keeps the session and its locks while the client's event loop is blocked", async () => {
    const { id } = client.session;
    const lock = await cluster.result(client.lock('k').acquire());
    const other = await cluster.result(cluster.client('b'));
    cluster.processOf('a').blockEventLoop();
    const next = cluster.result(other.lock('k').acquire({ wait_ms: 60_000 }));
    for (const leader of ['n2', 'n3']) {
      await cluster.advance(5 * SESSION_TTL_MS);
      await makeLeader(cluster, leader, 'c');
    }
    cluster.kill('n1');
    await cluster.advance(5 * SESSION_TTL_MS);
    expect([lock.state, client.session]).to.deep.equal(['held', { id, state: 'open' }]);
    cluster.processOf('a').resume();
    await cluster.advance(SESSION_TTL_MS);
    expect([lock.signal.aborted, client.session.id]).to.deep.equal([false, id]);
    await cluster.result(lock.release());
    expect((await next).token).to.be.above(lock.token);
  });

  it('expires the session if the whole client process is paused while its event loop is blocked', async () => {
    const lock = await cluster.result(client.lock('k').acquire());
    const { id } = client.session;
    cluster.processOf('a').blockEventLoop();
    await cluster.advance(3 * SESSION_TTL_MS);
    cluster.processOf('a').pause();
    await cluster.until(() => !cluster.node('n1').groups.sessions.isOpen(id), 3 * SESSION_TTL_MS);
    cluster.processOf('a').resume();
    await cluster.advance(0);
    expect(lock.signal.aborted).to.equal(true);
  });

  it('keeps a session across repeated failures of the coordination leader', async () => {
    const { id } = client.session;
    for (let round = 0; round < 3; round++) {
      const leader = await waitForLeader(cluster, 'c');
      cluster.kill(leader);
      await waitForLeader(cluster, 'c', leader);
      await cluster.advance(SESSION_TTL_MS);
      cluster.start(leader);
      await cluster.result(client.queue().enqueue(round));
    }
    expect(client.session).to.deep.equal({ id, state: 'open' });
    expect(cluster.node('n1').groups.sessions.isOpen(id)).to.equal(true);
  });

  it('suspends but keeps a session while the whole cluster is paused for longer than the TTL', async () => {
    const { id } = client.session;
    for (const node of cluster.ids) cluster.pause(node);
    await cluster.advance(5 * SESSION_TTL_MS);
    expect(client.session).to.deep.equal({ id, state: 'suspended' });
    for (const node of cluster.ids) cluster.resume(node);
    await cluster.until(() => client.session.state === 'open', STEP_TIMEOUT_MS);
    expect(await cluster.result(client.queue().enqueue('after'))).to.equal(2);
    expect(client.session.id).to.equal(id);
  });

  it('keeps serving a session in the shards while the coordination group has no leader for longer than the TTL', async () => {
    const { id } = client.session;
    await makeLeader(cluster, 'n2', 's0');
    // Drop all Raft messages of the coordination group `c`, so that it cannot elect a leader.
    for (const node of cluster.ids)
      cluster.node(node).groups.coordination.raft.resign('for the test', cluster.machine(node).now);
    const mutedReplicas = new Set(cluster.ids.map((node) => cluster.node(node).groups.coordination.raft));
    for (const raft of mutedReplicas) patch(raft, { receive() {}, onHeartbeat: () => null });
    await cluster.advance(3 * SESSION_TTL_MS);
    expect(cluster.leaders('c')).to.deep.equal([]);
    expect(await cluster.result(client.queue().enqueue('goes on'))).to.equal(2);
    expect(client.session).to.deep.equal({ id, state: 'suspended' });
  });

  it('grants a lock promptly if the former leader reports the wait while the session is being checked', async () => {
    const other = await cluster.result(cluster.client('b'));
    await makeLeader(cluster, 'n1', 'c');
    const held = await cluster.result(other.lock('deploy').acquire());
    for (const id of cluster.ids) cluster.network.block(id, 'a');
    const acquiring = client.lock('deploy').acquire();
    await cluster.until(() => client.session.state === 'suspended', STEP_TIMEOUT_MS);
    await makeLeader(cluster, 'n2', 'c');
    // The client learns of the new leader, but cannot resend its request before n1's response arrives.
    for (const id of ['n2', 'n1', 'n3']) cluster.network.unblock(id, 'a');
    await cluster.advance(100);
    await cluster.result(held.release());
    const releasedAt = cluster.time.now();
    await cluster.result(acquiring);
    expect(cluster.time.now() - releasedAt).to.be.below(1000);
  });
});
