/** Tests the rows that the message store writes in a checkpoint. */
import { expect } from 'chai';
import { comparableRows } from '../../../../support/services/fake-message-state-store.js';
import {
  appendMessages,
  bodyOf,
  createMessageStore,
  removeAndVerify,
} from '../../../../support/services/message-store-helpers.js';

describe('message store', () => {
  describe('in a checkpoint', () => {
    it('writes nothing for a message that was added and removed since the last checkpoint', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 1000, 100);
      removeAndVerify(store, 1000, 100);
      expect(store.dirtyBytes).to.equal(0);
      expect(stateStore.checkpoint(store)).to.equal(0);
    });

    it('writes each change since the last checkpoint exactly once', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 1000, 100);
      expect(store.dirtyBytes).to.be.within(100_000, 200_000);
      expect(stateStore.checkpoint(store), 'pages of 256 messages').to.equal(4);
      expect(store.dirtyBytes).to.equal(0);
      expect(stateStore.checkpoint(store)).to.equal(0);
      appendMessages(store, 1001, 1003, 100);
      removeAndVerify(store, 5, 100);
      const bytes = stateStore.bytesWritten;
      expect(stateStore.checkpoint(store), 'three added, five removed').to.equal(2);
      expect(stateStore.bytesWritten - bytes, 'only the changes are written').to.be.within(300, 500);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(comparableRows(store));
    });

    it('does not rewrite a body when a message in the same page is removed', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 10_000, 100);
      stateStore.checkpoint(store);
      const bytes = stateStore.bytesWritten;
      for (let id = 1; id <= 10_000; id += 2) {
        store.getOrCreate('jobs').remove(id);
        if (id % 1000 === 1) stateStore.checkpoint(store);
      }
      stateStore.checkpoint(store);
      expect(stateStore.bytesWritten - bytes).to.be.at.most(100 * 50);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(comparableRows(store));
    });

    it("rewrites a nearly empty page, so that one remaining message does not pin the page's space", () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 256, 200);
      stateStore.checkpoint(store);
      for (let id = 1; id <= 256; id++) if (id !== 100) store.getOrCreate('jobs').remove(id);
      stateStore.checkpoint(store);
      expect([...stateStore.rows.values()].reduce((sum, { length }) => sum + length, 0)).to.be.within(200, 300);
      expect(store.indexed).to.be.at.most(16 * 16);
      expect(store.getOrCreate('jobs').findBody(100)?.equals(bodyOf(100, 200))).to.equal(true);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(comparableRows(store));
    });

    it('omits the bodies of removed messages from a page that still has other messages', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 256, 200);
      for (let id = 1; id <= 256; id++) if (id % 8 !== 0) store.getOrCreate('jobs').remove(id);
      expect(stateStore.checkpoint(store)).to.equal(1);
      expect(stateStore.bytesWritten).to.be.within(32 * 200, 32 * 200 + 400);
      appendMessages(store, 257, 257, 200);
      expect(stateStore.checkpoint(store)).to.equal(1);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(comparableRows(store));
    });

    it('writes only row deletions for a page whose messages were all removed', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 512, 100);
      removeAndVerify(store, 10, 100);
      stateStore.checkpoint(store);
      removeAndVerify(store, 10, 100);
      stateStore.checkpoint(store);
      expect(stateStore.rows.size, 'bodies and states of the first page, bodies of the second').to.equal(3);
      removeAndVerify(store, 492, 100);
      const bytes = stateStore.bytesWritten;
      expect(stateStore.checkpoint(store, 1), 'in slices of one row').to.equal(3);
      expect(stateStore.bytesWritten - bytes).to.equal(0);
      expect(stateStore.rows.size).to.equal(0);
      expect(stateStore.checkpoint(store)).to.equal(0);
    });

    it('merges slowly arriving messages into pages, with bounded rewriting', () => {
      const { stateStore, store } = createMessageStore();
      for (let id = 1; id <= 1000; id++) {
        appendMessages(store, id, id, 256);
        const bytes = stateStore.bytesWritten;
        expect(stateStore.checkpoint(store)).to.equal(1);
        expect(stateStore.bytesWritten - bytes).to.be.at.most(20_000);
        store.evictBodies(0);
      }
      expect(stateStore.rows.size, 'pages').to.be.at.most(20);
      removeAndVerify(store, 1000, 256);
    });

    it("writes the messages as of the checkpoint's start, even if they are removed before being written", () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 100, 1000);
      const rowsAtStart = comparableRows(store);
      store.beginCheckpoint();
      expect(stateStore.writeSlice(store, 20_000)).to.equal(false);
      removeAndVerify(store, 100, 1000);
      appendMessages(store, 101, 102, 10);
      while (!stateStore.writeSlice(store, 20_000));
      stateStore.flush(store);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(rowsAtStart);
      expect(stateStore.checkpoint(store), 'the next checkpoint records the removals').to.equal(3);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(comparableRows(store));
    });

    it('writes the messages of a queue that was emptied and dropped after the checkpoint started', () => {
      const { stateStore, store } = createMessageStore();
      const fillAndDrain = (queue: string) => {
        appendMessages(store, 1, 3, 100, queue);
        removeAndVerify(store, 3, 100, queue);
      };
      appendMessages(store, 1, 3, 100);
      const rowsAtStart = comparableRows(store);
      store.beginCheckpoint();
      removeAndVerify(store, 3, 100);
      for (let i = 0; i < 1000; i++) fillAndDrain(`q${i}`);
      expect(store.find('jobs')).to.equal(undefined);
      appendMessages(store, 4, 5, 100);
      while (!stateStore.writeSlice(store, 100));
      stateStore.flush(store);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(rowsAtStart);
      stateStore.checkpoint(store);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(comparableRows(store));
      expect(stateStore.rows.size).to.equal(1);
    });

    it("writes the removals as of the checkpoint's start, even if more messages are removed later", () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 1000, 100);
      stateStore.checkpoint(store);
      for (let id = 1; id <= 1000; id += 2) store.getOrCreate('jobs').remove(id);
      const rowsAtStart = comparableRows(store);
      store.beginCheckpoint();
      expect(stateStore.writeSlice(store, 1)).to.equal(false);
      for (let id = 2; id <= 900; id += 2) store.getOrCreate('jobs').remove(id);
      while (!stateStore.writeSlice(store, 20));
      stateStore.flush(store);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(rowsAtStart);
      stateStore.checkpoint(store);
      expect(comparableRows(stateStore.loadStore())).to.deep.equal(comparableRows(store));
    });

    it('uses little memory for removed pages that the next checkpoint has yet to delete', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 20_000, 100);
      stateStore.checkpoint(store);
      removeAndVerify(store, 20_000, 100);
      expect(store.resident + store.indexed).to.be.at.most(2 * 65_536);
      expect(stateStore.checkpoint(store), 'one row per page').to.equal(Math.ceil(20_000 / 256));
      expect(stateStore.rows.size).to.equal(0);
    });

    it('pauses writing when the output slice reaches its byte limit, and resumes at the same position', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 20_000, 100);
      stateStore.checkpoint(store);
      for (let id = 100; id <= 20_000; id += 200) store.getOrCreate('jobs').remove(id);
      store.beginCheckpoint();
      let calls = 0;
      for (let isComplete = false; !isComplete; calls++) {
        const { pendingRowCount } = stateStore;
        isComplete = stateStore.writeSlice(store, 100);
        expect(stateStore.pendingRowCount - pendingRowCount, 'rows in one small slice').to.be.at.most(4);
      }
      expect(stateStore.pendingRowCount, 'all pages except the last').to.equal(Math.floor(20_000 / 256));
      expect(calls).to.be.greaterThan(20);
      stateStore.flush(store);
      store.beginCheckpoint();
      expect(stateStore.writeSlice(store, 1), 'nothing changed, so there is nothing to write').to.equal(true);
    });

    it('allows only one checkpoint at a time', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 10, 100);
      store.beginCheckpoint();
      expect(() => store.beginCheckpoint()).to.throw('before the previous one was flushed');
      expect(() => store.onFlushed()).to.throw('before all its rows were read');
      while (!stateStore.writeSlice(store, 100));
      stateStore.flush(store);
      store.beginCheckpoint();
    });
  });
});
