/** Generates the log entries that a leader proposes without a client request. */

import {
  encodeAuditedEntry,
  encodeBootstrapEntry,
  encodeCronPlanEntry,
  encodeDigestEntry,
  encodeExpireEntry,
  encodePlaceEntry,
  encodePressureEntry,
  encodeRemovalEntry,
  encodeRevokeEntries,
  encodeShardsSettledEntry,
  encodeSkippedTimeEntry,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
  encodeTokenFloorEntry,
  type InternalEntry,
} from '../../node/engine/log-entries.js';
import { RULES_V11 } from '../../node/engine/rules.js';
import { ClusterMap } from '../../node/services/cluster/cluster-map.js';
import { ShardQueueService } from '../../node/services/queues/queues.js';
import { RESOURCE_KINDS } from '../../protocol/schema/primitives/permissions.js';
import { encodePlanEntry } from '../support/services/released-entries.js';
import type { SimulatedClients } from './clients.js';
import type { RandomChoices } from './random-choices.js';
import type { ReplicaPair } from './replica-pair.js';

export const NODE_IDS = ['n1', 'n2', 'n3'] as const;

/** The wall-clock time at cluster time 0, in ms since 1970. */
export const WALL_CLOCK_START_MS = 1_800_000_000_000;
const CLOCK_STEPS_MS = [0, 0, 0, 1, -1, 1000, -1000, 50_000, -50_000, 86_400_000, -7_200_000, 10 ** 12];

export class HousekeepingGenerator {
  readonly #random: RandomChoices;
  readonly #pair: ReplicaPair;
  readonly #clients: SimulatedClients;
  /** Wall-clock time minus cluster time, in ms. */
  #wallClockOffset = WALL_CLOCK_START_MS;

