/** Implements `cluster.observe()`: subscribes to each node's status, caches the latest state and notifies listeners. */

import { bindContext } from '../../platform/async-context.js';
import type { NodeStateDelta } from '../../schema/node-state.js';
import type { CloseReason } from '../../wire/connection.js';
import type { Link, NodeResponse, PushMessage } from '../links/link.js';
import { describeValue, throwInvalid } from './arguments.js';
import type { ClientService, ClusterConnection } from './connection.js';
import { checkListenerLimit } from './listeners.js';
import type { NodeEvent } from './types.js';

const DEFAULT_INTERVAL_MS = 100;
const INTERVAL_MS_MAX = 2 ** 32 - 1;

/** Validates the `interval_ms` option and rounds it to an integer of at least 1. @throws ConcordError INVALID */
export function checkInterval(ms: number | null | undefined): number {
  const requested_ms = ms ?? DEFAULT_INTERVAL_MS;
  if (typeof requested_ms === 'number' && requested_ms <= INTERVAL_MS_MAX) return Math.max(1, Math.floor(requested_ms));
  return throwInvalid(`\`interval_ms\` must be a number of at most ${INTERVAL_MS_MAX}, got ${describeValue(ms)}`);
}

interface NodeListener {
  readonly callback: (event: NodeEvent) => void;
  readonly interval_ms: number;
  /** True once the listener has received the node states that were cached before it was added. */
  isStarted: boolean;
}

interface ObservedNode {
  address: string;
  /** The last `down` event, or undefined if the node reports its status. */
  down: (NodeEvent & { kind: 'down' }) | undefined;
  state: NodeStateDelta | undefined;
}

export class NodeObservers implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #listeners = new Set<NodeListener>();
  readonly #observedByNode = new Map<string, ObservedNode>();
  /** The update interval that was requested from the nodes, or 0 if there are no listeners. */
  #updateInterval_ms = 0;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    connection.watch(this);
  }

  /** Adds a listener, which receives the cached node states asynchronously. Returns a function that removes it. */
  add(callback: (event: NodeEvent) => void, interval_ms: number): () => void {
    checkListenerLimit('observe', this.#listeners.size);
    const listener: NodeListener = { callback: bindContext(callback), interval_ms, isStarted: false };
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
    observed.down = undefined;
    if (this.#updateInterval_ms > 0) this.#subscribe(link, this.#updateInterval_ms);
    this.#emit({ kind: 'up', node: link.node, address: link.address });
  }

  /** Emits one `down` event per outage of a node, however many connection attempts fail, and one if `refused` changes. */
  onLinkDown(link: Link, wasUp: boolean, reason: CloseReason): void {
    if (link.node === '' || !(wasUp || link.lastFailure !== undefined)) return;
    const observed = this.#getOrAddNode(link);
    const refusal = reason.by === 'them' && reason.error?.code === 'LOGIN_FAILED' ? reason.error : undefined;
    const { down } = observed;
    if (down !== undefined && !down.forbidden && !down.refused === !refusal) return;
    const cause = refusal
      ? { reason: refusal.message, refused: true as const }
      : { reason: reason.message || 'closed' };
    observed.down = { kind: 'down', node: link.node, address: link.address, ...cause };
    this.#emit(observed.down);
  }

  onMemberRemoved(node: string): void {
    if (this.#observedByNode.delete(node)) this.#emit({ kind: 'gone', node });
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
    if (observed.down?.forbidden) {
      observed.down = undefined;
      this.#emit({ kind: 'up', node: link.node, address: link.address });
    } else if (whole) this.#retryForbidden();
    const previous = whole ? undefined : observed.state;
    const groups = Object.entries({ ...previous?.groups, ...state.groups }).filter(([, group]) => group !== null);
    observed.state = { ...previous, ...state, groups: Object.fromEntries(groups) };
    this.#emit({ kind: 'status', node: link.node, whole, state });
  }

  onClosed(): void {
    this.#listeners.clear();
    if (this.#connection.sessionKeeper.isKept) this.#updateSubscriptions();
  }

  /** Requests the shortest update interval of any listener from all nodes, if that interval has changed. */
  #updateSubscriptions(): void {
    let shortest_ms = Number.POSITIVE_INFINITY;
    for (const listener of this.#listeners) shortest_ms = Math.min(shortest_ms, listener.interval_ms);
    if (shortest_ms === Number.POSITIVE_INFINITY) shortest_ms = 0;
    if (shortest_ms === this.#updateInterval_ms) return;
    this.#updateInterval_ms = shortest_ms;
    this.#connection.links.needsAllMembers = shortest_ms > 0;
    for (const link of this.#connection.links.all) if (link.isUp) this.#subscribe(link, shortest_ms);
  }

  #subscribe(link: Link, interval_ms: number): void {
    const onResponse = (response: NodeResponse) => {
      if (response.kind === 'failure' && response.code === 'FORBIDDEN') this.#onForbidden(link, response.message);
    };
    link.send({ kind: 'subscribe', correlation: link.register({ onResponse, onLost() {} }), interval_ms });
  }

  /** Called when a node accepts a new subscription, which shows that this user has gained the permission. */
  #retryForbidden(): void {
    for (const link of this.#connection.links.all)
      if (link.isUp && this.#observedByNode.get(link.node)?.down?.forbidden)
        this.#subscribe(link, this.#updateInterval_ms);
  }

  /** Reports a node as down if it does not permit this user to read its status. */
  #onForbidden(link: Link, reason: string): void {
    const observed = this.#getOrAddNode(link);
    if (observed.down !== undefined) return;
    observed.down = { kind: 'down', node: link.node, address: link.address, reason, forbidden: true };
    this.#emit(observed.down);
  }

  #replayCachedState(listener: NodeListener): void {
    listener.isStarted = true;
    for (const [node, { address, down, state }] of this.#observedByNode) {
      if (!this.#listeners.has(listener)) return;
      this.#emitTo(listener, down ?? { kind: 'up', node, address });
      if (state !== undefined) this.#emitTo(listener, { kind: 'status', node, whole: true, state });
    }
  }

  #emit(event: NodeEvent): void {
    for (const listener of this.#listeners) if (listener.isStarted) this.#emitTo(listener, event);
  }

  /** If the listener throws, the error is rethrown asynchronously, so that it does not interrupt reading a frame. */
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
    let observed = this.#observedByNode.get(link.node);
    if (observed === undefined) {
      observed = { address: link.address, down: undefined, state: undefined };
      this.#observedByNode.set(link.node, observed);
    }
    observed.address = link.address;
    return observed;
  }
}

/** Checks only that the status update is an object. The node is trusted to send valid fields. */
function isStateDelta(state: unknown): state is NodeStateDelta {
  return typeof state === 'object' && state !== null && !Array.isArray(state) && !Buffer.isBuffer(state);
}
