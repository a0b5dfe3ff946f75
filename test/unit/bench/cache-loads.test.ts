import assert from 'node:assert/strict';
import { setImmediate as nextCallback } from 'node:timers/promises';
import { type CacheClient, LOAD_IDS, type LoadId, prepareLoad } from '../../bench/cache/loads.js';
import { IN_FLIGHT_MAX, measureRequests } from '../../bench/cache/measurement.js';
import { formatTables } from '../../bench/cache/report.js';

describe('the cache benchmark', () => {
  /** Returns the key of each call in 100 requests. */
  async function recordKeys(load: LoadId, overrides: Partial<CacheClient> = {}): Promise<string[]> {
    const values = new Map<string, string>();
    const keys: string[] = [];
    const get = async (key: string) => keys.push(key) && values.get(key);
    const set = async (key: string, value: string) => keys.push(key) && values.set(key, value);
    const send = await prepareLoad(load, [{ get, getNear: get, set, expire: get, increment: get, ...overrides }], 'p');
    for (let i = 0; i < 100; i++) await send();
    return keys;
  }

  it('sends the same keys to every system', async () => {
    for (const load of LOAD_IDS) assert.deepEqual(await recordKeys(load), await recordKeys(load));
  });

  it('rejects a cache that loses a session', async () => {
    await assert.rejects(recordKeys('session', { get: async () => null }), /does not have the value/);
  });

  it('counts neither the usage nor the requests that completed before the measurement', async () => {
    let entries = 100;
    let sentCount = 0;
    const send = async () => {
      if (sentCount++ === 0) return;
      await nextCallback();
      entries += 2;
    };
    const result = await measureRequests(send, async () => ({ entries }), [0, 0, 0], 1);
    assert.deepEqual([result.entries, result.cpu_ms], [2, Number.NaN]);
  });

  it('reports the requests that it skips while a system is overloaded', async () => {
    const result = await measureRequests(nextCallback, async () => ({}), Array(IN_FLIGHT_MAX * 4).fill(0), 0);
    assert.match(formatTables(['A'], new Map([['hit', { A: [result] }]]), 300).at(-1) ?? '', /skipped.*hit \| 75 /s);
  });

  it('reports medians, their ratio, and a dash for a figure that a system does not provide', () => {
    const runs = (entries: number, ...times: number[]) =>
      times.map((cpu_ms) => ({ cpu_ms, entries, skippedPercent: 0, p50_ms: 1, p99_ms: cpu_ms }));
    const tables = formatTables(['A', 'B'], new Map([['hit', { A: runs(0.5, 9, 1, 3), B: runs(Number.NaN, 2) }]]), 300);
    assert.deepEqual(
      tables.map((table) => table.split('\n').at(-1)),
      ['| hit | 3 | 2 | 1.5 |', '| hit | 0.50 | - |', '| hit | 1 / 3 | 1 / 2 |'],
    );
  });
});
