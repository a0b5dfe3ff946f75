/** Tests that the cache has exactly as many hits as a reference LRU of the same size on the same trace. */
import { expect } from 'chai';
import { CacheController } from '../../../../protocol/coherence/controller.js';
import { seededRandom } from '../../../simulation/environment/time.js';

const KEY_COUNT = 1000;
const CACHE_LINES_MAX = 100;
const READ_COUNT = 20_000;

/** Generates a trace of keys with a Zipf distribution: the nth key is read 1/n as often as the first. */
function generateZipfTrace(seed: number): string[] {
  const random = seededRandom(seed);
  let total = 0;
  const cumulativeWeights = Array.from({ length: KEY_COUNT }, (_, i) => {
    total += 1 / (i + 1);
    return total;
  });
  return Array.from({ length: READ_COUNT }, () => {
    const sample = (random.uint32() / 2 ** 32) * total;
    return `k${cumulativeWeights.findIndex((end) => sample < end)}`;
  });
}

function countLruHits(trace: readonly string[]): number {
  const cached = new Set<string>();
  let hits = 0;
  for (const key of trace) {
    if (cached.delete(key)) hits++;
    else if (cached.size === CACHE_LINES_MAX) for (const oldest of cached) if (cached.delete(oldest)) break;
    cached.add(key);
  }
  return hits;
}

function countCacheHits(trace: readonly string[]): number {
  const settings = {
    lines_max: CACHE_LINES_MAX,
    bytes_max: 1 << 30,
    policy: 'lru',
    canOwn: true,
    flush_ms: 1000,
  } as const;
  const controller = new CacheController<null>(settings);
  const value = Buffer.from([1]);
  controller.onLeaseValid(0);
  let grant = 0;
  let hits = 0;
  for (const key of trace) {
    if (controller.tryHit(key, 0) !== undefined) {
      hits++;
      continue;
    }
    controller.read(key, null, 0);
    const copy = { grant: ++grant, state: 'S', value, version: 1, expire_left_ms: 0, backup: 0 } as const;
    controller.onGrant(key, copy, 0);
    controller.drainActions();
  }
  return hits;
}

describe('the cache hit ratio', () => {
  it('equals that of an LRU of the same size on a Zipf trace', () => {
    for (const seed of [1, 2, 3]) {
      const trace = generateZipfTrace(seed);
      const hits = countCacheHits(trace);
      expect(hits).to.equal(countLruHits(trace));
      expect(hits / READ_COUNT).to.be.within(0.5, 0.7);
    }
  });
});
