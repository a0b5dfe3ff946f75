/** Groups of messages within a queue. Workers get one message of a group at a time, in the order of ids. The next one has to wait until that is done or dead. */
import { list, text, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { stringKey, type TupleKey, tupleKey } from '../keys.js';
import type { PagedIndex, PagedRowCodec } from '../paged-table.js';
import { openPagedV5 } from '../paged-v5.js';
import { numberRow } from '../stored-table.js';
import type { SortedIndex } from '../table.js';
import type { Tables } from '../tables.js';

/** The state of a message in its group. `turn`: workers may take it. */
const PLACE = { waits: 0, turn: 1, dead: 2 } as const;

interface Member {
  readonly group: string;
  readonly place: number;
}

/** A busy message group: one of its messages has its turn. */
interface Line {
  /** The lowest ids of its waiting messages, ascending. Not empty while any message waits. */
  readonly next: readonly number[];
  /** Number of its other waiting messages, which are in the overflow table. */
  readonly overflow: number;
}

/** Length of `Line.next`. A range scan of the state store is slow, so one scan serves this many turns. */
const NEXT_MAX = 32;
const EMPTY_LINE: Line = { next: [], overflow: 0 };

const MESSAGE = tupleKey('string', 'number');
type Message = TupleKey<readonly ['string', 'number']>;
const GROUP = tupleKey('string', 'string');
type Group = TupleKey<readonly ['string', 'string']>;
const IN_GROUP = tupleKey('string', 'string', 'number');
type InGroup = TupleKey<readonly ['string', 'string', 'number']>;

const ROW = tuple(text(LIMITS.name_length_max), u32);
const MEMBER_ROW: PagedRowCodec<Message, Member> = {
  since: 4,
  bytesOf: ([queue], { group }) => 80 + queue.length + group.length,
  pack: ({ group, place }) => [group, place],
  unpack(packed) {
    const [group, place] = ROW.check(packed);
    return { group, place };
  },
};
const LINE = tuple(list(u53, NEXT_MAX), u53);
const LINE_ROW: PagedRowCodec<Group, Line> = {
  bytesOf: ([queue, group], { next }) => 120 + queue.length + group.length + 8 * next.length,
  pack: ({ next, overflow }) => [next, overflow],
  unpack(packed) {
    const [next, overflow] = LINE.check(packed);
    return { next, overflow };
  },
};
const OVERFLOW_ROW: PagedRowCodec<InGroup, number> = {
  ...numberRow,
  bytesOf: ([queue, group]) => 40 + queue.length + group.length,
};

export class Groups {
  /** By queue and id. */
  readonly #members: PagedIndex<Message, Member>;
  /** Derived. How waiting ids are split between the two tables depends on history and must not influence a result. */
  readonly #lines: SortedIndex<Group, Line>;
  readonly #overflow: PagedIndex<InGroup, number>;
  /** Derived: the number of members of each queue, so that queues without groups never read the state store. */
  readonly #counts: SortedIndex<string, number>;

  constructor(tables: Tables) {
    this.#members = openPagedV5(tables, 'queues.groups', MESSAGE, {
      ...MEMBER_ROW,
      index: ([queue, id], { group, place }) => {
        this.#count(queue, 1);
        if (place === PLACE.dead) return;
        const line = this.#lines.get([queue, group]) ?? EMPTY_LINE;
        this.#lines.put([queue, group], place === PLACE.waits ? this.#with(queue, group, line, id) : line);
      },
    });
    this.#lines = openPagedV5(tables, 'queues.groups.lines', GROUP, LINE_ROW, true);
    this.#overflow = openPagedV5(tables, 'queues.groups.overflow', IN_GROUP, OVERFLOW_ROW, true);
    this.#counts = openPagedV5(tables, 'queues.groups.counts', stringKey, numberRow, true);
  }

  /** True while a message of the group has its turn, so that a new one has to wait. */
  isBusy(queue: string, group: string): boolean {
    return this.#lines.get([queue, group]) !== undefined;
  }

  /** Adds a message, which is new or was dead. */
  join(queue: string, group: string, id: number, isNew: boolean): void {
    const line = this.#lines.get([queue, group]);
    this.#members.put([queue, id], { group, place: line === undefined ? PLACE.turn : PLACE.waits }, isNew);
    if (isNew) this.#count(queue, 1);
    this.#lines.put([queue, group], line === undefined ? EMPTY_LINE : this.#with(queue, group, line, id));
  }

  /** The group of a message, or ''. */
  of(queue: string, id: number): string {
    return this.#member(queue, id)?.group ?? '';
  }

  /** A message is dead, or removed when `isGone`. Returns the id of the message whose turn it is now, or undefined. */
  leave(queue: string, id: number, isGone: boolean): number | undefined {
    const member = this.#member(queue, id);
    if (member === undefined) return undefined;
    const { group, place } = member;
    if (isGone) {
      this.#members.delete([queue, id]);
      this.#count(queue, -1);
    } else this.#members.put([queue, id], { group, place: PLACE.dead });
    if (place === PLACE.dead) return undefined;
    const line = this.#lines.get([queue, group]) ?? EMPTY_LINE;
    if (place === PLACE.waits) {
      this.#lines.put([queue, group], this.#without(queue, group, line, id));
      return undefined;
    }
    const [next] = line.next;
    if (next === undefined) this.#lines.delete([queue, group]);
    else {
      this.#lines.put([queue, group], this.#without(queue, group, line, next));
      this.#members.put([queue, next], { group, place: PLACE.turn });
    }
    return next;
  }

  #member(queue: string, id: number): Member | undefined {
    if (this.#members.size === 0 || this.#counts.get(queue) === undefined) return undefined;
    return this.#members.get([queue, id]);
  }

  #count(queue: string, change: number): void {
    const count = (this.#counts.get(queue) ?? 0) + change;
    if (count === 0) this.#counts.delete(queue);
    else this.#counts.put(queue, count);
  }

  /** Returns the line with another waiting message. A redriven message can have a lower id than those that wait. */
  #with(queue: string, group: string, { next, overflow }: Line, id: number): Line {
    const isLast = id > (next.at(-1) ?? 0);
    if (isLast && (overflow > 0 || next.length === NEXT_MAX)) {
      this.#overflow.put([queue, group, id], 0, true);
      return { next, overflow: overflow + 1 };
    }
    const ids = [...next, id];
    if (!isLast) ids.sort((a, b) => a - b);
    if (ids.length <= NEXT_MAX) return { next: ids, overflow };
    this.#overflow.put([queue, group, ids.pop() as number], 0, true);
    return { next: ids, overflow: overflow + 1 };
  }

  /** Returns the line without a waiting message. */
  #without(queue: string, group: string, { next, overflow }: Line, id: number): Line {
    if (!next.includes(id)) {
      this.#overflow.delete([queue, group, id]);
      return { next, overflow: overflow - 1 };
    }
    const ids = next.filter((one) => one !== id);
    if (ids.length > 0 || overflow === 0) return { next: ids, overflow };
    // Starting at `id` skips the deleted rows of earlier turns.
    for (const [[, , waiting]] of this.#overflow.scan([queue, group, id]))
      if (ids.push(waiting) === Math.min(overflow, NEXT_MAX)) break;
    for (const one of ids) this.#overflow.delete([queue, group, one]);
    return { next: ids, overflow: overflow - ids.length };
  }
}
