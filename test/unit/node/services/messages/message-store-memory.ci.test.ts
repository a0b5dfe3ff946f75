import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import {
  appendMessages,
  bodyOf,
  createMessageStore,
  removeAndVerify,
} from '../../../../support/services/message-store-helpers.js';

describe('message store', () => {
  describe('in memory', () => {
    it('copies each body, so that the caller can reuse its buffer', () => {
      const { store } = createMessageStore();
      const lengths = [0, 1, 5000, 65_535, 65_536, 65_537, 300_000, 2];
      const memory = lengths.map((bytes, i) => bodyOf(i + 1, bytes));
      for (const [i, body] of memory.entries()) store.getOrCreate('jobs').append(i + 1, body);
      for (const body of memory) body.fill(0);
      for (const [i, bytes] of lengths.entries()) {
        expect(
          store
            .getOrCreate('jobs')
            .findBody(i + 1)
            ?.equals(bodyOf(i + 1, bytes)),
          `${bytes} bytes`,
        ).to.equal(true);
      }
    });

    it('never modifies a body that it has returned', () => {
      const { stateStore, store } = createMessageStore();
      appendMessages(store, 1, 10, 100);
      const body = store.getOrCreate('jobs').firstReady()?.body;
      removeAndVerify(store, 10, 100);
      appendMessages(store, 11, 2000, 100);
      stateStore.checkpoint(store);
      store.evictBodies(0);
      appendMessages(store, 2001, 4000, 100);
      expect(body?.equals(bodyOf(1, 100))).to.equal(true);
    });

    it('finds and removes a message by ID, and ignores unknown IDs', () => {
      const { store } = createMessageStore();
      const jobs = store.getOrCreate('jobs');
      for (let id = 5; id <= 5000; id += 5) jobs.append(id, bodyOf(id, 10));
      expect([0, 1, 4, 6, 2501, 5001, 9999].map((id) => jobs.findBody(id))).to.deep.equal(new Array(7).fill(undefined));
      expect(jobs.remove(2501)).to.equal(false);
      expect(jobs.remove(2500)).to.equal(true);
      expect(jobs.remove(2500)).to.equal(false);
      expect(jobs.findBody(2500)).to.equal(undefined);
      expect(jobs.findBody(2505)?.equals(bodyOf(2505, 10))).to.equal(true);
      expect([jobs.size, jobs.bytes]).to.deep.equal([999, 9990]);
    });

    it('uses constant memory for a nearly empty queue, regardless of throughput', () => {
      const { store } = createMessageStore();
      const body = bodyOf(1, 256);
      const before = heapUsed();
      for (let id = 1; id <= 1_000_000; id++) {
        store.getOrCreate('jobs').append(id, body);
        store.getOrCreate('jobs').remove(id);
      }
      expect(heapUsed() - before).to.be.at.most(300_000);
      expect(store.resident).to.be.at.most(65_536);
      expect(store.indexed).to.be.at.most(8192);
    });

    it('frees memory when messages are removed from any position', () => {
      const { store } = createMessageStore();
      appendMessages(store, 1, 10_000, 256);
      const full = store.resident;
      expect(full).to.be.within(2_560_000, 2_700_000);
      for (let id = 2000; id <= 6999; id++) store.getOrCreate('jobs').remove(id);
      expect(store.resident).to.be.at.most(full / 2 + 2 * 65_536);
      removeAndVerify(store, 5000, 256);
      expect(store.resident).to.be.at.most(65_536);
    });

    it('uses bounded memory for empty queues, regardless of their number', () => {
      const { store } = createMessageStore();
      for (let i = 0; i < 5000; i++) {
        appendMessages(store, 1, 20, 256, `q${i}`);
        removeAndVerify(store, 20, 256, `q${i}`);
      }
      expect([store.nonEmptyQueueCount, store.size, store.bytes]).to.deep.equal([0, 0, 0]);
      expect(store.resident + store.indexed, 'some buffers are kept for reuse').to.be.at.most(300 * 10_000);
    });

    it('allocates no heap object per message, and at most 24 index bytes per message', () => {
      const { stateStore, store } = createMessageStore();
      const count = 1_000_000;
      const body = Buffer.alloc(16, 7);
      const before = heapUsed();
      for (let id = 1; id <= count; id++) store.getOrCreate('jobs').append(id, body);
      expect(heapUsed() - before, 'bytes of heap').to.be.at.most(8 * count);
      expect(store.indexed).to.be.at.most(24 * count);
      store.beginCheckpoint();
      while (!store.write({ isFull: false, put() {}, reserve: (_, bytes) => Buffer.alloc(bytes), delete() {} }));
      stateStore.flush(store);
      store.evictBodies(0);
      expect(store.resident).to.equal(0);
      expect(heapUsed() - before, 'heap bytes when all bodies are evicted').to.be.at.most(8 * count);
    });
  });
});

/** Returns the JavaScript heap bytes in use after a garbage collection. */
function heapUsed(): number {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  collect();
  collect();
  return process.memoryUsage().heapUsed;
}
