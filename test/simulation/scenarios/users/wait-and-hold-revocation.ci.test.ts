/**
 * Tests that revoking a permission ends the affected blocking calls (waits) and held resources (holds) within a second,
 * and does not disturb those that are still permitted.
 */
import { expect } from 'chai';
import type { Cluster, NodeEvent, Task } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { isRetired, OPERATIONS } from '../../../../protocol/schema/operations.js';
import { RESOURCE_KINDS } from '../../../../protocol/schema/primitives/permissions.js';
import { CACHE_SESSION_TTL_MS } from '../../../../protocol/schema/services/cache.js';
import type { LastingEffect } from '../../../../protocol/schema/services/service.js';
import type { PackedPermission } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, waitForConvergence, waitForLeader } from '../scenario-helpers.js';
import { COMPOUND_WAIT_CASES, HOLD_CASES, type PermissionCaseContext, WAIT_CASES } from './lasting-cases.js';

const ALL_PERMISSIONS: PackedPermission[] = [['write', 'all', '*']];
const REDUCED_PERMISSIONS = RESOURCE_KINDS.map((kind): PackedPermission => ['write', kind, 'kept:*']);
const secretOf = (user: string, character = 'x') => `${user}@sim/${character.repeat(43)}`;

/** A three-node cluster with the users ann and bob, who both start with `write all`. */
class RevocationFixture {
  readonly cluster = new SimulatedCluster(1);
  operator!: Cluster;
  other!: Cluster;
  annSecret = secretOf('ann');
  #clientCount = 0;

  async open(): Promise<this> {
    const { cluster } = this;
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    this.operator = await cluster.result(cluster.client('operator'));
    for (const user of ['ann', 'bob']) await this.grant(user, ALL_PERMISSIONS);
    this.other = await this.login('bob');
    return this;
  }

  login(user: string, ttl_ms = 60_000): Promise<Cluster> {
    const secret = () => Buffer.from(user === 'ann' ? this.annSecret : secretOf(user));
    const options = { ttl_ms };
    return this.cluster.result(
      this.cluster.client(`${user}${this.#clientCount++}`, options, { user, secret, trust: null }),
    );
  }

  grant(user: string, rights: PackedPermission[], secret = secretOf(user)): Promise<unknown> {
    return this.cluster.result(this.operator.command('user.set', [user, rights, 0, hashSecret(secret), 0]));
  }

  remove(user: string): Promise<unknown> {
    return this.cluster.result(this.operator.command('user.remove', [user]));
  }
}

/** Tracks a call. The returned `state` is 'waiting', 'done' or the call's error code. */
function trackCall(call: Promise<unknown>): { state: string } {
  const tracked = { state: 'waiting' };
  call.then(
    () => Object.assign(tracked, { state: 'done' }),
    ({ code }: ConcordError) => Object.assign(tracked, { state: code }),
  );
  return tracked;
}

/**
 * Starts every wait and hold case as user ann, on a resource that `change` forbids and on one that stays permitted.
 * Returns the outcome of each case.
 */
