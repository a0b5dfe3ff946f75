/**
 * Tests that the message store evicts message bodies to the state store and reads them back without changing any
 * result.
 */
import { expect } from 'chai';
import { MessageStore } from '../../../../../node/services/messages/message-store.js';
import { type ComparableRow, comparableRows } from '../../../../support/services/fake-message-state-store.js';
import {
  appendMessages,
  createMessageStore,
  removeAndVerify,
} from '../../../../support/services/message-store-helpers.js';

describe('message store paging', () => {
  describe('with evicted bodies', () => {
    it('evicts the bodies farthest from the front of a queue first, and returns the same messages', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 4000, 256);
      appendMessages(store, 1, 1000, 256, 'near');
      const before = comparableRows(store);
      stateStore.checkpoint(store);
      store.evictBodies(640_000);
      expect(store.resident).to.be.within(500_000, 640_000);
      removeAndVerify(store, 900, 256);
      removeAndVerify(store, 900, 256, 'near');
      expect(stateStore.reads, 'the front stayed in memory').to.equal(0);
      removeAndVerify(store, 3100, 256);
      expect(stateStore.reads, 'the rest is read back one page at a time').to.be.within(10, 16);
      const near = before.filter(([key]) => key.startsWith(textToHex('near')));
      const rest = storeFromRows(near);
      removeAndVerify(rest, 900, 256, 'near');
      expect(comparableRows(store)).to.deep.equal(comparableRows(rest));
    });

    it('reads back only the unconsumed part of a message page', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 240, 256);
      stateStore.checkpoint(store);
      removeAndVerify(store, 200, 256);
      stateStore.checkpoint(store);
      store.evictBodies(0);
      removeAndVerify(store, 1, 256);
      expect(store.resident).to.be.within(39 * 256, 40 * 256);
      removeAndVerify(store, 39, 256);
    });

    it('never evicts a body that is not yet in the state store', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 500, 256);
      const { resident } = store;
      store.evictBodies(0);
      expect(store.resident, 'not yet in a checkpoint').to.equal(resident);
      store.beginCheckpoint();
      while (!stateStore.writeSlice(store, 1 << 20));
      store.evictBodies(0);
      expect(store.resident, 'written but not flushed').to.equal(resident);
      stateStore.flush(store);
      appendMessages(store, 501, 501, 256);
      store.evictBodies(0);
      expect(store.resident, 'the page of the new message').to.be.within(256, 65_536);
      removeAndVerify(store, 501, 256);
    });

    it("produces the same rows regardless of eviction and of the store's history", () => {
      const { stateStore, open, store } = createMessageStore();
      appendMessages(store, 1, 1000, 256);
      removeAndVerify(store, 300, 256);
      appendMessages(store, 1, 10, 5, 'a');
      stateStore.checkpoint(store);
      const rows = comparableRows(store);
      store.evictBodies(50_000);
      expect(comparableRows(store)).to.deep.equal(rows);
      const loaded = open();
      stateStore.restore(loaded);
      expect(comparableRows(loaded)).to.deep.equal(rows);
      const expectedStore = new MessageStore();
      appendMessages(expectedStore, 1, 10, 5, 'a');
      appendMessages(expectedStore, 301, 1000, 256);
      expect(comparableRows(expectedStore)).to.deep.equal(rows);
    });

    it('throws if a page in the state store is missing or inconsistent', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 3, 10);
      stateStore.checkpoint(store);
      store.evictBodies(0);
      const [key = ''] = stateStore.rows.keys();
      const row = stateStore.rows.get(key) as Buffer;
      const readWithRow = (value: Buffer): void => {
        stateStore.rows.set(key, value);
        store.getOrCreate('jobs').firstReady();
      };
      const otherPage = (count: number, bytes: number): Buffer => {
        const { stateStore: another, store: source } = createMessageStore();
        appendMessages(source, 1, count, bytes);
        another.checkpoint(source);
        return [...another.rows.values()][0] as Buffer;
      };
      expect(() => readWithRow(otherPage(3, 11))).to.throw(
        'message 1 of queue jobs has 10 bytes, but in the state store message 1 has 11',
      );
      expect(() => readWithRow(otherPage(2, 10))).to.throw(
        'the message page at 1 of queue jobs should have 3 messages, but the state store has 2',
      );
      expect(() => readWithRow(Buffer.concat([row, Buffer.from('x')]))).to.throw('31 bytes of bodies instead of 30');
      expect(() => readWithRow(row.subarray(0, 20))).to.throw('is truncated');
      expect(() => readWithRow(Buffer.concat([Buffer.from([9]), row.subarray(1)]))).to.throw('format 9');
      stateStore.rows.delete(key);
      expect(() => store.getOrCreate('jobs').findBody(2)).to.throw(
        'message page at 1 of queue jobs is neither in memory nor',
      );
      expect(() => [...store.rows()]).to.throw('neither in memory');
      stateStore.rows.set(key, row);
      removeAndVerify(store, 3, 10);
    });
  });

  describe('after a restart', () => {
    it('starts with nothing dirty, and loads bodies on demand', () => {
      const { stateStore, open, store } = createMessageStore();
      appendMessages(store, 1, 1000, 256);
      stateStore.checkpoint(store);
      const loaded = open();
      stateStore.restore(loaded);
      expect([loaded.size, loaded.getOrCreate('jobs').bytes, loaded.dirtyBytes]).to.deep.equal([1000, 256_000, 0]);
      expect([loaded.resident, stateStore.reads]).to.deep.equal([0, 0]);
      removeAndVerify(loaded, 250, 256);
      expect(stateStore.reads, 'the first page').to.equal(1);
      removeAndVerify(loaded, 750, 256);
      expect(stateStore.checkpoint(loaded), 'all four pages are deleted').to.equal(4);
      expect(stateStore.rows.size).to.equal(0);
    });

    it('does not restore deleted messages', () => {
      const { stateStore, open, store } = createMessageStore();
      appendMessages(store, 1, 1000, 256);
      stateStore.checkpoint(store);
      removeAndVerify(store, 300, 256);
      for (let id = 400; id < 500; id += 3) store.getOrCreate('jobs').remove(id);
      stateStore.checkpoint(store);
      const loaded = open();
      stateStore.restore(loaded);
      expect([loaded.size, loaded.getOrCreate('jobs').bytes]).to.deep.equal([
        store.size,
        store.getOrCreate('jobs').bytes,
      ]);
      expect(loaded.getOrCreate('jobs').firstReady()?.id).to.equal(301);
      expect(loaded.getOrCreate('jobs').findBody(403)).to.equal(undefined);
      expect(comparableRows(loaded)).to.deep.equal(comparableRows(store));
      expect(stateStore.checkpoint(loaded)).to.equal(0);
      removeAndVerify(loaded, loaded.size, 256);
      stateStore.checkpoint(loaded);
      expect(stateStore.rows.size).to.equal(0);
    });

    it('rejects malformed rows', () => {
      const { stateStore, open, store } = createMessageStore();
      appendMessages(store, 1, 20, 8);
      stateStore.checkpoint(store);
      removeAndVerify(store, 1, 8);
      stateStore.checkpoint(store);
      const [[first, bodies], [second, states]] = [...stateStore.rows].sort() as [[string, Buffer], [string, Buffer]];
      const load = (...rows: [string, Buffer][]) => {
        const target = open();
        for (const [key, value] of rows) target.load(Buffer.from(key, 'hex'), value);
      };
      load([first, bodies], [second, states]);
      expect(() => load([second, states])).to.throw('no preceding row of messages');
      expect(() => load([first, bodies], [second, Buffer.from([1, 0, 0])])).to.throw('wrong length for 20 messages');
      expect(() => load([first, bodies], [second, Buffer.from([1, 255, 255, 15])])).to.throw(
        'marks all its messages as deleted',
      );
      expect(() => load([first, bodies], [second, Buffer.from([7, 0, 0, 0])])).to.throw('format 7');
      expect(() => load([first, Buffer.from([1, 0, 0])])).to.throw('is truncated');
      expect(() => load([`${first.slice(0, -2)}05`, bodies])).to.throw('unknown kind 5');
      const disordered = Buffer.from(bodies);
      disordered.writeUInt32LE(5, 3);
      expect(() => load([first, disordered])).to.throw('out of order');
    });

    it('continues appending after the last restored message', () => {
      const { stateStore, open, store } = createMessageStore();
      appendMessages(store, 1, 10, 256);
      stateStore.checkpoint(store);
      const loaded = open();
      stateStore.restore(loaded);
      appendMessages(loaded, 11, 20, 256);
      expect(stateStore.checkpoint(loaded), 'all messages in one row').to.equal(1);
      expect(stateStore.rows.size).to.equal(1);
      removeAndVerify(loaded, 20, 256);
    });

    it('does not rewrite the bodies of a large restored page on append', () => {
      const { stateStore, open, store } = createMessageStore();
      appendMessages(store, 1, 100, 256);
      stateStore.checkpoint(store);
      const loaded = open();
      stateStore.restore(loaded);
      appendMessages(loaded, 101, 101, 256);
      const bytes = stateStore.bytesWritten;
      expect(stateStore.checkpoint(loaded)).to.equal(1);
      expect(stateStore.bytesWritten - bytes).to.be.within(256, 300);
      removeAndVerify(loaded, 101, 256);
    });
  });

  describe('prefetching', () => {
    /** Creates a store in which each queue has 4,000 messages of 256 bytes, with all bodies evicted. */
    function storeWithEvictedBodies(...queues: string[]) {
      const { stateStore, store } = createMessageStore();
      for (const queue of queues) appendMessages(store, 1, 4000, 256, queue);
      stateStore.checkpoint(store);
      store.evictBodies(0);
      return { stateStore, store };
    }

    it('loads bodies ahead of consumption, only for queues that are being consumed', () => {
      const { stateStore, store } = storeWithEvictedBodies('jobs', 'idle');
      let missed = 0;
      for (let iteration = 0; iteration < 35; iteration++) {
        const { reads } = stateStore;
        removeAndVerify(store, iteration === 0 ? 1 : 100, 256);
        missed += stateStore.reads - reads;
        store.prefetch(1 << 20);
      }
      expect(missed, 'only the first read misses').to.equal(1);
      expect(store.resident, 'only the remaining messages are in memory').to.be.within(100_000, 300_000);
      removeAndVerify(store, 1, 256, 'idle');
      expect(stateStore.reads, 'the idle queue was not prefetched').to.equal(17);
    });

    it('loads nothing for a queue that has been fully consumed', () => {
      const { stateStore, store } = storeWithEvictedBodies('jobs');
      removeAndVerify(store, 4000, 256);
      const { reads } = stateStore;
      store.prefetch(1 << 20);
      expect(stateStore.reads).to.equal(reads);
      expect(store.resident).to.equal(0);
    });

    it('exceeds the byte budget by at most one page, and loads nothing without consumption', () => {
      const { stateStore, store } = storeWithEvictedBodies('jobs');
      store.prefetch(1 << 20);
      expect(stateStore.reads).to.equal(0);
      removeAndVerify(store, 300, 256);
      const { reads } = stateStore;
      store.prefetch(3200);
      expect(stateStore.reads - reads, 'one page').to.equal(1);
      store.prefetch(100_000);
      expect(stateStore.reads - reads, 'two more').to.equal(3);
      for (let iteration = 0; iteration < 10_000; iteration++) store.prefetch(1 << 20);
      const credit = stateStore.reads - reads;
      expect(credit, 'in proportion').to.be.within(3, 6);
      store.evictBodies(0);
      store.prefetch(1 << 20);
      expect(stateStore.reads - reads, 'evicted bodies are not prefetched again').to.equal(credit);
    });

    it('prefetches for every queue that is being consumed', () => {
      const { stateStore, store } = storeWithEvictedBodies('a', 'b', 'c');
      for (const queue of ['a', 'b', 'c']) removeAndVerify(store, 50, 256, queue);
      store.prefetch(200_000);
      const { reads } = stateStore;
      for (const queue of ['a', 'b', 'c']) removeAndVerify(store, 50, 256, queue);
      expect(stateStore.reads - reads).to.equal(0);
    });
  });
});

/** Creates a message store from the given rows. */
function storeFromRows(rows: readonly ComparableRow[]): MessageStore {
  const store = new MessageStore();
  for (const [key, value] of rows) store.load(Buffer.from(key, 'hex'), Buffer.from(value, 'latin1'));
  return store;
}

function textToHex(text: string): string {
  return Buffer.from(text).toString('hex');
}
