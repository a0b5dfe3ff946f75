/** The supervisor's side of the connection to one CLI process, from the handshake until it closes. */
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
} from './ipc.js';
import type { LocalNode, Supervisor } from './types.js';

const PENDING_REQUESTS_MAX = 16;

/** With more unsent bytes than this, node state updates to a CLI process are skipped until its socket drains. */
const UNSENT_BYTES_MAX = 65_536;

export interface SupervisorHost extends Pick<Supervisor, 'cluster' | 'control' | 'add' | 'forget'> {
  nodes(): readonly LocalNode[];
  keepNodesRunning(): void;
  shouldKeepNodesRunning(): boolean;
}

export interface CliConnectionEvents {
  onAttach(): void;
  /** True if no other CLI process is attached and the nodes are not set to keep running. */
  isLastAttached(): boolean;
  onDetachRequest(connection: CliConnection): void;
  onClose(connection: CliConnection): void;
}

export class CliConnection {
  readonly #socket: Socket;
  readonly #host: SupervisorHost;
  readonly #events: CliConnectionEvents;
  #stage: 'new' | 'attached' | 'past' = 'new';
  #pendingRequests = 0;
  /** True if an update of the node states was skipped because of backpressure. */
  #hasUnsentNodeStates = false;

  constructor(socket: Socket, host: SupervisorHost, events: CliConnectionEvents) {
    this.#socket = socket;
    this.#host = host;
    this.#events = events;
    socket.on('error', () => socket.destroy());
    socket.on('drain', () => {
      if (this.#hasUnsentNodeStates) this.sendNodeStates();
    });
    socket.on('close', () => events.onClose(this));
    readJsonLines(
      socket,
      (value) => this.#onMessage(value),
      (reason) =>
        this.rejectAndClose(new ConcordError('BAD_MESSAGE', `The local cluster's supervisor received ${reason}.`)),
    );
  }

  get isAttached(): boolean {
    return this.#stage === 'attached';
  }

  get isAwaitingHello(): boolean {
    return this.#stage === 'new';
  }

  sendNodeStates(): void {
    this.#hasUnsentNodeStates = this.#socket.writableLength > UNSENT_BYTES_MAX;
    if (this.isAttached && !this.#hasUnsentNodeStates) this.#send({ type: 'nodes', ...this.#getNodeStates() });
  }

  rejectAndClose(error: ConcordError): void {
    this.#send({ type: 'refused', error: serializeError(error) });
    this.#stage = 'past';
    this.close();
  }

  /** Closes the connection after all pending data has been written. */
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
      const advice =
        'use the Concord release that started the cluster, or stop the cluster first with `concord down` and the same --data or --config';
      const message = `The local cluster's supervisor (pid ${process.pid}) uses protocol version ${IPC_VERSION}, but this CLI uses version ${version}: ${advice}.`;
      this.rejectAndClose(new ConcordError('VERSION', message));
      return;
    }
    this.#stage = 'attached';
    if (stay) this.#host.keepNodesRunning();
    this.#send({ type: 'welcome', version, cluster: this.#host.cluster, ...this.#getNodeStates() });
    this.#events.onAttach();
  }

  #getNodeStates() {
    return { nodes: this.#host.nodes(), last: this.#events.isLastAttached() };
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
    // Send the node states first, so that the CLI never sees outdated states after it has the response.
    this.sendNodeStates();
    this.#send(response);
  }

  #send(message: SupervisorMessage): void {
    writeJsonLine(this.#socket, message);
  }
}
