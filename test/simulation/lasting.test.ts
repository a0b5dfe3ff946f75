/** Revocation ends every declared wait and hold within a second, and leaves the permitted ones alone. */
import { expect } from 'chai';
import type { Cluster, Task } from '../../protocol/client/types.js';
import type { ConcordError } from '../../protocol/errors.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { RESOURCE_KINDS } from '../../protocol/rights.js';
import { hashSecret } from '../../protocol/secret.js';
import type { LastingEffect } from '../../protocol/services/service.js';
import type { PackedPermission } from '../../protocol/services/users.js';
import { SimulatedCluster } from './cluster.js';
import { HOLDS, OTHER_WAITS, type Scene, WAITS } from './lasting-cases.js';
import { agreed, lead, led } from './words.js';

const ALL: PackedPermission[] = [['write', 'all', '*']];
const KEPT = RESOURCE_KINDS.map((kind): PackedPermission => ['write', kind, 'kept:*']);
const secretOf = (user: string, letter = 'x') => `${user}@sim/${letter.repeat(43)}`;

/** Three nodes with the users ann and bob, who both begin with `write all`. */
class Stage {
  readonly cluster = new SimulatedCluster(1);
  operator!: Cluster;
  other!: Cluster;
  annSecret = secretOf('ann');
  #clients = 0;

  async open(): Promise<this> {
    const { cluster } = this;
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await lead(cluster, 'n1', 'c');
    this.operator = await cluster.result(cluster.client('operator'));
    for (const user of ['ann', 'bob']) await this.grant(user, ALL);
    this.other = await this.login('bob');
    return this;
  }

  login(user: string): Promise<Cluster> {
    const secret = () => Buffer.from(user === 'ann' ? this.annSecret : secretOf(user));
    const options = { ttl_ms: 60_000 };
    return this.cluster.result(
      this.cluster.client(`${user}${this.#clients++}`, options, { user, secret, trust: null }),
    );
  }

  grant(user: string, rights: PackedPermission[], secret = secretOf(user)): Promise<unknown> {
    return this.cluster.result(this.operator.command('user.set', [user, rights, 0, hashSecret(secret), 0]));
  }

  remove(user: string): Promise<unknown> {
    return this.cluster.result(this.operator.command('user.remove', [user]));
  }
}

/** `state` is 'waiting', 'done' or an error code. */
function follow(call: Promise<unknown>): { state: string } {
  const followed = { state: 'waiting' };
  call.then(
    () => Object.assign(followed, { state: 'done' }),
    ({ code }: ConcordError) => Object.assign(followed, { state: code }),
  );
  return followed;
}

/** Begins every case on a name that ann loses and on one that she keeps, and reports what `change` does to them. */
async function observeCases(change: (stage: Stage) => Promise<unknown>, isRemoval: boolean) {
  const stage = await new Stage().open();
  const { cluster, other } = stage;
  const all = <T, R>(items: readonly T[], act: (item: T) => Promise<R>) => cluster.result(Promise.all(items.map(act)));
  // Separate clients, because a revoked hold is news for every `lock.news` of its session.
  const [waiter, listener, holder] = [await stage.login('ann'), await stage.login('ann'), await stage.login('ann')];
  const spread = <C>(cases: Readonly<Record<string, C>>, what: LastingEffect, userOf: (title: string) => Cluster) =>
    Object.entries(cases).flatMap(([title, one], i) =>
      (isRemoval || title === 'lock.news' ? ['lost'] : ['lost', 'kept']).map((side) => {
        const scene: Scene = { name: `${side}:${what}${i}`, user: userOf(title), other };
        return { key: `${side} ${what} ${title}`, one, scene };
      }),
    );
  const waits = spread({ ...WAITS, ...OTHER_WAITS }, 'wait', (title) => (title === 'lock.news' ? listener : waiter));
  const holds = spread(HOLDS, 'hold', () => holder);
  await all(holds, ({ one, scene }) => one.hold(scene));
  const blocks = await all(waits, async ({ one, scene }) => one.block?.(scene));
  const calls = waits.map(({ one, scene }) => follow(one.wait(scene)));
  await cluster.pass(200);
  expect(waits.filter((_, i) => calls[i]?.state !== 'waiting').map(({ key }) => key)).to.deep.equal([]);

  await change(stage);
  await cluster.pass(900);
  const seen = new Map<string, unknown>();
  const isOpen = ({ session }: Cluster) => cluster.node('n1').groups.sessions.isOpen(session.id);
  seen.set(
    'open sessions',
    [waiter, listener, holder].filter(isOpen).map(({ clientId }) => clientId),
  );
  const states = calls.map(({ state }) => state);
  const delayOf = ({ one }: (typeof holds)[number]) => (isRemoval ? (one.removal_ms ?? 0) : 0);
  const probe = (some: typeof holds) =>
    all(some, async ({ key, one, scene }) => seen.set(key, await one.isFree(scene)));
  await probe(holds.filter((hold) => delayOf(hold) === 0));
  await all([...waits.entries()], ([i, { one, scene }]) => one.unblock(scene, blocks[i]));
  await cluster.pass(200);
  await all([...waits.entries()], async ([i, { key, one, scene }]) => {
    const isLeft = key.startsWith('kept') || ((await one.isLeft?.(scene)) ?? true);
    seen.set(key, { afterOneSecond: states[i], finally: calls[i]?.state, isLeft });
  });
  await cluster.pass(Math.max(0, Math.max(...holds.map(delayOf)) - 1000));
  await probe(holds.filter((hold) => delayOf(hold) > 0));
  return seen;
}

