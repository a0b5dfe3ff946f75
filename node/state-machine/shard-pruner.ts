/**
 * Deletes the queues and keys of a restored shard that belong to another shard after a split. Time does not advance
 * and the rules version stays, so nothing fires or expires that was not already due when the backup was taken.
 */

import { decode } from '../../protocol/encoding/codec.js';
import type { ResultOf } from '../../protocol/schema/operations.js';
import { firstItems } from '../engine/entry-budget.js';
import { ENTRY_SESSIONS_MAX, encodePressureEntry, encodeSweepEntry, encodeTickEntry } from '../engine/log-entries.js';
import type { Instant, Outcome } from '../engine/service.js';
import type { RowStore } from '../engine/tables/row-store.js';
import type { SortedIndex } from '../engine/tables/table.js';
import type { Tables } from '../engine/tables/tables.js';
import { CoherenceService } from '../services/cache/coherence-service.js';
import { emptyPage } from '../services/queues/commands/bulk-operations.js';
import { ShardQueueService } from '../services/queues/queues.js';
import type { GroupMachine } from './group-machine.js';

/** The caller can write a checkpoint after each step. */
export type Steps = Generator<void, void, void>;
type IsMoved = (name: string) => boolean;

/**
 * The tables whose rows outlive a queue's jobs and the sessions, and on which no other stored row depends. The first
 * string in each key is the name of a queue or a cache key.
 */
const NAMED_TABLES = [
  'cache.loads.failures',
  'queues.flows.postponed',
  'queues.flows.redrives',
  'queues.groups.throttles',
  'queues.groups.throttles.timers',
  'queues.kept',
  'queues.notified',
  'queues.partitions',
  'queues.partitions.throttles',
  'queues.partitions.throttles.timers',
  'queues.pressure.growing',
  'queues.produced',
  'queues.rates',
  'queues.rates.windows',
  'queues.restores',
  'queues.settings',
  'queues.throttles',
  'queues.throttles.timers',
  'queues.windows',
];

export class ShardPruner {
  readonly #machine: GroupMachine;
  readonly #tables: Tables;
  readonly #queues: ShardQueueService;
  readonly #nextIndex: () => number;

  /** `nextIndex` returns log indexes between the last one of the backup and the first one of the new cluster. */
  constructor(machine: GroupMachine, tables: Tables, nextIndex: () => number) {
    this.#machine = machine;
    this.#tables = tables;
    this.#queues = machine.service(ShardQueueService) as ShardQueueService;
    this.#nextIndex = nextIndex;
  }

  /**
   * Does what the first leader of a restored cluster does. Otherwise waiting commands, cache lines and cached responses
   * would still refer to the names that move, and a waiting command could create one in the wrong shard.
   */
  *endSessions(): Steps {
    const machine = this.#machine;
    // The old cluster's lack of disk space must not drop history here.
    this.#apply(encodePressureEntry({ jobs_max: null, dropTarget: 0 }));
    for (;;) {
      const sessions = firstItems(machine.sessions(), ENTRY_SESSIONS_MAX);
      if (sessions.length > 0) this.#apply(encodeSweepEntry(Math.max(...sessions) + 1, sessions));
      yield* this.#finishDueWork();
      if (firstItems(machine.sessions(), 1).length === 0) return;
    }
  }

  /** The sessions must have ended. Afterwards, the state machine is only good for writing its checkpoint. */
  *prune(isMoved: IsMoved): Steps {
    yield* this.#deleteQueues(isMoved);
    const cache = this.#machine.service(CoherenceService) as CoherenceService;
    // A loss names only some of its keys, so it cannot be divided.
    cache.losses.clear();
    yield* cache.arbiter.directory.keys.rewriteWithout(isMoved);
    for (const name of NAMED_TABLES) {
      const table = this.#tables.lookUp(name).store as RowStore & SortedIndex<unknown, unknown>;
      for (const [key] of table.scan()) {
        if (isMoved([key].flat().find((element) => typeof element === 'string') as string)) table.delete(key);
        yield;
      }
    }
  }

  *#deleteQueues(isMoved: IsMoved): Steps {
    const { lifecycle, schedules } = this.#queues;
    const { events, dedupWindow, chunks, messages, retention } = lifecycle;
    const moved = (queues: Iterable<string>) => [...queues].filter(isMoved);
    for (const queue of moved(schedules.queueNames()))
      for (const [name] of schedules.listForQueue(queue, '', this.#beginStep())) {
        schedules.remove(queue, name);
        yield;
      }
    // Without a retention period, the events are due for removal, and the purge records none.
    for (const queue of moved(events.retainingQueues())) events.setRetention(queue, 0, this.#beginStep());
    // Removing a job can add or complete a job in another queue. That queue has the same tag, so it moves too.
    for (;;) {
      // The holds of sessionless deliveries would end only with time.
      for (const [queue, id] of [...lifecycle.groupHolds.jobsOfSession(0)])
        if (isMoved(queue)) lifecycle.endGroupHold(queue, id);
      const queues = moved([
        ...Array.from(messages.nonEmptyQueues(), ({ name }) => name),
        ...Array.from(retention.lists.queuesWith('completed').scan(), ([name]) => name),
      ]);
      if (queues.length === 0) break;
      for (const queue of queues) yield* this.#empty(queue);
    }
    for (const queue of moved(dedupWindow.queueNames())) {
      dedupWindow.clear(queue);
      yield;
    }
    yield* chunks.releaseForListeners(isMoved);
    yield* this.#finishDueWork();
  }

  *#empty(queue: string): Steps {
    const { lifecycle } = this.#queues;
    let cursor = 0;
    do {
      const page = emptyPage(lifecycle, cursor, { queue, session: 0, at: this.#beginStep(), serveWaiters() {} });
      [, cursor] = decode((page as Outcome & { form: 'result' }).bytes) as ResultOf<'queue.empty'>;
      yield;
    } while (cursor !== 0);
  }

  *#finishDueWork(): Steps {
    // The first entry also makes the state machine read the deadlines that the direct calls have changed.
    do {
      this.#apply(encodeTickEntry());
      yield;
    } while (this.#machine.deadline() <= this.#machine.time);
  }

  #apply(entry: Buffer): void {
    const { time, rules } = this.#machine;
    this.#machine.applyEntry(entry, { index: this.#nextIndex(), term: 0, time, version: rules.version });
  }

  #beginStep(): Instant {
    const { time, timeline, rules, work } = this.#machine;
    work.beginEntry();
    const { hasTimestamp } = timeline;
    const [date, wall] = [timeline.dateAt(time), timeline.wallAt(time)];
    return { time, date, wall, hasTimestamp, rulesVersion: rules.version, work };
  }
}
