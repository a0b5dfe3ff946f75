/**
 * Records a simulated cluster for replay in the TUI, including the messages between nodes. Recording does not affect
 * the run.
 */

import { type StatusConnection, StatusFeed } from '../../../node/process/monitoring/status-feed.js';
import type { Node } from '../../../node/process/server/node.js';
import { decodeEntryBatch, lastIndexOf } from '../../../node/raft/entry-batch.js';
import { explainEntry } from '../../../node/state-machine/explain.js';
import type { NodeStateDelta } from '../../../protocol/schema/node-state.js';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { decodeMessage } from '../../../protocol/wire/message-codec.js';
import type { WireMessage } from '../../../protocol/wire/messages.js';
import type { TimedAction } from '../../../tui/screen/recording/action-codec.js';
import { buildRecording, type Recording } from '../../../tui/screen/recording/recording.js';
import type { RecordedAction } from '../../../tui/screen/state/reducer.js';
import { createEvent } from '../../../tui/screen/state/screen-state.js';
import type { LocalNode, ProcessState } from '../../../tui/supervisor/types.js';
import type { WorkloadName } from '../seeds/seed-config.js';
import { runSeed, SeedFailure } from '../seeds/seed-run.js';
import type { SimulatedCluster } from './cluster.js';

/** Interval between samples of the nodes' status, in ms of simulated time. */
const STATUS_SAMPLE_INTERVAL_MS = 100;
const LOG_SAMPLE_INTERVAL_MS = 1000;
const RECORDED_LOG_ENTRIES = 40;
/**
 * Matches the trace lines about client calls and replica progress. They are too frequent for the event log, and the TUI
 * shows their effects.
 */
const VERBOSE_TRACE_LINE = /^\S+ (?:\d|c |s\d+ )|^\S+ increments the counter with token/;

/** Runs a seed and returns its recording, which opens at the start, or at the failure if an invariant was violated. */
export async function recordSeed(seed: number, work?: WorkloadName): Promise<Recording> {
  const recorders: TuiRecorder[] = [];
  const onCreated = (cluster: SimulatedCluster) => void recorders.push(new TuiRecorder(cluster));
  const violation = await runSeed(seed, work, { onCreated }).then(
    () => null,
    (error: unknown) => {
      if (error instanceof SeedFailure) return error.violation;
      throw error;
    },
  );
  const [recorder] = recorders as [TuiRecorder];
  return recorder.toRecording(`seed ${seed}`, violation);
}