async function runRevocationCases(change: (fixture: RevocationFixture) => Promise<unknown>, isRemoval: boolean) {
  const fixture = await new RevocationFixture().open();
  const { cluster, other: otherClient } = fixture;
  const runAll = <T, R>(items: readonly T[], act: (item: T) => Promise<R>) =>
    cluster.result(Promise.all(items.map(act)));
  // Use separate clients, because a revoked lock would complete every pending `lock.news` request of its session.
  const [waiter, listener, holder] = [
    await fixture.login('ann'),
    await fixture.login('ann'),
    await fixture.login('ann'),
  ];
  const userCacheClient = await fixture.login('ann', CACHE_SESSION_TTL_MS);
  const lineOwner = await fixture.login('bob', CACHE_SESSION_TTL_MS);
  const expandCases = <C>(
    cases: Readonly<Record<string, C>>,
    kind: LastingEffect,
    userOf: (title: string) => Cluster,
  ) =>
    Object.entries(cases).flatMap(([title, item], i) =>
      (isRemoval || title === 'lock.news' ? ['lost'] : ['lost', 'kept']).map((side) => {
        const context: PermissionCaseContext = {
          resourceName: `${side}:${kind}${i}`,
          userClient: userOf(title),
          userCacheClient,
          otherClient,
          lineOwner,
        };
        return { key: `${side} ${kind} ${title}`, item, context };
      }),
    );
  const waits = expandCases({ ...WAIT_CASES, ...COMPOUND_WAIT_CASES }, 'wait', (title) =>
    title === 'lock.news' ? listener : waiter,
  );
  const holds = expandCases(HOLD_CASES, 'hold', () => holder);
  await runAll(holds, ({ item, context }) => item.hold(context));
  const blocks = await runAll(waits, async ({ item, context }) => item.block?.(context));
  const calls = waits.map(({ item, context }) => trackCall(item.wait(context)));
  await cluster.advance(200);
  expect(waits.filter((_, i) => calls[i]?.state !== 'waiting').map(({ key }) => key)).to.deep.equal([]);

  await change(fixture);
  await cluster.advance(900);
  const observed = new Map<string, unknown>();
  const isOpen = ({ session }: Cluster) => cluster.node('n1').groups.sessions.isOpen(session.id);
  observed.set(
    'open sessions',
    [waiter, listener, holder].filter(isOpen).map(({ clientId }) => clientId),
  );
  const states = calls.map(({ state }) => state);
  const delayOf = ({ item }: (typeof holds)[number]) => (isRemoval ? (item.releaseAfterRemoval_ms ?? 0) : 0);
  const probe = (selected: typeof holds) =>
    runAll(selected, async ({ key, item, context }) => observed.set(key, await item.isFree(context)));
  await probe(holds.filter((hold) => delayOf(hold) === 0));
  await runAll([...waits.entries()], ([i, { item, context }]) => item.unblock(context, blocks[i]));
  await cluster.advance(200);
  await runAll([...waits.entries()], async ([i, { key, item, context }]) => {
    const isLeft = key.startsWith('kept') || ((await item.isStillAvailable?.(context)) ?? true);
    observed.set(key, { afterOneSecond: states[i], finally: calls[i]?.state, isLeft });
  });
  await cluster.advance(Math.max(0, Math.max(...holds.map(delayOf)) - 1000));
  await probe(holds.filter((hold) => delayOf(hold) > 0));
  return observed;
}

const FORBIDDEN_OUTCOME = { afterOneSecond: 'FORBIDDEN', finally: 'FORBIDDEN', isLeft: true };
const UNDISTURBED_OUTCOME = { afterOneSecond: 'waiting', finally: 'done', isLeft: true };

const operationsDeclaring = (kind: LastingEffect) =>
  Object.entries(OPERATIONS)
    .filter(([, operation]) => operation.lasting?.includes(kind) && !isRetired(operation))
    .map(([name]) => name);

