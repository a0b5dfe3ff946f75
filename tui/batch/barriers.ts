/** Barriers: all clients that have one come to it before any goes on. Nobody waits for a client that can no longer come. */
import { type BatchClient, flattenSteps } from './batch.js';

/** How waiting at a barrier ended: null when all came, else why they cannot. */
export type BarrierFailure = string | null;

interface Barrier {
  readonly participants: ReadonlySet<string>;
  /** Who has come since it last opened. */
  readonly waiting: Map<string, (failure: BarrierFailure) => void>;
}

/** The barriers of a batch. */
export class Barriers {
  readonly #barriers = new Map<string, Barrier>();
  /** Clients that have not ended. */
  readonly #activeClients: Set<string>;

  constructor(clients: readonly BatchClient[]) {
    this.#activeClients = new Set(clients.map(({ name }) => name));
    for (const client of clients) {
      for (const leaf of flattenSteps(client.steps)) {
        if (leaf.kind !== 'barrier') continue;
        const { participants = new Set<string>() } = this.#barriers.get(leaf.name) ?? {};
        this.#barriers.set(leaf.name, { participants: new Set([...participants, client.name]), waiting: new Map() });
      }
    }
  }

  /** `client` comes to a barrier. Resolves when all have come, or cannot come any more. */
  arrive(name: string, client: string): Promise<BarrierFailure> {
    const barrier = this.#barriers.get(name);
    if (barrier === undefined) return Promise.resolve(`unknown barrier ${name}`);
    const opened = new Promise<BarrierFailure>((resolve) => barrier.waiting.set(client, resolve));
    if (barrier.waiting.size === barrier.participants.size) release(barrier, null);
    else this.#breakUnreachable();
    return opened;
  }

  /** `client` has ended: it comes to no barrier any more. */
  markFinished(client: string): void {
    this.#activeClients.delete(client);
    this.#breakUnreachable();
  }

  /** Lets everybody go who waits. */
  breakAll(reason: string): void {
    for (const barrier of this.#barriers.values()) release(barrier, reason);
  }

  #breakUnreachable(): void {
    for (const [name, barrier] of this.#barriers) {
      const { participants, waiting } = barrier;
      const finished = [...participants].find((client) => !waiting.has(client) && !this.#activeClients.has(client));
      if (waiting.size > 0 && finished !== undefined)
        release(barrier, `client ${finished} ended before it reached barrier ${name}`);
    }
    const waitingCount = [...this.#barriers.values()].reduce((sum, { waiting }) => sum + waiting.size, 0);
    if (waitingCount > 0 && waitingCount === this.#activeClients.size)
      this.breakAll('deadlock: the clients are waiting for each other at different barriers');
  }
}

function release(barrier: Barrier, failure: BarrierFailure): void {
  const waiting = [...barrier.waiting.values()];
  barrier.waiting.clear();
  for (const resume of waiting) resume(failure);
}
