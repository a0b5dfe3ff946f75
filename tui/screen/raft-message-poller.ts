/** Polls the displayed group's replicas for their Raft messages and election timers while the Raft panel is open. */
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Timer } from '../../protocol/platform/env.js';
import type { RaftMessageReport } from '../../protocol/schema/raft-messages.js';
import type { ScreenStore } from './command-runner.js';
import type { GapCause, MessageBatch, MessageGap } from './state/raft-messages.js';
import { focusedGroup, sortedNodes } from './state/selectors.js';
import type { ScreenClock } from './state/store.js';

const POLL_INTERVAL_MS = 100;
/** A node that refuses the request can log each refusal. */
const REFUSED_POLL_INTERVAL_MS = 5000;
export const POLL_TIMEOUT_MS = 1000;
/** The assumed limit on the difference between the rates of two clocks. NTP slews each by at most half of this. */
const CLOCK_DRIFT_MAX = 0.001;
const GAP_CAUSES: Readonly<Record<string, GapCause>> = { UNKNOWN_COMMAND: 'unsupported', FORBIDDEN: 'forbidden' };

/** Returns a function that stops polling. `onBatch` gets each batch that the store gets. */
export function pollRaftMessages(
  getCluster: () => Promise<Cluster>,
  store: ScreenStore,
  clock: ScreenClock,
  onBatch: (batch: MessageBatch) => void = () => {},
): () => void {
  const controller = new AbortController();
  const readers = new Map<string, MessageReader>();
  const timers = new Map<MessageReader, Timer | null>();
  let group = '';
  const isWanted = (reader: MessageReader) => {
    const { open, nodes } = store.get();
    const isCurrent = readers.get(reader.node) === reader && nodes[reader.node]?.groups[group] !== undefined;
    return open === 'raft' && isCurrent && !controller.signal.aborted;
  };
  const poll = async (reader: MessageReader): Promise<void> => {
    if (!isWanted(reader)) return void timers.delete(reader);
    timers.set(reader, null);
    const batch = await reader.read(getCluster, controller.signal);
    if (controller.signal.aborted) return;
    timers.set(
      reader,
      clock.after(reader.isRefused ? REFUSED_POLL_INTERVAL_MS : POLL_INTERVAL_MS, () => void poll(reader)),
    );
    if (readers.get(reader.node) !== reader) return;
    store.dispatch({ kind: 'raft-messages', batch }, 'soon');
    onBatch(batch);
  };
  const onStateChange = () => {
    const state = store.get();
    if (state.open !== 'raft') return;
    if (group !== focusedGroup(state)) readers.clear();
    group = focusedGroup(state);
    for (const { id } of sortedNodes(state)) {
      const reader = readers.getOrInsertComputed(id, () => new MessageReader(id, group, clock));
      if (!timers.has(reader)) void poll(reader);
    }
  };
  const unsubscribe = store.subscribe(onStateChange);
  return () => {
    controller.abort();
    for (const timer of timers.values()) timer?.cancel();
    unsubscribe();
  };
}

/** Reads one node's records in sequence, marks the gaps, and converts the times to the screen's clock. */
class MessageReader {
  readonly node: string;
  readonly #group: string;
  readonly #clock: ScreenClock;
  #since: number | null = null;
  #next = 0;
  #failure: GapCause | null = null;
  /** The bounds of the screen's clock minus the node's, as of the last response at `at`. */
  #offset: { readonly low: number; readonly high: number; readonly at: number } | null = null;

  constructor(node: string, group: string, clock: ScreenClock) {
    this.node = node;
    this.#group = group;
    this.#clock = clock;
  }

  get isRefused(): boolean {
    return this.#failure !== null && this.#failure !== 'unreachable';
  }

  /** Never rejects: a failure is a gap. */
  async read(getCluster: () => Promise<Cluster>, signal: AbortSignal): Promise<MessageBatch> {
    const [group, node] = [this.#group, this.node];
    const askedAt = this.#clock.now();
    try {
      const cluster = await getCluster();
      const request = async (from: number) => {
        const options = { node, signal, timeout_ms: POLL_TIMEOUT_MS };
        return (await cluster.admin('messages', { group, from }, options)).value as RaftMessageReport;
      };
      const report = await request(this.#next);
      const hasRestarted = report.since !== this.#since && this.#next > 0;
      return this.#toBatch(hasRestarted ? await request(0) : report, askedAt);
    } catch (error) {
      const cause = (error instanceof ConcordError && GAP_CAUSES[error.code]) || 'unreachable';
      const records = cause === this.#failure ? [] : [this.#gap(cause, askedAt)];
      this.#failure = cause;
      return { group, node, records, sample: null };
    }
  }

  #toBatch({ since, first, records, timer, heartbeat, ...settings }: RaftMessageReport, askedAt: number): MessageBatch {
    const { node } = this;
    const isNew = since !== this.#since;
    if (isNew) this.#offset = null;
    const { low, high } = this.#narrowOffset(askedAt, timer.at);
    const convert = <T extends { readonly at: number }>(item: T): T => ({ ...item, at: item.at + (low + high) / 2 });
    const errorAt = (at: number) => (high - low) / 2 + (timer.at - at) * CLOCK_DRIFT_MAX;
    const gaps = [
      ...(isNew ? [this.#gap(this.#since === null ? 'start' : 'restart', since)] : []),
      ...(first > (isNew ? 0 : this.#next) ? [this.#gap('overflow', records[0]?.at ?? timer.at)] : []),
    ];
    const read = records.map((record) =>
      record.event === 'omitting'
        ? this.#gap('omitting', record.at)
        : { ...record, node, error_ms: errorAt(record.at) },
    );
    this.#since = since;
    this.#next = first + records.length;
    this.#failure = null;
    const sample = { ...settings, timer: convert(timer), heartbeat: heartbeat && convert(heartbeat) };
    return { group: this.#group, node, records: [...gaps, ...read].map(convert), sample };
  }

  /** The node read its clock between the request and the response. The fastest round trips give the tightest bounds. */
  #narrowOffset(askedAt: number, nodeTime: number) {
    const at = this.#clock.now();
    const latest = { low: askedAt - nodeTime, high: at - nodeTime, at };
    const earlier = this.#offset ?? latest;
    const drift = (at - earlier.at) * CLOCK_DRIFT_MAX;
    const [low, high] = [Math.max(latest.low, earlier.low - drift), Math.min(latest.high, earlier.high + drift)];
    this.#offset = low <= high ? { low, high, at } : latest;
    return this.#offset;
  }

  #gap(cause: GapCause, at: number): MessageGap {
    return { event: 'gap', node: this.node, at, cause };
  }
}
