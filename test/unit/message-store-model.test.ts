/** The store of messages against a list that is copied at every cut, whatever is done to both. */

import { expect } from 'chai';
import fc from 'fast-check';
import type { MessageQueue } from '../../node/services/messages/message-queue.js';
import { MessageStore } from '../../node/services/messages/messages.js';
import { markDelivered, STATES, withState } from '../../node/services/messages/states.js';
import { StoredMessages, shownRows } from './message-store-rows.js';

/** Changes the state bits of a message. Returns false if the message is not in `state`. */
function change(queue: MessageQueue, id: number, state: number, next: (word: number) => number): boolean {
  const spot = queue.find(id);
  if (spot === undefined || spot.page.stateAt(spot.slot) !== state) return false;
  const fate = spot.page.recordAt(spot.slot);
  queue.setState(spot, { ...fate, bits: next(fate.bits) });
  return true;
}

const lend = (queue: MessageQueue, id: number) =>
  change(queue, id, STATES.ready, (word) => markDelivered(word, STATES.reserved));
const giveBack = (queue: MessageQueue, id: number) =>
  change(queue, id, STATES.reserved, (word) => withState(word, STATES.ready));

type Step =
  | { do: 'append'; queue: string; lengths: readonly number[]; skip: number }
  | { do: 'shift'; queue: string; count: number }
  | { do: 'remove'; queue: string; which: readonly number[] }
  | { do: 'lend'; queue: string; count: number }
  | { do: 'requeue'; queue: string; which: readonly number[] }
  | { do: 'cut' }
  | { do: 'write'; bytes: number; to_end: boolean }
  | { do: 'shrink'; bytes: number }
  | { do: 'prefetch'; bytes: number }
  | { do: 'restart' };

interface Kept {
  readonly id: number;
  readonly body: Buffer;
  /** How often it was lent, and whether it is now. */
  readonly times: number;
  readonly lent: boolean;
}

/** Queues of a model, by name, their messages by id. */
type Lists = Map<string, Kept[]>;

const QUEUES = ['jobs', 'a', 'jobs-2'];

const queue = fc.constantFrom(...QUEUES);
const length = fc.oneof(
  { weight: 20, arbitrary: fc.nat(40) },
  { weight: 3, arbitrary: fc.constantFrom(300, 9000, 30_000) },
  { weight: 1, arbitrary: fc.constantFrom(65_536, 80_000) },
);
const lengths = fc.oneof(
  { weight: 4, arbitrary: fc.array(length, { minLength: 1, maxLength: 12 }) },
  { weight: 1, arbitrary: fc.integer({ min: 100, max: 600 }).map((count) => new Array<number>(count).fill(3)) },
);
const bytes = fc.constantFrom(0, 1, 500, 20_000, 100_000, 1 << 30);
const steps = fc.array(
  fc.oneof(
    {
      weight: 8,
      arbitrary: fc
        .tuple(queue, lengths, fc.constantFrom(0, 0, 0, 1, 5, 1000, 2 ** 33))
        .map(([to, of, skip]): Step => ({ do: 'append', queue: to, lengths: of, skip })),
    },
    {
      weight: 6,
      arbitrary: fc
        .tuple(queue, fc.oneof(fc.integer({ min: 1, max: 10 }), fc.constantFrom(200, 1000)))
        .map(([from, count]): Step => ({ do: 'shift', queue: from, count })),
    },
    {
      weight: 5,
      arbitrary: fc
        .tuple(queue, fc.array(fc.nat(2000), { maxLength: 30 }))
        .map(([from, which]): Step => ({ do: 'remove', queue: from, which })),
    },
    {
      weight: 5,
      arbitrary: fc
        .tuple(queue, fc.oneof(fc.integer({ min: 1, max: 10 }), fc.constant(300)))
        .map(([from, count]): Step => ({ do: 'lend', queue: from, count })),
    },
    {
      weight: 4,
      arbitrary: fc
        .tuple(queue, fc.array(fc.nat(2000), { maxLength: 30 }))
        .map(([to, which]): Step => ({ do: 'requeue', queue: to, which })),
    },
    { weight: 5, arbitrary: fc.constant<Step>({ do: 'cut' }) },
    {
      weight: 8,
      arbitrary: fc
        .tuple(fc.constantFrom(0, 1, 100, 2000, 50_000), fc.boolean())
        .map(([of, to_end]): Step => ({ do: 'write', bytes: of, to_end })),
    },
    { weight: 4, arbitrary: bytes.map((to): Step => ({ do: 'shrink', bytes: to })) },
    { weight: 4, arbitrary: bytes.map((of): Step => ({ do: 'prefetch', bytes: of })) },
    { weight: 1, arbitrary: fc.constant<Step>({ do: 'restart' }) },
  ),
  { maxLength: 60, size: 'max' },
);

