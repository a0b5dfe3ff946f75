/**
 * Tests holders that ignore cache line recalls, and clients that release their holds after their permission was
 * revoked.
 */
import { expect } from 'chai';
import { isReleasingOwnHold } from '../../../../node/requests/hold-release.js';
import type { Cluster, ConnectOptions } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { type Permission, parsePermissions } from '../../../../protocol/schema/primitives/permissions.js';
import { CACHE_SESSION_TTL_MS, HELD_LINE_STATE, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS, waitForConvergence } from '../scenario-helpers.js';

const RECALL_LIMIT_MS = 3000;
const CACHE_SESSION = { ttl_ms: CACHE_SESSION_TTL_MS };
const KEY = 'conf:limit';

let cluster: SimulatedCluster;
let operator: Cluster;

const secretOf = (user: string) => `${user}@sim/${user.padEnd(43, 'x')}`;

/**
 * Starts a cluster in which n1 leads `c` and n2 the only shard, so that overdue holders are reported over the network.
 */
async function startClusterWithOperator(): Promise<void> {
  cluster = new SimulatedCluster(1, { shards: 1 });
  cluster.network.hasCertificates = true;
  cluster.start(...cluster.ids);
  await makeLeader(cluster, 'n1', 'c');
  await makeLeader(cluster, 'n2', 's0');
  await cluster.until(() => cluster.ids.every((id) => cluster.node(id).cache.backupNode !== ''), STEP_TIMEOUT_MS);
  operator = await cluster.result(cluster.client('operator'));
  await timeWrite(1);
}

async function setPermissions(text: string): Promise<void> {
  const permissions = packPermissions(parsePermissions(text.split(' ')) as Permission[]);
  await cluster.result(operator.command('user.set', ['ann', permissions, 0, hashSecret(secretOf('ann')), 0]));
}

async function login(permissions: string, options: Partial<ConnectOptions> = {}, name = 'ann'): Promise<Cluster> {
  await setPermissions(permissions);
  const identity = { user: 'ann', secret: () => Buffer.from(secretOf('ann')), trust: null };
  return await cluster.result(cluster.client(name, options, identity));
}

/** Writes a key as the operator and returns the simulated duration of the write, in ms. */
async function timeWrite(value: number, key = KEY): Promise<number> {
  const startedAt = cluster.time.now();
  await cluster.result(operator.cache().set(key, value, { durability: 'quorum', timeout_ms: 20_000 }));
  return cluster.time.now() - startedAt;
}

/** Takes a cache line like a cache that never responds to a recall. Returns the grant number. */
async function takeCacheLine(holder: Cluster, mode: number, backup = 0, key = KEY): Promise<number> {
  const { value } = await cluster.result(holder.command('line.take', [mode, backup], { key }));
  const [grant] = value;
  expect(grant).to.be.above(0);
  return grant;
}

