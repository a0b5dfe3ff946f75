/** Compares the message store, under random operations, with plain lists that are copied at every checkpoint. */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { NEW_RECORD } from '../../../../../node/services/messages/message-page.js';
import type { MessageQueue } from '../../../../../node/services/messages/message-queue.js';
import { MessageStore } from '../../../../../node/services/messages/message-store.js';
import { markDelivered, STATES, withState } from '../../../../../node/services/messages/state-bits.js';
import { PRIORITY } from '../../../../../protocol/schema/services/queues/queue-model.js';
import { comparableRows, FakeMessageStateStore } from '../../../../support/services/fake-message-state-store.js';

/** Changes the state bits of a message. Returns false if the message is not in `state`. */
function changeStateBits(queue: MessageQueue, id: number, state: number, next: (bits: number) => number): boolean {
  const location = queue.find(id);
  if (location === undefined || location.page.stateAt(location.slot) !== state) return false;
  const record = location.page.recordAt(location.slot);
  queue.setState(location, { ...record, bits: next(record.bits) });
  return true;
}

const reserveMessage = (queue: MessageQueue, id: number) =>
  changeStateBits(queue, id, STATES.ready, (bits) => markDelivered(bits, STATES.reserved));
const requeueMessage = (queue: MessageQueue, id: number) =>
  changeStateBits(queue, id, STATES.reserved, (bits) => withState(bits, STATES.ready));

type StoreStep =
  | { do: 'append'; queue: string; anyBodyLengths: readonly number[]; skip: number }
  | { do: 'shift'; queue: string; count: number }
  | { do: 'remove'; queue: string; which: readonly number[] }
  | { do: 'insert'; queue: string; which: readonly number[]; length: number }
  | { do: 'lend'; queue: string; count: number }
  | { do: 'requeue'; queue: string; which: readonly number[] }
  | { do: 'cut' }
  | { do: 'write'; bytes: number; to_end: boolean }
  | { do: 'shrink'; bytes: number }
  | { do: 'prefetch'; bytes: number }
  | { do: 'restart' };

interface ModelMessage {
  readonly id: number;
  readonly body: Buffer;
  /** Number of times that the message was reserved for delivery. */
  readonly deliveries: number;
  readonly isReserved: boolean;
}

/** The model's queues by name. Each list is ordered by message ID. */
type ModelQueues = Map<string, ModelMessage[]>;

const QUEUE_NAMES = ['jobs', 'a', 'jobs-2'];

