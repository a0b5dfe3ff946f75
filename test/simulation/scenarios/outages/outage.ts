/** One outage of all nodes, drawn from a seed, and what the activities that run through it share. */
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { Dice } from '../../seeds/seed-config.js';

const OUTAGE_MS = { min: 5000, max: 120_000 };
const RESTART_DELAY_MS_MAX = 2000;
/** Time for the activities to begin their work. */
export const LEAD_MS = 2000;
/** Longer than the nodes need to elect leaders, and the clients to reconnect. */
const RECOVERY_MS = 10_000;

/** Work that starts before an outage. */
export interface Activity {
  /** Describes the work that has yet to end. */
  pending(): string[];
  /** Reports violations and coverage to the outage. */
  check(): Promise<void> | void;
}

export class Outage {
  readonly cluster: SimulatedCluster;
  readonly dice: Dice;
  readonly duration_ms: number;
  readonly ttl_ms: number;
  readonly violations: string[] = [];
  /** Simulated time at which the nodes stop, ms. */
  readonly startsAt: number;
  readonly #method: 'kill' | 'cutPower' | 'stop' | 'pause';

  constructor(cluster: SimulatedCluster) {
    this.cluster = cluster;
    this.dice = new Dice(cluster.streams.get('outage'));
    this.duration_ms = this.draw(OUTAGE_MS.min, OUTAGE_MS.max);
    this.ttl_ms = this.dice.pick([4000, 10_000, 10_000]);
    this.#method = this.dice.pick(['kill', 'cutPower', 'stop', 'pause']);
    this.startsAt = cluster.time.now() + LEAD_MS;
  }

  get endsAt(): number {
    return this.startsAt + this.duration_ms;
  }

  get recoveredAt(): number {
    return this.endsAt + RECOVERY_MS;
  }

  get now(): number {
    return this.cluster.time.now();
  }

  get isOngoing(): boolean {
    return this.now > this.startsAt && this.now < this.endsAt;
  }

  toString(): string {
    return `${this.#method} for ${this.duration_ms} ms, TTL ${this.ttl_ms} ms`;
  }

  /** Returns a uniformly distributed integer. */
  draw(min: number, max: number): number {
    return Math.round(min + this.dice.fraction() * (max - min));
  }

  /** Returns a time during the outage, while the clients reconnect, or after that. */
  drawTime(): number {
    const { startsAt, endsAt, recoveredAt } = this;
    return this.dice.pick([this.draw(startsAt, endsAt), this.draw(endsAt, recoveredAt), recoveredAt]);
  }

  connect(name: string): Promise<Cluster> {
    return this.cluster.client(name, { ttl_ms: this.ttl_ms });
  }

  /** Resolves at the simulated time `time`, or when `signal` is aborted. */
  sleepUntil(time: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (signal?.aborted) resolve();
      signal?.addEventListener('abort', () => resolve());
      this.cluster.testProcess.after(time - this.now, resolve);
    });
  }

  ensure(condition: boolean, violation: string): void {
    if (!condition) this.violations.push(violation);
  }

  /** Stops all nodes at `startsAt`, and restarts them one by one from `endsAt`. */
  schedule(): void {
    const { cluster } = this;
    for (const id of cluster.ids) {
      const restartsAt = this.endsAt + this.dice.between(0, RESTART_DELAY_MS_MAX);
      void this.sleepUntil(this.startsAt).then(() => cluster[this.#method](id));
      void this.sleepUntil(restartsAt).then(() => (this.#method === 'pause' ? cluster.resume(id) : cluster.start(id)));
    }
  }
}

/** Without a listener, each outage would emit a process warning. */
export function ignore(): void {}
