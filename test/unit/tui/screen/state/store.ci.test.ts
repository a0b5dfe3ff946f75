/** Tests when the TUI's screen store notifies subscribers, and that its contents are bounded. */
import { expect } from 'chai';
import { totalRequestRates } from '../../../../../tui/screen/state/rate-samples.js';
import type { ScreenAction } from '../../../../../tui/screen/state/reducer.js';
import { SCREEN_LIMITS } from '../../../../../tui/screen/state/screen-state.js';
import { NOTIFY_INTERVAL_MS_MIN, ReducerStore } from '../../../../../tui/screen/state/store.js';
import { FakeClock } from '../../../../support/tui/fake-clock.js';
import { downEvent, leaderState, okReply, statusEvent, upEvent } from '../../../../support/tui/fake-cluster.js';
import { type HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';

describe('screen store', () => {
  const createCounterStore = (clock: FakeClock) => {
    const store = new ReducerStore(0, (sum: number, change: number) => sum + change, clock);
    const seen: number[] = [];
    store.subscribe(() => seen.push(store.get()));
    return { store, seen };
  };

  it('notifies subscribers immediately of key presses and replies', () => {
    const { store, seen } = createCounterStore(new FakeClock());
    store.dispatch(1);
    store.dispatch(1, 'now');
    expect(seen).to.deep.equal([1, 2]);
  });

  it('coalesces data updates into at most one notification per 100 ms', () => {
    const clock = new FakeClock();
    const { store, seen } = createCounterStore(clock);
    for (let nth = 0; nth < 50; nth++) {
      store.dispatch(1, 'soon');
      clock.advance(NOTIFY_INTERVAL_MS_MIN / 10);
    }
    clock.advance(NOTIFY_INTERVAL_MS_MIN);
    expect(seen.at(-1)).to.equal(50);
    expect(seen.length).to.be.at.most(7);
  });

  it('delivers pending coalesced updates together with the next immediate notification', () => {
    const clock = new FakeClock();
    const { store, seen } = createCounterStore(clock);
    store.dispatch(1);
    store.dispatch(1, 'soon');
    store.dispatch(1, 'now');
    clock.advance(1000);
    expect(seen).to.deep.equal([1, 3]);
  });

  it('does not notify if nothing changed, and leaves no timer after it is closed', () => {
    const clock = new FakeClock();
    const { store, seen } = createCounterStore(clock);
    store.dispatch(0);
    store.dispatch(5, 'soon');
    store.close();
    clock.advance(1000);
    expect([seen, clock.pendingTimers]).to.deep.equal([[], 0]);
  });
});

describe('limits of the screen state', () => {
  const dispatchOutput = (screen: HeadlessScreen, change: Extract<ScreenAction, { kind: 'output' }>['change']) =>
    screen.store.dispatch({ kind: 'output', change });

  it('keeps a bounded number of events, output entries and nodes', () => {
    const screen = healthyScreen();
    for (let nth = 0; nth < SCREEN_LIMITS.feed_events_max; nth++)
      for (const space of ['low', 'ok'] as const)
        screen.observe({ kind: 'status', node: 'n3', whole: false, state: { space } });
    for (let nth = 0; nth < SCREEN_LIMITS.output_entries_max + 9; nth++)
      dispatchOutput(screen, { do: 'note', text: `${nth}`, tone: 'plain' });
    for (let nth = 0; nth < 200; nth++) screen.observe(upEvent(`x${nth}`));
    const { feed, output: entries, nodes } = screen.state;
    expect(feed).to.have.lengthOf(SCREEN_LIMITS.feed_events_max);
    expect(entries).to.have.lengthOf(SCREEN_LIMITS.output_entries_max);
    expect(entries.at(-1)).to.include({ text: `${SCREEN_LIMITS.output_entries_max + 8}` });
    expect(Object.keys(nodes)).to.have.lengthOf(SCREEN_LIMITS.nodes_max);
  });

  it('keeps results up to a memory limit, and always keeps the newest result', () => {
    const screen = healthyScreen();
    const body = 'x'.repeat(SCREEN_LIMITS.output_bytes_max / 8);
    for (let nth = 0; nth < 20; nth++) {
      const id = screen.state.nextId;
      dispatchOutput(screen, { do: 'queued', id, line: `dequeue ${nth}` });
      dispatchOutput(screen, {
        do: 'replied',
        id,
        reply: okReply('dequeue', nth < 19 ? body : [body, body, body, body, body, body]),
      });
      const lines = screen.state.output.map((entry) => ('line' in entry ? entry.line : ''));
      expect(lines.length).to.be.at.most(4);
      expect(lines.at(-1)).to.equal(`dequeue ${nth}`);
    }
    expect(screen.state.output).to.have.lengthOf(1);
  });

  it('keeps a bounded number of request rate samples per node', () => {
    const screen = healthyScreen();
    for (let nth = 1; nth < 50; nth++)
      screen.observe(statusEvent('n1', { s0: leaderState('n1') }, { served: nth * 20 })).advance(1000);
    expect(screen.state.work['n1']?.rates).to.have.lengthOf(30);
    expect(totalRequestRates(screen.state).at(-1)).to.equal(20);
  });

  it('assigns a unique ID to every event and output entry', () => {
    const screen = healthyScreen();
    dispatchOutput(screen, { do: 'queued', id: screen.state.nextId, line: 'log' });
    screen.observe(downEvent('n3', 'gone'));
    dispatchOutput(screen, { do: 'note', text: 'x', tone: 'plain' });
    const ids = [...screen.state.feed, ...screen.state.output].map((item) => item.id);
    expect(new Set(ids)).to.have.lengthOf(ids.length);
  });
});

describe('command output on the screen', () => {
  it('tracks a command from queued through running to done', () => {
    const screen = healthyScreen();
    const id = screen.state.nextId;
    const states: string[] = [];
    const change = (change: Extract<ScreenAction, { kind: 'output' }>['change']) => {
      screen.store.dispatch({ kind: 'output', change });
      states.push(screen.state.output.map((entry) => entry.form).join());
    };
    change({ do: 'queued', id, line: 'dequeue' });
    change({ do: 'started', id });
    change({ do: 'given-up', id });
    change({ do: 'replied', id, reply: okReply('dequeue', 41) });
    expect(states).to.deep.equal(['queued', 'running', 'running', 'done']);
  });
});
