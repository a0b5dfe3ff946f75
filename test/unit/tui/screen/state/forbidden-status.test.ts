/** Tests the TUI's state while the user loses and regains the permission to read the nodes' status. */
import { expect } from 'chai';
import type { Cluster } from '../../../../../protocol/client/types.js';
import type { ScreenStore } from '../../../../../tui/screen/command-runner.js';
import { pollQueues } from '../../../../../tui/screen/queue-poller.js';
import { summarizeHealth } from '../../../../../tui/screen/state/health-summary.js';
import type { ScreenClock } from '../../../../../tui/screen/state/store.js';
import { QUEUE_PANEL } from '../../../../../tui/screen/view/queue-panel.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { stub } from '../../../../support/stub.js';
import { downEvent, leaderState, statusEvent } from '../../../../support/tui/fake-cluster.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';

const forbid = (node: string) => ({ kind: 'down', node, address: '', reason: 'forbidden', forbidden: true }) as const;
const report = (node: string) => statusEvent(node, { c: leaderState(node), s0: leaderState(node) });

describe('a user whose permission `monitor` changes', () => {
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
    const store = stub<ScreenStore>({
      get: () => screen.state,
      dispatch: () => pollCount++,
      subscribe(listener: () => void) {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
    });
    const clock = stub<ScreenClock>({
      after(_, run) {
        timers.push(run);
        return { cancel() {} };
      },
    });
    const stop = pollQueues(async () => stub<Cluster>({ groups: [] }), store, clock);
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

describe('the queue panel of a user without `monitor`', () => {
  /** Polls once per round. A round gives the number of queues in each shard, or null if the shard is unavailable. */
  async function renderAfter(...rounds: Record<string, number | null>[]): Promise<string[]> {
    const screen = healthyScreen();
    let counts = rounds[0] ?? {};
    const read = async (_: string, [, , n]: [string, string, number], { group }: { group: string }) => {
      const count = counts[group];
      if (count == null) throw new Error('no leader');
      return { value: Array.from({ length: Math.min(count, n) }, (_, i) => [`${group}-${i}`, 1, 0, 0, 0, 0, 0, []]) };
    };
    const cluster = stub<Cluster>({ groups: Object.keys(counts), read: read as Cluster['read'] });
    const stop = pollQueues(async () => cluster, screen.store, screen.clock);
    screen.observe(forbid('n1'), forbid('n2'), forbid('n3'));
    for (counts of rounds) {
      screen.advance(2000);
      await new Promise(setImmediate);
    }
    stop();
    const theme = createTheme({ ascii: false, colour: false });
    const rows = QUEUE_PANEL.renderTable(screen.state, { width: 80, offset: 0, rows: 4 }, theme);
    return rows.map((row) => row.map(({ text }) => text).join(''));
  }

  it('marks the total as a minimum if a shard has more queues than are read, or has never responded', async () => {
    expect((await renderAfter({ s0: 10, s1: 10 }))[0]).to.match(/^3 of 20 /);
    expect((await renderAfter({ s0: 125, s1: 10 }))[0]).to.match(/^3 of 60\+ /);
    expect((await renderAfter({ s0: 2, s1: null }))[0]).to.match(/^2 of 2\+ /);
  });

  it('shows the queues of an unavailable shard as last known, until the shard responds again', async () => {
    const outage = [
      { s0: 1, s1: 1 },
      { s0: 1, s1: null },
    ];
    const areLastKnown = (rows: string[]) => rows.slice(1).map((row) => row.includes('last known'));
    expect(areLastKnown(await renderAfter(...outage))).to.deep.equal([false, true]);
    expect(areLastKnown(await renderAfter(...outage, { s0: 1, s1: 1 }))).to.deep.equal([false, false]);
  });
});
