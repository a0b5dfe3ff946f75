import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import type { CoordinationClient } from '../../bench/coordination/clients.js';
import { type CounterClient, measureIncrements } from '../../bench/coordination/increments.js';
import { type LockClient, measureLocks } from '../../bench/coordination/locks.js';
import { measureObjects, type ObjectStore } from '../../bench/coordination/objects.js';
import { measureWatches } from '../../bench/coordination/watches.js';

describe('the checks of the coordination benchmark', () => {
  function createCounter(overrides: Partial<CounterClient> = {}): CounterClient {
    let value = 0;
    return { increment: async () => ++value, read: async () => value, close: async () => {}, ...overrides };
  }

  /** `valueFor` returns the value that a watcher receives for a written value. */
  function createStore(valueFor: (value: string, watcher: number) => string): () => Promise<CoordinationClient> {
    const watchers: ((value: string) => void)[] = [];
    return async () => ({
      async write(_key, value) {
        for (const [index, onValue] of watchers.entries()) onValue(valueFor(value, index));
      },
      watch: async (_key, onValue) => void watchers.push(onValue),
      campaign: async () => {},
      close: async () => {},
    });
  }

  it('accepts a counter that applies every increment once', async () => {
    assert.ok((await measureIncrements(createCounter(), 'k', 0)) > 0);
  });

  it('rejects a counter that loses an increment', async () => {
    await assert.rejects(measureIncrements(createCounter({ read: async () => 64 }), 'k', 0), /64 after 65 increments/);
  });

  it('rejects a counter that returns the same value to several callers', async () => {
    const counter = createCounter({ increment: async () => 65, read: async () => 65 });
    await assert.rejects(measureIncrements(counter, 'k', 0), /each number from 1 to 65 once/);
  });

  it('rejects a lock that never waits only if two clients contend for it', async () => {
    const connect = async (): Promise<LockClient> => ({ withLock: (_name, run) => run(), close: async () => {} });
    assert.ok((await measureLocks(connect, 'k', { clientCount: 2, lockCount: 2 }, 0)) > 0);
    await assert.rejects(measureLocks(connect, 'k', { clientCount: 2, lockCount: 1 }, 0), /two holders/);
  });

  it('rejects an object store that returns truncated or different contents', async () => {
    const measure = (change: (contents: Buffer) => Buffer) => {
      const objects = new Map<string, Buffer>();
      const store: ObjectStore = {
        put: async (name, contents) => objects.set(name, change(contents)),
        get: async (name) => Readable.from([objects.get(name)]),
        close: async () => {},
      };
      return measureObjects(store, 'k', { title: '', size: 64, callers: 2, count: 5 }, 1000);
    };
    assert.ok((await measure((contents) => contents)).get > 0);
    await assert.rejects(
      measure((contents) => contents.subarray(0, 63)),
      /wrong contents/,
    );
    await assert.rejects(
      measure((contents) => Buffer.alloc(contents.length)),
      /wrong contents/,
    );
  });

  it('returns one latency per measured write if all watchers receive each value', async () => {
    const connect = createStore((value) => value);
    assert.equal((await measureWatches(connect, 'k', 1000, 0)).length, 1);
  });

  it('rejects a store in which the last watcher receives a stale value', async () => {
    const connect = createStore((value, watcher) => (watcher === 999 ? '1' : value));
    await assert.rejects(measureWatches(connect, 'k', 1000, 0), /received the value 1 instead of 2/);
  });
});
