/** Watches a simulated cluster from outside, as a screen would watch a real one, and sees the messages besides. It changes nothing in it. */

import type { Node } from '../../node/node.js';
import { StatusFeed, type StatusSink } from '../../node/observe/status.js';
import { decodeEntryBatch, lastIndexOf } from '../../node/raft/run.js';
import { explainEntry } from '../../node/services/explain.js';
import { routeQueue } from '../../protocol/groups.js';
import type { Message } from '../../protocol/messages.js';
import type { NodeStateDelta } from '../../protocol/node-state.js';
import { decodeMessage } from '../../protocol/wire.js';
import type { LocalNode, ProcessState } from '../../tui/cluster/types.js';
import { buildRecording, type Recording } from '../../tui/session/recording.js';
import type { RecordedAction } from '../../tui/session/reducer.js';
import { createEvent } from '../../tui/session/state.js';
import type { TimedAction } from '../../tui/session/told-line.js';
import type { SimulatedCluster } from './cluster.js';
import { Broken, explore } from './scenario.js';
import type { WorkName } from './swarm.js';

/** Between two looks at the nodes, and two at the log, ms of simulated time. */
const LOOK_MS = 100;
const LOG_MS = 1000;
const LOG_ROWS = 40;
/** What clients ask, and what each node has of each group, is too much to be told of: the screen shows what follows from it. */
const DETAIL = /^\S+ (?:\d|c |s\d+ )|^\w+ increments the counter with token/;

/** Plays a seed, and returns what was to be seen. It opens at its beginning, or where a promise was broken. */
export async function recordedSeed(seed: number, work?: WorkName): Promise<Recording> {
  const eyes: Onlooker[] = [];
  const look = (cluster: SimulatedCluster) => void eyes.push(new Onlooker(cluster));
  const broken = await explore(seed, work, look).then(
    () => null,
    (error: unknown) => {
      if (error instanceof Broken) return error.promise;
      throw error;
    },
  );
  const [onlooker] = eyes as [Onlooker];
  return onlooker.recording(`seed ${seed}`, broken);
}

/** One who looks on. */
export class Onlooker {
  readonly #cluster: SimulatedCluster;
  readonly #told: TimedAction[] = [];
  /** What each node that runs tells, as it would tell a client. */
  readonly #feeds = new Map<string, { readonly node: Node; readonly feed: StatusFeed }>();
  #processes = '';
  #notes = 0;
  #lookedAt = Number.NEGATIVE_INFINITY;
  #loggedAt = Number.NEGATIVE_INFINITY;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
    cluster.passed = () => this.#look();
    cluster.network.travels = (from, to, body, ms) =>
      this.#tell({ kind: 'message', from, to, text: textOf(decodeMessage(body)), ms });
  }

  /** What was seen. `broken`: the promise that the seed has broken, where the recording opens; null when it kept all. */
  recording(title: string, broken: string | null = null): Recording {
    if (broken !== null) this.#tell({ kind: 'event', event: createEvent('down', broken) });
    const recording = buildRecording(title, this.#told);
    recording.opensAt = broken === null ? recording.startTime : recording.endTime;
    return recording;
  }

  #tell(action: RecordedAction): void {
    const { time, date } = this.#cluster;
    this.#told.push({ at: time.now(), wall: date, action });
  }

  #look(): void {
    const { time, trace } = this.#cluster;
    for (const note of trace.slice(this.#notes)) {
      const text = note.slice(note.indexOf(' ') + 1);
      if (!DETAIL.test(text)) this.#tell({ kind: 'event', event: createEvent('process', text) });
    }
    this.#notes = trace.length;
    if (time.now() < this.#lookedAt + LOOK_MS) return;
    this.#lookedAt = time.now();
    this.#lookAtProcesses();
    for (const id of this.#cluster.ids) this.#lookAtNode(id);
    if (time.now() >= this.#loggedAt + LOG_MS) this.#lookAtLog();
  }

  #lookAtProcesses(): void {
    const nodes = this.#cluster.ids.map((id): LocalNode => {
      const state = this.#stateOf(id);
      return {
        id,
        address: this.#cluster.address(id),
        data: '',
        state,
        pid: state === 'killed' ? null : 1,
        reason: '',
      };
    });
    const text = JSON.stringify(nodes);
    if (text !== this.#processes) this.#tell({ kind: 'processes', nodes });
    this.#processes = text;
  }

  #stateOf(id: string): ProcessState {
    const { process, node } = this.#cluster.machine(id);
    if (process === null) return 'killed';
    if (process.stopped) return 'paused';
    return node === null ? 'starting' : 'running';
  }

  #lookAtNode(id: string): void {
    const { node, process } = this.#cluster.machine(id);
    const known = this.#feeds.get(id);
    const address = this.#cluster.address(id);
    if (known !== undefined && known.node !== node) {
      this.#feeds.delete(id);
      this.#tell({ kind: 'observation', news: { kind: 'down', node: id, address, reason: 'its process has exited' } });
    }
    if (node === null || process?.paused) return;
    const { feed } = this.#feeds.get(id) ?? this.#met(id, node, address);
    feed.markChanged();
    feed.onIterationEnd(this.#cluster.time.now());
  }

  #met(id: string, node: Node, address: string): { readonly feed: StatusFeed } {
    this.#tell({ kind: 'observation', news: { kind: 'up', node: id, address } });
    const feed = new StatusFeed(() => node.state());
    const watcher: StatusSink = {
      send: (message) => {
        if (message.kind !== 'status') return;
        // As it is now: the node goes on with it.
        const state = structuredClone(message.state) as NodeStateDelta;
        this.#tell({ kind: 'observation', news: { kind: 'status', node: id, whole: message.whole, state } });
      },
    };
    feed.subscribe(watcher, LOOK_MS);
    this.#feeds.set(id, { node, feed });
    return { feed };
  }

  /** The log of the group that the screen shows while nobody chose another. */
  #lookAtLog(): void {
    const cluster = this.#cluster;
    this.#loggedAt = cluster.time.now();
    this.#tell({ kind: 'tick' });
    const { group } = routeQueue('', cluster.groups.length - 1);
    const rows = cluster.judge
      .entries(group)
      .slice(-LOG_ROWS)
      .map(({ entry, at: { index, term } }) => {
        const has = (id: string) => (cluster.replica(id, group)?.raft.log.durable ?? 0) >= index;
        return { index, term, ...explainEntry(entry), on: cluster.ids.filter(has) };
      });
    if (rows.length > 0) this.#tell({ kind: 'log', rows });
  }
}

/** A message between nodes in few words. */
function textOf(message: Message): string {
  switch (message.kind) {
    case 'append': {
      const runs = message.runs.map((run) => decodeEntryBatch(run));
      const indexes = runs.flatMap((run) => [run.first, lastIndexOf(run)]);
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
