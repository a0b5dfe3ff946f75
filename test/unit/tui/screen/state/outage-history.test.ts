/** Tests that the event log keeps outages, and that the panels mark figures that an outage has outdated. */
import { gunzipSync, gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { MergedLogView } from '../../../../../tui/health/log-view.js';
import { decodeRecording, encodeRecording } from '../../../../../tui/screen/recording/recording-file.js';
import { isGroupAvailable } from '../../../../../tui/screen/state/group-summaries.js';
import { selectLocks } from '../../../../../tui/screen/state/lock-rows.js';
import { selectQueues } from '../../../../../tui/screen/state/queue-rows.js';
import { createEvent, SCREEN_LIMITS } from '../../../../../tui/screen/state/screen-state.js';
import { browserRows } from '../../../../../tui/screen/view/browser-rows.js';
import { LOCK_PANEL } from '../../../../../tui/screen/view/lock-panel.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { buildFrame } from '../../../../../tui/tools/dashboard/dashboard.js';
import { ShardMessages } from '../../../../../tui/tools/dashboard/series.js';
import { BrowserDriver, deadJob } from '../../../../support/tui/browser-driver.js';
import { downEvent, groupState, healthyEvents, statusEvent, upEvent } from '../../../../support/tui/fake-cluster.js';
import { HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';
import { panelLines } from '../../../../support/tui/watched-group.js';

const THEME = createTheme({ ascii: false, colour: false });
const LOSS = 'no quorum for all 2 groups without n1 and n2';
const RECOVERY = 'all 2 groups available again after an outage of 12s';
const LEADERLESS = { c: groupState({ term: 3, leader: '' }), s0: groupState({ leader: '' }) };

const localScreen = () => healthyScreen().setProcesses(['n1'], ['n2'], ['n3']).advance(10_000);

function loseAndRegainQuorum(): HeadlessScreen {
  const screen = localScreen().setProcesses(['n1', 'killed'], ['n2', 'killed'], ['n3']);
  screen.observe(statusEvent('n3', LEADERLESS)).advance(6000).advance(6000);
  return screen
    .setProcesses(['n1'], ['n2'], ['n3'])
    .observe(...healthyEvents())
    .advance(6000)
    .advance(6000);
}

describe('outages in the TUI event log', () => {
  it('keeps the lost quorum, and adds the recovery with its duration', () => {
    expect(loseAndRegainQuorum().eventTexts()).to.include.members(['n1 was killed. It led 2 groups', LOSS, RECOVERY]);
  });

  it('logs the lost quorum after the kill that caused it', () => {
    const screen = localScreen().setProcesses(['n1'], ['n2', 'killed'], ['n3', 'stopping']).advance(50);
    screen.setProcesses(['n1'], ['n2', 'killed'], ['n3', 'killed']);
    expect(screen.eventTexts(-2)).to.deep.equal(['n3 was killed', 'no quorum for all 2 groups without n2 and n3']);
  });

  it('keeps an outage when other events overflow the log', () => {
    const screen = loseAndRegainQuorum();
    for (let i = 0; i < SCREEN_LIMITS.feed_events_max; i++)
      screen.store.dispatch({ kind: 'event', event: createEvent('warn', 'dead letter') });
    expect(screen.eventTexts()).to.have.lengthOf(SCREEN_LIMITS.feed_events_max).and.include.members([LOSS, RECOVERY]);
  });

  it('adds an event when a paused node is killed', () => {
    const screen = localScreen().setProcesses(['n1'], ['n2'], ['n3', 'paused']).advance(100);
    screen.setProcesses(['n1'], ['n2'], ['n3', 'killed']);
    expect(screen.eventTexts(1)).to.deep.equal(['n3 was paused', 'n3 was killed']);
  });

  it('keeps an injected fault that a milder one follows at once', () => {
    const screen = localScreen();
    for (const ms of [900, 10]) {
      const faults = [{ fault: 'slow', peer: null, way: null, ms, percent: null }] as const;
      screen.observe({ kind: 'status', node: 'n3', whole: false, state: { faults } }).advance(1000);
    }
    expect(screen.eventTexts(1)).to.have.lengthOf(2);
  });

  it('claims no lost quorum if only this client may be disconnected', () => {
    const screen = healthyScreen().observe(...['n1', 'n2', 'n3'].map((id) => downEvent(id, 'ETIMEDOUT')));
    expect(screen.eventTexts().join()).to.include('no node responds').and.not.include('no quorum');
  });

  it('gives a minimum duration for an outage that began before the TUI connected', () => {
    const members = ['n1', 'n2', 'n3'].map((id) => ({ id, address: '', connected: id === 'n3', leaving: false }));
    const screen = new HeadlessScreen().observe(upEvent('n3'), statusEvent('n3', LEADERLESS, { members }));
    screen
      .observe(downEvent('n1', ''), downEvent('n2', ''))
      .advance(2000)
      .observe(...healthyEvents());
    expect(screen.eventTexts()).to.include.members([
      LOSS,
      'all 2 groups available again after an outage of at least 2.1s',
    ]);
  });

  it('derives the outage for a recording of release 0.8.0, whose snapshots lack it', () => {
    const lines = gunzipSync(encodeRecording(loseAndRegainQuorum().recording)).toString().split('\n');
    const released = lines.map((line) => {
      if (!line.startsWith('{"at"')) return line;
      const { known, ...time } = JSON.parse(line);
      const feed = known.feed.filter(({ text }: { text: string }) => text !== LOSS && text !== RECOVERY);
      return JSON.stringify({ ...time, known: { ...known, feed, quorumLoss: undefined } });
    });
    const recording = decodeRecording(gzipSync(released.join('\n')), 'old');
    const texts = recording.stateAt(recording.endTime).feed.map(({ text }) => text);
    expect(texts.filter((text) => /quorum|outage/.test(text))).to.deep.equal([LOSS, RECOVERY]);
  });
});

describe('figures without a quorum', () => {
  it('keeps the locks of a leader that has stepped down, with the hold time at the start of the outage', () => {
    const holders = [{ session: 5, client: 'w1' }];
    const locks = [{ name: 'deploy', mode: 'x', since_ms: 4000, held: 1, holders, waiting: 0, queue: [] }] as const;
    const screen = localScreen().observe({ kind: 'status', node: 'n1', whole: false, state: { locks } });
    screen.setProcesses(['n1'], ['n2', 'killed'], ['n3', 'killed']);
    screen.observe(statusEvent('n1', LEADERLESS, { locks: [] })).advance(30_000);
    const [, row = []] = LOCK_PANEL.renderTable(screen.state, { width: 76, offset: 0, rows: 5 }, THEME);
    expect(rowText(row, THEME)).to.match(/^deploy +exclusive +w1 +4s .* last known$/);
  });

  it("marks the browser's list while its shard has no quorum, before a refresh fails", async () => {
    const { browser } = (await new BrowserDriver([deadJob(1)]).refresh()).state;
    const screen = localScreen();
    const title = () => rowText(browserRows({ ...screen.state, browser }, THEME)[0] ?? [], THEME);
    expect(title()).not.to.include('last known');
    screen.setProcesses(['n1'], ['n2', 'killed'], ['n3', 'killed']);
    expect(title()).to.include('last known');
  });

  it('marks nothing during a leadership transfer, unless it takes a second', () => {
    const holders = [{ session: 5, client: 'w1' }];
    const locks = [{ name: 'deploy', mode: 'x', since_ms: 4000, held: 1, holders, waiting: 0, queue: [] }] as const;
    const queues = [
      { name: 'jobs', ready: 1, delayed: 0, taken: 0, dead: 0, came: 1, left: 0, workers: 0, clients: [] },
    ];
    const screen = localScreen().observe({ kind: 'status', node: 'n1', whole: false, state: { locks, queues } });
    const marks = ({ state }: HeadlessScreen) => [
      ...[...selectLocks(state), ...selectQueues(state)].map(({ isLastKnown }) => isLastKnown),
      !isGroupAvailable(state, 's0'),
    ];
    screen.advance(1000).observe(...['n1', 'n2', 'n3'].map((id) => statusEvent(id, LEADERLESS)));
    expect(marks(screen)).to.deep.equal([false, false, false]);
    expect(marks(screen.advance(1000))).to.deep.equal([true, true, true]);
  });

  it("marks a killed node's row in the dashboard", () => {
    const { state } = localScreen().setProcesses(['n1'], ['n2'], ['n3', 'killed']);
    const data = { commits: new Map(), latencies: new Map(), messagesByShard: [], logs: new MergedLogView() };
    const { rows } = buildFrame(state, THEME, data).nodes;
    expect(rows.map((cells) => cells.join().includes('last known'))).to.deep.equal([false, false, true]);
  });

  it("marks a killed node's row in a narrow Raft panel", () => {
    const { state } = localScreen().setProcesses(['n1'], ['n2'], ['n3', 'killed']);
    const rows = panelLines(state, 60).filter((line) => /^n\d .*│/.test(line));
    expect(rows.map((line) => line.endsWith('last known'))).to.deep.equal([false, false, true]);
  });

  it("keeps and marks the dashboard's message count of a shard that no node reports", () => {
    const [messages, { state }] = [new ShardMessages(), healthyScreen()];
    messages.addSample(new Map([['n1', [['concord_queue_messages', { group: 's0' }, 7]]]]));
    expect(messages.toBars(state)).to.deep.equal([['s0', 7]]);
    messages.addSample(new Map([['n1', null]]));
    expect(messages.toBars(state)).to.deep.equal([['s0 last known', 7]]);
  });
});
