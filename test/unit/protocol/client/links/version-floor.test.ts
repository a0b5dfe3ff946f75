/** Tests how the client treats nodes below the oldest supported release. */
import { expect } from 'chai';
import { beforeEach, describe, it } from 'mocha';
import { type ConcordError, connect } from '../../../../../protocol/client/index.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../../protocol/wire/version-floor.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

const UPGRADE_STEP =
  /node n\d runs a release before 0\.10\.0, .*: upgrade all nodes to 0\.10\.0 or later before the clients/;

describe("the client's version floor", () => {
  let env: FakeEnv;
  let fake: FakeCluster;

  beforeEach(() => {
    env = new FakeEnv(48);
    fake = new FakeCluster(env);
    for (const node of fake.nodes) node.entryVersion = OLDEST_PEER_ENTRY_VERSION;
  });

  function makeTooOld(...ids: string[]) {
    const nodes = fake.nodes.filter(({ id }) => ids.includes(id));
    for (const node of nodes) node.entryVersion = OLDEST_PEER_ENTRY_VERSION - 1;
    return nodes;
  }

  it('fails `connect` with VERSION and the upgrade step, not with a timeout, if all nodes are too old', async () => {
    makeTooOld('n1', 'n2', 'n3');
    const { code, message } = await env.failure<ConcordError>(connect({ nodes: fake.addresses, env }));
    expect(code).to.equal('VERSION');
    expect(message).to.match(UPGRADE_STEP);
  });

  it('names the upgrade step in the timeout of `connect` if the other nodes are down', async () => {
    makeTooOld('n3');
    for (const node of fake.nodes.slice(0, 2)) node.kill();
    const { message } = await env.failure<ConcordError>(connect({ nodes: fake.addresses, env }));
    expect(message).to.match(UPGRADE_STEP);
  });

  it('serves calls without a follower that is too old, and connects to it after its upgrade', async () => {
    const [old] = makeTooOld('n3');
    const cluster = await env.result(connect({ nodes: [...fake.addresses].reverse(), env }));
    await env.result(cluster.queue().enqueue(1));
    expect(await env.result(cluster.queue().size())).to.equal(1);
    expect(old?.received).to.deep.equal([]);
    for (const node of fake.nodes) node.entryVersion = OLDEST_PEER_ENTRY_VERSION;
    await env.until(() => cluster.members.every(({ connected }) => connected));
    await env.result(cluster.close());
  });

  it('fails a command definitely, with the upgrade step, if its leader is too old', async () => {
    makeTooOld(fake.groups.c.leader);
    const cluster = await env.result(connect({ nodes: fake.addresses, env }));
    const { definite, message } = await env.failure<ConcordError>(cluster.queue().enqueue(1));
    expect(definite).to.equal(true);
    expect(message).to.match(UPGRADE_STEP);
    await env.result(cluster.close());
  });
});
