import { expect } from 'chai';
import { Link } from '../../../../../protocol/client/links/link.js';
import { Queries } from '../../../../../protocol/client/session/calls/query.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { patch } from '../../../../support/stub.js';

describe('a link to a node', () => {
  it('keeps the order of its waiting requests if the process is paused while it sends them', async () => {
    const env = new FakeEnv(1);
    const { address } = new FakeCluster(env).node('n1');
    const { links, timers } = new Queries(env, { cluster: '', clientId: 'client' });
    let probesDue = 0;
    patch(links, { onLinkUp: () => true, onPush() {}, needsProbeAfter: () => probesDue-- > 0 });
    const link = new Link(env, timers, links, address, { node: '', isSeed: true });
    link.dialer.connect();
    await env.until(() => link.isUp);

    const inFlight = Array.from({ length: LIMITS.requests_max }, () =>
      link.register({ flow: 'write', onResponse() {}, onLost() {} }),
    );
    const sent: number[] = [];
    const now = timers.now.bind(timers);
    for (const id of [1, 2, 3]) {
      const send = () => {
        if (!link.admit('write', 10, send) || sent.push(id) > 1) return;
        probesDue = 1;
        patch(timers, { now: () => now() + 2000 });
      };
      send();
    }
    for (const correlation of inFlight) link.forget(correlation);
    await env.until(() => sent.length === 3);
    expect(sent).to.deep.equal([1, 2, 3]);
  });
});
