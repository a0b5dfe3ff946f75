/** Tests that a client with telemetry still adds jobs while the cluster has nodes of release 0.2.0. */
import * as api from '@opentelemetry/api';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import { BasicTracerProvider } from '@opentelemetry/sdk-trace-base';
import { expect } from 'chai';
import { RULES_V3 } from '../../../../../node/engine/rules.js';
import { connect } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

describe('a client with telemetry, while a node runs 0.2.0', () => {
  before(() => {
    api.trace.setGlobalTracerProvider(new BasicTracerProvider());
    api.propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  });

  after(() => {
    api.trace.disable();
    api.propagation.disable();
  });

  for (const [condition, features] of [
    ['is connected to that node', ['life:1']],
    ['learns of that node only from a rejection', ['life:1', 'subscriptions:1']],
  ] as const)
    it(`produces and consumes a job without a trace context if it ${condition}`, async () => {
      const env = new FakeEnv(7);
      const fake = new FakeCluster(env);
      fake.groups.s0.entryVersion = RULES_V3;
      for (const node of fake.nodes) node.features = [...features];
      const cluster = await env.result(connect({ nodes: fake.addresses, env, telemetry: api }));
      const jobs = cluster.queue('jobs');
      await env.result(jobs.produce('a'));
      const messages = await env.result(jobs.consume({ n: 5 }));
      expect(messages.map(({ body, headers }) => [body, headers])).to.deep.equal([['a', {}]]);
      expect(await env.failure(jobs.produce('b', { headers: { k: 'v' } }))).to.include({ code: 'UNKNOWN_COMMAND' });
      await env.result(cluster.close());
    });
});
