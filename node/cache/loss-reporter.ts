/** Reports the losses of `memory` writes that this node's shards have recorded: in its log, status and metrics. */
import { LOSS_REMEDY, LOSS_REPORTED_MS, summarizeLatestLoss } from '../../protocol/schema/cache-losses.js';
import type { CacheLoss } from '../../protocol/schema/node-state.js';
import type { Replica } from '../replication/replicas/replica.js';
import { CoherenceService } from '../services/cache/coherence-service.js';
import type { ServiceCounts } from '../state-machine/create-machines.js';
import type { NodeEvent } from '../stats/node-event.js';

/** A log record waits this long for the other shards' losses. This also limits the rate of the records. */
const LOG_DELAY_MS = 1000;

interface LossReporterGroups {
  readonly serviceCounts: ServiceCounts;
  shards(): Iterable<Replica>;
}

export class LossReporter {
  readonly #groups: LossReporterGroups;
  readonly #wall: () => number;
  readonly #log: (event: NodeEvent, fields: Readonly<Record<string, unknown>>) => void;
  readonly #startedAt: number;
  #checkedLineCount = 0;
  #logAt = Number.POSITIVE_INFINITY;

  constructor(
    groups: LossReporterGroups,
    wall: () => number,
    log: (event: NodeEvent, fields: Readonly<Record<string, unknown>>) => void,
  ) {
    this.#groups = groups;
    this.#wall = wall;
    this.#log = log;
    this.#startedAt = wall();
  }

  get recentLosses(): CacheLoss[] {
    const since = this.#wall() - LOSS_REPORTED_MS;
    return this.#losses().filter(({ at }) => at > since);
  }

  /** In Unix ms; 0 if no shard has recorded a loss. */
  get lastLossAt(): number {
    return summarizeLatestLoss(this.#losses())?.at ?? 0;
  }

  /** Returns the monotonic time of the next check, or Infinity if none is needed. */
  poll(now: number): number {
    const { lostLines } = this.#groups.serviceCounts.cacheLines;
    if (lostLines === this.#checkedLineCount) return Number.POSITIVE_INFINITY;
    this.#logAt = Math.min(this.#logAt, now + LOG_DELAY_MS);
    if (now < this.#logAt) return this.#logAt;
    this.#checkedLineCount = lostLines;
    this.#logAt = Number.POSITIVE_INFINITY;
    // A replay of the log counts the losses of earlier processes again.
    const loss = summarizeLatestLoss(this.#losses().filter(({ since_start }) => since_start));
    if (loss !== undefined)
      this.#log('unflushed writes lost', { count: loss.count, keys: loss.keys, remedy: LOSS_REMEDY });
    return this.#logAt;
  }

  #losses(): CacheLoss[] {
    return [...this.#groups.shards()].flatMap(({ machine, raft, suspended }) => {
      const loss = suspended ? undefined : machine.service(CoherenceService)?.losses.latest;
      return loss === undefined ? [] : { group: raft.id, ...loss, since_start: loss.at >= this.#startedAt };
    });
  }
}
