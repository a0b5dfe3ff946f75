/** One terminal as its keeper sees it: the connection, from hello to the end. */
import type { Socket } from 'node:net';
import { ConcordError } from '../../protocol/errors.js';
import {
  type CliMessage,
  IPC_VERSION,
  parseCliMessage,
  readJsonLines,
  type SupervisorMessage,
  serializeError,
  writeJsonLine,
} from './talk.js';
import type { LocalNode, Supervisor } from './types.js';

const HELLO_TIMEOUT_MS = 5000;

/** Orders of one terminal under way; more are refused. */
const PENDING_REQUESTS_MAX = 16;

/** A terminal with more bytes unread gets no states until it has read on: then it gets the newest. */
const UNREAD_BYTES_MAX = 65_536;

/** The keeper as its terminals need it. */
export interface SupervisorHost extends Pick<Supervisor, 'cluster' | 'control' | 'add' | 'forget'> {
  nodes(): readonly LocalNode[];
  /** A terminal asked that the nodes outlive it. */
  keepNodesRunning(): void;
  /** True once one has asked that. */
  shouldKeepNodesRunning(): boolean;
}

/** What a link tells of itself. */
export interface CliConnectionEvents {
  /** It is attached. */
  onAttach(): void;
  /** True when no other is attached, and the nodes do not stay. */
  isLast(): boolean;
  /** It was attached and said that it leaves. */
  onDetachRequest(connection: CliConnection): void;
  /** The connection is closed. */
  onClose(connection: CliConnection): void;
}

export class CliConnection {
  readonly #socket: Socket;
  readonly #host: SupervisorHost;
  readonly #events: CliConnectionEvents;
  #stage: 'new' | 'attached' | 'past' = 'new';
  #pendingRequests = 0;
  /** It was not told of the newest states. */
  #isStale = false;

  constructor(socket: Socket, host: SupervisorHost, events: CliConnectionEvents) {
    this.#socket = socket;
    this.#host = host;
    this.#events = events;
    const helloTimer = setTimeout(() => {
      if (this.#stage === 'new') this.rejectAndClose(new ConcordError('HELLO_EXPECTED'));
    }, HELLO_TIMEOUT_MS);
    socket.on('error', () => socket.destroy());
    socket.on('drain', () => {
      if (this.#isStale) this.sendStates();
    });
    socket.on('close', () => {
      clearTimeout(helloTimer);
      events.onClose(this);
    });
    readJsonLines(
      socket,
      (value) => this.#onMessage(value),
      (reason) =>
        this.rejectAndClose(new ConcordError('BAD_MESSAGE', `The local cluster's supervisor received ${reason}.`)),
    );
  }

  /** Between its hello and its leave. */
  get isAttached(): boolean {
    return this.#stage === 'attached';
  }

  /** Before its hello. */
  get isAwaitingHello(): boolean {
    return this.#stage === 'new';
  }

  /** Tells it how the nodes are. */
  sendStates(): void {
    this.#isStale = this.#socket.writableLength > UNREAD_BYTES_MAX;
    if (this.isAttached && !this.#isStale) this.#send({ type: 'nodes', ...this.#getStates() });
  }

  /** Says why and closes. */
  rejectAndClose(error: ConcordError): void {
    this.#send({ type: 'refused', error: serializeError(error) });
    this.#stage = 'past';
    this.close();
  }

  /** Closes when all that was said has left. */
  close(): void {
    this.#socket.destroySoon();
  }

  #onMessage(value: unknown): void {
    let message: CliMessage;
    try {
      message = parseCliMessage(value);
    } catch (error) {
      this.rejectAndClose(
        new ConcordError('BAD_MESSAGE', `The local cluster's supervisor received an invalid message: ${error}`),
      );
      return;
    }
    if (message.type !== 'hello' && !this.isAttached) {
      this.rejectAndClose(new ConcordError('HELLO_EXPECTED'));
      return;
    }
    switch (message.type) {
      case 'hello':
        this.#onHello(message.version, message.stay);
        break;
      case 'order':
        void this.#handleRequest(message.id, () => this.#host.control(message.verb, message.node));
        break;
      case 'add':
        void this.#handleRequest(message.id, () => this.#host.add(message.node, message.address));
        break;
      case 'forget':
        void this.#handleRequest(message.id, () => this.#host.forget(message.node));
        break;
      case 'leave':
        this.#stage = 'past';
        this.#events.onDetachRequest(this);
        break;
    }
  }

  #onHello(version: number, stay: boolean): void {
    if (version !== IPC_VERSION) {
      const advice = 'use the Concord release that started the cluster, or stop the cluster first with `concord down`';
      const message = `The local cluster's supervisor (pid ${process.pid}) uses protocol version ${IPC_VERSION}, but this CLI uses version ${version}: ${advice}.`;
      this.rejectAndClose(new ConcordError('VERSION', message));
      return;
    }
    this.#stage = 'attached';
    if (stay) this.#host.keepNodesRunning();
    this.#send({ type: 'welcome', version, cluster: this.#host.cluster, ...this.#getStates() });
    this.#events.onAttach();
  }

  #getStates() {
    return { nodes: this.#host.nodes(), last: this.#events.isLast() };
  }

  async #handleRequest(id: number, perform: () => Promise<LocalNode>): Promise<void> {
    let response: SupervisorMessage;
    try {
      if (this.#pendingRequests >= PENDING_REQUESTS_MAX)
        throw new ConcordError(
          'OVERLOADED',
          `too many requests to the local cluster's supervisor: ${PENDING_REQUESTS_MAX} are already in progress`,
        );
      this.#pendingRequests++;
      response = { type: 'done', id, node: await perform().finally(() => this.#pendingRequests--) };
    } catch (error) {
      const failure = error instanceof ConcordError ? error : new ConcordError('INTERNAL', String(error));
      response = { type: 'failed', id, error: serializeError(failure) };
    }
    // First the states: whoever has the answer must not see older ones.
    this.sendStates();
    this.#send(response);
  }

  #send(message: SupervisorMessage): void {
    writeJsonLine(this.#socket, message);
  }
}
