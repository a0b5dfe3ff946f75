/** `concord dashboard`: a read-only view of all nodes' activity, for a second monitor or for watching a drill. */

import { once } from 'node:events';
import { join } from 'node:path';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { MetricRow } from '../../../protocol/schema/metrics.js';
import type { LineState } from '../../../protocol/schema/services/cache.js';
import { formatCountOrDash, formatSize } from '../../format/format.js';
import { tailLog } from '../../health/log-tail.js';
import { MergedLogView } from '../../health/log-view.js';
import { isGroupAvailable, selectGroups } from '../../screen/state/group-summaries.js';
import { summarizeHealth } from '../../screen/state/health-summary.js';
import { reduceScreen } from '../../screen/state/reducer.js';
import { initialScreenState, type ScreenState } from '../../screen/state/screen-state.js';
import { clusterTitle, isLive, sortedNodes } from '../../screen/state/selectors.js';
import { ReducerStore, type ScreenClock } from '../../screen/state/store.js';
import { describeNode } from '../../screen/view/node-display.js';
import type { Theme } from '../../screen/view/theme.js';
import type { LocalNode, Supervisor } from '../../supervisor/types.js';
import type { ChartBar, DashboardFrame, DashboardTable } from './canvas.js';
import { DashboardTerminal } from './dashboard-terminal.js';
import { CommitRates, MeanLatencies, ShardMessages } from './series.js';

export interface DashboardOptions {
  readonly title: string;
  /** The name under which the user selected the cluster, if any. It replaces the name that the nodes report. */
  readonly selectedName?: string | undefined;
  readonly theme: Theme;
  readonly cluster: Cluster;
  /** The supervisor of the local nodes, whose logs are shown; null if the cluster is not local. */
  readonly supervisor: Supervisor | null;
  readonly clock: ScreenClock;
}

const METRICS_TIMEOUT_MS = 900;
/** Limits the frame rate, because each frame sends 20 kB to the terminal. */
const DRAW_INTERVAL_MS = 500;
const SAMPLE_INTERVAL_MS = 1000;

/**
 * Shows the dashboard until `q`, Ctrl-C, Ctrl-D or a signal, and then restores the terminal.
 * @throws ConcordError FORBIDDEN if the user lacks or loses `monitor`, which every figure needs
 */
export async function runDashboard(options: DashboardOptions): Promise<void> {
  const { clock, cluster, theme } = options;
  const store = new ReducerStore(initialScreenState(options.title, true, clock.now()), reduceScreen, clock);
  const commits = new CommitRates();
  const latencies = new MeanLatencies();
  const logs = new MergedLogView();
  const exit = new AbortController();
  const messages = new ShardMessages();

  const view = new DashboardTerminal(
    theme,
    () => exit.abort(),
    (key) => {
      if (key === 'l') logs.cycleLevel();
      if (key === 'n') logs.cycleNode(sortedNodes(store.get()).map(({ id }) => id));
      draw();
    },
  );
  const draw = () => {
    if (!exit.signal.aborted)
      view.show(
        buildFrame(
          store.get(),
          theme,
          { commits: commits.series, latencies: latencies.series, messagesByShard: messages.toBars(store.get()), logs },
          options.selectedName,
        ),
      );
  };
  const followed = new Set<string>();
  const followLogs = (nodes: readonly LocalNode[]) => {
    for (const { id, data } of nodes) {
      if (followed.has(id)) continue;
      followed.add(id);
      const onSkipped = (bytes: number) =>
        logs.add({
          node: id,
          level: 40,
          time: new Date(clock.wall()).toISOString(),
          text: `skipped ${formatSize(bytes)} of this node's log: it grows too fast to display`,
        });
      void tailLog(join(data, 'node.log'), id, exit.signal, (line) => logs.add(line), onSkipped);
    }
  };
  const onProcesses = (nodes: readonly LocalNode[]) => {
    store.dispatch({ kind: 'processes', nodes }, 'soon');
    followLogs(nodes);
  };
  onProcesses(options.supervisor?.nodes ?? []);
  const unsubscribers = [
    cluster.observe((news) => {
      if (news.kind === 'down' && news.forbidden)
        exit.abort(new ConcordError('FORBIDDEN', 'the dashboard needs the permission `monitor`'));
      else store.dispatch({ kind: 'observation', news }, 'soon');
    }),
    options.supervisor?.watch(onProcesses),
  ];
  const sample = async () => {
    store.dispatch({ kind: 'tick' });
    commits.addSample(store.get());
    const metrics = await fetchMetrics(cluster, store.get());
    latencies.addSample(
      new Map(
        [...metrics].map(([id, rows]) => [id, rows?.filter(([name]) => name.includes('command_seconds')) ?? null]),
      ),
    );
    messages.addSample(metrics);
  };
  const timers = [setInterval(() => void sample(), SAMPLE_INTERVAL_MS), setInterval(draw, DRAW_INTERVAL_MS)];
  draw();
  try {
    await once(exit.signal, 'abort');
    if (exit.signal.reason instanceof ConcordError) throw exit.signal.reason;
  } finally {
    for (const timer of timers) clearInterval(timer);
    for (const unsubscribe of unsubscribers) unsubscribe?.();
    store.close();
    view.close();
  }
}

