/** Creates the state machines of a node's Raft groups, and connects them to the state store. */
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { keyPrefixOf } from '../../engine/tables/checkpoint-view.js';
import { ReadBudget } from '../../engine/tables/read-cache.js';
import { Tables } from '../../engine/tables/tables.js';
import type { GroupId } from '../../raft/types.js';
import { ValueStore } from '../../services/cache/key-store.js';
import type { VersionRow } from '../../services/files/rows.js';
import { MESSAGES_TABLE, MessageStore, VALUES_TABLE } from '../../services/messages/message-store.js';
import type { UserChange } from '../../services/users/users.js';
import {
  type CoordinationMachine,
  createCoordinationMachine,
  createShardMachine,
  type MachineLimits,
  type ServiceCounts,
} from '../../state-machine/create-machines.js';
import type { GroupMachine } from '../../state-machine/group-machine.js';
import { type GroupRowSource, GroupRows } from './group-rows.js';

/** The fraction of the memory budget for rows that paged tables have read from the state store. */
const READ_CACHE_FRACTION = 1 / 16;

export interface StateMachinesHost extends GroupRowSource {
  onFileVersionRemoved(version: VersionRow, path: string): void;
}

export class StateMachines {
  /** The services of the coordination group. `reset` replaces them. */
  coordinationMachine: CoordinationMachine;
  /** For each shard, the stores of its queue messages and of its key values. */
  readonly messageStores = new Map<GroupId, readonly MessageStore[]>();
  readonly #limits: MachineLimits;
  readonly #shardCount: number;
  readonly #counts: ServiceCounts;
  readonly #host: StateMachinesHost;
  readonly #readBudget: ReadBudget;
  readonly #createServices: () => CoordinationMachine;

  constructor(
    {
      limits = {},
      memory_budget,
      shards,
    }: { readonly limits?: MachineLimits; readonly memory_budget: number; readonly shards: number },
    counts: ServiceCounts,
    host: StateMachinesHost,
    onUserChanged: (change: UserChange) => void,
  ) {
    this.#limits = limits;
    this.#shardCount = shards;
    this.#counts = counts;
    this.#host = host;
    this.#readBudget = new ReadBudget(memory_budget * READ_CACHE_FRACTION);
    this.#createServices = () =>
      createCoordinationMachine(new Tables(), limits, counts, host.onFileVersionRemoved, onUserChanged);
    this.coordinationMachine = this.#createServices();
  }

  /** Returns an empty state machine, which replaces any earlier one of the Raft group. */
  reset(id: GroupId): GroupMachine {
    if (id !== COORDINATION_GROUP) return this.#createShard(id);
    this.coordinationMachine = this.#createServices();
    return this.coordinationMachine.machine;
  }

  #createShard(id: GroupId): GroupMachine {
    const rowsOf = (table: string) => new GroupRows(this.#host, id, keyPrefixOf(table), this.#readBudget);
    const readerOf = (rows: GroupRows) => (key: Buffer) => rows.get(key);
    const messages = new MessageStore(readerOf(rowsOf(MESSAGES_TABLE)));
    const values = new ValueStore(readerOf(rowsOf(VALUES_TABLE)));
    this.messageStores.set(id, [messages, values]);
    return createShardMachine(
      id,
      new Tables(undefined, rowsOf),
      this.#limits,
      messages,
      values,
      this.#counts,
      this.#shardCount,
    );
  }
}
