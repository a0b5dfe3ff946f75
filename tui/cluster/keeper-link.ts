/** A terminal's end of the talk with the keeper. */
import { connect, type Socket } from 'node:net';
import { ConcordError } from '../../protocol/errors.js';
import { createDeferred, type Deferred, withTimeout } from '../control-flow.js';
import { type FromKeeper, type FromTerminal, heard, readLines, TALK_VERSION, writeLine } from './talk.js';
import type { AttachedKeeper, LocalNode, NodeVerb } from './types.js';

/** Longer than any order takes that ends: the keeper itself gives up a start after 60 s. */
const ORDER_MS_MAX = 70_000;
const WELCOME_MS_MAX = 5000;

/** Longer than a keeper takes to stop its nodes. */
const LEAVE_MS_MAX = 30_000;

/** Attaches to the keeper that listens at `path`. null when none does (any more). @throws ConcordError when it refuses */
export function attachAt(path: string, stay: boolean): Promise<AttachedKeeper | null> {
  const { promise, resolve, reject } = createDeferred<AttachedKeeper | null>();
  const socket = connect(path);
  socket.once('connect', () => say(socket, { type: 'hello', version: TALK_VERSION, stay }));
  socket.on('error', () => socket.destroy());
  let link: KeeperLink | null = null;
  socket.once('close', () => (link === null ? resolve(null) : link.end()));
  const received = (message: FromKeeper) => {
    if (link !== null) link.received(message);
    else if (message.type === 'refused') reject(heard(message.error));
    else if (message.type === 'welcome') {
      link = new KeeperLink(socket, message);
      resolve(link);
    }
  };
  // A keeper of this version says nothing but what talk.ts allows: both ends are the same program of the same user.
  readLines(
    socket,
    (value) => received(value as FromKeeper),
    () => socket.destroy(),
  );
  return withTimeout(promise, WELCOME_MS_MAX, () => {
    socket.destroy();
    throw new ConcordError('START_FAILED', `The local cluster's supervisor at ${path} is not responding.`);
  });
}

class KeeperLink implements AttachedKeeper {
  readonly cluster: string;
  readonly #socket: Socket;
  readonly #listeners = new Set<(nodes: readonly LocalNode[]) => void>();
  readonly #waiting = new Map<number, Deferred<LocalNode>>();
  #nodes: readonly LocalNode[];
  #last: boolean;
  #orders = 0;
  #leaving = false;
  #lost = false;
  readonly #gone: Promise<void>;

  constructor(socket: Socket, { cluster, nodes, last = true }: Extract<FromKeeper, { type: 'welcome' }>) {
    this.#socket = socket;
    this.cluster = cluster;
    this.#nodes = nodes;
    this.#last = last;
    this.#gone = new Promise((resolve) => socket.once('close', () => resolve()));
  }

  get nodes(): readonly LocalNode[] {
    return this.#nodes;
  }

  get last(): boolean {
    return this.#last && !this.#lost;
  }

  get lost(): boolean {
    return this.#lost;
  }

  order(verb: NodeVerb, node: string): Promise<LocalNode> {
    return this.#ask(`${verb} ${node}`, (id) => ({ type: 'order', id, verb, node }));
  }

  add(node: string, address: string): Promise<LocalNode> {
    return this.#ask(`add ${node}`, (id) => ({ type: 'add', id, node, address }));
  }

  forget(node: string): Promise<LocalNode> {
    return this.#ask(`remove ${node}`, (id) => ({ type: 'forget', id, node }));
  }

  async #ask(what: string, message: (id: number) => FromTerminal): Promise<LocalNode> {
    if (this.#lost) throw new ConcordError('NO_KEEPER', "The local cluster's supervisor has exited.");
    const id = ++this.#orders;
    const response = createDeferred<LocalNode>();
    this.#waiting.set(id, response);
    say(this.#socket, message(id));
    return withTimeout(response.promise, ORDER_MS_MAX, () => {
      const text = `The local cluster's supervisor did not respond to "${what}" within ${ORDER_MS_MAX / 1000} s.`;
      throw new ConcordError('TIMEOUT', text);
    }).finally(() => this.#waiting.delete(id));
  }

  watch(listener: (nodes: readonly LocalNode[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async leave(): Promise<void> {
    this.#leaving = true;
    if (!this.#lost) say(this.#socket, { type: 'leave' });
    const late = setTimeout(() => this.#socket.destroy(), LEAVE_MS_MAX);
    await this.#gone;
    clearTimeout(late);
  }

  received(message: FromKeeper): void {
    switch (message.type) {
      case 'nodes':
        this.#last = message.last ?? true;
        this.#show(message.nodes);
        break;
      case 'done':
        this.#waiting.get(message.id)?.resolve(message.node);
        break;
      case 'failed':
        this.#waiting.get(message.id)?.reject(heard(message.error));
        break;
    }
  }

  /** The keeper has ended: its nodes stop by themselves. */
  end(): void {
    this.#lost = true;
    const error = new ConcordError('NO_KEEPER', "The local cluster's supervisor exited before it responded.", {
      definite: false,
    });
    for (const { reject } of this.#waiting.values()) reject(error);
    const reason = this.#leaving ? '' : 'its supervisor exited';
    this.#show(
      this.#nodes.map((node) => (node.pid === null ? node : { ...node, state: 'stopped', pid: null, reason })),
    );
  }

  #show(nodes: readonly LocalNode[]): void {
    this.#nodes = nodes;
    for (const listener of this.#listeners) listener(nodes);
  }
}

function say(socket: Socket, message: FromTerminal): void {
  writeLine(socket, message);
}
