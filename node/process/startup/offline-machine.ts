/** Runs one Raft group's state machine outside a node, on a writable state store. */
import { decode } from '../../../protocol/encoding/codec.js';
import type { Scheduler } from '../../../protocol/platform/env.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { keyPrefixOf } from '../../engine/tables/checkpoint-view.js';
import { ReadBudget } from '../../engine/tables/read-cache.js';
import { Tables } from '../../engine/tables/tables.js';
import type { Environment } from '../../environment/environment.js';
import { rowsAfter, type StateStore } from '../../environment/state-store.js';
import { restoreCheckpoint } from '../../replication/checkpoints/restore.js';
import { type GroupRowSource, GroupRows } from '../../replication/groups/group-rows.js';
import { ValueStore } from '../../services/cache/key-store.js';
import { MESSAGES_TABLE, MessageStore, VALUES_TABLE } from '../../services/messages/message-store.js';
import { createCoordinationMachine, createShardMachine } from '../../state-machine/create-machines.js';
import type { GroupMachine } from '../../state-machine/group-machine.js';
import type { CheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { failIfDiskFull } from './disk-full.js';
import { fromCallback } from './join.js';

/** The size limit of each cache: rows of paged tables, message bodies, and values of keys. */
const BYTES_PER_CACHE_MAX = 8 << 20;
const FLUSH_BATCH_BYTES = 1 << 20;

export class OfflineStateMachine {
  readonly machine: GroupMachine;
  readonly #scheduler: Scheduler;
  readonly #store: StateStore;
  readonly #space: number;
  readonly tables: Tables;
  readonly #bodyCaches: readonly MessageStore[] = [];

  private constructor(scheduler: Scheduler, store: StateStore, group: string, space: number, shardCount: number) {
    this.#scheduler = scheduler;
    this.#store = store;
    this.#space = space;
    if (group === COORDINATION_GROUP) {
      this.tables = new Tables();
      this.machine = createCoordinationMachine(this.tables).machine;
      return;
    }
    const reads: GroupRowSource = {
      readRow: (_, key) => store.get(space, key),
      rowsAfter: (_, key) => rowsAfter(store, space, key),
    };
    const budget = new ReadBudget(BYTES_PER_CACHE_MAX);
    const rowsOf = (table: string) => new GroupRows(reads, group, keyPrefixOf(table), budget);
    const [messageRows, valueRows] = [rowsOf(MESSAGES_TABLE), rowsOf(VALUES_TABLE)];
    const messages = new MessageStore((key) => messageRows.get(key));
    const values = new ValueStore((key) => valueRows.get(key));
    this.#bodyCaches = [messages, values];
    this.tables = new Tables(undefined, rowsOf);
    this.machine = createShardMachine(group, this.tables, {}, messages, values, undefined, shardCount);
  }

  /** Loads a checkpoint like a starting node. Index 0 means that there is none. @throws BadRow, StorageError */
  static async load(
    env: Environment,
    store: StateStore,
    group: string,
    metadata: CheckpointMetadata,
    shardCount: number,
  ): Promise<OfflineStateMachine> {
    const loaded = new OfflineStateMachine(env.scheduler, store, group, metadata.space, shardCount);
    const source = { scheduler: env.scheduler, store, isClosed: () => false };
    if (metadata.index > 0)
      await fromCallback<void>((done) => restoreCheckpoint(source, loaded.machine, metadata, done));
    return loaded;
  }

  /** Decodes all stored rows, including those of paged tables, which loading skips. @throws if a row is invalid */
  decodeRows(): void {
    for (const { key, value } of rowsAfter(this.#store, this.#space, Buffer.alloc(0))) {
      const nameEnd = key.indexOf(0);
      const { codec } = this.tables.lookUp(key.toString('utf8', 0, nameEnd));
      // The empty key holds the table's row count.
      if (nameEnd < key.length - 1) codec?.row.unpack(decode(value), codec.key.decode(key.subarray(nameEnd + 1)));
    }
  }

  async flush(): Promise<void> {
    // Derived tables can be evicted from memory only after their rows have been counted.
    this.machine.enableRowCounts();
    const checkpointView = this.machine.beginCheckpoint();
    const write = this.#store.begin();
    for (
      let rows = checkpointView.next(FLUSH_BATCH_BYTES);
      rows !== null;
      rows = checkpointView.next(FLUSH_BATCH_BYTES)
    )
      if (rows.length > 0) write.add(this.#space, rows);
    const committed = fromCallback<void>((done) => write.commit(null, done));
    await failIfDiskFull(this.#scheduler, () => this.#store.isDiskFull, committed);
    checkpointView.onFlushed();
    for (const cache of this.#bodyCaches) cache.evictBodies(BYTES_PER_CACHE_MAX);
  }
}
