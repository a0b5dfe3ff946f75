/**
 * The cluster map: the members, and each shard's target replicas. Members join and leave through commands. The leader
 * proposes placement changes with the state that they are based on, so a late or duplicate entry has no effect.
 */
import { list, text, u32, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { Avoidance } from '../../../protocol/schema/node-state.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import {
  REPLICAS_DEFAULT,
  REPLICAS_MAX,
  ZONE_LENGTH_MAX,
  ZONE_PATTERN,
  ZONE_RULE,
  type ZoneLookup,
} from '../../../protocol/schema/primitives/replication.js';
import { CLUSTER_SERVICE } from '../../../protocol/schema/services/cluster.js';
import type { ResultRow, ResultValue } from '../../engine/encoded.js';
import type { InternalEntry } from '../../engine/log-entries.js';
import { fillPage, listAllOrReject } from '../../engine/paging.js';
import {
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  type Position,
  type Rejection,
  rejection,
} from '../../engine/service.js';
import { numberRow, plainRow, type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { AvoidanceTable } from './avoidances.js';
import { type ClusterMember, type MemberLimits, MemberTable } from './members.js';
import { type Placement, PlacementTable } from './placements.js';

export interface ClusterInfo {
  /** The cluster's name, with a suffix that distinguishes it from other clusters of the same name. */
  readonly cluster: string;
  /** Number of shards, which never changes. */
  readonly shards: number;
  /** The replication factor: replicas per shard, if there are enough members. `shard.replicas` changes it. */
  readonly copies: number;
  /** IDs of the initial members: the configuration with which the log of every Raft group begins. */
  readonly initialMembers: readonly string[];
  readonly changedIndex: number;
}

export const CLUSTER_INFO_ROW: RowCodec<unknown, ClusterInfo> = recordRow({
  cluster: text(LIMITS.name_length_max),
  shards: u32,
  copies: u32,
  initialMembers: list(text(LIMITS.id_length_max), LIMITS.members_max),
  changedIndex: u53,
});
const ZONE_ROW: RowCodec<string, string> = { ...plainRow(text(ZONE_LENGTH_MAX)), since: 5 };
const INFO_ROW_KEY = 'cluster';

export class ClusterMap implements GroupService<typeof CLUSTER_SERVICE> {
  readonly declaration = CLUSTER_SERVICE;
  readonly #infoTable: Table<string, ClusterInfo>;
  readonly #membership: MemberTable;
  readonly #placements: PlacementTable;
  readonly #avoidances: AvoidanceTable;
  readonly #zoneByMember: Table<string, string>;
  /** Leaving member -> its `since`, if it must stay while it has the only copy of a file. A rejoin voids the row. */
  readonly #fileKeepers: Table<string, number>;
  readonly handlers: Handlers<typeof CLUSTER_SERVICE> = {
    'member.join': (argument, _command, { index }) => {
      if (this.info === undefined) return rejection('NOT_FOUNDED');
      return this.#membership.join(argument, index) ?? encodeResult(this.#joinResponse(this.info, index));
    },
    'member.move': (argument, _command, { index }) => this.#membership.changeAddress(argument, index),
    'member.leave': ({ id, keep_files }, _command, { index }) => this.#leave(id, keep_files, index),
    'member.list': () =>
      listAllOrReject([...this.#membership.all()].map(toMemberTuple), Number.POSITIVE_INFINITY, 'use member.page'),
    'member.page': ({ after, most }) => {
      const members = [...this.#membership.all()].filter(({ id }) => id > after);
      const { rows, hasMore } = fillPage(members.map(toMemberTuple), most);
      return encodeResult([rows, hasMore]);
    },
    'member.zone': ({ id, zone }, _command, { index }) => this.#setZone(id, zone, index),
    'member.drain': ({ id, drained }, _command, at) =>
      this.#rejectNonMember(id, drained ? 'drain' : 'undo the drain of') ??
      encodeResult(this.#avoidances.setDrained(id, drained, at)),
    'member.slow': (verdict, _command, at) => this.#setSlow(verdict, at),
    'shard.replicas': ({ replicas }, _command, { index }) => this.#setReplicas(replicas, index),
    'shard.map': () => encodeResult([...this.placements()].map(toPlacementTuple)),
  };

  constructor(tables: Tables, limits?: MemberLimits) {
    const onChange = (index: number): void => this.#markChanged(index);
    this.#infoTable = tables.open('cluster', stringKey, CLUSTER_INFO_ROW);
    this.#zoneByMember = tables.open('cluster.zones', stringKey, ZONE_ROW);
    this.#fileKeepers = tables.open('cluster.keep_files', stringKey, { ...numberRow, since: 10 });
    this.#membership = new MemberTable(tables, onChange, limits);
    this.#placements = new PlacementTable(tables, onChange);
    this.#avoidances = new AvoidanceTable(tables, onChange);
  }

  /** The cluster's name and basic settings. Undefined until the cluster is bootstrapped. */
  get info(): ClusterInfo | undefined {
    return this.#infoTable.get(INFO_ROW_KEY);
  }

  /**
   * Index of the last entry that changed a member or a placement, which serves as the map's version. It is stored, and
   * equal on all replicas. It is 0 before the cluster is bootstrapped and while the rows are being loaded.
   */
  get changedIndex(): number {
    return this.info?.changedIndex ?? 0;
  }

  get replicas(): number {
    return this.info?.copies ?? REPLICAS_DEFAULT;
  }

  readonly zoneOf: ZoneLookup = (id) => this.#zoneByMember.get(id) ?? '';

  /** Yields the current members, including those that are leaving, ordered by ID. */
  members(): IterableIterator<ClusterMember> {
    return this.#membership.current();
  }

  /** Returns the member with this ID, even if it was removed. */
  member(id: string): ClusterMember | undefined {
    return this.#membership.find(id);
  }

  /** True if a leaving member must stay while it has the only copy of a file, even if it is down. */
  mustKeepFiles(id: string): boolean {
    return this.#fileKeepers.get(id) === (this.member(id)?.since ?? -1);
  }

  /** Returns why work should avoid the member, or undefined if the member is neither drained nor slow. */
  avoidanceOf(id: string): Avoidance | undefined {
    return this.#avoidances.find(id);
  }

  /** Returns how many times in a row the member has become slow again soon after it had recovered. */
  relapsesOf(id: string): number {
    return this.#avoidances.relapsesOf(id);
  }

  allIds(): string[] {
    return [...this.#membership.all()].map(({ id }) => id);
  }

  removedIds(): string[] {
    return [...this.#membership.all()].filter(({ state }) => state === 'removed').map(({ id }) => id);
  }

  placement(group: string): Placement | undefined {
    return this.#placements.find(group);
  }

  placements(): IterableIterator<Placement> {
    return this.#placements.all();
  }

  applyInternalEntry(entry: InternalEntry, { index }: Position): boolean {
    switch (entry.kind) {
      case 'found':
        this.#bootstrap(entry, index);
        return true;
      case 'place': {
        const canHost = (id: string): boolean => this.member(id)?.state === 'member';
        for (const move of entry.moves) this.#placements.place(move, canHost, index);
        return true;
      }
      case 'settled':
        for (const [group, epoch] of entry.shards) this.#placements.settle(group, epoch, index);
        return true;
      case 'gone':
        for (const [id, since] of entry.members)
          if (!this.#placements.hasReplicaOn(id)) this.#removeMember(id, since, index);
        return true;
      default:
        return false;
    }
  }

  resourceUsage(): GroupResourceUsage {
    return this.#membership.resourceUsage();
  }

  #markChanged(index: number): void {
    if (this.info !== undefined) this.#infoTable.put(INFO_ROW_KEY, { ...this.info, changedIndex: index });
  }

  #leave(id: string, keepsFiles: boolean, index: number): OutcomeOf<'member.leave'> {
    const state = this.#membership.leave(id, index);
    if (typeof state !== 'string') return state;
    const member = this.member(id);
    if (keepsFiles && member?.state === 'leaving') this.#fileKeepers.put(id, member.since);
    else this.#fileKeepers.delete(id);
    return encodeResult(state);
  }

  #removeMember(id: string, since: number, index: number): void {
    this.#membership.remove(id, since, index);
    if (this.member(id)?.state !== 'removed') return;
    if (this.zoneOf(id) !== '') this.#zoneByMember.delete(id);
    this.#fileKeepers.delete(id);
    this.#avoidances.delete(id);
  }

  #rejectNonMember(id: string, action: string): Rejection | undefined {
    if ((this.member(id)?.state ?? 'removed') !== 'removed') return undefined;
    return rejection('UNKNOWN_NODE', `cannot ${action} ${id}: it is not a member`, { id });
  }

  #setZone(id: string, zone: string, index: number): OutcomeOf<'member.zone'> {
    if (zone !== '' && !ZONE_PATTERN.test(zone)) return rejection('INVALID', `a zone must be ${ZONE_RULE}`);
    const rejected = this.#rejectNonMember(id, 'set the zone of');
    if (rejected !== undefined) return rejected;
    if (zone === this.zoneOf(id)) return encodeResult(false);
    if (zone === '') this.#zoneByMember.delete(id);
    else this.#zoneByMember.put(id, zone);
    this.#markChanged(index);
    return encodeResult(true);
  }

  #setSlow(
    { id, slow, median_ms, tail_ms, others_ms, term }: FieldsOf<'member.slow'>,
    at: Position,
  ): OutcomeOf<'member.slow'> {
    const rejected = this.#rejectNonMember(id, 'change the slow verdict of');
    if (rejected !== undefined) return rejected;
    // A deposed leader's client resends its verdict to the successor, which may have judged newer evidence since.
    if (term !== 0 && term !== at.term) return encodeResult(false);
    return encodeResult(this.#avoidances.setSlow(id, slow ? { median_ms, tail_ms, others_ms } : null, at));
  }

  #setReplicas(replicas: number, index: number): OutcomeOf<'shard.replicas'> {
    const { info } = this;
    if (info === undefined) return rejection('NOT_FOUNDED');
    if (replicas < 1 || replicas > REPLICAS_MAX)
      return rejection('INVALID', `the replication factor must be 1 to ${REPLICAS_MAX}, got ${replicas}`);
    if (replicas !== info.copies) this.#infoTable.put(INFO_ROW_KEY, { ...info, copies: replicas, changedIndex: index });
    return encodeResult(info.copies);
  }

  #bootstrap({ cluster, shards, copies, members }: InternalEntry & { kind: 'found' }, index: number): void {
    if (this.info !== undefined || members.length === 0) return;
    if (shards === 0 || shards > LIMITS.shards_max || copies === 0) return;
    this.#membership.bootstrap(members, index);
    const initialMembers = [...this.members()].map(({ id }) => id);
    this.#infoTable.put(INFO_ROW_KEY, { cluster, shards, copies, initialMembers, changedIndex: index });
    this.#placements.bootstrap(shards, initialMembers, index);
  }

  /** Returns what a joining node must know as of `index`. If the response is lost, a retry gets the same response. */
  #joinResponse({ cluster, shards, initialMembers }: ClusterInfo, index: number): ResultValue<'member.join'> {
    return [
      cluster,
      shards,
      initialMembers,
      [...this.members()].map(({ id, address, incarnation }) => [id, address, incarnation]),
      index,
    ];
  }
}

function toMemberTuple({ id, address, incarnation, state, since }: ClusterMember): ResultRow<'member.list'> {
  return [id, address, incarnation, state, since];
}

function toPlacementTuple({ group, replicas, leader, epoch, settled }: Placement): ResultRow<'shard.map'> {
  return [group, replicas, leader, epoch, settled];
}
