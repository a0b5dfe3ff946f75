/** Tests `queue.why`, `queue.workers`, `watch.list` and `line.binding` against simulated nodes. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import type { PackedPermission } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader } from '../scenario-helpers.js';

describe('the diagnostic reads', () => {
  let cluster: SimulatedCluster;
  let operator: Cluster;
  let worker: Cluster;
  let session: number;
  const run = <T>(call: Promise<T>) => cluster.result(call);

  const readWorkers = async (client: Cluster, queue: string, after = 0, most = 10) =>
    (await client.read('queue.workers', [after, most], { queue })).value as ResultOf<'queue.workers'>;
  const readWatches = async (client: Cluster, after: [number, number] = [0, 0], most = 10) =>
    (await client.read('watch.list', [...after, most], { group: 's0' })).value as ResultOf<'watch.list'>;
  const readBinding = async (client: Cluster, key: string) => (await client.read('line.binding', [], { key })).value;
  const readAll = async (client: Cluster) => ({
    cause: (await run(client.queue('own').why())).cause,
    workers: await run(readWorkers(client, 'own')),
    watches: (await run(readWatches(client))).map(([owner, , name, isPrefix]) => [owner, name, isPrefix]),
    binding: await run(readBinding(client, 'own')),
  });
  const whileWorking = () => ({
    cause: 'busy',
    workers: [[session, 2, false]],
    watches: [[session, 'config/', true]],
    binding: session,
  });

  async function login(user: string, ...rights: PackedPermission[]): Promise<Cluster> {
    const secret = `${user}@sim/${'x'.repeat(43)}`;
    await run(operator.command('user.set', [user, rights, 0, hashSecret(secret), 0]));
    await cluster.advance(200);
    return run(cluster.client(user, {}, { user, secret: () => Buffer.from(secret), trust: null }));
  }

  beforeEach(async () => {
    cluster = new SimulatedCluster(1, { shards: 1 });
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    operator = await run(cluster.client('operator'));
    worker = await run(cluster.client('worker'));
    await run(operator.queue('own').produceMany([1, 2, 3]));
    await run(worker.queue('own').consume({ n: 2, visibility_ms: 600_000 }));
    await run(worker.cache().set('own', 1, { ephemeral: true }));
    await run(worker.cache().watchPrefix('config/').ready);
    session = worker.session.id;
  });

  it('return the same results after the leader crashes', async () => {
    expect(await readAll(operator)).to.eql(whileWorking());
    cluster.kill('n1');
    expect(await readAll(operator)).to.eql(whileWorking());
  });

  it('omit a session that has ended', async () => {
    await run(worker.close());
    await cluster.advance(2000);
    expect(await readAll(operator)).to.eql({ cause: 'no-workers', workers: [], watches: [], binding: null });
  });

  it('list workers one page at a time', async () => {
    await run(operator.queue('own').consume());
    const first = operator.session.id;
    expect(await run(readWorkers(operator, 'own', 0, 1))).to.eql([[first, 1, false]]);
    expect(await run(readWorkers(operator, 'own', first, 1))).to.eql([[session, 2, false]]);
    expect(await run(readWorkers(operator, 'own', session, 1))).to.eql([]);
  });

  it('list at most 1,000 watches per page, whatever size is requested', async () => {
    await run(
      Promise.all(Array.from({ length: 1000 }, (_, i) => operator.command('watch.open', [i + 1, `k${i}`, false]))),
    );
    expect(await run(readWatches(operator, [0, 0], 2 ** 32 - 1))).to.have.length(1000);
    const rest = await run(readWatches(operator, [operator.session.id, 1000]));
    expect(rest.map(([, , name]) => name)).to.eql(['config/']);
  });

  it('serve a restricted user only for permitted names, and list no watches', async () => {
    const client = await login('team', ['read', 'queue', 'own'], ['read', 'key', 'own']);
    expect((await run(client.queue('own').why())).cause).to.equal('busy');
    expect(await run(readWorkers(client, 'own'))).to.eql([[session, 2, false]]);
    expect(await run(readBinding(client, 'own'))).to.equal(session);
    const forbidden: (() => Promise<unknown>)[] = [
      () => client.queue('foreign').why(),
      () => readWorkers(client, 'foreign'),
      () => readWorkers(client, ''),
      () => readBinding(client, 'foreign'),
      () => readWatches(client),
    ];
    for (const call of forbidden)
      expect((await expectFailure(cluster, call())).code, String(call)).to.equal('FORBIDDEN');
  });

  it('serve a user with the permission `read all`', async () => {
    expect(await readAll(await login('monitor', ['read', 'all', '']))).to.eql(whileWorking());
  });
});
