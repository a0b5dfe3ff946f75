/**
 * Lets nodes stop safely, one or all of them. A node that stops may leave the others without a majority, and then what caches have in memory could no longer be
 * written to the log. So a stopping node first asks all others, and goes on serving until none of them needs it: until everything that was acknowledged is in
 * the log, or is with two caches that stay and have a majority.
 */
import type { CacheHost } from '../../protocol/client/cache/host.js';
import type { MessageOf } from '../../protocol/messages.js';

/** Interval between questions of a node that is about to stop, ms. */
const ASK_MS = 20;

/** The cache of this node. */
export type StoppingHost = Pick<CacheHost<unknown>, 'alarms' | 'areWritesSafe' | 'trackPendingFlushes'>;

/** What this node keeps in memory for others, and others for it. */
export interface Memory {
  /** True while records are being written to the log. */
  isSaving(): boolean;
  /** Looks for a new backup, because a node that is about to stop cannot be one. */
  choose(): void;
}

/** What a stopping node needs to know about the other nodes. */
export interface Bystanders {
  /** Connected other members. */
  up(): readonly string[];
  /** True when that member can answer the question. */
  understands(node: string): boolean;
  send(to: string, message: MessageOf<'stopping'> | MessageOf<'needed'>): void;
}

export class Stops {
  readonly #host: StoppingHost;
  readonly #peers: Bystanders;
  readonly #memory: Memory;
  /** Other nodes that are about to stop. Each function tells whether everything is in the log that was on its way there when the node said so. */
  readonly #others = new Map<string, () => boolean>();
  /** Nodes that no longer need this one, which is about to stop. */
  readonly #free = new Set<string>();
  #askAt_ms = Number.NEGATIVE_INFINITY;

  constructor(host: StoppingHost, peers: Bystanders, memory: Memory) {
    this.#host = host;
    this.#peers = peers;
    this.#memory = memory;
  }

  /** True for a node that is about to stop. */
  has(node: string): boolean {
    return this.#others.has(node);
  }

  /** Members have joined or left. */
  look(): void {
    const up = this.#peers.up();
    for (const node of this.#others.keys()) if (!up.includes(node)) this.#others.delete(node);
    for (const node of this.#free) if (!up.includes(node)) this.#free.delete(node);
  }

  /** `node` is about to stop, and asks whether this one needs it. */
  asked(node: string): void {
    const isWritten = this.#others.get(node);
    if (isWritten !== undefined) {
      const needed = !isWritten() || !this.#host.areWritesSafe || this.#memory.isSaving();
      this.#peers.send(node, { kind: 'needed', needed });
      return;
    }
    this.#others.set(node, () => false);
    this.#memory.choose();
    // Wait until this turn's messages are on their way.
    this.#host.alarms.defer(() => {
      if (!this.#others.has(node)) return;
      this.#others.set(node, this.#host.trackPendingFlushes());
      this.asked(node);
    });
  }

  answered(node: string, { needed }: MessageOf<'needed'>): void {
    if (needed) this.#free.delete(node);
    else this.#free.add(node);
  }

  /** Asks those of `others` that still need this node. True when there are none. */
  isFree(others: readonly string[]): boolean {
    const waiting = others.filter((node) => this.#peers.understands(node) && !this.#free.has(node));
    const now_ms = this.#host.alarms.now();
    if (waiting.length > 0 && now_ms >= this.#askAt_ms) {
      this.#askAt_ms = now_ms + ASK_MS;
      for (const node of waiting) this.#peers.send(node, { kind: 'stopping' });
    }
    return waiting.length === 0;
  }
}
