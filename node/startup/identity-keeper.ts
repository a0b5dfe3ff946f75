/** Saves the identity of a running node whenever it changes: one write after the other, waiting for room when the disk is full. */
import type { Timer } from '../../protocol/env.js';
import type { NodeHandlers } from '../node-options.js';
import { type Identity, writeIdentity } from '../storage/identity.js';
import { isFull, type World } from '../world/world.js';

/** Delay before another attempt while the disk is full, ms. */
const RETRY_MS = 1000;

type IdentityKeeperHandlers = Pick<NodeHandlers, 'event' | 'fatal'>;

export class IdentityKeeper {
  readonly #world: World;
  readonly #folder: string;
  readonly #handlers: IdentityKeeperHandlers;
  /** Identities that wait to be saved. Only the newest one has to be written. */
  #waiting: { readonly identity: Identity; readonly done: () => void }[] = [];
  #state: 'idle' | 'writing' | 'full' | 'closed' = 'idle';
  #retry: Timer | null = null;
  #written: (() => void) | null = null;

  constructor(world: World, folder: string, handlers: IdentityKeeperHandlers) {
    this.#world = world;
    this.#folder = folder;
    this.#handlers = handlers;
  }

  /** Calls `done` once this identity, or a newer one, is durable. While the disk is full, that waits for room. */
  remember(identity: Identity, done: () => void): void {
    this.#waiting.push({ identity, done });
    if (this.#state === 'idle') this.#write();
  }

  /** Writes nothing more. Calls `done` when a running write is over. */
  close(done: () => void): void {
    const writing = this.#state === 'writing';
    this.#state = 'closed';
    this.#retry?.cancel();
    if (writing) this.#written = done;
    else done();
  }

  #write(): void {
    const newest = this.#waiting.at(-1);
    this.#state = newest === undefined ? 'idle' : 'writing';
    if (newest === undefined) return;
    const many = this.#waiting.length;
    writeIdentity(this.#world.files, this.#folder, newest.identity, (error) => {
      if (this.#state === 'closed') this.#written?.();
      else if (isFull(error)) this.#wait();
      else if (error === null) {
        this.#retry = null;
        const kept = this.#waiting.splice(0, many);
        this.#write();
        for (const { done } of kept) done();
      } else {
        this.#state = 'idle';
        this.#handlers.fatal(error);
      }
    });
  }

  #wait(): void {
    if (this.#retry === null) this.#handlers.event('disk full', { waiting: 'identity' });
    this.#state = 'full';
    this.#retry = this.#world.scheduler.after(RETRY_MS, () => this.#write());
  }
}
