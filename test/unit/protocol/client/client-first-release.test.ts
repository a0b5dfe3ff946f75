/**
 * Tests compatibility with nodes of the first release. They close the connection on an unknown message kind, so the
 * client must not send one.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../../protocol/client/index.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import { FakeCluster } from '../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../support/client/fake-env.js';

const FIRST_RELEASE_MESSAGE_KINDS = new Set<WireMessage['kind']>([
  'command',
  'read',
  'keepalive',
  'admin',
  'subscribe',
  'ping',
]);

describe('the client with nodes of the first release', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(48);
    fake = new FakeCluster(env);
    for (const node of fake.nodes) {
      node.features = [];
      node.intercept = ({ kind }, connection) => {
        if (FIRST_RELEASE_MESSAGE_KINDS.has(kind)) return false;
        connection.refuse('BAD_MESSAGE', `no message ${kind}`);
        return true;
      };
    }
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.until(() => cluster.members.every(({ connected }) => connected));
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('fails cache calls immediately with UNKNOWN_COMMAND, and keeps its connections', async () => {
    const calls = {
      get: () => cluster.cache().get('city'),
      set: () => cluster.cache({ durability: 'memory' }).set('city', 'Oslo'),
      'get at a node': () => cluster.cache().get('city', { node: 'n2' }),
    };
    for (const [name, call] of Object.entries(calls)) {
      const { code, definite, message } = await env.failure<ConcordError>(call());
      expect({ code, definite }, name).to.deep.equal({ code: 'UNKNOWN_COMMAND', definite: true });
      expect(message, name).to.match(
        /^node n\d runs an older release that does not support this request; upgrade the node$/,
      );
    }
    expect(cluster.members.every(({ connected }) => connected)).to.equal(true);
  });

  it('traces a call as a single span if the node does not support the `trace` admin request', async () => {
    for (const node of fake.nodes)
      node.intercept = (message, connection) => {
        if (message.kind !== 'admin') return false;
        node.fail(connection, message.correlation, 'UNKNOWN_COMMAND');
        return true;
      };
    await env.result(cluster.queue().enqueue(1));
    const trace = cluster.trace();
    await env.result(cluster.queue().enqueue(2, { trace }));
    const { text, spans } = await env.result(trace.report());
    const { leader } = fake.groups.s0;
    expect(text).to.match(new RegExp(`^[0-9.]+ ms, all of them waiting for ${leader}$`));
    expect(spans.map(({ where, what }) => `${where} ${what}`)).to.deep.equal([`${leader} member`]);
  });
});
