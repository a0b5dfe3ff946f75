/** What a cache keeps is what an exact LRU of its size would keep, told from the trace alone. */
import { expect } from 'chai';
import { CacheController } from '../../protocol/client/cache/controller.js';
import { seededRandom } from '../simulation/time.js';

const KEYS = 1000;
const LINES = 100;
const READS = 20_000;

/** Keys by Zipf's law: the second is asked for half as often as the first, the third a third as often. */
function zipf(seed: number): string[] {
  const random = seededRandom(seed);
  let total = 0;
  const ends = Array.from({ length: KEYS }, (_, i) => {
    total += 1 / (i + 1);
    return total;
  });
  return Array.from({ length: READS }, () => {
    const drawn = (random.uint32() / 2 ** 32) * total;
    return `k${ends.findIndex((end) => drawn < end)}`;
  });
}

function hitsOfLru(trace: readonly string[]): number {
  const held = new Set<string>();
  let hits = 0;
  for (const key of trace) {
    if (held.delete(key)) hits++;
    else if (held.size === LINES) for (const oldest of held) if (held.delete(oldest)) break;
    held.add(key);
  }
  return hits;
}

function hitsOfCache(trace: readonly string[]): number {
  const settings = { lines_max: LINES, bytes_max: 1 << 30, policy: 'lru', canOwn: true, flush_ms: 1000 } as const;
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
      const trace = zipf(seed);
      const hits = hitsOfCache(trace);
      expect(hits).to.equal(hitsOfLru(trace));
      expect(hits / READS).to.be.within(0.5, 0.7);
    }
  });
});