describe('blocking operations and operations that hold a resource', () => {
  it('has a test case for every operation whose schema declares that it blocks or holds a resource', () => {
    expect(Object.keys(WAIT_CASES)).to.have.members(operationsDeclaring('wait'));
    expect(Object.keys(HOLD_CASES)).to.have.members(operationsDeclaring('hold'));
  });

  describe('after the permission is revoked', () => {
    let observed: Map<string, unknown>;
    before(async () => {
      observed = await runRevocationCases((fixture) => fixture.grant('ann', REDUCED_PERMISSIONS), false);
    });

    for (const [title, { isAlwaysPermitted }] of Object.entries({ ...WAIT_CASES, ...COMPOUND_WAIT_CASES }))
      if (isAlwaysPermitted)
        it(`keeps a blocked ${title} call waiting, because it needs no permission`, () => {
          expect(observed.get(`lost wait ${title}`)).to.deep.equal(UNDISTURBED_OUTCOME);
        });
      else
        it(`fails a waiting ${title} with FORBIDDEN, but only on the forbidden resource`, () => {
          expect(observed.get(`lost wait ${title}`)).to.deep.equal(FORBIDDEN_OUTCOME);
          expect(observed.get(`kept wait ${title}`)).to.deep.equal(UNDISTURBED_OUTCOME);
        });

    for (const title of Object.keys(HOLD_CASES))
      it(`releases the resource that ${title} holds, but only if that resource is now forbidden`, () => {
        expect([observed.get(`lost hold ${title}`), observed.get(`kept hold ${title}`)]).to.deep.equal([true, false]);
      });
  });

  describe('after `write` is reduced to `consume` on some queues, and to `produce` on others', () => {
    let observed: Map<string, unknown>;
    before(async () => {
      const rights: PackedPermission[] = [
        ['consume', 'queue', 'kept:*'],
        ['produce', 'queue', 'lost:*'],
      ];
      observed = await runRevocationCases((fixture) => fixture.grant('ann', rights), false);
    });

    const holding = ['queue.consume', 'queue.work', 'bullmq.work'];

    for (const title of ['queue.dequeue', 'queue.take', ...holding])
      it(`keeps a ${title} waiting with \`consume\`, and fails it with \`produce\``, () => {
        expect(observed.get(`kept wait ${title}`)).to.deep.equal(UNDISTURBED_OUTCOME);
        expect(observed.get(`lost wait ${title}`)).to.deep.equal(FORBIDDEN_OUTCOME);
      });

    for (const title of holding)
      it(`keeps the job of ${title} in flight with \`consume\`, and returns it with \`produce\``, () => {
        expect([observed.get(`kept hold ${title}`), observed.get(`lost hold ${title}`)]).to.deep.equal([false, true]);
      });

    it('ends a job event listener, which needs `read`', () => {
      for (const side of ['kept', 'lost'])
        expect(observed.get(`${side} wait a job event listener`)).to.deep.equal(FORBIDDEN_OUTCOME);
    });
  });

  describe('after the user is removed and recreated', () => {
    let observed: Map<string, unknown>;
    before(async () => {
      observed = await runRevocationCases(({ cluster, operator }) => {
        const removed = operator.command('user.remove', ['ann']);
        const created = operator.command('user.set', ['ann', ALL_PERMISSIONS, 0, hashSecret(secretOf('ann', 'y')), 0]);
        return cluster.result(Promise.all([removed, created]));
      }, true);
    });

    for (const [title, { isAlwaysPermitted, userRemovalError = 'FORBIDDEN' }] of Object.entries({
      ...WAIT_CASES,
      ...COMPOUND_WAIT_CASES,
    }))
      if (isAlwaysPermitted)
        it(`ends a waiting ${title} by closing its session`, () => {
          expect(observed.get('open sessions')).to.deep.equal([]);
        });
      else
        it(`fails a waiting ${title} with ${userRemovalError}`, () => {
          expect(observed.get(`lost wait ${title}`)).to.deep.equal({
            ...FORBIDDEN_OUTCOME,
            afterOneSecond: userRemovalError,
            finally: userRemovalError,
          });
        });

    for (const title of Object.keys(HOLD_CASES))
      it(`releases the resource that ${title} holds`, () => {
        expect(observed.get(`lost hold ${title}`)).to.equal(true);
      });
  });
});