const ENDED = { afterOneSecond: 'FORBIDDEN', finally: 'FORBIDDEN', isLeft: true };

const declared = (what: LastingEffect) =>
  Object.entries(OPERATIONS)
    .filter(([, { lasting }]) => lasting?.includes(what))
    .map(([name]) => name);

describe('operations that wait or hold', () => {
  it('has a test case for every operation that is declared to wait or hold', () => {
    expect(Object.keys(WAITS)).to.have.members(declared('wait'));
    expect(Object.keys(HOLDS)).to.have.members(declared('hold'));
  });

  describe('after the permission is revoked', () => {
    let seen: Map<string, unknown>;
    before(async () => {
      seen = await observeCases((stage) => stage.grant('ann', KEPT), false);
    });
    const undisturbed = { afterOneSecond: 'waiting', finally: 'done', isLeft: true };

    for (const [title, { isAlwaysPermitted }] of Object.entries({ ...WAITS, ...OTHER_WAITS }))
      if (isAlwaysPermitted)
        it(`keeps ${title} waiting, because it needs no permission`, () => {
          expect(seen.get(`lost wait ${title}`)).to.deep.equal(undisturbed);
        });
      else
        it(`fails a waiting ${title} with FORBIDDEN, but only on the forbidden resource`, () => {
          expect(seen.get(`lost wait ${title}`)).to.deep.equal(ENDED);
          expect(seen.get(`kept wait ${title}`)).to.deep.equal(undisturbed);
        });

    for (const title of Object.keys(HOLDS))
      it(`releases the hold of ${title}, but only on the forbidden resource`, () => {
        expect([seen.get(`lost hold ${title}`), seen.get(`kept hold ${title}`)]).to.deep.equal([true, false]);
      });
  });

  describe('after the user is removed and recreated', () => {
    let seen: Map<string, unknown>;
    before(async () => {
      seen = await observeCases(({ cluster, operator }) => {
        const removed = operator.command('user.remove', ['ann']);
        const created = operator.command('user.set', ['ann', ALL, 0, hashSecret(secretOf('ann', 'y')), 0]);
        return cluster.result(Promise.all([removed, created]));
      }, true);
    });

    for (const [title, { isAlwaysPermitted, onRemoval = 'FORBIDDEN' }] of Object.entries({ ...WAITS, ...OTHER_WAITS }))
      if (isAlwaysPermitted)
        it(`ends a waiting ${title} by closing its session`, () => {
          expect(seen.get('open sessions')).to.deep.equal([]);
        });
      else
        it(`fails a waiting ${title} with ${onRemoval}`, () => {
          expect(seen.get(`lost wait ${title}`)).to.deep.equal({
            ...ENDED,
            afterOneSecond: onRemoval,
            finally: onRemoval,
          });
        });

    for (const title of Object.keys(HOLDS))
      it(`releases the hold of ${title}`, () => {
        expect(seen.get(`lost hold ${title}`)).to.equal(true);
      });
  });
});

