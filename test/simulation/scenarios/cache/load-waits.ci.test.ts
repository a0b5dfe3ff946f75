/** Counts the loads of other callers for which a `getOrSet()` call waits. */
import { expect } from 'chai';
import type { ConcordError } from '../../../../protocol/errors.js';
import { startCluster } from '../scenario-helpers.js';

/** Far above the time of a commit, so that the duration of a call shows the number of consecutive loads. */
const LOAD_MS = 2000;
const SOURCE_ERROR = 'password rejected';

type Fate =
  'succeeds' | 'throws' | 'returns undefined' | 'is invalidated' | 'expires at once' | 'hangs' | 'is too large';

/** The fates of consecutive loads, of which the last repeats; and the most loads that `clients` can cause. */
const CASES: [fates: Fate[], loadsMax: (clients: number) => number][] = [
  [['succeeds'], () => 1],
  [['throws', 'succeeds'], () => 2],
  [['is invalidated', 'succeeds'], () => 2],
  [['hangs', 'succeeds'], () => 2],
  [['throws'], () => 3],
  [['returns undefined'], (clients) => clients],
  [['is too large'], (clients) => clients],
  [['is invalidated'], (clients) => clients],
  [['expires at once'], (clients) => clients],
  [['throws', 'is invalidated', 'succeeds'], (clients) => clients + 1],
  [['is invalidated', 'throws'], (clients) => clients + 1],
  [['hangs'], (clients) => clients + 2],
  [['hangs', 'hangs', 'succeeds'], (clients) => clients + 2],
];

describe('the wait of getOrSet()', () => {
  for (const [clientCount, callsPerClient] of [
    [2, 1],
    [2, 10],
    [100, 1],
    [20, 3],
  ] as const)
    it(`is at most two loads of other callers, with ${clientCount} clients of ${callsPerClient} calls`, async () => {
      const cluster = await startCluster({ shards: 1 });
      const writer = await cluster.result(cluster.client('writer'));
      const clients = await cluster.result(
        Promise.all(Array.from({ length: clientCount }, (_, i) => cluster.client(`c${i}`))),
      );
      const scheduler = cluster.testProcess;
      const sleep = (ms: number) => new Promise<void>((resolve) => void scheduler.after(ms, resolve));
      for (const [fates, loadsMax] of CASES) {
        const key = fates.join();
        const started_ms = scheduler.now();
        const currentRound = () => Math.floor((scheduler.now() - started_ms) / LOAD_MS);
        const loadRounds: number[] = [];
        const load = async () => {
          const round = currentRound();
          const fate = fates[round] ?? fates.at(-1);
          loadRounds.push(round);
          await sleep(fate === 'hangs' ? 2 * LOAD_MS : LOAD_MS);
          if (fate === 'throws') throw new Error(SOURCE_ERROR);
          if (fate === 'is invalidated') await writer.cache().delete(key);
          return fate === 'returns undefined' ? undefined : fate === 'is too large' ? 'x'.repeat(900_001) : fate;
        };
        const options = { load_timeout_ms: 1.2 * LOAD_MS, timeout_ms: 1000 * LOAD_MS, onError() {} };
        const expire_ms = fates.includes('expires at once') ? 1 : Number.POSITIVE_INFINITY;
        const calls = clients.flatMap((client) =>
          Array.from({ length: callsPerClient }, () =>
            client
              .cache()
              .getOrSet(key, load, { ...options, expire_ms })
              .then(
                () => undefined,
                (error: ConcordError) => error,
              ),
          ),
        );
        const errors = (await cluster.result(Promise.all(calls))).filter((error) => error !== undefined);
        expect(Math.max(...loadRounds), `loads before the last one: ${key}`).to.be.at.most(2);
        expect(currentRound(), `consecutive loads: ${key}`).to.be.at.most(3);
        expect(loadRounds.length, `loads: ${key}`).to.be.at.most(loadsMax(clientCount));
        // Only the calls whose own load has failed may fail, unless two loads have thrown.
        if (fates.at(-1) === 'throws')
          expect(
            errors
              .filter(({ code }) => code)
              .every(({ code, message }) => code === 'LOAD_FAILED' && !message.includes(SOURCE_ERROR)),
            key,
          ).to.equal(true);
        else if (fates.at(-1) === 'hangs')
          expect([...new Set(errors.map(({ code }) => code))], key).to.deep.equal(['DEADLINE']);
        else
          expect(errors.length, `errors: ${key}`).to.equal(
            fates.filter((fate) => fate === 'throws' || fate === 'hangs').length,
          );
      }
    });
});
