/** A terminal's end of the talk with the keeper. */
import { connect, type Socket } from 'node:net';
import { ConcordError } from '../../protocol/errors.js';
import { type FromKeeper, type FromTerminal, readLines, type SpokenError, TALK_VERSION, writeLine } from './talk.js';
import type { AttachedKeeper, LocalNode, NodeVerb } from './types.js';

/** Longer than any order takes that ends: the keeper itself gives up a start after 60 s. */
const ORDER_MS_MAX = 70_000;
const WELCOME_MS_MAX = 5000;

/** Longer than a keeper takes to stop its nodes. */
const LEAVE_MS_MAX = 30_000;

interface Waiting {
  readonly resolve: (node: LocalNode) => void;
  readonly reject: (error: ConcordError) => void;
  readonly late: NodeJS.Timeout;
}

/** Attaches to the keeper that listens at `path`. null when none does (any more). @throws ConcordError when it refuses */
export function attachAt(path: string, stay: boolean): Promise<AttachedKeeper | null> {
  return new Promise((resolve, reject) => {
    const socket = connect(path);
    const late = setTimeout(() => {
      socket.destroy();
      reject(new ConcordError('START_FAILED', `The local cluster's supervisor at ${path} is not responding.`));
    }, WELCOME_MS_MAX);
    const settle = (settled: () => void) => {
      clearTimeout(late);
      settled();
    };
    socket.once('connect', () => say(socket, { type: 'hello', version: TALK_VERSION, stay }));
    socket.on('error', () => socket.destroy());
    let link: KeeperLink | null = null;
    socket.once('close', () => {
      if (link === null) settle(() => resolve(null));
      else link.end();
    });
    const received = (message: FromKeeper) => {
      if (link !== null) link.received(message);
      else if (message.type === 'refused') settle(() => reject(heard(message.error)));
      else if (message.type === 'welcome') {
        const attached = new KeeperLink(socket, message);
        link = attached;
        settle(() => resolve(attached));
      }
    };
    // A keeper of this version says nothing but what talk.ts allows: both ends are the same program of the same user.
    readLines(
      socket,
      (value) => received(value as FromKeeper),
      () => socket.destroy(),
    );
  });
}

class KeeperLink implements AttachedKeeper {
  readonly cluster: string;
  readonly #socket: Socket;
  readonly #listeners = new Set<(nodes: readonly LocalNode[]) => void>();
  readonly #waiting = new Map<number, Waiting>();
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

  #ask(what: string, message: (id: number) => FromTerminal): Promise<LocalNode> {
    if (this.#lost) return Promise.reject(new ConcordError('NO_KEEPER', "The local cluster's supervisor has exited."));
    const id = ++this.#orders;
    return new Promise((resolve, reject) => {
      const late = setTimeout(() => {
        this.#waiting.delete(id);
        reject(
          new ConcordError(
            'TIMEOUT',
            `The local cluster's supervisor did not respond to "${what}" within ${ORDER_MS_MAX / 1000} s.`,
          ),
        );
      }, ORDER_MS_MAX);
      this.#waiting.set(id, { resolve, reject, late });
      say(this.#socket, message(id));
    });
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
        this.#take(message.id)?.resolve(message.node);
        break;
      case 'failed':
        this.#take(message.id)?.reject(heard(message.error));
        break;
      case 'refused':
      case 'welcome':
        break;
    }
  }

  /** The keeper has ended: its nodes stop by themselves. */
  end(): void {
    this.#lost = true;
    const error = new ConcordError('NO_KEEPER', "The local cluster's supervisor exited before it responded.", {
      definite: false,
    });
    for (const id of [...this.#waiting.keys()]) this.#take(id)?.reject(error);
    const reason = this.#leaving ? '' : 'its supervisor exited';
    this.#show(
      this.#nodes.map((node) => (node.pid === null ? node : { ...node, state: 'stopped', pid: null, reason })),
    );
  }

  #show(nodes: readonly LocalNode[]): void {
    this.#nodes = nodes;
    for (const listener of this.#listeners) listener(nodes);
  }

  #take(id: number): Waiting | undefined {
    const waiting = this.#waiting.get(id);
    clearTimeout(waiting?.late);
    this.#waiting.delete(id);
    return waiting;
  }
}

function say(socket: Socket, message: FromTerminal): void {
  writeLine(socket, message);
}

/** The error that was spoken. */
export function heard({ code, message, definite, details }: SpokenError): ConcordError {
  return new ConcordError(code, message, { definite, details });
}
