/** Pushes this node's state to subscribers: the full state first, and then deltas. */

import type { GroupState, NodeState, NodeStateDelta } from '../../../protocol/schema/node-state.js';
import type { WireMessage } from '../../../protocol/wire/messages.js';
import { restrictStatus } from './restricted-status.js';

export const PUSH_INTERVAL_MS_MIN = 100;

export interface StatusConnection {
  send(message: WireMessage): unknown;
}

interface Subscriber {
  readonly interval_ms: number;
  /** True if the subscriber may see only what the permission `monitor` allows. */
  readonly isRestricted: boolean;
  sequence: number;
  sentAt: number;
  /** True if the node's state may have changed since it was last compared for this subscriber. */
  isStale: boolean;
  /** The JSON that was last sent for each top-level key and each Raft group, for detecting changes. */
  readonly sentJsonByKey: Map<string, string>;
}

/** Keys whose values change with time alone. They are sent with a changed Raft group, but never trigger a push. */
const TIME_KEYS = new Set(['started_ms', 'since_ms']);

/** A delta cannot remove a key, so a field that the status omits again is sent with the value that means the same. */
const ABSENT_VALUES: Readonly<Record<string, unknown>> = {
  starting: false,
  awaited_clients: 0,
  refused: [],
  stored: { queue_bytes: 0, key_bytes: 0, file_bytes: 0, largest_queues: [] },
  pressure: { stopped: [], dropped: 0 },
} satisfies NodeStateDelta;

/** Marks a status field as not sent. It differs from the JSON of every value, so the next push includes the field. */
const UNSENT_FIELD_MARKER = '?';

export class StatusFeed {
  readonly #getState: () => NodeState;
  readonly #onError: (error: unknown) => void;
  readonly #subscribers = new Map<StatusConnection, Subscriber>();
  /** True if the node's state may have changed and the subscribers have not been marked as stale yet. */
  #hasChanged = false;

  /** `onError` receives any exception that prevents a push. */
  constructor(getState: () => NodeState, onError: (error: unknown) => void = rethrow) {
    this.#getState = getState;
    this.#onError = onError;
  }

  /** Starts or changes a subscription, or ends it if `interval_ms` is 0. The first push contains the full state. */
  subscribe(sink: StatusConnection, interval_ms: number, isRestricted = false): void {
    if (interval_ms === 0) this.#subscribers.delete(sink);
    else
      this.#subscribers.set(sink, {
        interval_ms: Math.max(PUSH_INTERVAL_MS_MIN, interval_ms),
        isRestricted,
        sequence: 0,
        sentAt: Number.NEGATIVE_INFINITY,
        isStale: true,
        sentJsonByKey: new Map(),
      });
  }

  unsubscribe(sink: StatusConnection): void {
    this.#subscribers.delete(sink);
  }

  /** Applies a change of permissions. A subscription that can now see more or less starts again with the full state. */
  setRestricted(sink: StatusConnection, isRestricted: boolean): void {
    const subscriber = this.#subscribers.get(sink);
    if (subscriber !== undefined && subscriber.isRestricted !== isRestricted)
      this.subscribe(sink, subscriber.interval_ms, isRestricted);
  }

  /** Ends a subscription that is no longer permitted. The final push contains only the reason. */
  revoke(sink: StatusConnection, reason: string): void {
    const subscriber = this.#subscribers.get(sink);
    if (subscriber === undefined) return;
    this.#subscribers.delete(sink);
    sink.send({ kind: 'status', sequence: subscriber.sequence + 1, whole: false, state: { revoked: reason } });
  }

  markChanged(): void {
    this.#hasChanged = true;
  }

  onIterationEnd(now: number): void {
    if (this.#hasChanged) for (const subscriber of this.#subscribers.values()) subscriber.isStale = true;
    this.#hasChanged = false;
    let state: NodeState | undefined;
    const views: { full?: readonly StateField[]; restricted?: readonly StateField[] } = {};
    for (const [sink, subscriber] of this.#subscribers) {
      if (!subscriber.isStale || now < nextPushAt(subscriber)) continue;
      subscriber.isStale = false;
      try {
        state ??= this.#getState();
        const view = subscriber.isRestricted ? 'restricted' : 'full';
        views[view] ??= splitIntoFields(subscriber.isRestricted ? restrictStatus(state) : state);
        const delta = computeDelta(views[view], subscriber.sentJsonByKey);
        if (Object.keys(delta).length === 0) continue;
        const sequence = subscriber.sequence + 1;
        sink.send({ kind: 'status', sequence, whole: sequence === 1, state: delta });
        subscriber.sequence = sequence;
      } catch (error) {
        // The next push must repeat what this one failed to deliver. Keep the keys, to detect removed Raft groups.
        for (const key of subscriber.sentJsonByKey.keys()) subscriber.sentJsonByKey.set(key, UNSENT_FIELD_MARKER);
        this.#onError(error);
      }
      subscriber.sentAt = now;
    }
  }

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

const GROUP_KEY_PREFIX = 'groups.';

/** A top-level value or Raft group of the node's state, with JSON for comparison that all subscribers share. */
interface StateField {
  readonly key: string;
  /** The Raft group's ID, or '' for a top-level key of the node's state. */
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
    if (currentKeys.has(key)) continue;
    sent.delete(key);
    if (key.startsWith(GROUP_KEY_PREFIX)) groups[key.slice(GROUP_KEY_PREFIX.length)] = null;
    else if (key in ABSENT_VALUES) delta[key] = ABSENT_VALUES[key];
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
