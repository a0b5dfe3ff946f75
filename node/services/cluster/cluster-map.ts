/**
 * The map of the cluster: its members, and on which of them its shards should be. Members join and leave by commands; all other changes are proposed by the
 * leader of the group. Each of those entries names the state that it was based on, so an entry that arrives late or twice has no effect.
 */
import { encode } from '../../../protocol/codec.js';
import { list, text, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import {
  REPLICAS_DEFAULT,
  REPLICAS_MAX,
  ZONE_LENGTH_MAX,
  ZONE_PATTERN,
  ZONE_RULE,
  type ZoneLookup,
} from '../../../protocol/replication.js';
import { CLUSTER_SERVICE } from '../../../protocol/services/cluster.js';
import type { InternalEntry } from '../entry.js';
import { stringKey } from '../keys.js';
import {
  type Handlers,
  type Outcome,
  type Position,
  type ResourceUsage,
  rejection,
  result,
  type Service,
} from '../machine.js';
import { fillPage, listAllOrReject } from '../paging.js';
import type { RowCodec } from '../stored-table.js';
import type { Table } from '../table.js';
import type { Tables } from '../tables.js';
import { type Member, type MemberLimits, Members } from './members.js';
import { type Placement, Placements } from './placements.js';

/** The settings of the cluster as a whole. */
export interface ClusterFacts {
  /** The name of the cluster, with a part that distinguishes it from others of that name. */
  readonly cluster: string;
  /** Number of shards. It never changes. */
  readonly shards: number;
  /** The replication factor: replicas of each shard, if there are as many members. `shard.replicas` changes it. */
  readonly copies: number;
  /** Ids of the first members: the configuration with which the log of every group begins. */
  readonly firstMembers: readonly string[];
  /** Index of the last entry that changed anything on the map. */
  readonly changed: number;
}

const FACTS = tuple(text(LIMITS.name_length_max), u32, u32, list(text(LIMITS.id_length_max), LIMITS.members_max), u53);
export const FACTS_ROW: RowCodec<unknown, ClusterFacts> = {
  pack: ({ cluster, shards, copies, firstMembers, changed }) => [cluster, shards, copies, firstMembers, changed],
  unpack(packed) {
    const [cluster, shards, copies, firstMembers, changed] = FACTS.check(packed);
    return { cluster, shards, copies, firstMembers, changed };
  },
};
const ZONE_NAME = text(ZONE_LENGTH_MAX);
const ZONE_ROW: RowCodec<string, string> = {
  since: 5,
  pack: (zone) => zone,
  unpack: (packed) => ZONE_NAME.check(packed),
};
/** The key of the only row of the table. */
const ONLY = 'cluster';

/** The map. Empty until the cluster is founded. */
export class ClusterMap implements Service<typeof CLUSTER_SERVICE> {
  readonly declaration = CLUSTER_SERVICE;
  readonly #rows: Table<string, ClusterFacts>;
  readonly #membership: Members;
  readonly #shards: Placements;
  /** The zone of each member that has one. */
  readonly #zones: Table<string, string>;
  readonly handlers: Handlers<typeof CLUSTER_SERVICE> = {
    'member.join': (argument, _command, { index }) => {
      if (this.facts === undefined) return rejection('NOT_FOUNDED');
      return this.#membership.join(argument, index) ?? result(encode(this.#welcome(this.facts, index)));
    },
    'member.move': (argument, _command, { index }) => this.#membership.move(argument, index),
    'member.leave': ([id], _command, { index }) =>
      this.#membership.leave(id, index) ?? result(encode(this.member(id)?.state)),
    'member.list': () =>
      listAllOrReject([...this.#membership.all()].map(listed), Number.POSITIVE_INFINITY, 'use member.page'),
    'member.page': ([after, most]) => {
      const members = [...this.#membership.all()].filter(({ id }) => id > after);
      const { rows, hasMore } = fillPage(members.map(listed), most);
      return result(encode([rows, hasMore]));
    },
    'member.zone': ([id, zone], _command, { index }) => this.#setZone(id, zone, index),
    'shard.replicas': ([replicas], _command, { index }) => this.#setReplicas(replicas, index),
    'shard.map': () => result(encode([...this.placements()].map(mapped))),
  };

  constructor(tables: Tables, limits?: MemberLimits) {
    const changed = (index: number): void => this.#markChanged(index);
    this.#rows = tables.open('cluster', stringKey, FACTS_ROW);
    this.#zones = tables.open('cluster.zones', stringKey, ZONE_ROW);
    this.#membership = new Members(tables, changed, limits);
    this.#shards = new Placements(tables, changed);
  }

  onRestored(): void {
    this.#membership.restored();
  }

  /** Undefined until the cluster is founded. */
  get facts(): ClusterFacts | undefined {
    return this.#rows.get(ONLY);
  }

  /**
   * Index of the last entry that changed a member or a placement; 0 before the cluster is founded. Whoever has seen the map at this number has seen all
   * changes. It is the same on all replicas, and stored with the rows; 0 while the rows are still being read back.
   */
  get changed(): number {
    return this.facts?.changed ?? 0;
  }

  /** The replication factor. */
  get replicas(): number {
    return this.facts?.copies ?? REPLICAS_DEFAULT;
  }

  readonly zoneOf: ZoneLookup = (id) => this.#zones.get(id) ?? '';

  /** The present members by id, including those that are leaving. */
  members(): IterableIterator<Member> {
    return this.#membership.current();
  }

  /** The member with that id, even if it was removed. */
  member(id: string): Member | undefined {
    return this.#membership.find(id);
  }

  /** Ids of all present and former members. */
  names(): string[] {
    return [...this.#membership.all()].map(({ id }) => id);
  }

  /** Ids of former members. */
  removed(): string[] {
    return [...this.#membership.all()].filter(({ state }) => state === 'removed').map(({ id }) => id);
  }

  /** Where that shard should be. */
  placement(group: string): Placement | undefined {
    return this.#shards.find(group);
  }

  /** Where all shards should be, by name. */
  placements(): IterableIterator<Placement> {
    return this.#shards.all();
  }

  applyInternalEntry(entry: InternalEntry, { index }: Position): boolean {
    switch (entry.kind) {
      case 'found':
        this.#found(entry, index);
        return true;
      case 'place': {
        const mayTake = (id: string): boolean => this.member(id)?.state === 'member';
        for (const move of entry.moves) this.#shards.place(move, mayTake, index);
        return true;
      }
      case 'settled':
        for (const [group, epoch] of entry.shards) this.#shards.settle(group, epoch, index);
        return true;
      case 'gone':
        for (const [id, since] of entry.members) if (!this.#shards.wants(id)) this.#remove(id, since, index);
        return true;
      default:
        return false;
    }
  }

  resourceUsage(): ResourceUsage {
    return this.#membership.holdings();
  }

  #markChanged(index: number): void {
    if (this.facts !== undefined) this.#rows.put(ONLY, { ...this.facts, changed: index });
  }

  #remove(id: string, since: number, index: number): void {
    this.#membership.remove(id, since, index);
    if (this.member(id)?.state === 'removed' && this.zoneOf(id) !== '') this.#zones.delete(id);
  }

  #setZone(id: string, zone: string, index: number): Outcome {
    if (zone !== '' && !ZONE_PATTERN.test(zone)) return rejection('INVALID', `a zone must be ${ZONE_RULE}`);
    if ((this.member(id)?.state ?? 'removed') === 'removed')
      return rejection('UNKNOWN_NODE', `cannot set the zone of ${id}: it is not a member`, { id });
    if (zone === this.zoneOf(id)) return result(encode(false));
    if (zone === '') this.#zones.delete(id);
    else this.#zones.put(id, zone);
    this.#markChanged(index);
    return result(encode(true));
  }

  #setReplicas(replicas: number, index: number): Outcome {
    const { facts } = this;
    if (facts === undefined) return rejection('NOT_FOUNDED');
    if (replicas < 1 || replicas > REPLICAS_MAX)
      return rejection('INVALID', `the replication factor must be 1 to ${REPLICAS_MAX}, got ${replicas}`);
    if (replicas !== facts.copies) this.#rows.put(ONLY, { ...facts, copies: replicas, changed: index });
    return result(encode(facts.copies));
  }

  #found({ cluster, shards, copies, members }: InternalEntry & { kind: 'found' }, index: number): void {
    if (this.facts !== undefined || members.length === 0) return;
    if (shards === 0 || shards > LIMITS.shards_max || copies === 0) return;
    this.#membership.found(members, index);
    const firstMembers = [...this.members()].map(({ id }) => id);
    this.#rows.put(ONLY, { cluster, shards, copies, firstMembers, changed: index });
    this.#shards.found(shards, firstMembers, index);
  }

  /** What a node has to know to take part, as of that index. If the reply is lost, the same one is given again later. */
  #welcome({ cluster, shards, firstMembers }: ClusterFacts, index: number): unknown {
    return [
      cluster,
      shards,
      firstMembers,
      [...this.members()].map(({ id, address, incarnation }) => [id, address, incarnation]),
      index,
    ];
  }
}

function listed({ id, address, incarnation, state, since }: Member): unknown {
  return [id, address, incarnation, state, since];
}

function mapped({ group, replicas, leader, epoch, settled }: Placement): unknown {
  return [group, replicas, leader, epoch, settled];
}
