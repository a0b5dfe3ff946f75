import type { Durability } from '../../../protocol/client/cache/types.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { Dice, type SeedConfig } from '../seeds/seed-config.js';

/** A write with any value other than `memory`, or without one, must survive every fault. */
export interface DurabilityOption {
  readonly durability?: Durability;
}

/** Chooses the option `durability` for the writes of a workload. */
export class DurabilityMix {
  readonly #dice: Dice;
  readonly #usesDefault: boolean;

  constructor(cluster: SimulatedCluster, { usesDefaultDurability = false }: SeedConfig) {
    this.#dice = new Dice(cluster.streams.get('durability'));
    this.#usesDefault = usesDefaultDurability;
  }

  /** Omits the option for half of the `quorum` writes, and for all writes of a seed with `usesDefaultDurability`. */
  optionFor(durability: Durability): DurabilityOption {
    return this.#usesDefault || (durability === 'quorum' && this.#dice.happens(0.5)) ? {} : { durability };
  }
}