const anyQueueName = fc.constantFrom(...QUEUE_NAMES);
const anyBodyLength = fc.oneof(
  { weight: 20, arbitrary: fc.nat(40) },
  { weight: 3, arbitrary: fc.constantFrom(300, 9000, 30_000) },
  { weight: 1, arbitrary: fc.constantFrom(65_536, 80_000) },
);
const anyBodyLengths = fc.oneof(
  { weight: 4, arbitrary: fc.array(anyBodyLength, { minLength: 1, maxLength: 12 }) },
  { weight: 1, arbitrary: fc.integer({ min: 100, max: 600 }).map((count) => new Array<number>(count).fill(3)) },
);
const anyByteLimit = fc.constantFrom(0, 1, 500, 20_000, 100_000, 1 << 30);
const anySteps = fc.array(
  fc.oneof(
    {
      weight: 8,
      arbitrary: fc
        .tuple(anyQueueName, anyBodyLengths, fc.constantFrom(0, 0, 0, 1, 5, 1000, 2 ** 33))
        .map(([to, of, skip]): StoreStep => ({ do: 'append', queue: to, anyBodyLengths: of, skip })),
    },
    {
      weight: 6,
      arbitrary: fc
        .tuple(anyQueueName, fc.oneof(fc.integer({ min: 1, max: 10 }), fc.constantFrom(200, 1000)))
        .map(([from, count]): StoreStep => ({ do: 'shift', queue: from, count })),
    },
    {
      weight: 5,
      arbitrary: fc
        .tuple(anyQueueName, fc.array(fc.nat(2000), { maxLength: 30 }))
        .map(([from, which]): StoreStep => ({ do: 'remove', queue: from, which })),
    },
    {
      weight: 5,
      arbitrary: fc
        .tuple(anyQueueName, fc.oneof(fc.integer({ min: 1, max: 10 }), fc.constant(300)))
        .map(([from, count]): StoreStep => ({ do: 'lend', queue: from, count })),
    },
    {
      weight: 4,
      arbitrary: fc
        .tuple(anyQueueName, fc.array(fc.nat(2000), { maxLength: 30 }))
        .map(([to, which]): StoreStep => ({ do: 'requeue', queue: to, which })),
    },
    {
      weight: 6,
      arbitrary: fc
        .tuple(anyQueueName, fc.array(fc.oneof(fc.nat(2), fc.nat(2000)), { maxLength: 8 }), anyBodyLength)
        .map(([queue, which, length]): StoreStep => ({ do: 'insert', queue, which, length })),
    },
    { weight: 5, arbitrary: fc.constant<StoreStep>({ do: 'cut' }) },
    {
      weight: 8,
      arbitrary: fc
        .tuple(fc.constantFrom(0, 1, 100, 2000, 50_000), fc.boolean())
        .map(([of, to_end]): StoreStep => ({ do: 'write', bytes: of, to_end })),
    },
    { weight: 4, arbitrary: anyByteLimit.map((to): StoreStep => ({ do: 'shrink', bytes: to })) },
    { weight: 4, arbitrary: anyByteLimit.map((of): StoreStep => ({ do: 'prefetch', bytes: of })) },
    { weight: 1, arbitrary: fc.constant<StoreStep>({ do: 'restart' }) },
  ),
  { maxLength: 60, size: 'max' },
);

/** Applies each step to both the message store and the model. */
class StoreAndModel {
  readonly stateStore = new FakeMessageStateStore();
  store = new MessageStore(this.stateStore.read);
  modelQueues: ModelQueues = emptyQueues();
  /** The model's state at the start of the checkpoint in progress, if any. */
  queuesAtCheckpoint: ModelQueues | undefined;
  flushedQueues: ModelQueues = emptyQueues();
  /** True if a message was appended since the last checkpoint started. */
  #hasAppended = false;
  #nextId = 1;

  applyStep(step: StoreStep): void {
    switch (step.do) {
      case 'append':
        for (const item of step.anyBodyLengths) this.#append(step.queue, item);
        this.#nextId += step.skip;
        break;
      case 'shift':
        for (let i = 0; i < step.count; i++) this.#removeFirstReady(step.queue);
        break;
      case 'remove':
        for (const which of step.which) this.#removeMessage(step.queue, which);
        break;
      case 'insert':
        for (const which of step.which) this.#insert(step.queue, which, step.length);
        break;
      case 'lend':
        for (let i = 0; i < step.count; i++) this.#reserve(step.queue);
        break;
      case 'requeue':
        for (const which of step.which) this.requeue(step.queue, which);
        break;
      case 'cut':
        if (this.queuesAtCheckpoint !== undefined) break;
        this.queuesAtCheckpoint = copyQueues(this.modelQueues);
        this.#hasAppended = false;
        this.store.beginCheckpoint();
        expect(this.store.dirtyBytes, 'nothing has changed since the checkpoint started').to.equal(0);
        break;
      case 'write':
        if (this.queuesAtCheckpoint !== undefined)
          this.#writeCheckpoint(step.bytes, step.to_end, this.queuesAtCheckpoint);
        break;
      case 'shrink':
        this.store.evictBodies(step.bytes);
        if (this.queuesAtCheckpoint === undefined && this.store.dirtyBytes === 0) {
          const slack_bytes = this.#hasAppended ? QUEUE_NAMES.length * 65_536 : 0;
          expect(this.store.resident, 'everything is evictable, except pages that are open for appends').to.be.at.most(
            step.bytes + slack_bytes,
          );
        }
        break;
      case 'prefetch':
        this.store.prefetch(step.bytes);
        break;
      case 'restart':
        this.store = new MessageStore(this.stateStore.read);
        this.stateStore.discardPending();
        this.stateStore.restore(this.store);
        this.modelQueues = copyQueues(this.flushedQueues);
        this.queuesAtCheckpoint = undefined;
        expect(this.store.dirtyBytes, 'a restored store has nothing dirty').to.equal(0);
        expect(this.store.resident, 'bodies stay in the state store until they are needed').to.equal(0);
        break;
    }
  }

