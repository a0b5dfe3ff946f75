/**
 * Reads chunks from other nodes and writes chunks to them. This node connects to them as a client, on links of its own, so that no heartbeat waits behind these
 * bytes.
 */
import type { TimerHeap } from '../../protocol/alarms.js';
import type { Link } from '../../protocol/client/links/link.js';
import type { LinkPool, LinksWatcher } from '../../protocol/client/links/links.js';
import { Queries, Query } from '../../protocol/client/session/ask.js';
import type { Env } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import { getOrInsert } from '../../protocol/maps.js';
import type { Message } from '../../protocol/messages.js';
import { FILE_CLIENT_PREFIX } from '../../protocol/services/files.js';
import { hashBytes } from '../services/files/rows.js';
import type { Bytes } from './pack.js';

/** Most bytes of chunks on their way to one node, and most that wait for it. A node that is slower gets the other chunks later, when it asks for them. */
const SENDING_BYTES_MAX = 8 << 20;
const WAITING_BYTES_MAX = 32 << 20;
/** Longest wait for the answer of a node, ms. */
const ANSWER_MS = 10_000;

/** Gets the answer of a node, or the reason why there is none. */
export type Answered = (error: ConcordError | null, value: unknown) => void;

/** The chunks that go to one node. */
interface Outgoing {
  sending_bytes: number;
  waiting_bytes: number;
  readonly waiting: { readonly bytes: number; readonly send: () => void }[];
}

export interface OthersHost {
  readonly self: string;
  /** Addresses of the cluster. */
  nodes(): readonly string[];
  /** True while an injected fault cuts this node off from `node`. */
  isCut(node: string): boolean;
  /** Called when a node has become reachable or unreachable. */
  changed(): void;
  /** Called when the connection to a node was lost. */
  lost(node: string): void;
}

export class Others implements LinksWatcher {
  readonly alarms: TimerHeap;
  readonly links: LinkPool;
  readonly #questions: Queries;
  readonly #host: OthersHost;
  readonly #outgoing = new Map<string, Outgoing>();
  #started = false;

  constructor(env: Env, host: OthersHost) {
    this.#host = host;
    this.#questions = new Queries(env, { cluster: '', clientId: FILE_CLIENT_PREFIX + host.self });
    this.alarms = this.#questions.timers;
    this.links = this.#questions.links;
    this.links.watch(this);
  }

  /** Connects to the other nodes. */
  begin(): void {
    if (this.#started) return;
    this.#started = true;
    this.links.start(this.#host.nodes());
  }

  halt(): void {
    this.#questions.stop();
  }

  isUp(node: string): boolean {
    return node !== this.#host.self && this.links.get(node) !== undefined && !this.#host.isCut(node);
  }

  /** Asks a node. `done` is never called within the call itself. */
  ask(node: string, buildMessage: (correlation: number, deadline_ms: number) => Message, done: Answered): void {
    if (!this.isUp(node)) {
      this.alarms.defer(() => done(new ConcordError('UNREACHABLE', `no connection to ${node}`), null));
      return;
    }
    new Query(
      this.#questions,
      {
        node,
        group: '',
        needsLeader: false,
        follow: false,
        hasEffect: false,
        buildMessage,
        onResponse: (answer) => done(null, answer.kind === 'answer' ? answer.value : null),
        onFailure: (error) => done(error, null),
      },
      ANSWER_MS,
    );
  }

  /** Writes a chunk to a node. The answer is the cluster time since which the node has it. */
  write(node: string, { chunk, data, growth }: Bytes, done: Answered): void {
    const outgoing = getOrInsert(this.#outgoing, node, () => ({ sending_bytes: 0, waiting_bytes: 0, waiting: [] }));
    const bytes = data.length;
    const hash = hashBytes(chunk);
    const message = (correlation: number): Message =>
      growth === null
        ? { kind: 'chunk_write', correlation, hash, data, spread: false }
        : { kind: 'chunk_grow', correlation, hash, before: hashBytes(growth.before), kept: growth.kept, data };
    const send = () => {
      outgoing.sending_bytes += bytes;
      this.ask(node, message, (error, value) => {
        outgoing.sending_bytes -= bytes;
        this.#sendNext(outgoing);
        done(error, value);
      });
    };
    if (hasRoom(outgoing)) send();
    else if (outgoing.waiting_bytes + bytes <= WAITING_BYTES_MAX) {
      outgoing.waiting_bytes += bytes;
      outgoing.waiting.push({ bytes, send });
    } else
      this.alarms.defer(() =>
        done(new ConcordError('OVERLOADED', `too many file chunks are waiting to be sent to ${node}`), null),
      );
  }

  #sendNext(outgoing: Outgoing): void {
    while (hasRoom(outgoing)) {
      const next = outgoing.waiting.shift();
      if (next === undefined) return;
      outgoing.waiting_bytes -= next.bytes;
      next.send();
    }
  }

  onLinksChanged(): void {
    this.#host.changed();
  }

  onLinkDown({ node }: Link, wasUp: boolean): void {
    if (wasUp) this.#host.lost(node);
  }

  onMemberRemoved(node: string): void {
    this.#outgoing.delete(node);
  }
}

function hasRoom({ sending_bytes }: Outgoing): boolean {
  return sending_bytes < SENDING_BYTES_MAX;
}
