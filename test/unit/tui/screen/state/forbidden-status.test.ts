/** Tests the TUI's state while the user loses and regains the permission to read the nodes' status. */
import { expect } from 'chai';
import type { Cluster } from '../../../../../protocol/client/types.js';
import type { ScreenStore } from '../../../../../tui/screen/command-runner.js';
import { pollQueues } from '../../../../../tui/screen/queue-poller.js';
import { summarizeHealth } from '../../../../../tui/screen/state/health-summary.js';
import type { ScreenClock } from '../../../../../tui/screen/state/store.js';
import { downEvent, leaderState, statusEvent } from '../../../../support/tui/fake-cluster.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';

const forbid = (node: string) => ({ kind: 'down', node, address: '', reason: 'forbidden', forbidden: true }) as const;
const report = (node: string) => statusEvent(node, { c: leaderState(node), s0: leaderState(node) });

describe('a user whose permission `read all` changes', () => {
  it('keeps no report of a node that is down during the revocation', () => {
    const { nodes } = healthyScreen().observe(downEvent('n1', 'closed'), forbid('n2'), forbid('n3')).state;
    expect(nodes['n1']).to.deep.include({ link: 'down', told: {}, groups: {} });
  });

  it('sees the health again while a node that had withheld its status is still down', () => {
    const screen = healthyScreen().observe(forbid('n1'), forbid('n2'), forbid('n3'), downEvent('n3', 'closed'));
    expect(summarizeHealth(screen.state).label).to.equal('CONNECTED');
    screen.observe(report('n1'), report('n2'));
    expect(summarizeHealth(screen.state).label).not.to.equal('CONNECTED');
  });

  it('polls the queues only while the status is withheld', async () => {
    const screen = healthyScreen();
    const listeners = new Set<() => void>();
    const timers: (() => void)[] = [];
    let pollCount = 0;
    const store = {
      get: () => screen.state,
      dispatch: () => pollCount++,
      subscribe(listener: () => void) {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
    } as unknown as ScreenStore;
    const clock = { after: (_: number, run: () => void) => void timers.push(run) } as unknown as ScreenClock;
    const stop = pollQueues(async () => ({ groups: [] }) as unknown as Cluster, store, clock);
    const countPollsAfter = async (...events: Parameters<typeof screen.observe>) => {
      pollCount = 0;
      screen.observe(...events);
      for (const run of [...listeners, ...timers.splice(0)]) run();
      await new Promise(setImmediate);
      return pollCount;
    };
    expect(await countPollsAfter(forbid('n1'))).to.equal(1);
    expect(await countPollsAfter()).to.equal(1);
    expect(await countPollsAfter(report('n1'))).to.equal(0);
    expect(await countPollsAfter(forbid('n1'))).to.equal(1);
    stop();
  });
});