  expectMatchesModel(): void {
    let size = 0;
    for (const name of QUEUE_NAMES) {
      const list = this.#modelQueue(name);
      const backlog = this.store.getOrCreate(name);
      expect(backlog.size).to.equal(list.length);
      expect(backlog.bytes).to.equal(list.reduce((sum, { body }) => sum + body.length, 0));
      const ready = list.filter(({ isReserved }) => !isReserved);
      expect(backlog.readyCount).to.equal(ready.length);
      const first = backlog.firstReady();
      expect(first?.id).to.equal(ready[0]?.id);
      if (first !== undefined) expectSameBody(first.body, ready[0]?.body);
      size += list.length;
    }
    expect(this.store.size).to.equal(size);
  }

  #append(name: string, size: number): void {
    const body = Buffer.alloc(size, `${this.#nextId}.`);
    const id = this.#nextId++;
    this.#hasAppended = true;
    this.#modelQueue(name).push({ id, body: Buffer.from(body), deliveries: 0, isReserved: false });
    this.store.getOrCreate(name).append(id, body);
    body.fill(0);
  }

  /** Inserts a message with an earlier ID, after removing the message that has this ID. */
  #insert(name: string, which: number, size: number): void {
    const list = this.#modelQueue(name);
    const id = (which % 2 === 0 ? list[which % list.length]?.id : undefined) ?? 1 + (which % this.#nextId);
    this.#nextId = Math.max(this.#nextId, id + 1);
    this.#hasAppended = true;
    const others = list.filter((message) => message.id !== id);
    const inserted = { id, body: Buffer.alloc(size, `${which},`), deliveries: 0, isReserved: false };
    this.modelQueues.set(
      name,
      [...others, inserted].sort((a, b) => a.id - b.id),
    );
    this.store.getOrCreate(name).remove(id);
    this.store.getOrCreate(name).insert(id, inserted.body, PRIORITY.normal, NEW_RECORD);
  }

  #removeFirstReady(name: string): void {
    const first = this.store.getOrCreate(name).firstReady();
    const list = this.#modelQueue(name);
    const at = list.findIndex(({ isReserved }) => !isReserved);
    const [expected] = at === -1 ? [] : list.splice(at, 1);
    expect(first?.id).to.equal(expected?.id);
    if (first === undefined) return;
    expect(this.store.getOrCreate(name).remove(first.id)).to.equal(true);
    expectSameBody(first.body, expected?.body);
  }

  #reserve(name: string): void {
    const list = this.#modelQueue(name);
    const at = list.findIndex(({ isReserved }) => !isReserved);
    const item = list[at];
    if (item === undefined) return;
    expect(reserveMessage(this.store.getOrCreate(name), item.id)).to.equal(true);
    expect(reserveMessage(this.store.getOrCreate(name), item.id), 'twice').to.equal(false);
    list[at] = { ...item, deliveries: item.deliveries + 1, isReserved: true };
  }

  /** Requeues the reserved message that `which` selects, or all reserved messages by default. */
  requeue(name: string, which?: number): void {
    const list = this.#modelQueue(name);
    const reserved = list.filter((item) => item.isReserved);
    for (const item of which === undefined
      ? reserved
      : reserved.slice(which % Math.max(1, reserved.length)).slice(0, 1)) {
      expect(requeueMessage(this.store.getOrCreate(name), item.id)).to.equal(true);
      expect(requeueMessage(this.store.getOrCreate(name), item.id), 'twice').to.equal(false);
      list[list.indexOf(item)] = { ...item, isReserved: false };
    }
  }

  #removeMessage(name: string, which: number): void {
    const list = this.#modelQueue(name);
    const backlog = this.store.getOrCreate(name);
    const at = list.length === 0 ? 0 : which % list.length;
    const item = list[at];
    expect(backlog.remove(this.#nextId + 1), 'a future ID').to.equal(false);
    if (item === undefined) return;
    expectSameBody(backlog.findBody(item.id), item.body);
    expect(backlog.remove(item.id)).to.equal(true);
    expect(backlog.remove(item.id), 'twice').to.equal(false);
    expect(backlog.findBody(item.id)).to.equal(undefined);
    list.splice(at, 1);
  }

  #writeCheckpoint(bytes_max: number, to_end: boolean, atCheckpoint: ModelQueues): void {
    let isComplete = this.stateStore.writeSlice(this.store, bytes_max);
    while (to_end && !isComplete) isComplete = this.stateStore.writeSlice(this.store, Math.max(bytes_max, 100));
    if (!isComplete) return;
    const idsAtCheckpoint = new Map([...atCheckpoint].map(([name, list]) => [name, new Set(list.map(({ id }) => id))]));
    for (const [name, id] of this.stateStore.messagesWritten())
      expect(idsAtCheckpoint.get(name)?.has(id), `written message ${id} existed when the checkpoint started`).to.equal(
        true,
      );
    this.stateStore.flush(this.store);
    expect(comparableRows(this.stateStore.loadStore())).to.deep.equal(comparableRows(storeFromModel(atCheckpoint)));
    this.flushedQueues = atCheckpoint;
    this.queuesAtCheckpoint = undefined;
  }

  #modelQueue(name: string): ModelMessage[] {
    return this.modelQueues.get(name) as ModelMessage[];
  }
}

