/** A supervisor handle for the lifetime of a CLI process. If the supervisor dies, it attaches to the next one. */
import type { AttachedSupervisor, LocalNode, NodeAction, Supervisor } from './types.js';

const POLL_INTERVAL_MS = 1000;

export interface SupervisorSource {
  findRunning(): Promise<AttachedSupervisor | null>;
  /** @throws ConcordError */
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
    this.#adoptSupervisor(first);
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

  /** If the supervisor is gone, `start` and `restart` launch a new one, which starts all nodes. */
  async control(action: NodeAction, node: string): Promise<LocalNode> {
    const shouldStart = action === 'start' || action === 'restart';
    return (await this.#getLiveSupervisor(shouldStart)).control(action, node);
  }

  async add(node: string, address: string): Promise<LocalNode> {
    return (await this.#getLiveSupervisor(false)).add(node, address);
  }

  async forget(node: string): Promise<LocalNode> {
    return (await this.#getLiveSupervisor(false)).forget(node);
  }

  watch(listener: (nodes: readonly LocalNode[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async detach(): Promise<void> {
    this.#isDetached = true;
    await this.#supervisor.detach();
  }

  /** Returns the supervisor or its successor. If there is none, returns the dead one, which rejects all requests. */
  async #getLiveSupervisor(shouldStart: boolean): Promise<Supervisor> {
    if (this.#supervisor.isDisconnected)
      this.#adoptOrDetachSuccessor(await (shouldStart ? this.#source.findOrStart() : this.#source.findRunning()));
    return this.#supervisor;
  }

  #adoptOrDetachSuccessor(next: AttachedSupervisor | null): void {
    if (next === null) return;
    // A concurrent call may already have attached to the successor.
    if (this.#isDetached || !this.#supervisor.isDisconnected) void next.detach();
    else this.#adoptSupervisor(next);
  }

  #adoptSupervisor(supervisor: AttachedSupervisor): void {
    this.#supervisor = supervisor;
    const notify = (nodes: readonly LocalNode[]) => {
      for (const listener of this.#listeners) listener(nodes);
      if (supervisor.isDisconnected) this.#pollForSuccessor();
    };
    supervisor.watch(notify);
    notify(supervisor.nodes);
  }

  /** Polls until a new supervisor appears. Does not start one, because a user may have stopped the nodes on purpose. */
  #pollForSuccessor(): void {
    const timer = setTimeout(async () => {
      if (this.#isDetached || !this.#supervisor.isDisconnected) return;
      // Ignore attach errors while polling. The caller of the next request gets them.
      this.#adoptOrDetachSuccessor(await this.#source.findRunning().catch(() => null));
      if (this.#supervisor.isDisconnected) this.#pollForSuccessor();
    }, this.#pollInterval_ms);
    timer.unref();
  }
}
