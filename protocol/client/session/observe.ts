/** The state of the nodes as they push it: a subscription on every link, the last known state of each node, and the listeners. */
import type { CloseReason } from '../../connection.js';
import type { NodeStateDelta } from '../../node-state.js';
import type { Link, NodeResponse, PushMessage } from '../links/link.js';
import { describeValue, throwInvalid } from './arguments.js';
import type { ClientService, ClusterConnection } from './connection.js';
import type { NodeEvent } from './types.js';

/** Greatest number of listeners of one client. */
const LISTENERS_MAX = 1024;
/** Shortest time between two pushes of a node if the program asks for no other, ms. */
const DEFAULT_INTERVAL_MS = 100;
const INTERVAL_MS_MAX = 2 ** 32 - 1;

/** The option `interval_ms`, as messages carry it. @throws ConcordError INVALID */
export function checkInterval(ms: number | null | undefined): number {
  const requested_ms = ms ?? DEFAULT_INTERVAL_MS;
  if (typeof requested_ms === 'number' && requested_ms <= INTERVAL_MS_MAX) return Math.max(1, Math.floor(requested_ms));
  return throwInvalid(`\`interval_ms\` must be a number of at most ${INTERVAL_MS_MAX}, got ${describeValue(ms)}`);
}

interface NodeListener {
  readonly callback: (event: NodeEvent) => void;
  readonly interval_ms: number;
  /** The listener has been told what was known before it came. */
  isStarted: boolean;
}

interface ObservedNode {
  address: string;
  /** Why the node is down; '' while it is up. */
  downReason: string;
  state: NodeStateDelta | undefined;
}

/** The listeners of one client. */
export class NodeObservers implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #listeners = new Set<NodeListener>();
  /** By name of the node: as many as there are members. */
  readonly #nodes = new Map<string, ObservedNode>();
  /** The interval that the nodes were asked for; 0 while nobody listens. */
  #interval_ms = 0;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    connection.watch(this);
  }

  /** Adds a listener, which is soon told what is known already. Returns a function that removes it. */
  add(callback: (event: NodeEvent) => void, interval_ms: number): () => void {
    if (this.#listeners.size >= LISTENERS_MAX)
      throw new RangeError(`cannot add an observe listener: the maximum is ${LISTENERS_MAX} per client`);
    const listener: NodeListener = { callback, interval_ms, isStarted: false };
    this.#listeners.add(listener);
    this.#updateSubscriptions();
    this.#connection.timers.defer(() => this.#replayCachedState(listener));
    return () => {
      this.#listeners.delete(listener);
      this.#updateSubscriptions();
    };
  }

  onLinkUp(link: Link): void {
    const observed = this.#getOrAddNode(link);
    observed.downReason = '';
    if (this.#interval_ms > 0) this.#subscribe(link, this.#interval_ms);
    this.#emit({ kind: 'up', node: link.node, address: link.address });
  }

  /** Tells listeners once each time that a node goes down. */
  onLinkDown(link: Link, wasUp: boolean, reason: CloseReason): void {
    if (link.node === '' || !(wasUp || link.failure !== undefined)) return;
    const observed = this.#getOrAddNode(link);
    if (observed.downReason !== '') return;
    observed.downReason = reason.message || 'closed';
    this.#emit({ kind: 'down', node: link.node, address: link.address, reason: observed.downReason });
  }

  onMemberRemoved(node: string): void {
    if (this.#nodes.delete(node)) this.#emit({ kind: 'gone', node });
  }

  onPush(link: Link, push: PushMessage): void {
    if (push.kind !== 'status') return;
    const { state, whole } = push;
    if (!isStateDelta(state)) {
      link.drop('the node sent a malformed status update');
      return;
    }
    const observed = this.#getOrAddNode(link);
    if ('revoked' in state) {
      observed.state = undefined;
      this.#onForbidden(link, String(state.revoked));
      return;
    }
    const previous = whole ? undefined : observed.state;
    const groups = Object.entries({ ...previous?.groups, ...state.groups }).filter(([, group]) => group !== null);
    observed.state = { ...previous, ...state, groups: Object.fromEntries(groups) };
    this.#emit({ kind: 'status', node: link.node, whole, state });
  }

  onClosed(): void {
    this.#listeners.clear();
  }

  /** Asks all nodes for the shortest interval that any listener wants, if that has changed. */
  #updateSubscriptions(): void {
    let shortest_ms = Number.POSITIVE_INFINITY;
    for (const listener of this.#listeners) shortest_ms = Math.min(shortest_ms, listener.interval_ms);
    if (shortest_ms === Number.POSITIVE_INFINITY) shortest_ms = 0;
    if (shortest_ms === this.#interval_ms) return;
    this.#interval_ms = shortest_ms;
    for (const link of this.#connection.links.all) if (link.isUp) this.#subscribe(link, shortest_ms);
  }

  #subscribe(link: Link, interval_ms: number): void {
    const onResponse = (response: NodeResponse) => {
      if (response.kind === 'failure' && response.code === 'FORBIDDEN') this.#onForbidden(link, response.message);
    };
    link.send({ kind: 'subscribe', correlation: link.register({ onResponse, onLost() {} }), interval_ms });
  }

  /** A node that tells this user nothing of itself is as good as down to whoever watches. */
  #onForbidden(link: Link, reason: string): void {
    const observed = this.#getOrAddNode(link);
    if (observed.downReason !== '') return;
    observed.downReason = reason;
    this.#emit({ kind: 'down', node: link.node, address: link.address, reason });
  }

  #replayCachedState(listener: NodeListener): void {
    listener.isStarted = true;
    for (const [node, { address, downReason, state }] of this.#nodes) {
      if (!this.#listeners.has(listener)) return;
      this.#emitTo(
        listener,
        downReason === '' ? { kind: 'up', node, address } : { kind: 'down', node, address, reason: downReason },
      );
      if (state !== undefined) this.#emitTo(listener, { kind: 'status', node, whole: true, state });
    }
  }

  #emit(event: NodeEvent): void {
    for (const listener of this.#listeners) if (listener.isStarted) this.#emitTo(listener, event);
  }

  /** A listener may throw. The error is thrown later, and not while a frame is being read. */
  #emitTo(listener: NodeListener, event: NodeEvent): void {
    try {
      listener.callback(event);
    } catch (error) {
      this.#connection.timers.defer(() => {
        throw error;
      });
    }
  }

  #getOrAddNode(link: Link): ObservedNode {
    let observed = this.#nodes.get(link.node);
    if (observed === undefined) {
      observed = { address: link.address, downReason: '', state: undefined };
      this.#nodes.set(link.node, observed);
    }
    observed.address = link.address;
    return observed;
  }
}

/** Checks the outside only: a node is trusted with the fields. */
function isStateDelta(state: unknown): state is NodeStateDelta {
  return typeof state === 'object' && state !== null && !Array.isArray(state) && !Buffer.isBuffer(state);
}