/** The store, and next to it lists. */
class Pair {
  readonly stateStore = new StoredMessages();
  store = new MessageStore(this.stateStore.read);
  lists: Lists = emptyLists();
  /** The lists as they were at the cut under way, and at the last one that was flushed. */
  atCut: Lists | undefined;
  flushed: Lists = emptyLists();
  /** Since the last cut. */
  #appended = false;
  #next = 1;

  take(step: Step): void {
    switch (step.do) {
      case 'append':
        for (const one of step.lengths) this.#append(step.queue, one);
        this.#next += step.skip;
        break;
      case 'shift':
        for (let i = 0; i < step.count; i++) this.#shift(step.queue);
        break;
      case 'remove':
        for (const which of step.which) this.#remove(step.queue, which);
        break;
      case 'lend':
        for (let i = 0; i < step.count; i++) this.#lend(step.queue);
        break;
      case 'requeue':
        for (const which of step.which) this.giveBack(step.queue, which);
        break;
      case 'cut':
        if (this.atCut !== undefined) break;
        this.atCut = copyOf(this.lists);
        this.#appended = false;
        this.store.beginCheckpoint();
        expect(this.store.dirtyBytes, 'nothing has changed since the checkpoint started').to.equal(0);
        break;
      case 'write':
        if (this.atCut !== undefined) this.#write(step.bytes, step.to_end, this.atCut);
        break;
      case 'shrink':
        this.store.evictBodies(step.bytes);
        if (this.atCut === undefined && this.store.dirtyBytes === 0) {
          const spare = this.#appended ? QUEUES.length * 65_536 : 0;
          expect(this.store.resident, 'everything is evictable, except pages that are open for appends').to.be.at.most(
            step.bytes + spare,
          );
        }
        break;
      case 'prefetch':
        this.store.prefetch(step.bytes);
        break;
      case 'restart':
        this.store = new MessageStore(this.stateStore.read);
        this.stateStore.lose();
        this.stateStore.restore(this.store);
        this.lists = copyOf(this.flushed);
        this.atCut = undefined;
        expect(this.store.dirtyBytes, 'a restored store has nothing dirty').to.equal(0);
        expect(this.store.resident, 'bodies stay in the state store until they are needed').to.equal(0);
        break;
    }
  }

  check(): void {
    let size = 0;
    for (const name of QUEUES) {
      const list = this.#list(name);
      const backlog = this.store.getOrCreate(name);
      expect(backlog.size).to.equal(list.length);
      expect(backlog.bytes).to.equal(list.reduce((sum, { body }) => sum + body.length, 0));
      const ready = list.filter(({ lent }) => !lent);
      expect(backlog.readyCount).to.equal(ready.length);
      const first = backlog.firstReady();
      expect(first?.id).to.equal(ready[0]?.id);
      if (first !== undefined) same(first.body, ready[0]?.body);
      size += list.length;
    }
    expect(this.store.size).to.equal(size);
  }