describe('cache line recall timeout', () => {
  beforeEach(startClusterWithOperator);

  it('does not let a read-only user take a cache line in a mode that can be exclusive', async () => {
    const reader = await login('read key=conf:*');
    for (const mode of [TAKE_MODE.E, TAKE_MODE.X])
      expect((await expectFailure(cluster, reader.command('line.take', [mode, 0], { key: KEY }))).code).to.equal(
        'FORBIDDEN',
      );
    expect(await cluster.result(reader.nearCache().get(KEY))).to.equal(1);
  });

  it('frees all cache lines of an unresponsive holder', async () => {
    const holder = await login('read key=conf:*', CACHE_SESSION);
    const keys = Array.from({ length: 1100 }, (_, i) => `conf:${i}`);
    await cluster.result(Promise.all(keys.map((key) => holder.command('line.take', [TAKE_MODE.S, 0], { key }))));
    expect(await timeWrite(2, 'conf:999')).to.be.within(1000, RECALL_LIMIT_MS);
    expect(await timeWrite(2, 'conf:998')).to.be.below(500);
    expect(await waitForConvergence(cluster)).to.equal(true);
  });

  it("ends the session of an unresponsive holder that uses the client name of a node's cache", async () => {
    const holder = await login('read key=conf:*', CACHE_SESSION, 'cache:n3');
    await takeCacheLine(holder, TAKE_MODE.S);
    expect(await timeWrite(2)).to.be.below(RECALL_LIMIT_MS);
  });

  it('does not restart the timeout if the holder downgrades the cache line or takes it again', async () => {
    const holder = await login('write key=conf:*', CACHE_SESSION);
    const grant = await takeCacheLine(holder, TAKE_MODE.X);
    const startedAt = cluster.time.now();
    const written = operator.cache().set(KEY, 2, { durability: 'quorum' });
    for (const keep of [HELD_LINE_STATE.E, HELD_LINE_STATE.S]) {
      await cluster.advance(600);
      await cluster.result(holder.command('line.give', [[KEY, grant, keep, 0, null]] as never, { key: KEY }));
      holder.command('line.take', [TAKE_MODE.X, 0], { key: KEY }).catch(() => {});
    }
    await cluster.result(written);
    expect(cluster.time.now() - startedAt).to.be.below(RECALL_LIMIT_MS);
  });

  it("frees a closed owner's cache line without revoking the lines of the client that is its backup replica", async () => {
    const backup = await login('write key=conf:*', CACHE_SESSION, 'backup');
    await takeCacheLine(backup, TAKE_MODE.S, 0, 'conf:other');
    const owner = await login('write key=conf:*', CACHE_SESSION);
    await takeCacheLine(owner, TAKE_MODE.X, backup.session.id);
    await cluster.result(owner.close());
    expect(await timeWrite(2)).to.be.below(RECALL_LIMIT_MS);
    expect(await timeWrite(2, 'conf:other')).to.be.above(1000);
  });

  it("frees a cache line if its owner is unresponsive and its backup replica is a node's cache", async () => {
    const holder = await login('write key=conf:*', CACHE_SESSION);
    await takeCacheLine(holder, TAKE_MODE.X, cluster.node('n3').cache.host.session.id);
    expect(await timeWrite(2)).to.be.below(RECALL_LIMIT_MS);
  });

  it("revokes an unresponsive holder's cache line even if the shard's leader fails during the recall", async () => {
    await takeCacheLine(await login('read key=conf:*', CACHE_SESSION), TAKE_MODE.S);
    const written = operator.cache().set(KEY, 2, { durability: 'quorum', timeout_ms: 8000 });
    await cluster.advance(1000);
    cluster.kill('n2');
    await cluster.result(written);
  });

  it('never lets a near cache that cannot receive recalls serve an overwritten value', async () => {
    const near = (await login('read key=conf:*')).nearCache();
    await cluster.result(near.get(KEY));
    cluster.network.block('n2', 'ann');
    expect(await timeWrite(2)).to.be.within(1000, RECALL_LIMIT_MS);
    expect(near.peek(KEY)).to.not.equal(1);
  });

  it('lets a near cache keep its other cache lines if it responds to a recall late', async () => {
    const near = (await login('read key=conf:*')).nearCache();
    await timeWrite(1, 'conf:other');
    await cluster.result(near.getMany([KEY, 'conf:other']));
    cluster.network.block('n2', 'ann');
    const written = operator.cache().set(KEY, 2, { durability: 'quorum' });
    await cluster.advance(900);
    cluster.network.heal();
    await cluster.result(written);
    await cluster.advance(4000);
    expect(near.peek('conf:other')).to.equal(1);
  });
});

