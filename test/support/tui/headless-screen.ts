/** A TUI screen state without a terminal, to which tests send cluster observations. */
import type { NodeEvent } from '../../../protocol/client/types.js';
import { Recording } from '../../../tui/screen/recording/recording.js';
import { reduceScreen } from '../../../tui/screen/state/reducer.js';
import { initialScreenState, type NodeView, type ScreenState } from '../../../tui/screen/state/screen-state.js';
import { conditionOf, staleDuration } from '../../../tui/screen/state/selectors.js';
import { ReducerStore } from '../../../tui/screen/state/store.js';
import { FakeClock } from './fake-clock.js';
import { healthyEvents, localNode } from './fake-cluster.js';

export class HeadlessScreen {
  readonly clock = new FakeClock();
  readonly recording = new Recording();
  readonly store = new ReducerStore(
    initialScreenState('demo', false, this.clock.now()),
    reduceScreen,
    this.clock,
    this.recording.onAction,
  );

  observe(...observations: NodeEvent[]): this {
    for (const item of observations) this.store.dispatch({ kind: 'observation', news: item }, 'soon');
    return this;
  }

  setProcesses(...states: Parameters<typeof localNode>[]): this {
    this.store.dispatch({ kind: 'processes', nodes: states.map((item) => localNode(...item)) });
    return this;
  }

  advance(ms: number): this {
    this.clock.advance(ms);
    this.store.dispatch({ kind: 'tick' });
    return this;
  }

  get state(): ScreenState {
    return this.store.get();
  }

  node(id: string): NodeView {
    const node = this.state.nodes[id];
    if (!node) throw new Error(`no node ${id}`);
    return node;
  }

  condition(id: string): string {
    return conditionOf(this.state, this.node(id));
  }

  staleFor_ms(id: string): number | null {
    return staleDuration(this.state, this.node(id));
  }

  /** Returns the texts in the event log, starting at index `from`. */
  eventTexts(from = 0): string[] {
    return this.state.feed.slice(from).map((event) => event.text);
  }
}

/** Creates a screen that has observed a healthy three-node cluster. */
export const healthyScreen = () => new HeadlessScreen().observe(...healthyEvents());