  /** One generator for each kind of entry. The `Record` type causes a compile error if a new kind has no generator. */
  readonly generators: Readonly<Record<InternalEntry['kind'], () => Buffer>> = {
    tick: () => encodeTickEntry(),
    digest: encodeDigestEntry,
    audited: () => encodeAuditedEntry(this.#pair.index),
    skipped: () => {
      const { machine } = this.#pair;
      // A leader proposes this entry only in a batch of version 11.
      if (machine.rules.version < RULES_V11) return encodeTickEntry();
      const { total_ms = 0 } = machine.service(ShardQueueService)?.lifecycle.skips ?? {};
      return encodeSkippedTimeEntry(Math.max(0, total_ms + this.#random.pick([0, 1, 300, 60_000, 86_400_000, -1000])));
    },
    sweep: () => encodeSweepEntry(this.#clients.sessionIdBound, this.#pickSessions()),
    expire: () => encodeExpireEntry(this.#pickSessions()),
    revoke: () => {
      const rights = this.#random
        .subset(RESOURCE_KINDS, 0.3)
        .map((kind) => ({ level: this.#random.pick(['read', 'write'] as const), kind, names: '*' }));
      return encodeRevokeEntries([{ rights, sessions: this.#pickSessions() }])[0] ?? encodeTickEntry();
    },
    fences: () => {
      const random = this.#random;
      const { index, machine } = this.#pair;
      if (random.chance(0.3)) return encodeTokenFloorEntry(random.below(index + 1));
      const held = random
        .subset(['a', 'b'], 0.5)
        .map((lock) => ({ lock, token: Math.max(1, index - random.below(6)) }));
      const released = random
        .subset([...machine.fences.exemptTokens.scan()], 0.3)
        .map(([lock, token]) => ({ lock, token }));
      return encodeTokenFloorEntry(Math.max(0, index - random.pick([0, 3, 50])), { held, released });
    },
    pressure: () => {
      const { droppedBytes = 0 } = this.#pair.machine.service(ShardQueueService)?.lifecycle.pressure.state ?? {};
      return encodePressureEntry({
        jobs_max: this.#random.pick([null, null, null, null, 0, 2]),
        dropTarget: droppedBytes + this.#random.pick([0, 1, 2000, 2 ** 30]),
      });
    },
    date: () => {
      this.#wallClockOffset = Math.max(1, this.#wallClockOffset + this.#random.pick(CLOCK_STEPS_MS));
      return encodeTimestampEntry(this.#random.chance(0.1) ? 0 : this.#wallClock, this.#random.chance(0.1));
    },
    plan: () => {
      const wallClock = this.#wallClock;
      const next = () =>
        this.#random.pick([
          0,
          wallClock - 1,
          wallClock + 1,
          wallClock + 1000,
          wallClock + 60_000,
          Number.MAX_SAFE_INTEGER,
        ]);
      const unplanned = [...this.#pair.machine.unplannedSchedules()].slice(0, 100);
      return encodePlanEntry(
        wallClock,
        unplanned.map(({ queue, name, timingIndex }) => [queue, name, timingIndex, next()]),
      );
    },
    wallPlan: () => {
      const random = this.#random;
      const wallClock = this.#wallClock;
      const schedules = this.#pair.machine.service(ShardQueueService)?.schedules;
      const planned = [...(schedules?.plannedCrons() ?? [])].map(([, state]) => state).filter(() => random.chance(0.3));
      return encodeCronPlanEntry(
        [...(schedules?.unplannedCrons() ?? []), ...planned]
          .slice(0, 100)
          .map(({ queue, name, timingIndex, lastRunAt }) => [
            queue,
            name,
            timingIndex,
            random.chance(0.1) ? wallClock : lastRunAt,
            random.pick([
              0,
              1,
              lastRunAt,
              wallClock - 1,
              wallClock + 1,
              wallClock + 1000,
              wallClock + 60_000,
              Number.MAX_SAFE_INTEGER,
            ]),
            random.pick(['', '', 'unknown time zone']),
          ]),
      );
    },
    found: () => {
      const members = NODE_IDS.slice(0, this.#random.pick([1, 1, 3])).map((id) => [id, 'host:1', 'a'] as const);
      return encodeBootstrapEntry('cluster', this.#random.pick([1, 4, 64]), 3, members);
    },
    place: () => {
      const ids = this.#listMembers().map(({ id }) => id);
      const moves = this.#pickPlacements().map(({ group, epoch }) => {
        const replicas = this.#random.subset(ids, 0.6);
        return [group, epoch, replicas, this.#random.pick(['', ...replicas])] as const;
      });
      return encodePlaceEntry(moves);
    },
    settled: () => encodeShardsSettledEntry(this.#pickPlacements().map(({ group, epoch }) => [group, epoch])),
    gone: () => encodeRemovalEntry(this.#listMembers().map(({ id, since }) => [id, since])),
  };

  constructor(random: RandomChoices, pair: ReplicaPair, clients: SimulatedClients) {
    this.#random = random;
    this.#pair = pair;
    this.#clients = clients;
  }

  get #wallClock(): number {
    return this.#wallClockOffset + this.#pair.time;
  }

  /** Usually picks one open session. Sometimes picks several, including ended sessions that a service still tracks. */
  #pickSessions(): number[] {
    const open = this.#clients.sessions.map(({ id }) => id);
    const { lastRecipientSession } = this.#clients;
    if (open.includes(lastRecipientSession) && this.#random.chance(0.6)) return [lastRecipientSession];
    if (open.length > 0 && this.#random.chance(0.7)) return [this.#random.pick(open)];
    return this.#random.subset([...new Set([...open, ...this.#pair.machine.sessions()])].slice(0, 1000), 0.5);
  }

  #listMembers() {
    return [...(this.#pair.machine.service(ClusterMap)?.members() ?? [])];
  }

  #pickPlacements() {
    return this.#random.subset([...(this.#pair.machine.service(ClusterMap)?.placements() ?? [])], 0.8);
  }
}
