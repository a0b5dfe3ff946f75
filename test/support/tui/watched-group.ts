/** Connects a simulated Raft group to a screen without a terminal. */
import type { ScreenState } from '../../../tui/screen/state/screen-state.js';
import { RAFT_PANEL } from '../../../tui/screen/view/raft-panel.js';
import { rowText } from '../../../tui/screen/view/row.js';
import { createTheme } from '../../../tui/screen/view/theme.js';
import { RaftCluster } from '../raft/raft-cluster.js';
import { groupState, statusEvent, upEvent } from './fake-cluster.js';
import { HeadlessScreen } from './headless-screen.js';

const THEME = createTheme({ ascii: false, colour: false });
/** The inner width of the panel in a terminal of 80 columns. */
export const WIDTH = 76;

export function panelLines(state: ScreenState, width = WIDTH, offset = 0, rows = 1000): string[] {
  return RAFT_PANEL.renderTable(state, { width, offset, rows }, THEME).map((row) => rowText(row, THEME));
}

/** A simulated Raft group whose replicas report to a screen as the shard s0. */
export class WatchedGroup {
  readonly cluster: RaftCluster;
  readonly screen = new HeadlessScreen();
  readonly first: string;

  constructor(seed = 1, nodes = 3) {
    this.cluster = new RaftCluster({ seed, ids: Array.from({ length: nodes }, (_, index) => `n${index + 1}`) }).start();
    this.cluster.until(() => this.cluster.hasConverged());
    this.first = this.cluster.leader();
    this.screen.observe(...this.cluster.ids.map(upEvent));
  }

  propose(id: string, count: number): void {
    for (let entry = 0; entry < count; entry++) this.cluster.propose(id, 'x');
    this.cluster.advance(200);
  }

  /** Commits entries, cuts off the leader, and appends entries on both sides. Returns the new leader. */
  diverge(committed: number, lost: number, later: number): string {
    const { cluster, first } = this;
    this.propose(first, committed);
    cluster.isolate(first);
    this.propose(first, lost);
    cluster.until(() => ![first, ''].includes(cluster.leader()));
    this.propose(cluster.leader(), later);
    cluster.advance(3000);
    return cluster.leader();
  }

  heal(): void {
    this.cluster.heal();
    this.cluster.until(() => this.cluster.hasConverged());
  }

  /** Sends the state of these replicas to the screen. */
  report(ids = this.cluster.runningIds): void {
    for (const id of ids) {
      const raft = this.cluster.group(id);
      const { role, term, leader, commit, last, configuration } = raft.view();
      const s0 = groupState({
        role,
        term,
        leader,
        commit,
        last,
        voters: configuration.voters,
        match: raft.matchIndexes(),
      });
      this.screen.observe(statusEvent(id, { s0 }, { histories: { s0: raft.history() } }));
    }
  }

  /** Reports the state of the running replicas, and returns the panel's text. */
  look(width = WIDTH, ids = this.cluster.runningIds): string {
    this.screen.advance(100);
    this.report(ids);
    return panelLines(this.screen.state, width).join('\n');
  }
}
