/** What both directions of a copy read from a BullMQ queue on Concord. Its record and ledger are cache keys. */
import type { Cache, Cluster, Queue } from '../../protocol/client/types.js';
import { decodeBody } from '../../protocol/encoding/body-value.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../protocol/schema/operations.js';
import { fromPairs } from '../../protocol/schema/primitives/named-values.js';
import {
  type BullMQJobState,
  CHILDREN_RESULT,
  INVENTORY_RESULT,
  LIST_RESULT,
} from '../../protocol/schema/services/queues/bullmq.js';
import type { StoredScheduler } from '../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQKeyOf } from '../../protocol/schema/services/queues/bullmq-format.js';
import { CHILD_STANDINGS } from '../../protocol/schema/services/queues/flows.js';
import type { CopiedState, CopyRecord, Hash, ListedJob, QueueEnd, QueueStatus, SourceMarker } from './queue-ends.js';
import { mapInBatches } from './queue-ends.js';

export interface ConcordServer {
  readonly cluster: Cluster;
  /** The start of the native names of the prefix's queues. */
  readonly tag: string;
}

export const CALL_OPTIONS = { timeout_ms: 30_000 };
const PAGE_MAX = 1000;

export class ConcordQueue implements QueueEnd {
  readonly system = 'Concord';
  readonly server: ConcordServer;
  readonly prefix: string;
  readonly name: string;
  readonly label: string;
  readonly handle: Queue;
  readonly cache: Cache;
  readonly recordKey: string;
  readonly markerKey: string;

  constructor(server: ConcordServer, prefix: string, name: string) {
    this.server = server;
    this.prefix = prefix;
    this.name = name;
    this.label = server.tag + name;
    this.handle = server.cluster.queue(this.label);
    this.cache = server.cluster.cache();
    this.recordKey = bullMQKeyOf(this.label, 'meta', 'import');
    this.markerKey = bullMQKeyOf(this.label, 'meta', 'moved');
  }

  async readStatus(): Promise<QueueStatus> {
    const status = fromPairs(await this.read('bullmq.status', []));
    const { paused = false, concurrency, window: [count, left_ms] = [0, 0, 0] } = status;
    const expires = Date.now() + left_ms;
    const { fields } = (await this.cache.get<{ fields?: Hash }>(bullMQKeyOf(this.label, 'meta'), CALL_OPTIONS)) ?? {};
    return {
      isPaused: paused,
      limits: { concurrency: concurrency?.toString(), max: fields?.['max'], duration: fields?.['duration'] },
      window: { count, expires },
    };
  }

  async readInventory() {
    return fromPairs(INVENTORY_RESULT.toFields(await this.read('bullmq.inventory', [])).figures);
  }

  async readLastId(): Promise<number> {
    return (await this.readInventory()).last_id ?? 0;
  }

  async listIds(state: CopiedState): Promise<ListedJob[]> {
    return (await this.#list(state)).map((id) => ({ id, state }));
  }

  listActiveIds(): Promise<string[]> {
    return this.#list('active');
  }

  async #list(state: BullMQJobState): Promise<string[]> {
    const jobs: string[] = [];
    let cursor: number[] = [];
    do {
      const page = LIST_RESULT.toFields(await this.read('bullmq.list', [state, [['cursor', cursor]]]));
      jobs.push(...page.jobIds);
      ({ cursor } = page);
    } while (cursor.length > 0);
    return jobs;
  }

  async readSchedulers(): Promise<StoredScheduler[]> {
    const schedulers: StoredScheduler[] = [];
    let cursor = '';
    do {
      const [values, next] = await this.read('bullmq.values', ['scheduler', cursor]);
      schedulers.push(...values.map((value) => decodeBody(value) as StoredScheduler));
      cursor = next;
    } while (cursor !== '');
    return schedulers;
  }

  readRecord(): Promise<CopyRecord | undefined> {
    return this.cache.get<CopyRecord>(this.recordKey, CALL_OPTIONS);
  }

  readMarker(): Promise<SourceMarker | undefined> {
    return this.cache.get<SourceMarker>(this.markerKey, CALL_OPTIONS);
  }

  async readLedger(): Promise<string[]> {
    const keys = await this.keysFrom(`${this.recordKey}:`);
    return (await mapInBatches(keys, async (key) => (await this.cache.get<string[]>(key, CALL_OPTIONS)) ?? [])).flat();
  }

  async setPaused(paused: boolean): Promise<void> {
    await this.handle.settings({ paused }, CALL_OPTIONS);
  }

  async findDedupHolder(id: string): Promise<string | undefined> {
    return fromPairs(await this.read('bullmq.status', [['dedup', id]])).holder;
  }

  async readChildren(id: string) {
    const children: ResultOf<'bullmq.children'>[1][number][] = [];
    let from = 0;
    do {
      const page = await this.read('bullmq.children', [id, [...CHILD_STANDINGS], from, PAGE_MAX]);
      const { rows, next } = CHILDREN_RESULT.toFields(page);
      children.push(...rows);
      from = next;
    } while (from !== 0);
    return children;
  }

  /** The key must have this queue's prefix. */
  locate(key: string): [queue: string, jobId: string] {
    const [name, ...id] = key.slice(this.prefix.length + 1).split(':');
    return [this.server.tag + name, id.join(':')];
  }

  async keysFrom(start: string): Promise<string[]> {
    const keys: string[] = [];
    for await (const key of this.cache.keys(start, CALL_OPTIONS)) keys.push(key);
    return keys;
  }

  async read<N extends OperationName>(name: N, argument: ArgumentOf<N>, queue = this.label): Promise<ResultOf<N>> {
    return (await this.server.cluster.read(name, argument, { ...CALL_OPTIONS, queue })).value;
  }

  async command<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options = CALL_OPTIONS,
  ): Promise<ResultOf<N>> {
    const { value } = await this.server.cluster.command(name, argument, { ...options, queue: this.label });
    return value;
  }
}