describe('a client whose permission was revoked', () => {
  beforeEach(startClusterWithOperator);

  it('drops the forbidden key from its near cache and keeps its other keys', async () => {
    const near = (await login('read key=conf:* key=own:*')).nearCache();
    await timeWrite(1, 'own:a');
    await cluster.result(near.getMany([KEY, 'own:a']));
    await setPermissions('read key=own:*');
    await cluster.advance(1000);
    expect(near.peek(KEY)).to.equal(undefined);
    expect((await expectFailure(cluster, near.get(KEY))).code).to.equal('FORBIDDEN');
    expect(await timeWrite(2)).to.be.below(500);
    await cluster.advance(4000);
    expect(near.peek('own:a')).to.equal(1);
  });

  it('empties its near cache within a second if the user is removed', async () => {
    const near = (await login('read key=conf:*')).nearCache();
    await cluster.result(near.get(KEY));
    await cluster.result(operator.command('user.remove', ['ann']));
    await cluster.advance(1000);
    expect(near.peek(KEY)).to.equal(undefined);
    expect(await timeWrite(2)).to.be.below(RECALL_LIMIT_MS);
  });

  it('gets FORBIDDEN when it releases its former holds, and can still use permitted locks and queues', async () => {
    const client = await login('write lock=* sem=* queue=*');
    await cluster.result(client.command('sem.set', ['pool', 1]));
    await cluster.result(client.queue('jobs').enqueue(1));
    const lock = await cluster.result(client.lock('deploy').acquire());
    const permits = await cluster.result(client.semaphore('pool').acquire());
    const [message] = await cluster.result(client.queue('jobs').consume());
    await setPermissions('write lock=own queue=own');
    await cluster.advance(1000);
    expect([lock.signal.reason.code, permits.signal.reason.code]).to.eql(['LOCK_LOST', 'LOCK_LOST']);
    for (const release of [() => lock.release(), () => permits.release(), async () => message?.ack()])
      expect((await expectFailure(cluster, release())).code).to.equal('FORBIDDEN');
    await cluster.result(client.lock('own').acquire({ wait_ms: 0 }));
    await cluster.result(client.queue('own').enqueue(1));
  });

  it('has its forbidden ack recorded as VOID under its sequence number, because a 0.2.0 client would retry the ack', async () => {
    const client = await login('write queue=own');
    await cluster.result(client.queue('own').enqueue(1));
    const forbidden = client.command('queue.ack', [[[1, 1]], []], { queue: 'jobs' });
    expect((await expectFailure(cluster, forbidden)).code).to.equal('FORBIDDEN');
    const outcome = cluster.replica('n2', 's0')?.machine.cachedResponse(client.session.id, 2);
    expect(outcome).to.include({ code: 'VOID' });
  });

  it('fails a running withLock() with LOCK_LOST', async () => {
    const client = await login('write lock=*');
    const pending = client.withLock(
      'deploy',
      ({ signal }) => new Promise((end) => signal.addEventListener('abort', end)),
    );
    pending.catch(() => {});
    await cluster.advance(200);
    await setPermissions('write lock=own');
    expect((await expectFailure(cluster, pending)).code).to.equal('LOCK_LOST');
  });

  it("rejects a worker's `ready` with FORBIDDEN, even if the worker is paused", async () => {
    const jobs = (await login('write queue=own')).queue('jobs');
    for (const isPaused of [false, true]) {
      const worker = jobs.work(() => {}, { signals: false });
      if (isPaused) void worker.pause();
      expect((await expectFailure(cluster, worker.ready)).code).to.equal('FORBIDDEN');
      expect(worker.state).to.equal('closed');
    }
  });

  it('stops a running worker with FORBIDDEN', async () => {
    const client = await login('write queue=*');
    const working = client.queue('jobs').work(() => {}, { signals: false });
    working.catch(() => {});
    await cluster.advance(200);
    await setPermissions('write queue=own');
    expect((await expectFailure(cluster, working)).code).to.equal('FORBIDDEN');
  });
});

describe('isReleasingOwnHold for a command without permission', () => {
  it('returns true only if the command just releases what its own session holds', async () => {
    await startClusterWithOperator();
    await cluster.result(operator.command('sem.set', ['pool', 1]));
    await cluster.result(operator.command('sem.acquire', [7, 'pool', 1, 0]));
    await cluster.result(operator.command('lock.acquire', [7, [['deploy', 2]], 0, 0, 0, 0, '']));
    await cluster.result(operator.queue('jobs').produceMany([1, 2]));
    await cluster.result(operator.queue('jobs').consume());
    const isRelease = (name: OperationName, argument: unknown, changes = {}) => {
      const group = name.startsWith('queue') ? 's0' : 'c';
      const { machine } = cluster.replica(group === 'c' ? 'n1' : 'n2', group) ?? expect.fail();
      const envelope = { group, session: operator.session.id, lane: 1, confirmed: 0, deadline_ms: 1, name: 'jobs' };
      const command = { fence: '', principal: '', operation: OPERATIONS[name].number, body: encode(argument) };
      return isReleasingOwnHold(machine, { ...envelope, ...command, ...changes });
    };
    const [held, ready] = [
      [1, 1],
      [2, 1],
    ];
    const ownReleases = [
      ['queue.ack', [[held], []]],
      ['queue.nack', [...held, null, true]],
      ['queue.reject', [...held, '']],
      ['lock.convert', [7, 'deploy', 2, 0, 0]],
      ['sem.release', [7, 'pool', 1]],
    ] as const;
    for (const [name, argument] of ownReleases) {
      expect(isRelease(name, argument), name).to.equal(true);
      expect(isRelease(name, argument, { session: 1 }), `${name} of another session`).to.equal(false);
      expect(isRelease(name, argument, { fence: 'deploy:9' }), `${name} with a fence`).to.equal(false);
    }
    expect(isRelease('queue.ack', [[held, ready], []])).to.equal(false);
    expect(isRelease('queue.ack', [[held], [['jobs', encode(1), 0, 4]]])).to.equal(false);
    expect(isRelease('queue.finish', [...held, encode(1)])).to.equal(false);
    expect(isRelease('lock.convert', [7, 'deploy', 3, 0, 0])).to.equal(false);
  });
});
