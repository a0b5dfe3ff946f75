/** The state of this node as others may watch it: whole on request, as deltas to whoever subscribed. Pushed, never polled. */
import type { Message } from '../../protocol/messages.js';
import type { GroupState, NodeState, NodeStateDelta } from '../../protocol/node-state.js';

/** The shortest interval between two pushes to one subscriber, ms. */
export const PUSH_MS_MIN = 100;

/** Where pushes go: a connection. */
export interface Watcher {
  send(message: Message): unknown;
}

interface Subscriber {
  readonly interval_ms: number;
  sequence: number;
  sentAt: number;
  /** Something may have changed since it was looked at. */
  behind: boolean;
  /** What it was sent last, by top-level key and by group, as text to compare with. */
  readonly sent: Map<string, string>;
}

/** Keys that move with the clock alone: they ride along in a group that has news, but are no news by themselves. */
const CLOCKS = new Set(['started_ms', 'since_ms']);

/** Differs from the text of every value. */
const NOT_SENT = '?';

export class StatusFeed {
  readonly #snapshot: () => NodeState;
  readonly #failed: (error: unknown) => void;
  readonly #subscribers = new Map<Watcher, Subscriber>();
  /** Something that the state shows may have changed, and no subscriber was told to look. */
  #touched = false;

  /** `failed` is called with an exception that has prevented a push. */
  constructor(snapshot: () => NodeState, failed: (error: unknown) => void = rethrow) {
    this.#snapshot = snapshot;
    this.#failed = failed;
  }

  /** Begins, changes or (0) ends a subscription; the first push holds everything. */
  subscribe(watcher: Watcher, interval_ms: number): void {
    if (interval_ms === 0) this.#subscribers.delete(watcher);
    else
      this.#subscribers.set(watcher, {
        interval_ms: Math.max(PUSH_MS_MIN, interval_ms),
        sequence: 0,
        sentAt: Number.NEGATIVE_INFINITY,
        behind: true,
        sent: new Map(),
      });
  }

  unsubscribe(watcher: Watcher): void {
    this.#subscribers.delete(watcher);
  }

  /** Ends a subscription that is no longer permitted. The last push has only the reason. */
  revoke(watcher: Watcher, reason: string): void {
    const subscriber = this.#subscribers.get(watcher);
    if (subscriber === undefined) return;
    this.#subscribers.delete(watcher);
    watcher.send({ kind: 'status', sequence: subscriber.sequence + 1, whole: false, state: { revoked: reason } });
  }

  /** Something that the state shows may have changed. */
  touch(): void {
    this.#touched = true;
  }

  /** Sends what is due. Called at the end of each turn. */
  turn(now: number): void {
    if (this.#touched) for (const subscriber of this.#subscribers.values()) subscriber.behind = true;
    this.#touched = false;
    let parts: readonly Part[] | null = null;
    for (const [watcher, subscriber] of this.#subscribers) {
      if (!subscriber.behind || now < dueAt(subscriber)) continue;
      subscriber.behind = false;
      try {
        parts ??= partsOf(this.#snapshot());
        const delta = differences(parts, subscriber.sent);
        if (Object.keys(delta).length === 0) continue;
        const sequence = subscriber.sequence + 1;
        watcher.send({ kind: 'status', sequence, whole: sequence === 1, state: delta });
        subscriber.sequence = sequence;
      } catch (error) {
        // The next push must repeat what this one did not deliver. The keys stay, so that removed groups are noticed.
        for (const key of subscriber.sent.keys()) subscriber.sent.set(key, NOT_SENT);
        this.#failed(error);
      }
      subscriber.sentAt = now;
    }
  }

  /** Monotonic time at which a push is due. */
  deadline(): number {
    let deadline = Number.POSITIVE_INFINITY;
    for (const subscriber of this.#subscribers.values())
      if (subscriber.behind) deadline = Math.min(deadline, dueAt(subscriber));
    return deadline;
  }
}

function rethrow(error: unknown): never {
  throw error;
}

function dueAt({ sentAt, interval_ms }: Subscriber): number {
  return sentAt + interval_ms;
}

/** Before the name of a group, among the keys. */
const GROUPS = 'groups.';

/** A top-level key of the state, or one of its groups, with the text that tells whether it is news: made once for all subscribers. */
interface Part {
  readonly key: string;
  /** The name of the group; '' for a key of the state itself. */
  readonly group: string;
  readonly value: unknown;
  readonly text: string;
}

function partsOf({ groups, ...state }: NodeState): Part[] {
  return [
    ...Object.entries(state).map(([key, value]) => ({
      key,
      group: '',
      value,
      text: CLOCKS.has(key) ? '' : textOf(value),
    })),
    ...Object.entries(groups).map(([id, value]) => ({ key: `${GROUPS}${id}`, group: id, value, text: textOf(value) })),
  ];
}

function differences(parts: readonly Part[], sent: Map<string, string>): NodeStateDelta {
  const delta: Record<string, unknown> = {};
  const groups: Record<string, unknown> = {};
  const known = new Set(parts.map(({ key }) => key));
  for (const key of sent.keys()) {
    if (known.has(key) || !key.startsWith(GROUPS)) continue;
    sent.delete(key);
    groups[key.slice(GROUPS.length)] = null;
  }
  for (const { key, group, value, text } of parts) {
    if (sent.get(key) === text) continue;
    sent.set(key, text);
    if (group === '') delta[key] = value;
    else groups[group] = value;
  }
  return Object.keys(groups).length > 0 ? { ...delta, groups: groups as Record<string, GroupState> } : delta;
}

function textOf(value: unknown): string {
  return JSON.stringify(value, (name, held) => (CLOCKS.has(name) ? undefined : held)) ?? '';
}
