/** `concord dashboard`: what all nodes do, for a second monitor or beside a drill. Keys choose what is shown, and nothing else. */
import { once } from 'node:events';
import { join } from 'node:path';
import type { Cluster } from '../../protocol/client/types.js';
import type { MetricRow } from '../../protocol/metrics.js';
import type { LocalNode, Supervisor } from '../cluster/types.js';
import { reduceScreen } from '../session/reducer.js';
import { isLive, nodesInOrder, titleOf } from '../session/selectors.js';
import { emptyScreen, type ScreenState } from '../session/state.js';
import { type ScreenClock, Store } from '../session/store.js';
import { verdictOf } from '../session/verdict.js';
import { formatCountOrDash, formatSize } from '../spelling.js';
import { lookOf } from '../view/look.js';
import { nodeWords } from '../view/node-words.js';
import { CommitRates, Latencies } from './figures.js';
import { tailLog } from './log-tail.js';
import { LogView } from './log-view.js';
import type { Bar } from './picture.js';
import { Canvas, type Picture, type Table } from './picture.js';

/** What the dashboard watches. */
export interface Watched {
  readonly title: string;
  readonly ascii: boolean;
  readonly cluster: Cluster;
  /** Of local nodes, whose logs are shown; null where there are none. */
  readonly keeper: Supervisor | null;
  readonly clock: ScreenClock;
  /** Calls back when the program is told to end. Returns the way to stop listening. */
  onInterrupt(listener: () => void): () => void;
}

/** A node may take so long to tell its figures, ms. */
const ASK_MS_MAX = 900;
/** Drawn no more often: each picture costs a terminal 20 kB. */
const DRAW_MS = 500;
const SAMPLE_MS = 1000;

/** Shows it until `q`, Ctrl-C or a signal. The terminal is as it was then. */
export async function runDashboard(watched: Watched, output: NodeJS.WriteStream): Promise<void> {
  const { clock, cluster } = watched;
  const store = new Store(emptyScreen(watched.title, true, clock.now()), reduceScreen, clock);
  const commits = new CommitRates();
  const latencies = new Latencies();
  const logs = new LogView();
  const ended = new AbortController();
  const look = lookOf({ ascii: watched.ascii, colour: true });
  let messages: readonly Bar[] = [];

  const canvas = new Canvas(output, watched.ascii, (key) => {
    if (key === 'q' || key === 'C-c') ended.abort();
    if (key === 'l') logs.nextLevel();
    if (key === 'n') logs.nextNode(nodesInOrder(store.get()).map(({ id }) => id));
    draw();
  });
  const draw = () => {
    if (!ended.signal.aborted)
      canvas.show(
        pictureOf(store.get(), look, { commits: commits.series, latencies: latencies.series, messages, logs }),
      );
  };
  const followed = new Set<string>();
  const follow = (nodes: readonly LocalNode[]) => {
    for (const { id, data } of nodes) {
      if (followed.has(id)) continue;
      followed.add(id);
      const skipped = (bytes: number) =>
        logs.add({
          node: id,
          level: 40,
          time: new Date(clock.wall()).toISOString(),
          text: `skipped ${formatSize(bytes)} of this node's log: it grows too fast to display`,
        });
      void tailLog(join(data, 'node.log'), id, ended.signal, (line) => logs.add(line), skipped);
    }
  };
  const processes = (nodes: readonly LocalNode[]) => {
    store.dispatch({ kind: 'processes', nodes }, 'soon');
    follow(nodes);
  };
  processes(watched.keeper?.nodes ?? []);
  const stops = [
    cluster.observe((news) => store.dispatch({ kind: 'observation', news }, 'soon')),
    watched.keeper?.watch(processes),
    watched.onInterrupt(() => ended.abort()),
  ];
  const sample = async () => {
    store.dispatch({ kind: 'tick' });
    commits.add(store.get());
    const told = await figuresOf(cluster, store.get());
    latencies.add(
      new Map([...told].map(([id, rows]) => [id, rows?.filter(([name]) => name.includes('command_seconds')) ?? null])),
    );
    messages = messagesIn([...told.values()].flatMap((rows) => rows ?? []));
  };
  const timers = [setInterval(() => void sample(), SAMPLE_MS), setInterval(draw, DRAW_MS)];
  draw();
  try {
    await once(ended.signal, 'abort');
  } finally {
    for (const timer of timers) clearInterval(timer);
    for (const stop of stops) stop?.();
    store.close();
    canvas.close();
  }
}

/** What each node counts, null for one that does not answer in time. */
async function figuresOf(cluster: Cluster, state: ScreenState): Promise<Map<string, readonly MetricRow[] | null>> {
  const asked = nodesInOrder(state).map(async (node) => {
    if (!isLive(state, node)) return [node.id, null] as const;
    const ask = (pattern: string) => cluster.admin('metrics', { pattern }, { node: node.id, timeout_ms: ASK_MS_MAX });
    try {
      const answers = await Promise.all([ask('command_seconds_*'), ask('queue_messages')]);
      return [node.id, answers.flatMap(({ value }) => value as MetricRow[])] as const;
    } catch {
      return [node.id, null] as const;
    }
  });
  return new Map(await Promise.all(asked));
}

const BARS_MAX = 4;

/** Messages in queues, also taken and dead ones, of the shards that have most. Every replica tells the same. */
function messagesIn(rows: readonly MetricRow[]): Bar[] {
  const shards = new Map<string, number>();
  for (const [name, { group = '' }, value] of rows)
    if (name.endsWith('queue_messages')) shards.set(group, Math.max(value, shards.get(group) ?? 0));
  return [...shards]
    .filter(([, value]) => value > 0)
    .sort(([, a], [, b]) => b - a)
    .slice(0, BARS_MAX);
}

/** Copies of keys in the caches of all nodes, by their state. */
function copiesIn(state: ScreenState): Bar[] {
  const caches = nodesInOrder(state).flatMap((node) => (isLive(state, node) ? (node.told.cache ?? []) : []));
  const all = (name: 'modified' | 'exclusive' | 'shared' | 'invalid') =>
    caches.reduce((sum, cache) => sum + cache[name], 0);
  return [
    ['M', all('modified')],
    ['E', all('exclusive')],
    ['S', all('shared')],
    ['I', all('invalid')],
  ];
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

/** What the dashboard draws for a state. */
export function pictureOf(
  state: ScreenState,
  look: ReturnType<typeof lookOf>,
  figures: Pick<Picture, 'commits' | 'latencies' | 'messages'> & { logs: LogView },
): Picture {
  const nodes = nodesInOrder(state).map((node) => nodeWords(state, node, look));
  const rows = nodes.map((node) => [
    node.id,
    `${node.mark} ${node.word}`,
    formatCountOrDash(node.term),
    formatCountOrDash(node.commit),
    formatCountOrDash(node.lag),
    node.leads === null ? '-' : `${node.leads}/${node.holds}`,
    node.faults || node.line,
  ]);
  const table: Table = { columns: NODE_COLUMNS, rows };
  const { word, texts } = verdictOf(state);
  return {
    title: `concord ${titleOf(state)}   ${word}${texts[0]}`,
    commits: figures.commits,
    latencies: figures.latencies,
    nodes: table,
    messages: figures.messages,
    copies: copiesIn(state),
    logs: { label: `${figures.logs.label}   l level  n node  q quit`, lines: figures.logs.lines() },
  };
}
