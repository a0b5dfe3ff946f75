/** Barriers of a batch: a client waits until all clients that use the barrier arrive, or until one no longer can. */
import { type BatchClient, flattenSteps } from './batch.js';

/** Why not all clients can reach a barrier; null if all of them arrived. */
export type BarrierFailure = string | null;

interface Barrier {
  readonly participants: ReadonlySet<string>;
  /** The clients that have arrived since the barrier last opened, each with the callback that resumes it. */
  readonly waiting: Map<string, (failure: BarrierFailure) => void>;
}

export class Barriers {
  readonly #barriers = new Map<string, Barrier>();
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

  /** Resolves when all participants have arrived at the barrier, or when one of them no longer can. */
  arrive(name: string, client: string): Promise<BarrierFailure> {
    const barrier = this.#barriers.get(name);
    if (barrier === undefined) return Promise.resolve(`unknown barrier ${name}`);
    const opened = new Promise<BarrierFailure>((resolve) => barrier.waiting.set(client, resolve));
    if (barrier.waiting.size === barrier.participants.size) releaseWaiters(barrier, null);
    else this.#breakUnreachableBarriers();
    return opened;
  }

  markFinished(client: string): void {
    this.#activeClients.delete(client);
    this.#breakUnreachableBarriers();
  }

  breakAll(reason: string): void {
    for (const barrier of this.#barriers.values()) releaseWaiters(barrier, reason);
  }

  #breakUnreachableBarriers(): void {
    for (const [name, barrier] of this.#barriers) {
      const { participants, waiting } = barrier;
      const finished = [...participants].find((client) => !waiting.has(client) && !this.#activeClients.has(client));
      if (waiting.size > 0 && finished !== undefined)
        releaseWaiters(barrier, `client ${finished} ended before it reached barrier ${name}`);
    }
    const waitingCount = [...this.#barriers.values()].reduce((sum, { waiting }) => sum + waiting.size, 0);
    if (waitingCount > 0 && waitingCount === this.#activeClients.size)
      this.breakAll('deadlock: the clients are waiting for each other at different barriers');
  }
}

function releaseWaiters(barrier: Barrier, failure: BarrierFailure): void {
  const waiting = [...barrier.waiting.values()];
  barrier.waiting.clear();
  for (const resume of waiting) resume(failure);
}
