/** The differential test of evictions that span several log entries or wait for caches. */
import { expect } from 'chai';
import { encodeFirstCommandEntry } from '../../../node/engine/log-entries.js';
import { RULES_V7 } from '../../../node/engine/rules.js';
import { CoherenceService } from '../../../node/services/cache/coherence-service.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { EVICTABLE_MARKERS, HELD_LINE_STATE, TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import { CrowdedGroup } from '../../support/services/crowded-group.js';
import { commandEnvelope } from '../../support/services/test-replica.js';
import { ReplicaPair } from '../replica-pair.js';
import { RestartingGroup } from '../restarting-group.js';

const VALUE = encode(1);
const EVICTABLE_WRITE = [VALUE, 0, null, true] as const;
const ROWS_MAX = 20;

const keysOf = ({ machine }: Pick<CrowdedGroup, 'machine'>) =>
  (machine.service(CoherenceService) as CoherenceService).arbiter.directory.keys;
const namesOf = (shard: Pick<CrowdedGroup, 'machine'>) => Array.from(keysOf(shard).scanAfter('', ''), ([key]) => key);

/** Lets a cache own a key. Returns a function that relinquishes it, with a new value if `markers` is set. */
function own(shard: CrowdedGroup, key: string) {
  const owner = shard.openSession();
  const [grant] = shard.run(owner, 'line.take', [TAKE_MODE.X, 0], key) as ResultOf<'line.take'>;
  return (markers?: (readonly [number, number, number])[]) =>
    shard.run(owner, 'line.give', [[key, grant, HELD_LINE_STATE.I, 0, markers ? [VALUE, 9, 0, markers] : null]]);
}

describe('a replica that is rebuilt during an eviction', () => {
  let shard: RestartingGroup;
  let session: number;

  function write(...keys: string[]): void {
    for (const key of keys) shard.run(session, 'line.write', EVICTABLE_WRITE, key);
  }

  beforeEach(() => {
    shard = new RestartingGroup('s0', ROWS_MAX);
    session = shard.openSession();
  });

  afterEach(() => shard.compare());

  it('evicts within the work budget, except the keys that are spared or written later', () => {
    write(...Array.from({ length: 40 }, (_, i) => `k${i + 1}`));
    expect(shard.run(session, 'line.evict', [1000, [2, 2, 999]])).to.equal(1);
    write('k40', 'new');
    shard.pass(0);
    expect(namesOf(shard)).to.deep.equal(['k2', 'k40', 'new']);
    expect(Math.max(...shard.workByEntry)).to.be.below(3 * ROWS_MAX);
    shard.run(session, 'line.evict', [1000, []]);
    shard.pass(0);
    expect(keysOf(shard).evictionOrder).to.include({ size: 0, bytes: 0 });
  });

  it('deletes a recalled key only if its owner has not written it', () => {
    const markersByKey = {
      clean: undefined,
      echoed: [EVICTABLE_MARKERS.granted],
      marked: [EVICTABLE_MARKERS.written],
      plain: [],
    };
    write(...Object.keys(markersByKey), ...'abcdefghijkl');
    const gives = Object.entries(markersByKey).map(([key, markers]) => own(shard, key).bind(null, markers));
    shard.run(session, 'line.evict', [1000, []]);
    shard.pass(0);
    expect(namesOf(shard)).to.deep.equal(Object.keys(markersByKey));
    for (const give of gives) give();
    expect(namesOf(shard)).to.deep.equal(['echoed', 'marked', 'plain']);
    expect(keysOf(shard).evictionOrder.size).to.equal(1);
  });

  it('spares a key for which a request waits', () => {
    write('k');
    const give = own(shard, 'k');
    shard.run(shard.openSession(), 'line.read', [], 'k');
    shard.run(session, 'line.evict', [1, []]);
    give();
    expect(namesOf(shard)).to.deep.equal(['k']);
  });
});

describe('the mark of an evictable key', () => {
  it('is ignored in a write-back under the rules of 0.7.0', () => {
    const shard = new CrowdedGroup('s0', undefined, RULES_V7);
    own(shard, 'k')([EVICTABLE_MARKERS.written]);
    expect(keysOf(shard).evictionOrder.size).to.equal(0);
  });

  it('survives a backup and its restore', () => {
    const pair = new ReplicaPair('s0', {});
    const apply = (envelope: Buffer) => pair.apply(encodeFirstCommandEntry(2 ** 47, envelope), () => 'command');
    apply(commandEnvelope('s0', 1, 1, 'line.write', EVICTABLE_WRITE, { name: 'k' }));
    pair.restoreBackup();
    expect(namesOf(pair)).to.deep.equal(['k']);
    apply(commandEnvelope('s0', 2, 1, 'line.evict', [1, []]));
    expect(namesOf(pair)).to.deep.equal([]);
    pair.compare();
  });
});
