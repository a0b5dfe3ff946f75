/** Tests that the gateway's leases and deliveries keep their guarantees when callers, gateways and nodes fail. */
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { createUser } from '../../support/processes/test-certificate.js';
import { until } from '../../support/until.js';

const HOUR_MS = 3_600_000;

describe('leases of the HTTP gateway', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ secured: true });
  const gateways: GatewayProcess[] = [];
  let http: GatewayProcess;
  function start(): Promise<GatewayProcess> {
    const gateway = new GatewayProcess(shared().cluster.addresses);
    gateways.push(gateway);
    return gateway.ready(shared().cluster);
  }
  before(async () => {
    http = await start();
  });
  after(() => Promise.all(gateways.map((gateway) => gateway.stop())));

  const acquire = (name: string, fields = {}, gateway = http) =>
    gateway.json(`POST /locks/${name}/acquire`, { ttl_ms: HOUR_MS, ...fields });

  const inspect = (name: string) => http.json(`GET /locks/${name}`);

  it('grants an exclusive lock to one of many callers of one gateway', async () => {
    const results = await Promise.all(Array.from({ length: 20 }, () => acquire('one')));
    expect(results.filter(({ code }) => code !== 'WOULD_BLOCK')).to.have.lengthOf(1);
  });

  it('keeps a released lock unavailable for its minimum hold', async () => {
    const { lease } = await acquire('report', { min_hold_ms: HOUR_MS });
    expect(await http.json('POST /locks/report/release', { lease })).to.deep.equal({ released: true });
    expect(await acquire('report')).to.include({ status: 409, code: 'WOULD_BLOCK' });
    expect((await inspect('report')).delay_ms).to.be.above(0);
  });

  it('keeps a shared lock until its last lease is released, even if another lease is released twice', async () => {
    const [first, second] = [await acquire('read', { mode: 'shared' }), await acquire('read', { mode: 'shared' })];
    await http.json('POST /locks/read/release', { lease: first.lease });
    expect(await http.json('POST /locks/read/release', { lease: first.lease })).to.include({ code: 'LOCK_LOST' });
    expect(await acquire('read', { wait_ms: 20 })).to.include({ status: 409, code: 'LOCK_TIMEOUT' });
    await http.json('POST /locks/read/release', { lease: second.lease });
    expect((await acquire('read')).token).to.be.above(second.token);
  });

  it('grants a lock again only after the last renewal has expired, and then fences the former holder', async () => {
    const ttl_ms = 8000;
    const { lease, fence } = await acquire('%E6%97%A5', { ttl_ms });
    await acquire('%E6%97%A5', { wait_ms: 800 });
    const validUntil = performance.now() + ttl_ms;
    expect(await http.json('POST /locks/%E6%97%A5/renew', { lease })).to.include({ fence });
    const next = await acquire('%E6%97%A5', { wait_ms: 60_000 });
    expect(performance.now()).to.be.above(validUntil);
    expect(await http.json('POST /locks/%E6%97%A5/renew', { lease })).to.include({ status: 409, code: 'LOCK_LOST' });
    for (const line of ['PUT /keys/f', 'PUT /files/f', 'POST /queues/f/jobs']) {
      expect((await http.call(line, { body: 1 }, { 'concord-fence': next.fence })).status).to.equal(200);
      expect(await http.json(line, { body: 2 }, { 'concord-fence': fence })).to.include({
        status: 409,
        code: 'FENCED',
      });
    }
  });

  it('refuses to renew a lease that an operator has revoked', async () => {
    const { lease } = await acquire('revoked');
    await (await shared().cluster.operator()).command('lock.revoke', ['revoked', 0]);
    expect(await http.json('POST /locks/revoked/renew', { lease })).to.include({ code: 'LOCK_LOST' });
  });

  it('returns one lease for an Idempotency-Key, also to retries that wait on different gateways', async () => {
    const other = await start();
    const blocker = await acquire('retry', { note: 'blocker' });
    const send = (gateway: GatewayProcess, key = 'run-7') =>
      gateway.json('POST /locks/retry/acquire', { ttl_ms: HOUR_MS, wait_ms: 60_000 }, { 'idempotency-key': key });
    const waits = Promise.all([send(http), send(other)]);
    await until('both requests wait', async () => (await inspect('retry')).waiter_count === 2);
    expect(await inspect('retry')).to.nested.include({
      token: blocker.token,
      'holders[0].client': 'lease',
      'holders[0].note': 'blocker',
      'waiters[1].mode': 'exclusive',
    });
    await other.json('POST /locks/retry/release', { lease: blocker.lease });
    const grants = [...(await waits), await send(http)];
    expect(new Set(grants.map(({ lease }) => lease)).size).to.equal(1);
    expect(await other.json('POST /locks/retry/release', { lease: grants[0].lease })).to.deep.equal({ released: true });
    expect(await inspect('retry')).to.include({ token: null, holder_count: 0 });
    expect(await send(http, '')).to.include({ status: 400 });
  });

  it('leaves no lock to a caller that has disconnected while waiting', async () => {
    const { lease } = await acquire('gone');
    const caller = new AbortController();
    http.call('POST /locks/gone/acquire', { wait_ms: 300_000 }, {}, caller.signal).catch(() => {});
    await until('the caller waits', async () => (await inspect('gone')).waiter_count === 1);
    caller.abort();
    await until('the wait has ended', async () => (await inspect('gone')).waiter_count === 0);
    await http.json('POST /locks/gone/release', { lease });
    expect(await acquire('gone')).to.have.property('lease');
  });

  it('releases a grant that arrives after its request has timed out', async () => {
    const { cluster } = shared();
    for (const id of cluster.nodes.keys()) cluster.pause(id);
    const problem = await http.json('POST /locks/late/acquire?timeout_ms=50', { ttl_ms: HOUR_MS });
    for (const id of cluster.nodes.keys()) cluster.resume(id);
    expect(problem.status).to.be.oneOf([503, 504]);
    expect(await acquire('late', { wait_ms: 30_000 })).to.have.property('lease');
  });

  it('keeps the locks and jobs of gateways that are killed, shut down or paused beyond their session', async () => {
    const check = async (signal: NodeJS.Signals) => {
      const gateway = await start();
      const { lease } = await acquire(signal, {}, gateway);
      await gateway.json(`POST /queues/${signal}/jobs`, { body: 1 });
      const [{ receipt }] = (await gateway.json(`POST /queues/${signal}/consume`, { visibility_ms: 5000 })).jobs;
      await http.json(`POST /queues/${signal}/extend`, { receipt, visibility_ms: HOUR_MS });
      gateway.process.kill(signal);
      await until('the session has ended', async () => {
        const { value } = await (await shared().cluster.operator()).read('session.list', [], { timeout_ms: 30_000 });
        return !(value as ResultOf<'session.list'>).some(([, client]) => client.endsWith(`-${gateway.process.pid}`));
      });
      expect(await acquire(signal)).to.include({ code: 'WOULD_BLOCK' });
      gateway.process.kill('SIGCONT');
      const renewing = signal === 'SIGSTOP' ? gateway : http;
      expect(await renewing.json(`POST /locks/${signal}/renew`, { lease })).to.include({ lease });
      await http.json(`POST /locks/${signal}/release`, { lease });
      expect(await acquire(signal)).to.have.property('lease');
      expect(await http.json(`POST /queues/${signal}/ack`, { receipt })).to.deep.equal({ late: false });
    };
    await Promise.all([check('SIGKILL'), check('SIGTERM'), check('SIGSTOP')]);
  });

  it('ends waits and watches with STOPPING at a graceful shutdown', async () => {
    const gateway = await start();
    await acquire('busy');
    const watch = await gateway.open('GET /watch?prefix=none');
    const waiting = acquire('busy', { wait_ms: 300_000 }, gateway);
    await until('the caller waits', async () => (await inspect('busy')).waiter_count === 1);
    expect(await gateway.stop('SIGTERM')).to.equal(0);
    expect(await waiting).to.include({ status: 503, code: 'STOPPING', definite: true });
    expect(await text(watch)).to.match(/event: error\ndata: .*"STOPPING"/);
  });

  it("keeps a lease after the leader's death, and is ready only with a quorum", async () => {
    const { lease, token } = await acquire('failover');
    const leader = await shared().cluster.leader('c');
    await shared().cluster.kill(leader);
    expect(await acquire('failover')).to.include({ code: 'WOULD_BLOCK' });
    expect(await http.json('POST /locks/failover/renew', { lease })).to.include({ token });
    const authorization = `Bearer ${await createUser(await shared().cluster.operator(), 'monitor', 'read all')}`;
    const { nodes } = await http.json('GET /status', undefined, { authorization });
    expect(nodes.find(({ id }: { id: string }) => id === leader)).to.include({ state: 'down', role: null });
    await until('the gateway is ready', async () => (await http.call('GET /health/ready')).status === 200);
    await shared().cluster.kill(leader === 'n1' ? 'n2' : 'n1');
    await until('the gateway is not ready', async () => (await http.call('GET /health/ready')).status === 503);
    expect((await http.call('GET /health/live')).status).to.equal(200);
  });

  it('ends every kind of wait during an outage, long before its wait_ms', async () => {
    const wait_ms = 300_000;
    const gateway = await start();
    await acquire('outage', {}, gateway);
    const { id } = await gateway.json('POST /queues/outage/jobs', { body: 1, keep_completed: 1 });
    const events = text(await gateway.open('GET /watch?key=none'));
    const waits = Promise.all([
      gateway.json(`GET /queues/outage/jobs/${id}/result?wait_ms=${wait_ms}&timeout_ms=5000`),
      gateway.json('POST /queues/empty/consume?timeout_ms=5000', { wait_ms }),
      gateway.json('POST /locks/outage/acquire?timeout_ms=5000', { wait_ms }),
    ]);
    await until('the caller waits', async () => (await inspect('outage')).waiter_count === 1);
    await gateway.json('GET /queues/outage/counts');
    await shared().cluster.kill();
    for (const { code } of await waits) expect(code).to.be.oneOf(['UNREACHABLE', 'NO_LEADER', 'TIMEOUT']);
    expect(await events).to.match(/event: error\ndata: .*"UNREACHABLE"/);
  });
});
