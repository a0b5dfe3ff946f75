/**
 * The members of the cluster. A node ID belongs permanently to one data directory, even after the node is removed. If a
 * node that lost its data, and so its votes, returned under its old ID, the cluster could split.
 */

import { oneOf, text, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { isAddress } from '../../../protocol/platform/address.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import {
  JOINING_NODE,
  MEMBER_STATES,
  type MembershipState,
  NODE_ID_PATTERN,
  NODE_ID_RULE,
} from '../../../protocol/schema/services/cluster.js';
import { isPrintable, isPrintableAscii } from '../../../protocol/util/printable.js';
import type { JoiningNode } from '../../engine/log-entries.js';
import {
  encodeResult,
  type GroupResourceUsage,
  type OutcomeOf,
  type Rejection,
  rejection,
} from '../../engine/service.js';
import { indexBy } from '../../engine/tables/indexes.js';
import { type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../engine/tables/table.js';
import { stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

export interface ClusterMember {
  readonly id: string;
  /** `host:port`, or '' after removal. Addresses can be reused, so nodes identify themselves when they connect. */
  readonly address: string;
  /** A random ID that is generated with the node's data directory. */
  readonly incarnation: string;
  readonly state: MembershipState;
  /** Index of the entry that last made the node a member. It changes if a leaving node rejoins. */
  readonly since: number;
}

export interface MemberLimits {
  /** Maximum number of current members. Further joins fail with `MEMBER_LIMIT`. */
  readonly members_max: number;
  /** Maximum number of node IDs, including removed members. Beyond it, only nodes with known IDs can join. */
  readonly nodeIds_max: number;
}

const MEMBER_LIMITS: MemberLimits = { members_max: LIMITS.members_max, nodeIds_max: LIMITS.member_names_max };

export const MEMBER_ROW: RowCodec<string, ClusterMember> = recordRow(
  {
    address: text(LIMITS.address_length_max),
    incarnation: text(LIMITS.incarnation_length_max),
    state: oneOf(...MEMBER_STATES),
    since: u53,
  },
  (id: string) => ({ id }),
);

export class MemberTable {
  readonly #rows: Table<string, ClusterMember>;
  readonly #currentMembers: ReadonlyIndex<string, ClusterMember>;
  readonly #onChange: (index: number) => void;
  readonly #limits: MemberLimits;

  constructor(tables: Tables, onChange: (index: number) => void, limits: MemberLimits = MEMBER_LIMITS) {
    this.#rows = tables.open('cluster.members', stringKey, MEMBER_ROW);
    this.#currentMembers = indexBy(this.#rows, stringKey, (id, { state }) => (state === 'removed' ? undefined : id));
    this.#onChange = onChange;
    this.#limits = limits;
  }

  /** Returns the member with this ID, even if it was removed. */
  find(id: string): ClusterMember | undefined {
    return this.#rows.get(id);
  }

  /** Yields the current members, including those that are leaving, ordered by ID. */
  *current(): IterableIterator<ClusterMember> {
    for (const [, member] of this.#currentMembers.scan()) yield member;
  }

  *all(): IterableIterator<ClusterMember> {
    for (const [, member] of this.#rows.scan()) yield member;
  }

  bootstrap(nodes: readonly JoiningNode[], index: number): void {
    for (const node of nodes) this.#admit(JOINING_NODE.toFields(node), index);
  }

  /** Adds a node, cancels its removal or changes its address. Returns a rejection, or undefined on success. */
  join(node: FieldsOf<'member.join'>, index: number): Rejection | undefined {
    const { id, address } = node;
    const existing = this.#rows.get(id);
    const rejected = this.#checkJoin(node, existing);
    if (rejected !== undefined) return rejected;
    if (existing?.state !== 'member') this.#admit(node, index);
    else if (existing.address !== address) this.#put({ ...existing, address }, index);
    return undefined;
  }

  /** Records the new address of a member, even a leaving one. The result is false if the node is not a member. */
  changeAddress(node: FieldsOf<'member.join'>, index: number): OutcomeOf<'member.move'> {
    const { id, address } = node;
    const existing = this.#rows.get(id);
    if (existing === undefined || existing.state === 'removed') return encodeResult(false);
    const rejected = this.#checkJoin(node, existing);
    if (rejected !== undefined) return rejected;
    if (existing.address !== address) this.#put({ ...existing, address }, index);
    return encodeResult(true);
  }

  /**
   * Marks a member as leaving, and returns its state or a rejection. It does not check that a quorum remains: the rows
   * do not show which nodes are up, and each configuration change that moves a replica away needs a majority anyway.
   */
  leave(id: string, index: number): ClusterMember['state'] | Rejection {
    const existing = this.#rows.get(id);
    if (existing === undefined)
      return rejection('UNKNOWN_NODE', `node ${id} has never been a member of this cluster`, { id });
    if (existing.state !== 'member') return existing.state;
    const hasOthers = [...this.current()].some((member) => member.state === 'member' && member.id !== id);
    if (!hasOthers)
      return rejection('LAST_MEMBER', `cannot remove ${id}: it is the last member of the cluster`, { id });
    this.#put({ ...existing, state: 'leaving' }, index);
    return 'leaving';
  }

  /** Removes a leaving member, provided that `since` is the index of the entry that last made it a member. */
  remove(id: string, since: number, index: number): void {
    const existing = this.#rows.get(id);
    if (existing?.state === 'leaving' && existing.since === since)
      this.#put({ ...existing, address: '', state: 'removed' }, index);
  }

  resourceUsage(): GroupResourceUsage {
    const { members_max, nodeIds_max } = this.#limits;
    return {
      members: { held: this.#currentMembers.size, limit: members_max },
      member_names: { held: this.#rows.size, limit: nodeIds_max },
    };
  }

  #checkJoin(node: FieldsOf<'member.join'>, existing: ClusterMember | undefined): Rejection | undefined {
    const { id, address, incarnation } = node;
    const { members_max, nodeIds_max } = this.#limits;
    if (!NODE_ID_PATTERN.test(id)) return rejection('INVALID', `a node ID must be ${NODE_ID_RULE}`);
    if (!isPrintable(address) || !isAddress(address))
      return rejection('INVALID', 'a node address must have the form host:port');
    if (!isPrintableAscii(incarnation) || incarnation === '')
      return rejection('INVALID', 'a joining node must send a valid incarnation ID');
    if (existing !== undefined && existing.incarnation !== incarnation)
      return rejection(
        'NAME_TAKEN',
        `the node ID ${id} belongs to another data directory, and IDs are never reused: choose another ID`,
        { id },
      );
    if (existing === undefined && this.#rows.size >= nodeIds_max)
      return rejection('MEMBER_LIMIT', `node ID limit reached (${nodeIds_max} per cluster, including removed nodes)`);
    if ((existing === undefined || existing.state === 'removed') && this.#currentMembers.size >= members_max)
      return rejection('MEMBER_LIMIT', `member limit reached (${members_max} per cluster): remove a node first`);
    return undefined;
  }

  #admit({ id, address, incarnation }: FieldsOf<'member.join'>, index: number): void {
    this.#put({ id, address, incarnation, state: 'member', since: index }, index);
  }

  #put(member: ClusterMember, index: number): void {
    this.#rows.put(member.id, member);
    this.#onChange(index);
  }
}
