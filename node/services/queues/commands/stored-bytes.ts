/** Estimates how much queues store, from the totals that their stores already keep. Only monitoring reads the sizes. */
import type { QueueSize } from '../../../../protocol/schema/node-state.js';
import { firstItems } from '../../../engine/entry-budget.js';
import { MESSAGE_HEADER_BYTES } from '../../messages/row-formats.js';
import { UsageRanking } from '../core/usage-ranking.js';
import type { ChildRecords } from '../flows/child-records.js';
import { COMPLETED_JOB_BYTES, type JobHistory } from '../history/job-history.js';
import type { QueueStores } from '../lifecycle/queue-stores.js';

/** The header of a message's body, and its state bits. */
const MESSAGE_BYTES = MESSAGE_HEADER_BYTES + 4;
/** `findLargest` measures this many queues with the largest backlogs, and as many with the largest histories. */
const CANDIDATES_MAX = 8;
/** Smaller backlogs fill no disk. Leaving them unranked spares their changes an update of the ranking. */
const RANKED_BYTES_MIN = 16 << 10;

export class StoredBytes {
  readonly #stores: QueueStores;
  readonly #history: JobHistory;
  readonly #children: ChildRecords;
  readonly #byBacklog = new UsageRanking((queue) => {
    const bytes = this.#backlogBytesOf(queue);
    return bytes < RANKED_BYTES_MIN ? 0 : bytes;
  });

  constructor(stores: QueueStores, history: JobHistory, children: ChildRecords) {
    this.#stores = stores;
    this.#history = history;
    this.#children = children;
    for (const store of [stores.messages, stores.chunks.usage, stores.jobTables])
      store.observe(this.#byBacklog.invalidate);
  }

  of(queue: string): number {
    const { retention, events, dedupWindow } = this.#stores;
    const completed = retention.completed.totals.of(queue);
    const history = completed.amount + completed.rows * COMPLETED_JOB_BYTES + events.diskBytesOf(queue);
    return this.#backlogBytesOf(queue) + history + this.#children.totals.of(queue).amount + dedupWindow.bytesOf(queue);
  }

  /** The size of all queues of the shard. */
  get total(): number {
    const { messages, chunks, jobTables, retention, events, dedupWindow } = this.#stores;
    const backlog = messages.bytes + messages.size * MESSAGE_BYTES + chunks.usage.total.stored + jobTables.bytes;
    // These two totals include chunked values once for each holder.
    const completed = retention.completed.bytes - chunks.usage.total.completed;
    const childResults = this.#children.resultBytes - chunks.usage.total.children;
    const history = completed + retention.completed.size * COMPLETED_JOB_BYTES + events.diskBytes;
    return backlog + history + childResults + dedupWindow.bytesOf();
  }

  /** Returns the largest queues and some others, in no order. Measuring every queue would read the state store. */
  findLargest(): QueueSize[] {
    const names = new Set([
      ...firstItems(this.#byBacklog.queues(), CANDIDATES_MAX),
      // These take the place of the ranked queues if all backlogs are small.
      ...firstItems(this.#stores.messages.nonEmptyQueues(), CANDIDATES_MAX).map(({ name }) => name),
      ...this.#history.findLargestQueues(CANDIDATES_MAX),
    ]);
    return Array.from(names, (name) => ({ name, bytes: this.of(name) }));
  }

  /** Includes the chunked values and the job data of completed jobs, which are not counted separately. */
  #backlogBytesOf(queue: string): number {
    const { messages, chunks, jobTables } = this.#stores;
    const { size = 0, bytes = 0 } = messages.find(queue) ?? {};
    return bytes + size * MESSAGE_BYTES + chunks.usage.of(queue).stored + jobTables.bytesOf(queue);
  }
}

/** Sorts the largest queue first. */
export function compareSizes(a: QueueSize, b: QueueSize): number {
  return b.bytes - a.bytes || (a.name < b.name ? -1 : 1);
}
