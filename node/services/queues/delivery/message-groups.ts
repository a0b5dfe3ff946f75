/** Message groups: each message is delivered only after the previous one in its group is finished or dead-lettered. */

import { list, text, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { maintainCounts } from '../../../engine/tables/indexes.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { SortedIndex } from '../../../engine/tables/table.js';
import { stringKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { type IdList, IdLists, NEXT_IDS_MAX } from '../core/id-lists.js';
import type { BlockReason, JobFeature } from '../core/job-feature.js';

/** The state of a message within its message group. Only the `active` message can be delivered. */
const MEMBER_STATE = { blocked: 0, active: 1, dead: 2 } as const;

interface GroupMember {
  readonly group: string;
  readonly state: number;
}

/** The blocked messages of a message group that has an active message. */
interface BlockedList extends IdList {
  readonly activeId: number;
}

const EMPTY_BLOCKED_LIST: BlockedList = { activeId: 0, nextIds: [], overflowCount: 0 };

const MESSAGE_KEY = tupleKey('string', 'number');
type GroupMemberKey = TupleKey<readonly ['string', 'number']>;
const GROUP_KEY = tupleKey('string', 'string');
type GroupKey = TupleKey<readonly ['string', 'string']>;
const OVERFLOW_KEY = tupleKey('string', 'string', 'number');
type OverflowKey = TupleKey<readonly ['string', 'string', 'number']>;

const MEMBER_ROW: PagedRowCodec<GroupMemberKey, GroupMember> = {
  ...recordRow({ group: text(LIMITS.name_length_max), state: u32 }),
  since: 4,
  bytesOf: ([queue], { group }) => 80 + queue.length + group.length,
};
const BLOCKED_LIST_ROW: PagedRowCodec<GroupKey, BlockedList> = {
  ...recordRow({ nextIds: list(u53, NEXT_IDS_MAX), overflowCount: u53, activeId: u53 }),
  bytesOf: ([queue, group], { nextIds }) => 120 + queue.length + group.length + 8 * nextIds.length,
};
const OVERFLOW_ROW: PagedRowCodec<OverflowKey, number> = {
  ...numberRow,
  bytesOf: ([queue, group]) => 40 + queue.length + group.length,
};

export class MessageGroups implements JobFeature {
  readonly #members: PagedIndex<GroupMemberKey, GroupMember>;
  /** Derived index of blocked messages. Its split with the overflow differs between replicas and must not matter. */
  readonly #blockedLists: SortedIndex<GroupKey, BlockedList>;
  readonly #blockedIds: IdLists<GroupKey>;
  /** Derived count of grouped messages per queue, so that queues without message groups never read the state store. */
  readonly #memberCounts: PagedIndex<string, number>;

  constructor(tables: Tables) {
    this.#members = openPagedV5(tables, 'queues.groups', MESSAGE_KEY, MEMBER_ROW);
    this.#blockedLists = openPagedV5(tables, 'queues.groups.lines', GROUP_KEY, BLOCKED_LIST_ROW, true);
    this.#blockedIds = new IdLists(openPagedV5(tables, 'queues.groups.overflow', OVERFLOW_KEY, OVERFLOW_ROW, true));
    this.#memberCounts = openPagedV5(tables, 'queues.groups.counts', stringKey, numberRow, true);
    maintainCounts(this.#members, this.#memberCounts, ([queue]) => queue);
    this.#members.observe(([queue, id], previous, member) => this.#updateBlockedList(queue, id, previous, member));
  }

  hasMembers(queue: string): boolean {
    return this.#members.size > 0 && this.#memberCounts.get(queue) !== undefined;
  }

  hasActiveMessage(queue: string, group: string): boolean {
    return this.#blockedLists.get([queue, group]) !== undefined;
  }

  /** Returns the ID of the message group's first message, which is the only one that can be delivered. */
  activeIdOf(queue: string, group: string): number | undefined {
    return this.#blockedLists.get([queue, group])?.activeId;
  }

  /** Adds a new message or a redriven dead letter to its message group. */
  join(queue: string, group: string, id: number, isNew: boolean): void {
    const state = this.hasActiveMessage(queue, group) ? MEMBER_STATE.blocked : MEMBER_STATE.active;
    this.#members.put([queue, id], { group, state }, isNew);
  }

  /** Returns the name of the message's group, or '' if it has none. */
  groupOf(queue: string, id: number): string {
    return this.#findMember(queue, id)?.group ?? '';
  }

  blockReasonOf(queue: string, id: number): BlockReason | undefined {
    return this.#findMember(queue, id)?.state === MEMBER_STATE.blocked ? 'group' : undefined;
  }

  /** Removes a deleted or dead-lettered message from its message group's order. Returns the unblocked ID, if any. */
  leave(queue: string, id: number, isRemoved: boolean): number | undefined {
    const member = this.#findMember(queue, id);
    if (member === undefined) return undefined;
    const { group, state } = member;
    const nextId = state === MEMBER_STATE.active ? this.#blockedLists.get([queue, group])?.nextIds[0] : undefined;
    // Activating the next message first saves one write of the blocked list.
    if (nextId !== undefined) this.#members.put([queue, nextId], { group, state: MEMBER_STATE.active });
    if (isRemoved) this.#members.delete([queue, id]);
    else this.#members.put([queue, id], { group, state: MEMBER_STATE.dead });
    return nextId;
  }

  /** Blocks the message group's active message, and activates the one with the lowest ID, which it returns. */
  yieldToOldest(queue: string, group: string, activeId: number): number {
    this.#members.put([queue, activeId], { group, state: MEMBER_STATE.blocked });
    const oldestId = this.#blockedLists.get([queue, group])?.nextIds[0] as number;
    this.#members.put([queue, oldestId], { group, state: MEMBER_STATE.active });
    return oldestId;
  }

  #findMember(queue: string, id: number): GroupMember | undefined {
    return this.hasMembers(queue) ? this.#members.get([queue, id]) : undefined;
  }

  #updateBlockedList(queue: string, id: number, previous?: GroupMember, member?: GroupMember): void {
    const { group } = (member ?? previous) as GroupMember;
    const key: GroupKey = [queue, group];
    const oldList = this.#blockedLists.get(key) ?? EMPTY_BLOCKED_LIST;
    let list = oldList;
    if (previous?.state === MEMBER_STATE.blocked)
      list = withActiveId(this.#blockedIds.remove(key, list, id), list.activeId);
    else if (list.activeId === id) list = withActiveId(list, 0);
    if (member?.state === MEMBER_STATE.blocked) list = withActiveId(this.#blockedIds.add(key, list, id), list.activeId);
    else if (member?.state === MEMBER_STATE.active) list = withActiveId(list, id);
    if (list === oldList) return;
    if (list.activeId === 0 && list.nextIds.length === 0) this.#blockedLists.delete(key);
    else this.#blockedLists.put(key, list);
  }
}

function withActiveId({ nextIds, overflowCount }: IdList, activeId: number): BlockedList {
  return { activeId, nextIds, overflowCount };
}
