/** The state machine of one Raft group on an in-memory state store, wired up as in a real node. */

import { RULES_V3 } from '../../node/engine/rules.js';
import type { LogPosition } from '../../node/engine/service.js';
import { type CheckpointView, keyPrefixOf } from '../../node/engine/tables/checkpoint-view.js';
import { Tables } from '../../node/engine/tables/tables.js';
import { GroupRows } from '../../node/replication/groups/group-rows.js';
import { ValueStore } from '../../node/services/cache/key-store.js';
import { MESSAGES_TABLE, MessageStore, VALUES_TABLE } from '../../node/services/messages/message-store.js';
import {
  createCoordinationMachine,
  createShardMachine,
  type MachineLimits,
  ServiceCounts,
} from '../../node/state-machine/create-machines.js';
import type { TableHashes } from '../../node/state-machine/digest.js';
import type { ApplyResult, GroupMachine } from '../../node/state-machine/group-machine.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { type Row, RowStore } from './row-store.js';

type LoggedEntry = readonly [entry: Buffer, position: LogPosition];

/** A checkpoint in progress. `entries` is the number of log entries that it covers. */
interface PendingCheckpoint {
  readonly view: CheckpointView;
  readonly slices: Buffer[];
  readonly clusterTime: number;
  readonly entryCount: number;
}

interface ReplicaState {
  readonly machine: GroupMachine;
  readonly tables: Tables;
  readonly messages: MessageStore;
  readonly values: ValueStore;
}

export class TestReplica {
  readonly #group: string;
  readonly #limits: MachineLimits;
  readonly #store: RowStore;
  readonly #counts = new ServiceCounts();
  #state: ReplicaState;
  /** Cluster time of the last committed checkpoint, in ms. */
  #checkpointTime: number;
  /** The log entries after the last committed checkpoint. */
  #log: LoggedEntry[] = [];
  #pendingCheckpoint: PendingCheckpoint | undefined;
  #wasRestarted = false;

  /** Starts from a checkpoint that consists of `rows` and was taken at the cluster time `time`. */
  constructor(group: string, limits: MachineLimits, rows: Iterable<Row> = [], time = 0) {
    this.#group = group;
    this.#limits = limits;
    this.#store = new RowStore(rows);
    this.#checkpointTime = time;
    this.#state = this.#loadCheckpoint();
  }

  get machine(): GroupMachine {
    return this.#state.machine;
  }

  /** Returns the logical rows, which do not depend on the storage layout. */
  rows(): Row[] {
    return [...this.#state.tables.rows()];
  }

  apply(entry: Buffer, position: LogPosition): ApplyResult {
    this.#log.push([entry, position]);
    return this.#apply(entry, position);
  }

  /**
   * Writes one slice of a checkpoint, starting a new one if necessary. Returns true if the checkpoint was committed.
   */
  writeCheckpointSlice(bytes: number): boolean {
    const { machine } = this;
    if (this.#pendingCheckpoint === undefined) machine.enableRowCounts();
    this.#pendingCheckpoint ??= {
      view: machine.beginCheckpoint(),
      slices: [],
      clusterTime: machine.time,
      entryCount: this.#log.length,
    };
    const { view, slices, clusterTime, entryCount } = this.#pendingCheckpoint;
    const slice = view.next(bytes, Buffer.allocUnsafeSlow(bytes));
    if (slice !== null) {
      slices.push(slice);
      return false;
    }
    this.#store.commit(slices);
    view.onFlushed();
    this.#checkpointTime = clusterTime;
    this.#log.splice(0, entryCount);
    this.#pendingCheckpoint = undefined;
    return true;
  }

  /** Writes checkpoints until the store has the current state. */
  checkpoint(): void {
    while (this.#log.length > 0 || this.#pendingCheckpoint !== undefined) this.writeCheckpointSlice(4096);
  }

  /** Writes a checkpoint, and computes from it the digest that a cluster uses to compare its replicas. */
  digest(): TableHashes {
    this.checkpoint();
    const digest = this.machine.createDigest();
    for (const { key, value } of this.#store.rowsAfter(this.#group, Buffer.alloc(0))) digest.add(key, value);
    return digest.finish();
  }

  /** Evicts from memory all message bodies and cache values that are already in the store. */
  evictBodies(): void {
    this.#state.messages.evictBodies(0);
    this.#state.values.evictBodies(0);
  }

  /** Discards all in-memory state, loads the last committed checkpoint and replays the entries after it. */
  restart(): void {
    this.#pendingCheckpoint = undefined;
    this.#wasRestarted = true;
    this.#state = this.#loadCheckpoint();
    for (const [entry, position] of this.#log) this.#apply(entry, position);
  }

  #apply(entry: Buffer, position: LogPosition): ApplyResult {
    // The message store's clock is not stored in any row. Up to version 3 rules, the rate limiter reads that clock as
    // in 0.2.0, so the test sets it identically on all replicas. Under later rules nothing may depend on it, so
    // restarted replicas deliberately get a wrong value.
    if ((position.version ?? 0) <= RULES_V3) this.#state.messages.setTime(position.time);
    else if (this.#wasRestarted) this.#state.messages.setTime(0);
    return this.machine.applyEntry(entry, position);
  }

  #loadCheckpoint(): ReplicaState {
    const [group, store] = [this.#group, this.#store];
    const rowReader = (table: string) => (key: Buffer) =>
      store.readRow(group, Buffer.concat([keyPrefixOf(table), key]));
    const messages = new MessageStore(rowReader(MESSAGES_TABLE));
    const values = new ValueStore(rowReader(VALUES_TABLE));
    const tables = new Tables(undefined, (table) => new GroupRows(store, group, keyPrefixOf(table)));
    const machine =
      group === COORDINATION_GROUP
        ? createCoordinationMachine(tables, this.#limits, this.#counts).machine
        : createShardMachine(group, tables, this.#limits, messages, values, this.#counts);
    for (let after: Buffer | undefined = Buffer.alloc(0); after !== undefined;) {
      const rows = store.rowsAfter(group, after);
      after = undefined;
      for (const { key, value } of rows) {
        after = machine.loadRow(key, value);
        if (after !== undefined) break;
      }
    }
    machine.onRestored(this.#checkpointTime);
    return { machine, tables, messages, values };
  }
}