/** Collects the TUI events of a simulated cluster into a recording. */
export class TuiRecorder {
  readonly #cluster: SimulatedCluster;
  readonly #events: TimedAction[] = [];
  /** The status feed of each running node, as a client would receive it. */
  readonly #statusFeeds = new Map<string, { readonly node: Node; readonly feed: StatusFeed }>();
  #lastProcessesJson = '';
  #traceOffset = 0;
  #statusSampledAt = Number.NEGATIVE_INFINITY;
  #logSampledAt = Number.NEGATIVE_INFINITY;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
    cluster.onEvent = () => this.#sample();
    cluster.network.onFrameInFlight = (from, to, body, ms) =>
      this.#record({ kind: 'message', from, to, text: describeMessage(decodeMessage(body)), ms });
  }

  /**
   * Returns the recording. If `violation` describes a violated invariant, the recording opens at the end, and otherwise
   * at the start.
   */
  toRecording(title: string, violation: string | null = null): Recording {
    if (violation !== null) this.#record({ kind: 'event', event: createEvent('down', violation) });
    const recording = buildRecording(title, this.#events);
    recording.opensAt = violation === null ? recording.startTime : recording.endTime;
    return recording;
  }

  #record(action: RecordedAction): void {
    const { time, wallTime } = this.#cluster;
    this.#events.push({ at: time.now(), wall: wallTime, action });
  }

  #sample(): void {
    const { time, trace } = this.#cluster;
    for (const line of trace.slice(this.#traceOffset)) {
      const text = line.slice(line.indexOf(' ') + 1);
      if (!VERBOSE_TRACE_LINE.test(text)) this.#record({ kind: 'event', event: createEvent('process', text) });
    }
    this.#traceOffset = trace.length;
    if (time.now() < this.#statusSampledAt + STATUS_SAMPLE_INTERVAL_MS) return;
    this.#statusSampledAt = time.now();
    this.#sampleProcesses();
    for (const id of this.#cluster.ids) this.#sampleNode(id);
    if (time.now() >= this.#logSampledAt + LOG_SAMPLE_INTERVAL_MS) this.#sampleLog();
  }

  #sampleProcesses(): void {
    const nodes = listProcesses(this.#cluster);
    const text = JSON.stringify(nodes);
    if (text !== this.#lastProcessesJson) this.#record({ kind: 'processes', nodes });
    this.#lastProcessesJson = text;
  }

  #sampleNode(id: string): void {
    const { node, process } = this.#cluster.machine(id);
    const known = this.#statusFeeds.get(id);
    const address = this.#cluster.address(id);
    if (known !== undefined && known.node !== node) {
      this.#statusFeeds.delete(id);
      this.#record({
        kind: 'observation',
        news: { kind: 'down', node: id, address, reason: 'its process has exited' },
      });
    }
    if (node === null || process?.paused) return;
    const { feed } = this.#statusFeeds.get(id) ?? this.#subscribe(id, node, address);
    feed.markChanged();
    feed.onIterationEnd(this.#cluster.time.now());
  }

  #subscribe(id: string, node: Node, address: string): { readonly feed: StatusFeed } {
    this.#record({ kind: 'observation', news: { kind: 'up', node: id, address } });
    const feed = new StatusFeed(() => node.state());
    const watcher: StatusConnection = {
      send: (message) => {
        if (message.kind !== 'status') return;
        // Clone the state, because the node keeps mutating it.
        const state = structuredClone(message.state) as NodeStateDelta;
        this.#record({ kind: 'observation', news: { kind: 'status', node: id, whole: message.whole, state } });
      },
    };
    feed.subscribe(watcher, STATUS_SAMPLE_INTERVAL_MS);
    this.#statusFeeds.set(id, { node, feed });
    return { feed };
  }

  /** Records the newest log entries of the Raft group that the TUI shows by default. */
  #sampleLog(): void {
    const cluster = this.#cluster;
    this.#logSampledAt = cluster.time.now();
    this.#record({ kind: 'tick' });
    const { group } = routeQueue('', cluster.groups.length - 1);
    const rows = cluster.raftChecker
      .entries(group)
      .slice(-RECORDED_LOG_ENTRIES)
      .map(({ entry, at: { index, term } }) => {
        const hasEntry = (id: string) => (cluster.replica(id, group)?.raft.log.durable ?? 0) >= index;
        return { index, term, ...explainEntry(entry), on: cluster.ids.filter(hasEntry) };
      });
    if (rows.length > 0) this.#record({ kind: 'log', rows });
  }
}

/** Returns the processes as a supervisor would list them. */
export function listProcesses(cluster: SimulatedCluster): LocalNode[] {
  return cluster.ids.map((id) => {
    const state = processStateOf(cluster, id);
    return { id, address: cluster.address(id), data: '', state, pid: state === 'killed' ? null : 1, reason: '' };
  });
}

function processStateOf(cluster: SimulatedCluster, id: string): ProcessState {
  const { process, node } = cluster.machine(id);
  if (process === null) return 'killed';
  if (process.allThreadsPaused) return 'paused';
  return node === null ? 'starting' : 'running';
}

/** Returns a short description of a message between nodes. */
function describeMessage(message: WireMessage): string {
  switch (message.kind) {
    case 'append': {
      const batches = message.runs.map((batch) => decodeEntryBatch(batch));
      const indexes = batches.flatMap((batch) => [batch.first, lastIndexOf(batch)]);
      const [first, last] = [indexes[0], indexes.at(-1)];
      return `append ${message.group} ${first === last ? (first ?? '') : `${first} to ${last}`}`.trim();
    }
    case 'append_reply':
      return message.rejected
        ? `${message.group}: append rejected, hint index ${message.hintIndex}`
        : `${message.group}: appended up to ${message.match}`;
    case 'vote_request':
      return `${message.group}: ${message.pre ? 'pre-vote' : 'vote'} request, term ${message.term}`;
    case 'vote_reply':
      return `${message.group}: vote ${message.granted ? 'granted' : 'refused'}, term ${message.term}`;
    case 'heartbeat':
      return `heartbeat ${message.round}`;
    case 'heartbeat_reply':
      return `heartbeat reply ${message.round}`;
    default:
      return [message.kind.replaceAll('_', ' '), 'group' in message ? message.group : ''].join(' ').trim();
  }
}
