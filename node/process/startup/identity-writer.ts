/** Persists a running node's identity whenever it changes. Writes run one at a time and wait if the disk is full. */
import type { Timer } from '../../../protocol/platform/env.js';
import { type Environment, isOutOfSpace } from '../../environment/environment.js';
import { type Identity, writeIdentity } from '../../storage/identity.js';
import type { NodeHandlers } from '../config/node-options.js';

const DISK_FULL_RETRY_MS = 1000;

type IdentityWriterHandlers = Pick<NodeHandlers, 'event' | 'fatal'>;

export class IdentityWriter {
  readonly #env: Environment;
  readonly #directory: string;
  readonly #handlers: IdentityWriterHandlers;
  /** Identities that are not yet durable. Only the newest has to be written. */
  #pendingIdentities: { readonly identity: Identity; readonly done: () => void }[] = [];
  #state: 'idle' | 'writing' | 'full' | 'closed' = 'idle';
  #retryTimer: Timer | null = null;
  #onClosed: (() => void) | null = null;

  constructor(env: Environment, directory: string, handlers: IdentityWriterHandlers) {
    this.#env = env;
    this.#directory = directory;
    this.#handlers = handlers;
  }

  /** Calls `done` once this identity or a newer one is durable. Waits for space if the disk is full. */
  persist(identity: Identity, done: () => void): void {
    this.#pendingIdentities.push({ identity, done });
    if (this.#state === 'idle') this.#writeNewest();
  }

  /** Stops writing, and calls `done` once the write in progress has finished. */
  close(done: () => void): void {
    const isWriting = this.#state === 'writing';
    this.#state = 'closed';
    this.#retryTimer?.cancel();
    if (isWriting) this.#onClosed = done;
    else done();
  }

  #writeNewest(): void {
    const newest = this.#pendingIdentities.at(-1);
    this.#state = newest === undefined ? 'idle' : 'writing';
    if (newest === undefined) return;
    const coveredCount = this.#pendingIdentities.length;
    writeIdentity(this.#env.files, this.#directory, newest.identity, (error) => {
      if (this.#state === 'closed') this.#onClosed?.();
      else if (isOutOfSpace(error)) this.#scheduleRetry();
      else if (error === null) {
        this.#retryTimer = null;
        const persisted = this.#pendingIdentities.splice(0, coveredCount);
        this.#writeNewest();
        for (const { done } of persisted) done();
      } else {
        this.#state = 'idle';
        this.#handlers.fatal(error);
      }
    });
  }

  #scheduleRetry(): void {
    if (this.#retryTimer === null) this.#handlers.event('disk full', { waiting: 'identity' });
    this.#state = 'full';
    this.#retryTimer = this.#env.scheduler.after(DISK_FULL_RETRY_MS, () => this.#writeNewest());
  }
}