describe('revocation of a user, permission or secret', () => {
  let fixture: RevocationFixture;
  let cluster: SimulatedCluster;
  let ann: Cluster;
  beforeEach(async () => {
    fixture = await new RevocationFixture().open();
    cluster = fixture.cluster;
    ann = await fixture.login('ann');
  });

  for (const [kind, change] of [
    ['permission', () => fixture.grant('ann', REDUCED_PERMISSIONS)],
    ['user', () => fixture.remove('ann')],
    ['secret', () => fixture.grant('ann', ALL_PERMISSIONS, secretOf('ann', 'y'))],
  ] as const)
    it(`ends status subscriptions and reports each node as down if the ${kind} is revoked`, async () => {
      const events: NodeEvent[] = [];
      ann.observe((item) => events.push(item));
      await cluster.advance(200);
      await change();
      await cluster.advance(1000);
      const cause = kind === 'permission' ? 'forbidden' : 'refused';
      for (const node of cluster.ids)
        expect(events.findLast((item) => item.node === node)).to.include({ kind: 'down', [cause]: true });
      const count = events.length;
      await cluster.result(fixture.other.queue('private').enqueue(1));
      await cluster.advance(500);
      expect(events).to.have.length(count);
      expect(JSON.stringify(events)).not.to.contain('private');
    });

  it('aborts the signals of all locks and permits of a removed user', async () => {
    await cluster.result(fixture.operator.command('sem.set', ['pool', 1]));
    const locks = ['deploy', 'build', 'test'].map((name) => ann.lock(name).acquire());
    const holds = await cluster.result(Promise.all([...locks, ann.semaphore('pool').acquire()]));
    await cluster.advance(200);
    await fixture.remove('ann');
    await cluster.advance(500);
    expect(holds.map(({ signal }) => signal.aborted)).to.deep.equal([true, true, true, true]);
  });

  for (const [kind, change, code] of [
    ['write permission', () => fixture.grant('ann', [['read', 'all', '*']]), 'FORBIDDEN'],
    ['user', () => fixture.remove('ann'), 'LOGIN_FAILED'],
  ] as const)
    it(`aborts the signal of a running job if the ${kind} is revoked`, async () => {
      await cluster.result(fixture.other.queue('jobs').enqueue(1));
      const signals: AbortSignal[] = [];
      const handler = (_: unknown, { signal }: Task) => new Promise(() => signals.push(signal));
      trackCall(ann.queue('jobs').work(handler, { signals: false, onFailure() {} }));
      await cluster.advance(1500);
      await change();
      await cluster.advance(1200);
      expect(signals.map(({ reason }) => reason?.code)).to.deep.equal([code]);
    });

  it("keeps a worker's job if `write` is reduced to `consume`, and returns it if that becomes `produce`", async () => {
    const jobs = fixture.other.queue('jobs');
    await cluster.result(jobs.produceMany([1, 2]));
    const runs: { readonly signal: AbortSignal; readonly finish: (result: undefined) => void }[] = [];
    const handler = (_: unknown, { signal }: Task) => new Promise((finish) => runs.push({ signal, finish }));
    const worker = trackCall(ann.queue('jobs').work(handler, { concurrency: 1, signals: false, onFailure() {} }));
    await cluster.advance(1500);

    await fixture.grant('ann', [['consume', 'queue', 'jobs']]);
    await cluster.advance(3000);
    expect(runs.map(({ signal }) => signal.aborted)).to.deep.equal([false]);
    runs[0]?.finish(undefined);
    await cluster.advance(1500);
    expect(await cluster.result(jobs.counts())).to.include({ ready: 0, taken: 1 });
    expect(worker.state).to.equal('waiting');

    await fixture.grant('ann', [['produce', 'queue', 'jobs']]);
    await cluster.advance(3000);
    expect(runs[1]?.signal.reason).to.include({ code: 'FORBIDDEN' });
    const [returned, ...others] = await cluster.result(jobs.peek());
    expect(returned).to.include({ body: 2, state: 'ready', failures: 0 });
    expect(others).to.deep.equal([]);
  });

  it('does not close a session that a removed user opens after being recreated', async () => {
    await cluster.result(ann.queue('jobs').enqueue(1));
    await cluster.advance(200);
    await fixture.remove('ann');
    await fixture.grant('ann', ALL_PERMISSIONS);
    // After 200 ms the removed user's session has ended, but their connections are closed only after 300 ms.
    await cluster.advance(200);
    const oldSession = ann.session.id;
    const acquire = () => ann.lock('deploy').acquire();
    const lock = await cluster.result(acquire().catch(acquire));
    expect(ann.session.id).to.be.above(oldSession);
    await cluster.advance(2000);
    expect(lock.state).to.equal('held');
  });

  it('lets a client continue a blocking dequeue with its new secret after the old one is revoked', async () => {
    const waiting = trackCall(ann.command('queue.dequeue', [60_000], { queue: 'jobs', timeout_ms: 60_000 }));
    await cluster.advance(200);
    fixture.annSecret = secretOf('ann', 'y');
    await fixture.grant('ann', ALL_PERMISSIONS, fixture.annSecret);
    await cluster.result(ann.cache().set('key', 1));
    await cluster.advance(1000);
    await cluster.result(fixture.other.queue('jobs').enqueue(1));
    await cluster.advance(500);
    expect(waiting.state).to.equal('done');
  });

  for (const [kind, change] of [
    ['permission', () => fixture.grant('ann', REDUCED_PERMISSIONS)],
    ['user', () => fixture.remove('ann')],
  ] as const)
    it(`makes a shard's new leader apply the revocation of a ${kind} before delivering messages, if the previous leader missed it`, async () => {
      const group = ann.groupOf('jobs');
      await makeLeader(cluster, 'n3', group);
      await cluster.result(fixture.other.queue('jobs').size());
      trackCall(ann.command('queue.dequeue', [60_000], { queue: 'jobs', timeout_ms: 60_000 }));
      await cluster.result(fixture.other.queue('jobs').produce('due during the election', { delay_ms: 300 }));
      await cluster.advance(100);
      cluster.killClient(ann.clientId);
      cluster.pause('n3');
      await change();
      const enqueued = fixture.other.queue('jobs').enqueue('sent during the election', { timeout_ms: 30_000 });
      await waitForLeader(cluster, group, 'n3');
      cluster.resume('n3');
      await cluster.result(enqueued);
      expect(await cluster.result(fixture.other.queue('jobs').size())).to.equal(2);
      expect(await waitForConvergence(cluster, group)).to.equal(true);
    });
});
