/** Tracks the locks that a CLI or TUI process holds, and events such as their revocation. */
import type { Cluster, Lock, LockContext, LockEvent } from '../../protocol/client/types.js';

/** The single lock owner of this client. Its holds persist between commands, until its session ends. */
export class OwnLocks {
  readonly #listeners = new Set<(event: LockEvent) => void>();
  #context: LockContext | undefined;

  getLockContext(cluster: Cluster): LockContext {
    if (this.#context === undefined) {
      this.#context = cluster.lockContext();
      const { owner } = this.#context;
      cluster.onLockNews((event) => {
        if (event.owner === owner) for (const listener of this.#listeners) listener(event);
      });
    }
    return this.#context;
  }

  latestHold(name: string): Lock | undefined {
    return this.#heldLocks.findLast((lock) => lock.name === name);
  }

  holdCount(name: string): number {
    return this.#heldLocks.filter((lock) => lock.name === name).length;
  }

  /** The names of the held locks, in the order in which they were acquired. */
  get names(): readonly string[] {
    return [...new Set(this.#heldLocks.map((lock) => lock.name))];
  }

  /** Subscribes to events about this owner's locks. Returns a function that unsubscribes. */
  onEvent(listener: (event: LockEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  get #heldLocks(): readonly Lock[] {
    return (this.#context?.held ?? []).filter((lock) => lock.state === 'held');
  }
}

export function describeLockEvent({ kind, lock, token, ms }: LockEvent): string {
  switch (kind) {
    case 'held_too_long':
      return `lost the lock ${lock}: its --hold time expired (token ${token})`;
    case 'revoked':
      return `lost the lock ${lock}: it was revoked (token ${token})`;
    case 'asked':
      return `the lock ${lock} is being revoked: release it within ${Math.ceil(ms / 1000)}s, or you lose it`;
    case 'lost':
      return `lost the lock ${lock}: the session that held it may have ended (token ${token})`;
  }
}
