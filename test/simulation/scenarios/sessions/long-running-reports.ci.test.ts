/** Tests how a client reports problems: warnings, its connection state and `ping()`, and what its calls survive. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { generateSecret } from '../../../../protocol/secrets/secret.js';
import { SecretStore } from '../../../../protocol/secrets/secret-store.js';
import { accept } from '../../../../protocol/wire/connection.js';
import { expectFailure, makeLeader } from '../scenario-helpers.js';
import {
  ALL_PERMISSIONS,
  collectWarnings,
  DisruptedCluster,
  ErrorLog,
  REPORT_LIMIT_MS,
} from './long-running-fixture.js';

describe('the reports of long-running calls', () => {
  const warnings = collectWarnings();
  let cluster: DisruptedCluster;
  let client: Cluster;
  let errors: ErrorLog;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const codeOf = async (call: Promise<unknown>) => (await expectFailure(cluster, call)).code;
  const killAll = () => cluster.ids.map((id) => cluster.kill(id));
  const subjectsOfWarnings = async () => {
    await new Promise(setImmediate);
    return warnings.map((message) => message.split(/: (?=\d|no )/)[0]);
  };

  beforeEach(async () => {
    cluster = await DisruptedCluster.open(2);
    client = await cluster.connect();
    errors = new ErrorLog();
  });
  afterEach(() => cluster.closeWorkers());

  describe('without a handler', () => {
    it('are warnings instead of unhandled rejections after a restore', async () => {
      await run(client.cache().register('a', 1));
      client.cache().watch('b');
      void client.queue('jobs').work(() => {}, { signals: false });
      void client
        .election('boss')
        .run(1, ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)));
      await cluster.advance(500);
      cluster.restore();
      await cluster.advance(REPORT_LIMIT_MS);
      expect(await subjectsOfWarnings()).to.have.members([
        'the registration of key a has ended',
        'the watch of key "b" has ended',
        'the worker of queue jobs is shutting down',
        'election boss: the run has ended',
      ]);
    });

    it('are not warnings if a pending call receives the error', async () => {
      const watch = client.cache().watch('b');
      await run(watch.ready);
      cluster.restore();
      const calls = [watch.next(), client.election('boss').run(1, () => {})];
      const codes = await run(Promise.all(calls.map((call) => call.catch(({ code }) => code))));
      await cluster.advance(3000);
      expect([codes, await subjectsOfWarnings()]).to.deep.equal([['WRONG_CLUSTER', 'WRONG_CLUSTER'], []]);
    });

    it('are limited to ten warnings per error code and minute', async () => {
      await run(Promise.all(Array.from({ length: 30 }, (_, i) => client.cache().watch(`key${i}`).ready)));
      killAll();
      await cluster.advance(50_000);
      expect(await subjectsOfWarnings()).to.have.length(10);
      await cluster.advance(30_000);
      expect(await subjectsOfWarnings()).to.have.length(20);
    });
  });

  describe('of a watch', () => {
    it('end with an outage, after which the watch resumes', async () => {
      const watch = client.cache().watch('k', { onError: errors.onError });
      await run(watch.ready);
      killAll();
      await cluster.advance(12_000);
      cluster.start(...cluster.ids);
      await run(cluster.operator.cache().set('k', 1, { durability: 'quorum', timeout_ms: 20_000 }));
      expect((await run(watch.next())).value?.value).to.equal(1);
      expect(errors.codes.splice(0)).to.include('UNREACHABLE');
      await cluster.advance(12_000);
      expect(errors.codes).to.deep.equal([]);
    });

    it("do not take one other cluster's node for a restore, even while the right nodes restart", async () => {
      const watch = client.cache().watch('k', { onError: errors.onError });
      await run(watch.ready);
      cluster.startOtherCluster('n3');
      await cluster.advance(REPORT_LIMIT_MS);
      expect([errors.codes, client.connection.state]).to.deep.equal([[], 'connected']);
      for (const id of ['n1', 'n2']) cluster.kill(id);
      await cluster.advance(REPORT_LIMIT_MS);
      expect([errors.distinctCodes, client.connection.state]).to.deep.equal([['UNREACHABLE'], 'disconnected']);
      cluster.start('n1', 'n2');
      await run(cluster.operator.cache().set('k', 1, { durability: 'quorum', timeout_ms: 20_000 }));
      expect((await run(watch.next())).value?.value).to.equal(1);
    });

    it('do not take a seed address of another cluster for a restore', async () => {
      const { network } = cluster;
      const stranger = '127.0.0.1:7999';
      const refuse = () => new ConcordError('WRONG_CLUSTER');
      const process = cluster.time.createProcess('stranger', false);
      const handlers = { onReady() {}, onMessage() {}, onClose() {} };
      network.forProcess(process).listen(
        stranger,
        (socket) => accept(socket, process, { authorize: refuse }, handlers),
        () => {},
      );
      const mixed = await run(cluster.client('mixed', { nodes: [stranger, cluster.address('n1')] }));
      killAll();
      await cluster.advance(REPORT_LIMIT_MS);
      expect(mixed.connection.state).to.equal('disconnected');
    });

    it('treat a failed login as temporary if a `secret` function can return the next secret', async () => {
      const createSecret = () => generateSecret('ann', { tls_name: 'sim', authorityId: Buffer.alloc(16) }).text;
      const [first, next] = [createSecret(), createSecret()];
      let secret = first;
      await cluster.grant(ALL_PERMISSIONS, first);
      const source = SecretStore.from(() => secret);
      const ann = await cluster.connect({ user: 'ann', secret: () => Buffer.from(secret), source, trust: null });
      const watch = ann.cache().watch('k', { onError: errors.onError });
      await run(watch.ready);
      await cluster.grant(ALL_PERMISSIONS, next);
      await cluster.advance(REPORT_LIMIT_MS);
      expect(errors.distinctCodes).to.deep.equal(['UNREACHABLE']);
      secret = next;
      await run(cluster.operator.cache().set('k', 1));
      expect((await run(watch.next())).value?.value).to.equal(1);
    });
  });

  describe('of subscriptions that no longer fit on the surviving node', () => {
    it('are WAIT_LIMIT, and the calls resume when there is room', async () => {
      const queue = client.queue('jobs');
      const group = client.groupOf('jobs');
      await run(Promise.all([queue.settings({ keep_ms: 60_000 }), queue.enqueue(1)]));
      await makeLeader(cluster, 'n2', group);
      const logs = [new ErrorLog(), new ErrorLog(), new ErrorLog()] as const;
      const watch = client.cache().watch('{jobs}', { onError: logs[0].onError });
      const events = queue.events({ onError: logs[1].onError });
      const result = queue.result(1, { wait_ms: 60_000, onError: logs[2].onError });
      const fillers = Array.from({ length: LIMITS.subscriptions_max }, () => client.election('e').observe());
      await run(Promise.all([watch, events, ...fillers].map(({ ready }) => ready)));
      await makeLeader(cluster, 'n1', group);
      await cluster.advance(1000);
      expect(logs.map(({ codes }) => codes)).to.deep.equal([['WAIT_LIMIT'], ['WAIT_LIMIT'], ['WAIT_LIMIT']]);
      for (const filler of fillers.slice(0, 3)) filler.close();
      await run(Promise.all([client.cache().set('{jobs}', 1), queue.dequeue()]));
      const [change, event, status] = await run(Promise.all([watch.next(), events.next(), result]));
      expect([change.value?.kind, event.value?.kind, status?.kind]).to.deep.equal(['set', 'completed', 'completed']);
    });
  });

  describe('of an election', () => {
    it("abort the leader's signal with LOCK_LOST after a restore", async () => {
      let reason: ConcordError | undefined;
      const running = client.election('boss').run(1, async ({ signal }) => {
        await new Promise((resolve) => signal.addEventListener('abort', resolve));
        reason = signal.reason;
      });
      await cluster.advance(500);
      cluster.restore();
      expect(await codeOf(running)).to.equal('WRONG_CLUSTER');
      expect(reason?.code).to.equal('LOCK_LOST');
    });
  });

  describe('of a registration', () => {
    const value = () => run(cluster.operator.cache().get('k'));

    it('end, and the key returns, when a revoked permission is given back', async () => {
      await run((await cluster.connectAsAnn()).cache().register('k', 1, { onError: errors.onError }));
      await cluster.grant([['read', 'all', '*']]);
      await cluster.advance(REPORT_LIMIT_MS);
      expect([errors.distinctCodes, await value()]).to.deep.equal([['FORBIDDEN'], undefined]);
      await cluster.grant(ALL_PERMISSIONS);
      await cluster.advance(REPORT_LIMIT_MS);
      expect(await value()).to.equal(1);
    });

    it('name a key that another client has deleted, which stays deleted until update()', async () => {
      const registration = await run(client.cache().register('k', 1, { onError: errors.onError }));
      await run(cluster.operator.cache().delete('k'));
      await cluster.advance(REPORT_LIMIT_MS);
      expect([errors.codes, await value()]).to.deep.equal([['CONFLICT'], undefined]);
      await run(registration.update(2));
      expect(await value()).to.equal(2);
    });

    it('abort its signal after a restore, so that update() fails and close() succeeds', async () => {
      const registration = await run(client.cache().register('k', 1, { onError: errors.onError }));
      cluster.restore();
      await cluster.until(() => registration.signal.aborted, REPORT_LIMIT_MS);
      expect(await codeOf(registration.update(2))).to.equal('WRONG_CLUSTER');
      await run(registration.close());
    });
  });

  describe('the connection state', () => {
    it('follows an outage, a reconnect, a restore and close(), but not the loss of one node', async () => {
      const changes: unknown[] = [];
      client.onConnectionChange(({ state, error }) => changes.push([state, error?.code]));
      await cluster.advance(200);
      cluster.kill('n1');
      await cluster.advance(REPORT_LIMIT_MS);
      expect(changes).to.deep.equal([]);
      killAll();
      await cluster.advance(1000);
      cluster.start('n2');
      await cluster.until(() => client.connection.state === 'connected', REPORT_LIMIT_MS);
      cluster.restore();
      await cluster.advance(REPORT_LIMIT_MS);
      await run(client.close());
      expect(changes).to.deep.equal([
        ['disconnected', 'UNREACHABLE'],
        ['connected', undefined],
        ['disconnected', 'UNREACHABLE'],
        ['refused', 'WRONG_CLUSTER'],
        ['closed', undefined],
      ]);
    });
  });

  describe('ping()', () => {
    it('resolves for a user without permissions, and opens no session', async () => {
      await cluster.grant([]);
      const ann = await cluster.connectAsAnn();
      await run(ann.ping());
      expect(ann.session.state).to.equal('none');
    });

    it('fails if the leader is reachable but has just lost its quorum', async () => {
      cluster.isolate('n1');
      for (const id of ['n2', 'n3']) cluster.kill(id);
      expect(await codeOf(client.ping({ timeout_ms: 100 }))).to.equal('DEADLINE');
    });

    it('is cancelled by its signal', async () => {
      killAll();
      const abort = new AbortController();
      const pinging = client.ping({ signal: abort.signal });
      abort.abort();
      expect(await codeOf(pinging)).to.equal('CANCELLED');
    });
  });

  describe("a watch's takeInitial()", () => {
    it('returns nothing for a prefix without keys', async () => {
      expect(await run(client.cache().watchPrefix('none/').takeInitial())).to.deep.equal([]);
    });

    it('fails after close(), instead of reporting that no key exists', async () => {
      await run(client.cache().set('a', 1));
      const watch = client.cache().watch('a');
      await run(watch.ready);
      watch.close();
      expect(await codeOf(watch.takeInitial())).to.equal('CANCELLED');
    });

    it('returns the unread initial values of all shards, and leaves the changes to the iteration', async () => {
      const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
      expect(new Set(keys.map((key) => client.groupOf(key))).size).to.equal(2);
      await run(client.cache().setMany(keys.map((key) => [key, 1] as const)));
      const watch = client.cache().watchPrefix('');
      await run(watch.next());
      await run(client.cache().set('a', 2));
      await cluster.advance(100);
      expect((await run(watch.takeInitial())).map(({ key }) => key)).to.deep.equal(keys.slice(1));
      expect((await run(watch.next())).value).to.include({ key: 'a', value: 2, initial: false });
    });
  });
});
