/** Keeps the Raft messages that the nodes have recorded, and merges them into one timeline. Pure. */
import type { RaftMessageRecord, RaftMessageReport } from '../../../protocol/schema/raft-messages.js';
import type { ActionTime } from './store.js';

/** The records of all nodes that the TUI keeps. A recording of the TUI also has the earlier ones. */
const RECORDS_MAX = 400;
/** Separates the times of a timeline, so that a rewind can stop at each message. */
const STEP_MS = 0.001;
/** The time of day has whole milliseconds, so a smaller change of its offset would only make the times flicker. */
const WALL_OFFSET_CHANGE_MS_MIN = 5;

export type GapCause = 'start' | 'restart' | 'overflow' | 'omitting' | 'unreachable' | 'unsupported' | 'forbidden';

/** `at` is on the screen's clock, and can be wrong by up to `error_ms`. */
export type NodeMessage = RaftMessageRecord & { readonly node: string; readonly error_ms: number };

export interface MessageGap {
  readonly event: 'gap';
  readonly node: string;
  readonly at: number;
  readonly cause: GapCause;
}

export type ReplicaSample = Omit<RaftMessageReport, 'since' | 'first' | 'records'>;

/** One response of a node, with all times on the screen's clock. `sample` is null if the request failed. */
export interface MessageBatch {
  readonly group: string;
  readonly node: string;
  readonly records: readonly (NodeMessage | MessageGap)[];
  readonly sample: ReplicaSample | null;
}

export interface RaftMessages {
  readonly group: string;
  /** Each node's records are in that node's order. */
  readonly records: MessageBatch['records'];
  readonly samples: Readonly<Record<string, ReplicaSample | null>>;
  /** The time of day minus the screen's clock. */
  readonly wallOffset_ms: number;
}

export const NO_RAFT_MESSAGES: RaftMessages = { group: '', records: [], samples: {}, wallOffset_ms: 0 };

export function addMessageBatch(
  known: RaftMessages,
  { group, node, records, sample }: MessageBatch,
  { at, wall }: ActionTime,
): RaftMessages {
  const kept = known.group === group ? known : NO_RAFT_MESSAGES;
  return {
    group,
    records: records.length === 0 ? kept.records : [...kept.records, ...records].slice(-RECORDS_MAX),
    samples: { ...kept.samples, [node]: sample },
    wallOffset_ms:
      Math.abs(wall - at - kept.wallOffset_ms) < WALL_OFFSET_CHANGE_MS_MIN ? kept.wallOffset_ms : wall - at,
  };
}

/** A gap, the arrival of a message, or the sending of a message whose arrival no node has reported. */
export interface TimelineItem {
  readonly record: NodeMessage | MessageGap;
  readonly at: number;
  /** True if neither the messages nor the clocks prove that the previous message of the timeline came earlier. */
  readonly isUnordered: boolean;
  /** For a reply that refuses: the reason, which only its sender has recorded. */
  readonly reason?: NodeMessage['refusal'];
}

const timelines = new WeakMap<RaftMessages['records'], TimelineItem[]>();

/** Returns the items oldest first. The order keeps each node's own order, and puts each sending before its arrival. */
export function selectTimeline({ records }: RaftMessages): readonly TimelineItem[] {
  return timelines.getOrInsertComputed(records, mergeRecords);
}

/** A vector clock: how many records of each node are known to precede an event, or to be that event. */
type CausalPast = ReadonlyMap<string, number>;

