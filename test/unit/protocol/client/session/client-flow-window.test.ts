/** Tests that a lane's bytes in flight follow what the leader accepts, also if the leader can only refuse commands. */
import { expect } from 'chai';
import { type Cluster, connect } from '../../../../../protocol/client/index.js';
import { FlowWindow } from '../../../../../protocol/client/session/lanes/flow-window.js';
import { decodeEnvelope } from '../../../../../protocol/wire/envelope.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

const COMMAND_BYTES = 16 << 10;

describe('flow window of a lane', () => {
  /** Sends a full window, lets `respond` see each attempt, and returns the number of commands. */
  function roundTrip(window: FlowWindow, respond: 'onDelayed' | 'onRefused' | undefined, isLimiting = true): number {
    const attempts = [];
    while (window.isOpen) attempts.push(window.beginAttempt(COMMAND_BYTES, 0));
    for (const attempt of attempts) {
      if (respond !== undefined) window[respond](attempt);
      window.endAttempt(attempt);
      if (respond !== 'onRefused') window.onExecuted(attempt, 1, isLimiting);
    }
    return attempts.length;
  }

  it('doubles in each round trip up to 8 MiB, but only while calls wait for it', () => {
    const window = new FlowWindow();
    expect([1, 2].map(() => roundTrip(window, undefined, false))).to.deep.equal([16, 16]);
    expect(Array.from({ length: 7 }, () => roundTrip(window, undefined))).to.deep.equal([
      16, 32, 64, 128, 256, 512, 512,
    ]);
  });

  it('shrinks once per round trip, and grows slowly afterwards', () => {
    const window = new FlowWindow();
    const responses = [undefined, 'onDelayed', 'onRefused', undefined, undefined] as const;
    expect(responses.map((response) => roundTrip(window, response))).to.deep.equal([16, 32, 24, 12, 14]);
  });

  it('uploads each job about once to a leader that refuses what exceeds its capacity', async () => {
    const env = new FakeEnv(3);
    const fake = new FakeCluster(env, 1);
    const cluster: Cluster = await env.result(connect({ nodes: fake.addresses, env, timeout_ms: 600_000 }));
    await env.result(cluster.queue().enqueue('first'));
    const node = fake.node('n1');
    let uploads = 0;
    node.intercept = (message, connection) => {
      if (message.kind !== 'command' || decodeEnvelope(message.envelope).group === 'c') return false;
      uploads++;
      const isRefused = fake.proposals.length >= 8;
      if (isRefused) node.fail(connection, message.correlation, 'OVERLOADED');
      return isRefused;
    };
    let added = 0;
    for (let i = 0; i < 200; i++)
      void cluster
        .queue()
        .enqueue(Buffer.alloc(40_000))
        .then(() => added++);
    while (added < 200) {
      fake.commitsBlocked = true;
      await env.pass(200);
      fake.commitsBlocked = false;
      fake.commit();
    }
    expect(uploads).to.be.within(201, 260);
    await env.result(cluster.close());
  });
});
