/** The state of the nodes as they push it: a subscription on every link, the last known state of each node, and the listeners. */
import type { CloseReason } from '../../connection.js';
import type { NodeStateDelta } from '../../node-state.js';
import type { Link, NodeResponse, PushMessage } from '../links/link.js';
import { invalid, shown } from './arguments.js';
import type { ClusterConnection, Service } from './connection.js';
import type { NodeEvent } from './types.js';

/** Greatest number of listeners of one client. */
const LISTENERS_MAX = 1024;
/** Shortest time between two pushes of a node if the program asks for no other, ms. */
const INTERVAL_MS = 100;
const INTERVAL_MS_MAX = 2 ** 32 - 1;

/** The option `interval_ms`, as messages carry it. @throws ConcordError INVALID */
export function intervalOf(ms: number | null | undefined): number {
  const asked_ms = ms ?? INTERVAL_MS;
  if (typeof asked_ms === 'number' && asked_ms <= INTERVAL_MS_MAX) return Math.max(1, Math.floor(asked_ms));
  return invalid(`\`interval_ms\` must be a number of at most ${INTERVAL_MS_MAX}, got ${shown(ms)}`);
}

interface Listener {
  readonly tell: (news: NodeEvent) => void;
  readonly interval_ms: number;
  /** The listener has been told what was known before it came. */
  started: boolean;
}

interface Known {
  address: string;
  /** Why the node is down; '' while it is up. */
  down: string;
  state: NodeStateDelta | undefined;
}

/** The listeners of one client. */
export class Observers implements Service {
  readonly #connection: ClusterConnection;
  readonly #listeners = new Set<Listener>();
  /** By name of the node: as many as there are members. */
  readonly #nodes = new Map<string, Known>();
  /** The interval that the nodes were asked for; 0 while nobody listens. */
  #interval_ms = 0;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    connection.watch(this);
  }

  /** Adds a listener, which is soon told what is known already. Returns a function that removes it. */
  add(tell: (news: NodeEvent) => void, interval_ms: number): () => void {
    if (this.#listeners.size >= LISTENERS_MAX)
      throw new RangeError(`cannot add an observe listener: the maximum is ${LISTENERS_MAX} per client`);
    const listener: Listener = { tell, interval_ms, started: false };
    this.#listeners.add(listener);
    this.#subscribe();
    this.#connection.alarms.defer(() => this.#start(listener));
    return () => {
      this.#listeners.delete(listener);
      this.#subscribe();
    };
  }

  onLinkUp(link: Link): void {
    const known = this.#known(link);
    known.down = '';
    if (this.#interval_ms > 0) this.#ask(link, this.#interval_ms);
    this.#tell({ kind: 'up', node: link.node, address: link.address });
  }

  /** Tells listeners once each time that a node goes down. */
  onLinkDown(link: Link, wasUp: boolean, reason: CloseReason): void {
    if (link.node === '' || !(wasUp || link.failure !== undefined)) return;
    const known = this.#known(link);
    if (known.down !== '') return;
    known.down = reason.message || 'closed';
    this.#tell({ kind: 'down', node: link.node, address: link.address, reason: known.down });
  }

  onMemberRemoved(node: string): void {
    if (this.#nodes.delete(node)) this.#tell({ kind: 'gone', node });
  }

  onPush(link: Link, news: PushMessage): void {
    if (news.kind !== 'status') return;
    const { state, whole } = news;
    if (!isDelta(state)) {
      link.drop('the node sent a malformed status update');
      return;
    }
    const known = this.#known(link);
    if ('revoked' in state) {
      known.state = undefined;
      this.#refused(link, String(state.revoked));
      return;
    }
    const before = whole ? undefined : known.state;
    const groups = Object.entries({ ...before?.groups, ...state.groups }).filter(([, group]) => group !== null);
    known.state = { ...before, ...state, groups: Object.fromEntries(groups) };
    this.#tell({ kind: 'status', node: link.node, whole, state });
  }

  closed(): void {
    this.#listeners.clear();
  }

  /** Asks all nodes for the shortest interval that any listener wants, if that has changed. */
  #subscribe(): void {
    let wanted = Number.POSITIVE_INFINITY;
    for (const listener of this.#listeners) wanted = Math.min(wanted, listener.interval_ms);
    if (wanted === Number.POSITIVE_INFINITY) wanted = 0;
    if (wanted === this.#interval_ms) return;
    this.#interval_ms = wanted;
    for (const link of this.#connection.links.all) if (link.isUp) this.#ask(link, wanted);
  }

  #ask(link: Link, interval_ms: number): void {
    const answered = (answer: NodeResponse) => {
      if (answer.kind === 'failure' && answer.code === 'FORBIDDEN') this.#refused(link, answer.message);
    };
    link.send({ kind: 'subscribe', correlation: link.register({ onResponse: answered, onLost() {} }), interval_ms });
  }

  /** A node that tells this user nothing of itself is as good as down to whoever watches. */
  #refused(link: Link, reason: string): void {
    const known = this.#known(link);
    if (known.down !== '') return;
    known.down = reason;
    this.#tell({ kind: 'down', node: link.node, address: link.address, reason });
  }

  #start(listener: Listener): void {
    listener.started = true;
    for (const [node, { address, down, state }] of this.#nodes) {
      if (!this.#listeners.has(listener)) return;
      this.#tellOne(
        listener,
        down === '' ? { kind: 'up', node, address } : { kind: 'down', node, address, reason: down },
      );
      if (state !== undefined) this.#tellOne(listener, { kind: 'status', node, whole: true, state });
    }
  }

  #tell(news: NodeEvent): void {
    for (const listener of this.#listeners) if (listener.started) this.#tellOne(listener, news);
  }

  /** A listener may throw. The error is thrown later, and not while a frame is being read. */
  #tellOne(listener: Listener, news: NodeEvent): void {
    try {
      listener.tell(news);
    } catch (error) {
      this.#connection.alarms.defer(() => {
        throw error;
      });
    }
  }

  #known(link: Link): Known {
    let known = this.#nodes.get(link.node);
    if (known === undefined) {
      known = { address: link.address, down: '', state: undefined };
      this.#nodes.set(link.node, known);
    }
    known.address = link.address;
    return known;
  }
}

/** Checks the outside only: a node is trusted with the fields. */
function isDelta(state: unknown): state is NodeStateDelta {
  return typeof state === 'object' && state !== null && !Array.isArray(state) && !Buffer.isBuffer(state);
}
