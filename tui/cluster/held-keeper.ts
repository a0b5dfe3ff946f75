/** The keeper as a terminal holds it for as long as it lives: after a keeper's death the next one takes its place. */
import type { AttachedSupervisor, LocalNode, NodeAction, Supervisor } from './types.js';

/** How often a terminal without a keeper looks for one, ms. */
const POLL_INTERVAL_MS = 1000;

/** The ways to another keeper of the same folder. */
export interface SupervisorSource {
  /** The one that runs now; null when there is none. */
  findRunning(): Promise<AttachedSupervisor | null>;
  /** That one, or a new one. @throws ConcordError */
  findOrStart(): Promise<AttachedSupervisor>;
}

export class ReconnectingSupervisor implements Supervisor {
  readonly #source: SupervisorSource;
  readonly #pollInterval_ms: number;
  readonly #listeners = new Set<(nodes: readonly LocalNode[]) => void>();
  #supervisor: AttachedSupervisor;
  #isDetached = false;

  constructor(first: AttachedSupervisor, source: SupervisorSource, pollInterval_ms = POLL_INTERVAL_MS) {
    this.#source = source;
    this.#pollInterval_ms = pollInterval_ms;
    this.#supervisor = first;
    this.#adopt(first);
  }

  get cluster(): string {
    return this.#supervisor.cluster;
  }

  get nodes(): readonly LocalNode[] {
    return this.#supervisor.nodes;
  }

  get isLastAttached(): boolean {
    return this.#supervisor.isLastAttached;
  }

  /** Where no keeper is left, `start` and `restart` start one, and with it all nodes, as a new terminal does. */
  async control(action: NodeAction, node: string): Promise<LocalNode> {
    const shouldStart = action === 'start' || action === 'restart';
    return (await this.#getLive(shouldStart)).control(action, node);
  }

  async add(node: string, address: string): Promise<LocalNode> {
    return (await this.#getLive(false)).add(node, address);
  }

  async forget(node: string): Promise<LocalNode> {
    return (await this.#getLive(false)).forget(node);
  }

  watch(listener: (nodes: readonly LocalNode[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async detach(): Promise<void> {
    this.#isDetached = true;
    await this.#supervisor.detach();
  }

  /** The keeper, or the next one if it has ended. Where there is none, the dead one, which refuses every order. */
  async #getLive(shouldStart: boolean): Promise<Supervisor> {
    if (this.#supervisor.isDisconnected)
      this.#offerSuccessor(await (shouldStart ? this.#source.findOrStart() : this.#source.findRunning()));
    return this.#supervisor;
  }

  #offerSuccessor(next: AttachedSupervisor | null): void {
    if (next === null) return;
    // Somebody else may have asked for it at the same time.
    if (this.#isDetached || !this.#supervisor.isDisconnected) void next.detach();
    else this.#adopt(next);
  }

  #adopt(supervisor: AttachedSupervisor): void {
    this.#supervisor = supervisor;
    const notify = (nodes: readonly LocalNode[]) => {
      for (const listener of this.#listeners) listener(nodes);
      if (supervisor.isDisconnected) this.#pollForSuccessor();
    };
    supervisor.watch(notify);
    notify(supervisor.nodes);
  }

  /** Looks for the next keeper until there is one. Starts none: somebody may have wanted the nodes to stop. */
  #pollForSuccessor(): void {
    const timer = setTimeout(async () => {
      if (this.#isDetached || !this.#supervisor.isDisconnected) return;
      // Why one lets nobody in is told to whoever gives it an order.
      this.#offerSuccessor(await this.#source.findRunning().catch(() => null));
      if (this.#supervisor.isDisconnected) this.#pollForSuccessor();
    }, this.#pollInterval_ms);
    timer.unref();
  }
}