describe('message store under random operations', () => {
  it("matches a list model, and writes each checkpoint's state to the state store", async () => {
    await fc.assert(
      fc.property(anySteps, (list) => {
        const pair = new StoreAndModel();
        for (const step of list) {
          pair.applyStep(step);
          pair.expectMatchesModel();
        }
        expect(comparableRows(pair.store), "the rows do not depend on the store's history").to.deep.equal(
          comparableRows(storeFromModel(pair.modelQueues)),
        );
        for (const name of QUEUE_NAMES) pair.requeue(name);
        for (const name of QUEUE_NAMES)
          pair.applyStep({ do: 'shift', queue: name, count: pair.store.getOrCreate(name).size });
        while (pair.queuesAtCheckpoint !== undefined) pair.applyStep({ do: 'write', bytes: 1000, to_end: true });
        pair.stateStore.checkpoint(pair.store);
        pair.store.evictBodies(0);
        expect(pair.stateStore.rows.size, 'an empty store leaves no rows').to.equal(0);
        expect(pair.store.resident).to.equal(0);
      }),
      { numRuns: 80 },
    );
  });
});

/** Creates a message store that contains exactly these messages and has no other history. */
function storeFromModel(lists: ModelQueues): MessageStore {
  const store = new MessageStore();
  for (const [name, list] of lists)
    for (const { id, body, deliveries, isReserved } of list) {
      const backlog = store.getOrCreate(name);
      backlog.append(id, body);
      for (let i = 0; i < deliveries; i++) {
        reserveMessage(backlog, id);
        if (i < deliveries - 1 || !isReserved) requeueMessage(backlog, id);
      }
    }
  return store;
}

function emptyQueues(): ModelQueues {
  return new Map(QUEUE_NAMES.map((name) => [name, []]));
}

function copyQueues(lists: ModelQueues): ModelQueues {
  return new Map([...lists].map(([name, list]) => [name, [...list]]));
}

function expectSameBody(body: Buffer | undefined, expected: Buffer | undefined): void {
  expect(body !== undefined && expected !== undefined && body.equals(expected), 'the body').to.equal(true);
}
