/** The TUI's store and commands, connected to a simulated cluster through a real client. */
import type { Cluster } from '../../../protocol/client/types.js';
import { executeLine } from '../../../tui/commands/runtime/execute.js';
import { CommandCall, type CommandContext } from '../../../tui/connection/command-call.js';
import { TargetSelection } from '../../../tui/connection/selection.js';
import { fetchStatusOnce } from '../../../tui/health/cluster-status.js';
import { describeProblems } from '../../../tui/health/problems.js';
import type { GroupRow, NodeRow } from '../../../tui/health/status-rows.js';
import type { ScreenStore } from '../../../tui/screen/command-runner.js';
import { Recording } from '../../../tui/screen/recording/recording.js';
import { reduceScreen } from '../../../tui/screen/state/reducer.js';
import { initialScreenState } from '../../../tui/screen/state/screen-state.js';
import { ReducerStore, type ScreenClock } from '../../../tui/screen/state/store.js';
import type { Supervisor } from '../../../tui/supervisor/types.js';
import { stub } from '../../support/stub.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { listProcesses } from '../cluster/tui-recorder.js';

const TICK_MS = 1000;
/** With a longer timeout, the timeout of a status request would depend on the uptime of the real process. */
const COMMAND_TIMEOUT_MS = 500;

export interface CommandResults {
  readonly nodes: readonly NodeRow[];
  readonly groups: readonly GroupRow[];
  readonly lines: readonly { readonly key: string; readonly states: Readonly<Record<string, string>> }[];
  /** The problems that `health` lists. */
  readonly problems: readonly string[];
}

export class SimulatedScreen {
  readonly store: ScreenStore;
  readonly clock: ScreenClock;
  readonly recording = new Recording();
  /** Called before each action, and thus once in each state of the screen. */
  onAction = () => {};
  readonly #cluster: SimulatedCluster;
  readonly #isLocal: boolean;
  readonly #context: CommandContext;

  /** If `isLocal` is true, a supervisor reports the state of each process. */
  constructor(cluster: SimulatedCluster, client: Cluster, isLocal: boolean) {
    const clock: ScreenClock = {
      now: () => cluster.time.now(),
      wall: () => cluster.wallTime,
      after: (ms, task) => cluster.time.schedule(ms, task, null),
    };
    this.clock = clock;
    this.store = new ReducerStore(initialScreenState('sim', false, clock.now()), reduceScreen, clock, (...change) => {
      this.recording.onAction(...change);
      this.onAction();
    });
    this.store.dispatch({ kind: 'resize', columns: 160, rows: 50 });
    this.#cluster = cluster;
    this.#isLocal = isLocal;
    this.#context = {
      cluster: async () => client,
      supervisor: async () => (isLocal ? stub<Supervisor>({ cluster: 'sim', nodes: listProcesses(cluster) }) : null),
      view: new TargetSelection(),
      locks: stub(),
      options: { timeout_ms: COMMAND_TIMEOUT_MS, readonly: false },
    };
    const tick = () => {
      this.reportProcesses();
      this.store.dispatch({ kind: 'tick' });
      clock.after(TICK_MS, tick);
    };
    tick();
    client.observe((news) => this.store.dispatch({ kind: 'observation', news }));
  }

  reportProcesses(): void {
    const nodes = listProcesses(this.#cluster);
    const hasChanged = nodes.some(({ id, state }) => this.store.get().nodes[id]?.process?.state !== state);
    if (this.#isLocal && hasChanged) this.store.dispatch({ kind: 'processes', nodes });
  }

  async runCommands(group: string): Promise<CommandResults> {
    const { signal } = new AbortController();
    const run = async <K extends keyof CommandResults>(word: K, flags = '') => {
      const { result, error } = await executeLine(`${word} ${flags}`, this.#context, signal);
      if (error !== null) throw new Error(`\`${word}\` failed: ${error.message}`);
      return result as CommandResults[K];
    };
    // `health` itself repeats this query on a real timer, which would make a seed irreproducible.
    const status = fetchStatusOnce(new CommandCall({ node: null, line: '', flags: {} }, this.#context, signal, Object));
    const [nodes, groups, lines, problems] = await Promise.all([
      run('nodes', `--group ${group}`),
      run('groups'),
      run('lines'),
      status.then(describeProblems),
    ]);
    return { nodes, groups, lines, problems };
  }
}
