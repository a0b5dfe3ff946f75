/** Tests how long a cluster status query waits before it reports an unresponsive node as down. */
import { expect } from 'chai';
import { statusTimeoutMs } from '../../../../tui/health/cluster-status.js';

describe('timeout for an unresponsive node in a status query', () => {
  it('uses the full timeout for an unconnected node only shortly after the CLI has started', () => {
    const connected = statusTimeoutMs(true, 60_000);
    expect(statusTimeoutMs(false, 300), 'a one-shot command that has just started').to.equal(connected);
    expect(statusTimeoutMs(false, 60_000), 'a CLI that has been trying to connect for a minute').to.be.below(connected);
  });
});