/** Fetches the metrics of each node. The value is null for a node that does not respond in time. */
async function fetchMetrics(cluster: Cluster, state: ScreenState): Promise<Map<string, readonly MetricRow[] | null>> {
  const requests = sortedNodes(state).map(async (node) => {
    if (!isLive(state, node)) return [node.id, null] as const;
    const query = (pattern: string) =>
      cluster.admin('metrics', { pattern }, { node: node.id, timeout_ms: METRICS_TIMEOUT_MS });
    try {
      const responses = await Promise.all([query('command_seconds_*'), query('queue_messages')]);
      return [node.id, responses.flatMap(({ value }) => value as MetricRow[])] as const;
    } catch {
      return [node.id, null] as const;
    }
  });
  return new Map(await Promise.all(requests));
}

function countCacheLinesByState(state: ScreenState): ChartBar<LineState>[] {
  const caches = sortedNodes(state).flatMap((node) => (isLive(state, node) ? (node.told.cache ?? []) : []));
  if (caches.length === 0) return [];
  const sumOf = (name: 'modified' | 'exclusive' | 'shared' | 'invalid') =>
    caches.reduce((sum, cache) => sum + (cache.has_lease === false ? 0 : cache[name]), 0);
  return [
    ['M', sumOf('modified')],
    ['E', sumOf('exclusive')],
    ['S', sumOf('shared')],
    ['I', sumOf('invalid')],
  ];
}

function describeNoMessages(state: ScreenState): string {
  const groups = selectGroups(state);
  if (groups.length === 0) return 'no status yet';
  return groups.every(({ id }) => isGroupAvailable(state, id)) ? 'all queues are empty' : 'empty (last known)';
}

const NODE_COLUMNS = [
  ['NODE', 6, 'left'],
  ['ROLE', 12, 'left'],
  ['TERM', 5, 'right'],
  ['COMMIT', 9, 'right'],
  ['LAG', 6, 'right'],
  ['LEADS', 7, 'right'],
  ['', 30, 'left'],
] as const;

export function buildFrame(
  state: ScreenState,
  theme: Theme,
  data: Pick<DashboardFrame, 'commits' | 'latencies' | 'messagesByShard'> & { logs: MergedLogView },
  name = clusterTitle(state),
): DashboardFrame {
  const nodes = sortedNodes(state).map((node) => describeNode(state, node, theme));
  const rows = nodes.map((node) => [
    node.id,
    `${node.glyph} ${node.label}`,
    formatCountOrDash(node.term),
    formatCountOrDash(node.commit),
    ...(node.isStale && node.term !== null
      ? [` last known  ${node.faults || node.description}`]
      : [
          formatCountOrDash(node.lag),
          node.ledCount === null ? '-' : `${node.ledCount}/${node.replicaCount}`,
          node.faults || node.description,
        ]),
  ]);
  const table: DashboardTable = { columns: NODE_COLUMNS, rows };
  const { label, texts } = summarizeHealth(state);
  return {
    title: `concord ${name}   ${label}${texts[0]}`,
    commits: data.commits,
    latencies: data.latencies,
    nodes: table,
    messagesByShard: data.messagesByShard,
    noMessagesText: describeNoMessages(state),
    cacheLinesByState: countCacheLinesByState(state),
    logs: { label: `${data.logs.label}   l level  n node  q quit`, lines: data.logs.lines() },
  };
}
