/** Generates the entries that leaders propose by themselves. */

import { ClusterMap } from '../../node/services/cluster/cluster-map.js';
import {
  encodeBootstrapEntry,
  encodeDigestEntry,
  encodeExpireEntry,
  encodeFencesEntry,
  encodePlaceEntry,
  encodePlanEntry,
  encodeRemovalEntry,
  encodeRevokeEntries,
  encodeSettledEntry,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
  encodeWallPlanEntry,
  type InternalEntry,
} from '../../node/services/entry.js';
import { QueueService } from '../../node/services/queues/queues.js';
import { RESOURCE_KINDS } from '../../protocol/rights.js';
import type { Clients } from './clients.js';
import type { Dice } from './dice.js';
import type { ReplicaPair } from './pair.js';

export const NODES = ['n1', 'n2', 'n3'] as const;

/** The wall clock at cluster time 0, ms since 1970. */
const EPOCH = 1_800_000_000_000;
const CLOCK_STEPS_MS = [0, 0, 0, 1, -1, 1000, -1000, 50_000, -50_000, 86_400_000, -7_200_000, 10 ** 12];

export class Housekeeper {
  readonly #dice: Dice;
  readonly #pair: ReplicaPair;
  readonly #clients: Clients;
  /** The wall clock minus the cluster time, ms. */
  #offset = EPOCH;

  /** The type makes the compiler demand a generator for each new kind of entry. */
  readonly entries: Readonly<Record<InternalEntry['kind'], () => Buffer>> = {
    tick: () => encodeTickEntry(),
    digest: encodeDigestEntry,
    sweep: () => encodeSweepEntry(this.#clients.horizon, this.#someSessions()),
    expire: () => encodeExpireEntry(this.#someSessions()),
    revoke: () => {
      const rights = this.#dice
        .subset(RESOURCE_KINDS, 0.3)
        .map((kind) => ({ level: this.#dice.pick(['read', 'write'] as const), kind, names: '*' }));
      return encodeRevokeEntries([{ rights, sessions: this.#someSessions() }])[0] ?? encodeTickEntry();
    },
    fences: () => encodeFencesEntry(this.#dice.below(this.#pair.index + 1)),
    date: () => {
      this.#offset = Math.max(1, this.#offset + this.#dice.pick(CLOCK_STEPS_MS));
      return encodeTimestampEntry(this.#dice.chance(0.1) ? 0 : this.#wall, this.#dice.chance(0.1));
    },
    plan: () => {
      const wall = this.#wall;
      const next = () => this.#dice.pick([0, wall - 1, wall + 1, wall + 1000, wall + 60_000, Number.MAX_SAFE_INTEGER]);
      const unplanned = [...this.#pair.machine.unplannedSchedules()].slice(0, 100);
      return encodePlanEntry(
        wall,
        unplanned.map(({ queue, name, made }) => [queue, name, made, next()]),
      );
    },
    wallPlan: () => {
      const dice = this.#dice;
      const wall = this.#wall;
      const schedules = this.#pair.machine.service(QueueService)?.schedules;
      const planned = [...(schedules?.planned() ?? [])].map(([, state]) => state).filter(() => dice.chance(0.3));
      return encodeWallPlanEntry(
        [...(schedules?.unplanned() ?? []), ...planned]
          .slice(0, 100)
          .map(({ queue, name, made, last }) => [
            queue,
            name,
            made,
            dice.chance(0.1) ? wall : last,
            dice.pick([0, 1, last, wall - 1, wall + 1, wall + 1000, wall + 60_000, Number.MAX_SAFE_INTEGER]),
            dice.pick(['', '', 'unknown time zone']),
          ]),
      );
    },
    found: () => {
      const members = NODES.slice(0, this.#dice.pick([1, 1, 3])).map((id) => [id, 'host:1', 'a'] as const);
      return encodeBootstrapEntry('cluster', this.#dice.pick([1, 4, 64]), 3, members);
    },
    place: () => {
      const ids = this.#members().map(({ id }) => id);
      const moves = this.#placements().map(({ group, epoch }) => {
        const replicas = this.#dice.subset(ids, 0.6);
        return [group, epoch, replicas, this.#dice.pick(['', ...replicas])] as const;
      });
      return encodePlaceEntry(moves);
    },
    settled: () => encodeSettledEntry(this.#placements().map(({ group, epoch }) => [group, epoch])),
    gone: () => encodeRemovalEntry(this.#members().map(({ id, since }) => [id, since])),
  };

  constructor(dice: Dice, pair: ReplicaPair, clients: Clients) {
    this.#dice = dice;
    this.#pair = pair;
    this.#clients = clients;
  }

  get #wall(): number {
    return this.#offset + this.#pair.time;
  }

  /** Mostly one open session. Sometimes several, or ended ones that a service still waits for. */
  #someSessions(): number[] {
    const open = this.#clients.sessions.map(({ id }) => id);
    const { borrower } = this.#clients;
    if (open.includes(borrower) && this.#dice.chance(0.6)) return [borrower];
    if (open.length > 0 && this.#dice.chance(0.7)) return [this.#dice.pick(open)];
    return this.#dice.subset([...new Set([...open, ...this.#pair.machine.sessions()])].slice(0, 1000), 0.5);
  }

  #members() {
    return [...(this.#pair.machine.service(ClusterMap)?.members() ?? [])];
  }

  #placements() {
    return this.#dice.subset([...(this.#pair.machine.service(ClusterMap)?.placements() ?? [])], 0.8);
  }
}
