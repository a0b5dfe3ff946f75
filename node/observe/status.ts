/** The state of this node as others may watch it: whole on request, as deltas to whoever subscribed. Pushed, never polled. */
import type { Message } from '../../protocol/messages.js';
import type { GroupState, NodeState, NodeStateDelta } from '../../protocol/node-state.js';

/** The shortest interval between two pushes to one subscriber, ms. */
export const PUSH_INTERVAL_MS_MIN = 100;

/** Where pushes go: a connection. */
export interface StatusSink {
  send(message: Message): unknown;
}

interface Subscriber {
  readonly interval_ms: number;
  sequence: number;
  sentAt: number;
  /** Something may have changed since it was looked at. */
  isStale: boolean;
  /** What it was sent last, by top-level key and by group, as text to compare with. */
  readonly sent: Map<string, string>;
}

/** Keys that move with the clock alone: they ride along in a group that has news, but are no news by themselves. */
const TIME_KEYS = new Set(['started_ms', 'since_ms']);

/** Differs from the text of every value. */
const NOT_SENT = '?';

export class StatusFeed {
  readonly #getState: () => NodeState;
  readonly #onError: (error: unknown) => void;
  readonly #subscribers = new Map<StatusSink, Subscriber>();
  /** Something that the state shows may have changed, and no subscriber was told to look. */
  #hasChanged = false;

  /** `failed` is called with an exception that has prevented a push. */
  constructor(getState: () => NodeState, onError: (error: unknown) => void = rethrow) {
    this.#getState = getState;
    this.#onError = onError;
  }

  /** Begins, changes or (0) ends a subscription; the first push holds everything. */
  subscribe(sink: StatusSink, interval_ms: number): void {
    if (interval_ms === 0) this.#subscribers.delete(sink);
    else
      this.#subscribers.set(sink, {
        interval_ms: Math.max(PUSH_INTERVAL_MS_MIN, interval_ms),
        sequence: 0,
        sentAt: Number.NEGATIVE_INFINITY,
        isStale: true,
        sent: new Map(),
      });
  }

  unsubscribe(sink: StatusSink): void {
    this.#subscribers.delete(sink);
  }

  /** Ends a subscription that is no longer permitted. The last push has only the reason. */
  revoke(sink: StatusSink, reason: string): void {
    const subscriber = this.#subscribers.get(sink);
    if (subscriber === undefined) return;
    this.#subscribers.delete(sink);
    sink.send({ kind: 'status', sequence: subscriber.sequence + 1, whole: false, state: { revoked: reason } });
  }

  /** Something that the state shows may have changed. */
  markChanged(): void {
    this.#hasChanged = true;
  }

  /** Sends what is due. Called at the end of each turn. */
  onIterationEnd(now: number): void {
    if (this.#hasChanged) for (const subscriber of this.#subscribers.values()) subscriber.isStale = true;
    this.#hasChanged = false;
    let fields: readonly StateField[] | null = null;
    for (const [sink, subscriber] of this.#subscribers) {
      if (!subscriber.isStale || now < nextPushAt(subscriber)) continue;
      subscriber.isStale = false;
      try {
        fields ??= splitIntoFields(this.#getState());
        const delta = computeDelta(fields, subscriber.sent);
        if (Object.keys(delta).length === 0) continue;
        const sequence = subscriber.sequence + 1;
        sink.send({ kind: 'status', sequence, whole: sequence === 1, state: delta });
        subscriber.sequence = sequence;
      } catch (error) {
        // The next push must repeat what this one did not deliver. The keys stay, so that removed groups are noticed.
        for (const key of subscriber.sent.keys()) subscriber.sent.set(key, NOT_SENT);
        this.#onError(error);
      }
      subscriber.sentAt = now;
    }
  }

  /** Monotonic time at which a push is due. */
  deadline(): number {
    let deadline = Number.POSITIVE_INFINITY;
    for (const subscriber of this.#subscribers.values())
      if (subscriber.isStale) deadline = Math.min(deadline, nextPushAt(subscriber));
    return deadline;
  }
}

function rethrow(error: unknown): never {
  throw error;
}

function nextPushAt({ sentAt, interval_ms }: Subscriber): number {
  return sentAt + interval_ms;
}

/** Before the name of a group, among the keys. */
const GROUP_KEY_PREFIX = 'groups.';

/** A top-level key of the state, or one of its groups, with the text that tells whether it is news: made once for all subscribers. */
interface StateField {
  readonly key: string;
  /** The name of the group; '' for a key of the state itself. */
  readonly group: string;
  readonly value: unknown;
  readonly json: string;
}

function splitIntoFields({ groups, ...state }: NodeState): StateField[] {
  return [
    ...Object.entries(state).map(([key, value]) => ({
      key,
      group: '',
      value,
      json: TIME_KEYS.has(key) ? '' : toComparableJson(value),
    })),
    ...Object.entries(groups).map(([id, value]) => ({
      key: `${GROUP_KEY_PREFIX}${id}`,
      group: id,
      value,
      json: toComparableJson(value),
    })),
  ];
}

function computeDelta(fields: readonly StateField[], sent: Map<string, string>): NodeStateDelta {
  const delta: Record<string, unknown> = {};
  const groups: Record<string, unknown> = {};
  const currentKeys = new Set(fields.map(({ key }) => key));
  for (const key of sent.keys()) {
    if (currentKeys.has(key) || !key.startsWith(GROUP_KEY_PREFIX)) continue;
    sent.delete(key);
    groups[key.slice(GROUP_KEY_PREFIX.length)] = null;
  }
  for (const { key, group, value, json } of fields) {
    if (sent.get(key) === json) continue;
    sent.set(key, json);
    if (group === '') delta[key] = value;
    else groups[group] = value;
  }
  return Object.keys(groups).length > 0 ? { ...delta, groups: groups as Record<string, GroupState> } : delta;
}

function toComparableJson(value: unknown): string {
  return JSON.stringify(value, (name, nested) => (TIME_KEYS.has(name) ? undefined : nested)) ?? '';
}
