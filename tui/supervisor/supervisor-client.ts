/** The CLI's side of the IPC connection to the supervisor. */
import { connect, type Socket } from 'node:net';
import { ConcordError } from '../../protocol/errors.js';
import { withTimeout } from '../platform/control-flow.js';
import {
  type CliMessage,
  deserializeError,
  IPC_VERSION,
  readJsonLines,
  type SupervisorMessage,
  writeJsonLine,
} from './ipc.js';
import type { AttachedSupervisor, LocalNode, NodeAction } from './types.js';

/** Longer than any request can take, because the supervisor itself times out a node's start after 60 s. */
const REQUEST_TIMEOUT_MS = 70_000;
const WELCOME_TIMEOUT_MS = 5000;

const DETACH_TIMEOUT_MS = 30_000;

/** Resolves to null if no supervisor listens at `path`. @throws ConcordError if the supervisor rejects the attach */
export function connectToSupervisor(path: string, stay: boolean): Promise<AttachedSupervisor | null> {
  const { promise, resolve, reject } = Promise.withResolvers<AttachedSupervisor | null>();
  const socket = connect(path);
  socket.once('connect', () => send(socket, { type: 'hello', version: IPC_VERSION, stay }));
  socket.on('error', () => socket.destroy());
  let client: SupervisorClient | null = null;
  socket.once('close', () => (client === null ? resolve(null) : client.onClose()));
  const onMessage = (message: SupervisorMessage) => {
    if (client !== null) client.onMessage(message);
    else if (message.type === 'refused') reject(deserializeError(message.error));
    else if (message.type === 'welcome') {
      client = new SupervisorClient(socket, message);
      resolve(client);
    }
  };
  // Messages are not validated, because the supervisor has the same protocol version and runs as the same user.
  readJsonLines(
    socket,
    (value) => onMessage(value as SupervisorMessage),
    () => socket.destroy(),
  );
  return withTimeout(promise, WELCOME_TIMEOUT_MS, () => {
    socket.destroy();
    throw new ConcordError('START_FAILED', `The local cluster's supervisor at ${path} is not responding.`);
  });
}

class SupervisorClient implements AttachedSupervisor {
  readonly cluster: string;
  readonly #socket: Socket;
  readonly #listeners = new Set<(nodes: readonly LocalNode[]) => void>();
  readonly #pendingById = new Map<number, PromiseWithResolvers<LocalNode>>();
  #nodes: readonly LocalNode[];
  #isLastAttached: boolean;
  #lastRequestId = 0;
  #isDetaching = false;
  #isSupervisorLost = false;
  readonly #closed: Promise<void>;

  constructor(socket: Socket, { cluster, nodes, last = true }: Extract<SupervisorMessage, { type: 'welcome' }>) {
    this.#socket = socket;
    this.cluster = cluster;
    this.#nodes = nodes;
    this.#isLastAttached = last;
    this.#closed = new Promise((resolve) => socket.once('close', () => resolve()));
  }

  get nodes(): readonly LocalNode[] {
    return this.#nodes;
  }

  get isLastAttached(): boolean {
    return this.#isLastAttached && !this.#isSupervisorLost;
  }

  get isDisconnected(): boolean {
    return this.#isSupervisorLost;
  }

  control(verb: NodeAction, node: string): Promise<LocalNode> {
    return this.#request(`${verb} ${node}`, (id) => ({ type: 'order', id, verb, node }));
  }

  add(node: string, address: string): Promise<LocalNode> {
    return this.#request(`add ${node}`, (id) => ({ type: 'add', id, node, address }));
  }

  forget(node: string): Promise<LocalNode> {
    return this.#request(`remove ${node}`, (id) => ({ type: 'forget', id, node }));
  }

  async #request(description: string, createMessage: (id: number) => CliMessage): Promise<LocalNode> {
    if (this.#isSupervisorLost) throw new ConcordError('NO_KEEPER', "The local cluster's supervisor has exited.");
    const id = ++this.#lastRequestId;
    const response = Promise.withResolvers<LocalNode>();
    this.#pendingById.set(id, response);
    send(this.#socket, createMessage(id));
    return withTimeout(response.promise, REQUEST_TIMEOUT_MS, () => {
      const text = `The local cluster's supervisor did not respond to "${description}" within ${REQUEST_TIMEOUT_MS / 1000} s.`;
      throw new ConcordError('TIMEOUT', text);
    }).finally(() => this.#pendingById.delete(id));
  }

  watch(listener: (nodes: readonly LocalNode[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async detach(): Promise<void> {
    this.#isDetaching = true;
    if (!this.#isSupervisorLost) send(this.#socket, { type: 'leave' });
    const timeout = setTimeout(() => this.#socket.destroy(), DETACH_TIMEOUT_MS);
    await this.#closed;
    clearTimeout(timeout);
  }

  onMessage(message: SupervisorMessage): void {
    switch (message.type) {
      case 'nodes':
        this.#isLastAttached = message.last ?? true;
        this.#publishNodeStates(message.nodes);
        break;
      case 'done':
        this.#pendingById.get(message.id)?.resolve(message.node);
        break;
      case 'failed':
        this.#pendingById.get(message.id)?.reject(deserializeError(message.error));
        break;
    }
  }

  /** Handles the exit of the supervisor, whose nodes then stop automatically. */
  onClose(): void {
    this.#isSupervisorLost = true;
    const error = new ConcordError('NO_KEEPER', "The local cluster's supervisor exited before it responded.", {
      definite: false,
    });
    for (const { reject } of this.#pendingById.values()) reject(error);
    const reason = this.#isDetaching ? '' : 'its supervisor exited';
    this.#publishNodeStates(
      this.#nodes.map((node) => (node.pid === null ? node : { ...node, state: 'stopped', pid: null, reason })),
    );
  }

  #publishNodeStates(nodes: readonly LocalNode[]): void {
    this.#nodes = nodes;
    for (const listener of this.#listeners) listener(nodes);
  }
}

function send(socket: Socket, message: CliMessage): void {
  writeJsonLine(socket, message);
}