function mergeRecords(records: RaftMessages['records']): TimelineItem[] {
  const sources = matchArrivals(records.filter((record) => record.event !== 'gap'));
  const reasons = findReasons(records);
  const arrived = new Set(sources.values().map(({ sending }) => sending));
  const queues = [...Map.groupBy(records, ({ node }) => node).values()];
  const pasts = new Map<object, CausalPast>();
  const pastByNode = new Map<string, CausalPast>();
  const isReady = (record: object) => !sources.has(record) || pasts.has(sources.get(record)?.sending ?? record);
  const items: TimelineItem[] = [];
  let previous: NodeMessage | undefined;
  let at = Number.NEGATIVE_INFINITY;
  for (;;) {
    const heads = queues.flatMap((queue) => queue.slice(0, 1)).sort((a, b) => a.at - b.at);
    // Only a wrong choice among identical messages can leave no record ready.
    const record = heads.find(isReady) ?? heads[0];
    if (record === undefined) return items;
    queues.find((queue) => queue[0] === record)?.shift();
    const source = sources.get(record);
    const past = new Map(pastByNode.get(record.node));
    for (const [node, count] of (source?.isCertain && pasts.get(source.sending)) || [])
      past.set(node, Math.max(count, past.get(node) ?? 0));
    past.set(record.node, (past.get(record.node) ?? 0) + 1);
    pasts.set(record, past);
    pastByNode.set(record.node, past);
    at = Math.max(record.at, at + STEP_MS);
    if (record.event === 'gap') items.push({ record, at, isUnordered: false });
    else if (!arrived.has(record) && !isFolded(record)) {
      const isUnordered =
        previous !== undefined &&
        (past.get(previous.node) ?? 0) < (pasts.get(previous)?.get(previous.node) ?? 0) &&
        record.at - previous.at <= record.error_ms + previous.error_ms;
      items.push({ record, at, isUnordered, reason: source?.isCertain ? reasons.get(source.sending) : undefined });
      previous = record;
    }
  }
}

/** Maps each sent reply that refuses to the reason for which its sender refused the latest request of that kind. */
function findReasons(records: RaftMessages['records']): Map<NodeMessage, NodeMessage['refusal']> {
  const latest = new Map<string, NodeMessage['refusal']>();
  const reasons = new Map<NodeMessage, NodeMessage['refusal']>();
  for (const record of records) {
    if (record.event === 'gap') continue;
    const { event, node, peer, kind, answer, refusal } = record;
    if (refusal !== undefined && refusal !== 'ignored') latest.set(`${node} ${peer} ${kind} reply`, refusal);
    else if (event === 'sent' && answer === 'no') reasons.set(record, latest.get(`${node} ${peer} ${kind}`));
  }
  return reasons;
}

/** Returns a node's last message up to the time `now`, unless a gap follows it. */
export function findLastMessage({ records }: RaftMessages, id: string, now: number): NodeMessage | undefined {
  const record = records.findLast(({ node, at }) => node === id && at <= now);
  return record?.event === 'gap' ? undefined : record;
}

/** A heartbeat has its own row only if it was refused, or changed the receiver's role, term or leader. */
function isFolded({ kind, refusal, formerRole }: NodeMessage): boolean {
  return kind.startsWith('heartbeat') && refusal === undefined && formerRole === undefined;
}

/** Finds the sending of each arrival. Messages have no IDs, so the choice among identical ones is not certain. */
function matchArrivals(messages: readonly NodeMessage[]) {
  const keyOf = ({ event, node, peer, kind, term, index, answer }: NodeMessage) =>
    [event === 'received' ? [peer, node] : [node, peer], kind, term, index, answer].join();
  const sendings = Map.groupBy(
    messages.filter(({ event }) => event === 'sent'),
    keyOf,
  );
  const sources = new Map<object, { readonly sending: NodeMessage; readonly isCertain: boolean }>();
  const taken = new Set<NodeMessage>();
  for (const arrival of messages.filter(({ event }) => event === 'received')) {
    const errorOf = (sending: NodeMessage) => sending.error_ms + arrival.error_ms;
    // A node does not count the entries of an append that it refuses.
    const possible = (sendings.get(keyOf(arrival)) ?? []).filter(
      (other) => other.at - arrival.at <= errorOf(other) && (other.count === arrival.count || 'refusal' in arrival),
    );
    const open = possible.filter((other) => !taken.has(other));
    const sending = open.find((other) => arrival.at - other.at <= errorOf(other)) ?? open.at(-1);
    if (sending === undefined) continue;
    // Links keep the order of messages, so the true sending is no earlier than the first one that is still open.
    sources.set(arrival, { sending, isCertain: sending === open[0] });
    taken.add(sending);
  }
  return sources;
}