  #append(name: string, of: number): void {
    const body = Buffer.alloc(of, `${this.#next}.`);
    const id = this.#next++;
    this.#appended = true;
    this.#list(name).push({ id, body: Buffer.from(body), times: 0, lent: false });
    this.store.getOrCreate(name).append(id, body);
    body.fill(0);
  }

  #shift(name: string): void {
    const first = this.store.getOrCreate(name).firstReady();
    const list = this.#list(name);
    const at = list.findIndex(({ lent }) => !lent);
    const [expected] = at === -1 ? [] : list.splice(at, 1);
    expect(first?.id).to.equal(expected?.id);
    if (first === undefined) return;
    expect(this.store.getOrCreate(name).remove(first.id)).to.equal(true);
    same(first.body, expected?.body);
  }

  #lend(name: string): void {
    const list = this.#list(name);
    const at = list.findIndex(({ lent }) => !lent);
    const one = list[at];
    if (one === undefined) return;
    expect(lend(this.store.getOrCreate(name), one.id)).to.equal(true);
    expect(lend(this.store.getOrCreate(name), one.id), 'twice').to.equal(false);
    list[at] = { ...one, times: one.times + 1, lent: true };
  }

  /** Gives back one of those that are lent; with `which` left out all. */
  giveBack(name: string, which?: number): void {
    const list = this.#list(name);
    const lent = list.filter((one) => one.lent);
    for (const one of which === undefined ? lent : lent.slice(which % Math.max(1, lent.length)).slice(0, 1)) {
      expect(giveBack(this.store.getOrCreate(name), one.id)).to.equal(true);
      expect(giveBack(this.store.getOrCreate(name), one.id), 'twice').to.equal(false);
      list[list.indexOf(one)] = { ...one, lent: false };
    }
  }

  #remove(name: string, which: number): void {
    const list = this.#list(name);
    const backlog = this.store.getOrCreate(name);
    const at = list.length === 0 ? 0 : which % list.length;
    const one = list[at];
    expect(backlog.remove(this.#next + 1), 'a future ID').to.equal(false);
    if (one === undefined) return;
    same(backlog.findBody(one.id), one.body);
    expect(backlog.remove(one.id)).to.equal(true);
    expect(backlog.remove(one.id), 'twice').to.equal(false);
    expect(backlog.findBody(one.id)).to.equal(undefined);
    list.splice(at, 1);
  }

  #write(of: number, to_end: boolean, atCut: Lists): void {
    let all = this.stateStore.take(this.store, of);
    while (to_end && !all) all = this.stateStore.take(this.store, Math.max(of, 100));
    if (!all) return;
    const there = new Map([...atCut].map(([name, list]) => [name, new Set(list.map(({ id }) => id))]));
    for (const [name, id] of this.stateStore.messagesTold())
      expect(there.get(name)?.has(id), `written message ${id} existed when the checkpoint started`).to.equal(true);
    this.stateStore.flush(this.store);
    expect(shownRows(this.stateStore.restored())).to.deep.equal(shownRows(storeOf(atCut)));
    this.flushed = atCut;
    this.atCut = undefined;
  }

  #list(name: string): Kept[] {
    return this.lists.get(name) as Kept[];
  }
}

describe('message store under random operations', () => {
  it("matches a list model, and writes each checkpoint's state to the state store", () => {
    fc.assert(
      fc.property(steps, (list) => {
        const pair = new Pair();
        for (const step of list) {
          pair.take(step);
          pair.check();
        }
        expect(shownRows(pair.store), "the rows do not depend on the store's history").to.deep.equal(
          shownRows(storeOf(pair.lists)),
        );
        for (const name of QUEUES) pair.giveBack(name);
        for (const name of QUEUES) pair.take({ do: 'shift', queue: name, count: pair.store.getOrCreate(name).size });
        while (pair.atCut !== undefined) pair.take({ do: 'write', bytes: 1000, to_end: true });
        pair.stateStore.checkpoint(pair.store);
        pair.store.evictBodies(0);
        expect(pair.stateStore.rows.size, 'an empty store leaves no rows').to.equal(0);
        expect(pair.store.resident).to.equal(0);
      }),
      { numRuns: 80 },
    );
  });
});

/** A store in which these messages are all that ever happened. */
function storeOf(lists: Lists): MessageStore {
  const store = new MessageStore();
  for (const [name, list] of lists)
    for (const { id, body, times, lent } of list) {
      const backlog = store.getOrCreate(name);
      backlog.append(id, body);
      for (let i = 0; i < times; i++) {
        lend(backlog, id);
        if (i < times - 1 || !lent) giveBack(backlog, id);
      }
    }
  return store;
}

function emptyLists(): Lists {
  return new Map(QUEUES.map((name) => [name, []]));
}

function copyOf(lists: Lists): Lists {
  return new Map([...lists].map(([name, list]) => [name, [...list]]));
}

function same(body: Buffer | undefined, expected: Buffer | undefined): void {
  expect(body !== undefined && expected !== undefined && body.equals(expected), 'the body').to.equal(true);
}
