/** Tests the permissions and limits of leader elections against a simulated node. */
import { expect } from 'chai';
import { LOCK_LIMITS } from '../../../../node/services/locks/model.js';
import { Latch } from '../../../../protocol/client/session/latch.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { PackedPermission } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

describe('the permissions and limits of leader elections', () => {
  let cluster: SimulatedCluster;
  let operator: Cluster;

  before(async () => {
    cluster = new SimulatedCluster(1, { limits: { locks: { ...LOCK_LIMITS, lock_queue_max: 1 } } });
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    operator = await cluster.result(cluster.client('operator'));
  });

  const secretOf = (user: string) => `${user}@sim/${'x'.repeat(43)}`;
  const codeOf = async (call: Promise<unknown>) => (await expectFailure(cluster, call)).code;
  const grant = (user: string, ...rights: PackedPermission[]) =>
    cluster.result(operator.command('user.set', [user, rights, 0, hashSecret(secretOf(user)), 0]));

  async function login(user: string, ...rights: PackedPermission[]): Promise<Cluster> {
    await grant(user, ...rights);
    await cluster.advance(200);
    return cluster.result(cluster.client(user, {}, { user, secret: () => Buffer.from(secretOf(user)), trust: null }));
  }

  it("lets a reader of the lock see the leader, but neither campaign nor see another election's leader", async () => {
    const client = await login('reader', ['read', 'lock', 'seen']);
    const [seen, hidden] = [client.election('seen'), client.election('hidden')];
    await cluster.result(operator.election('seen').campaign(1));
    expect((await cluster.result(seen.leader()))?.value).to.equal(1);
    for (const call of [
      () => seen.campaign(2),
      () => seen.run(2, () => {}),
      hidden.leader,
      () => hidden.observe().ready,
    ])
      expect(await codeOf(call())).to.equal('FORBIDDEN');
  });

  it('ends an observer and a leading run with FORBIDDEN when the permission is revoked', async () => {
    const election = (await login('ann', ['write', 'lock', 'revoked'])).election('revoked');
    const running = election.run(
      1,
      ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
    );
    await cluster.advance(200);
    const leaders = election.observe();
    expect((await cluster.result(leaders.next())).value?.value).to.equal(1);
    const consume = async () => {
      for await (const _ of leaders);
    };
    const codes = [running, consume()].map((call) => call.catch((error: ConcordError) => error.code));
    await grant('ann', ['read', 'lock', 'other']);
    expect(await cluster.result(Promise.all(codes))).to.deep.equal(['FORBIDDEN', 'FORBIDDEN']);
  });

  for (const name of ['leased', 'revoking'])
    it(`lets a user with only that permission keep the ${name} lock of a run across close(), and free it`, async () => {
      const client = await login(name, ['write', 'lock', name]);
      const mayEnd = new Latch();
      const running = client.election(name).run(1, () => mayEnd.promise);
      await cluster.advance(200);
      if (name === 'revoking') await cluster.result(operator.command('lock.revoke', [name, 60_000]));
      await cluster.advance(200);
      await cluster.result(client.close());
      const readValue = async () => (await cluster.result(operator.election(name).leader()))?.value;
      expect(await readValue()).to.equal(1);
      mayEnd.resolve();
      await cluster.result(running);
      expect(await readValue()).to.equal(undefined);
    });

  it('ends a waiting run when its user is removed', async () => {
    await cluster.result(operator.election('removed').campaign(1));
    const election = (await login('bob', ['write', 'lock', 'removed'])).election('removed');
    const code = election.run(2, () => {}).catch((error: ConcordError) => error.code);
    await cluster.advance(200);
    await cluster.result(operator.command('user.remove', ['bob']));
    expect(await cluster.result(code)).to.be.oneOf(['LOGIN_FAILED', 'FORBIDDEN']);
  });

  it('fails a campaign at the limit of waiting candidates, and makes a run retry', async () => {
    const election = operator.election('full');
    const first = await cluster.result(election.campaign(1));
    const second = election.campaign(2);
    expect(await codeOf(election.campaign(3))).to.equal('WAIT_LIMIT');
    const errors: unknown[] = [];
    const running = election.run(4, () => {}, { onError: (error) => errors.push(error) });
    await cluster.until(() => errors.length > 0, STEP_TIMEOUT_MS);
    await cluster.result(first.resign());
    await cluster.result((await cluster.result(second)).resign());
    await cluster.result(running);
    expect(errors[0]).to.include({ code: 'WAIT_LIMIT' });
  });

  it('fails an observer beyond the subscription limit of a connection', async () => {
    const election = operator.election('popular');
    const observers = Array.from({ length: LIMITS.subscriptions_max }, () => election.observe());
    await cluster.result(Promise.all(observers.map(({ ready }) => ready)));
    expect(await codeOf(election.observe().ready)).to.equal('WAIT_LIMIT');
    observers[0]?.close();
    await cluster.result(election.observe().ready);
  });
});
