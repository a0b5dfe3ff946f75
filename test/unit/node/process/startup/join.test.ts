import { expect } from 'chai';
import { fromCallback, join } from '../../../../../node/process/startup/join.js';
import { ClusterMap } from '../../../../../node/services/cluster/cluster-map.js';
import { type Identity, readIdentity } from '../../../../../node/storage/identity.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { SimulatedDisk } from '../../../../simulation/environment/disk.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { patch, stub } from '../../../../support/stub.js';

/** Starts a join at a cluster whose map has no members during the first `earlyAttempts` attempts. */
function startJoin(earlyAttempts: number, id = 'n2') {
  const env = new FakeEnv();
  const cluster = new FakeCluster(env, 1);
  const { machine } = cluster.groups.c;
  const map = machine.service(ClusterMap) as ClusterMap;
  const { info } = map;
  let attempts = 0;
  Object.defineProperty(map, 'info', { get: () => (attempts < earlyAttempts ? undefined : info) });
  machine.afterOperation = (operation) => {
    if (operation === OPERATIONS['member.join'].number) attempts++;
  };
  const { scheduler, network, random } = env;
  const files = new SimulatedDisk(scheduler).mount((task) => task());
  const options = { id, cluster: 'fake', data: '/data', listen: '127.0.0.1:7102', join: cluster.addresses };
  const joined = join({ scheduler, network, random, files, wall: () => 0, stores: stub() }, options);
  return { env, files, machine, joined, countAttempts: () => attempts };
}

describe('joining a cluster', () => {
  it('retries until the first leader has logged the initial members', async () => {
    const { env, files, joined, countAttempts } = startJoin(3);
    await env.result(joined);
    expect(countAttempts()).to.equal(4);
    const identity = await env.result(fromCallback<Identity | null>((done) => readIdentity(files, '/data', done)));
    expect(identity).to.deep.include({ cluster: 'fake#1', members: { n1: 'x' } });
  });

  it('dates the member list by the index in the result, because a cached response has a later one', async () => {
    const { env, files, machine, joined } = startJoin(0);
    const applyEntry = machine.applyEntry.bind(machine);
    patch(machine, { applyEntry: (entry, at) => applyEntry(entry, { ...at, index: at.index + 1000 }) });
    await env.result(joined);
    const identity = await env.result(fromCallback<Identity | null>((done) => readIdentity(files, '/data', done)));
    expect(identity?.asOf).to.be.above(1000);
  });

  it('fails with NOT_FOUNDED if the cluster is never bootstrapped', async () => {
    const { env, joined, countAttempts } = startJoin(Number.POSITIVE_INFINITY);
    await env.until(() => countAttempts() === 100);
    expect(await env.failure(joined)).to.have.property('code', 'NOT_FOUNDED');
  });

  it('does not retry another rejection', async () => {
    const { env, joined, countAttempts } = startJoin(0, 'n1');
    expect(await env.failure(joined)).to.have.property('code', 'NAME_TAKEN');
    expect(countAttempts()).to.equal(1);
  });
});