describe('revocation', () => {
  let stage: Stage;
  let cluster: SimulatedCluster;
  let ann: Cluster;
  beforeEach(async () => {
    stage = await new Stage().open();
    cluster = stage.cluster;
    ann = await stage.login('ann');
  });

  for (const [what, change] of [
    ['permission', () => stage.grant('ann', KEPT)],
    ['user', () => stage.remove('ann')],
    ['secret', () => stage.grant('ann', ALL, secretOf('ann', 'y'))],
  ] as const)
    it(`ends status subscriptions and reports each node as down if the ${what} is revoked`, async () => {
      const news: string[] = [];
      ann.observe((one) => news.push(JSON.stringify(one)));
      await cluster.pass(200);
      await change();
      await cluster.pass(1000);
      expect(news.filter((one) => one.includes('"kind":"down"'))).to.have.length(3);
      await cluster.result(stage.other.queue('private').enqueue(1));
      await cluster.pass(500);
      expect(news.join()).not.to.contain('private');
    });

  it('aborts the signals of all locks and permits of a removed user', async () => {
    await cluster.result(stage.operator.command('sem.set', ['pool', 1]));
    const locks = ['deploy', 'build', 'test'].map((name) => ann.lock(name).acquire());
    const holds = await cluster.result(Promise.all([...locks, ann.semaphore('pool').acquire()]));
    await cluster.pass(200);
    await stage.remove('ann');
    await cluster.pass(500);
    expect(holds.map(({ signal }) => signal.aborted)).to.deep.equal([true, true, true, true]);
  });

  for (const [what, change, code] of [
    ['write permission', () => stage.grant('ann', [['read', 'all', '*']]), 'FORBIDDEN'],
    ['user', () => stage.remove('ann'), 'LOGIN_FAILED'],
  ] as const)
    it(`aborts the signal of a running job if the ${what} is revoked`, async () => {
      await cluster.result(stage.other.queue('jobs').enqueue(1));
      const signals: AbortSignal[] = [];
      const handler = (_: unknown, { signal }: Task) => new Promise(() => signals.push(signal));
      follow(ann.queue('jobs').work(handler, { signals: false, onFailure() {} }));
      await cluster.pass(1500);
      await change();
      await cluster.pass(1200);
      expect(signals.map(({ reason }) => reason?.code)).to.deep.equal([code]);
    });

  it('does not close a session that a removed user opens after being recreated', async () => {
    await cluster.result(ann.queue('jobs').enqueue(1));
    await cluster.pass(200);
    await stage.remove('ann');
    await stage.grant('ann', ALL);
    // The old session has ended by then, but the old connections are closed only after 300 ms.
    await cluster.pass(200);
    const oldSession = ann.session.id;
    const acquire = () => ann.lock('deploy').acquire();
    const lock = await cluster.result(acquire().catch(acquire));
    expect(ann.session.id).to.be.above(oldSession);
    await cluster.pass(2000);
    expect(lock.state).to.equal('held');
  });

  it('lets a client continue a blocking dequeue with its new secret after the old one is revoked', async () => {
    const waiting = follow(ann.command('queue.dequeue', [60_000], { queue: 'jobs', timeout_ms: 60_000 }));
    await cluster.pass(200);
    stage.annSecret = secretOf('ann', 'y');
    await stage.grant('ann', ALL, stage.annSecret);
    await cluster.result(ann.cache().set('key', 1));
    await cluster.pass(1000);
    await cluster.result(stage.other.queue('jobs').enqueue(1));
    await cluster.pass(500);
    expect(waiting.state).to.equal('done');
  });

  for (const [what, change] of [
    ['permission', () => stage.grant('ann', KEPT)],
    ['user', () => stage.remove('ann')],
  ] as const)
    it(`is applied first by a shard's new leader if the previous leader missed that the ${what} was revoked`, async () => {
      const group = ann.groupOf('jobs');
      await lead(cluster, 'n3', group);
      await cluster.result(stage.other.queue('jobs').size());
      follow(ann.command('queue.dequeue', [60_000], { queue: 'jobs', timeout_ms: 60_000 }));
      await cluster.result(stage.other.queue('jobs').produce('due during the election', { delay_ms: 300 }));
      await cluster.pass(100);
      cluster.killClient(ann.clientId);
      cluster.pause('n3');
      await change();
      const enqueued = stage.other.queue('jobs').enqueue('sent during the election', { timeout_ms: 30_000 });
      await led(cluster, group, 'n3');
      cluster.resume('n3');
      await cluster.result(enqueued);
      expect(await cluster.result(stage.other.queue('jobs').size())).to.equal(2);
      expect(await agreed(cluster, group)).to.equal(true);
    });
});
