/** Tests the cache controller's handling of single cache lines, and its eviction. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import type { CacheAction, CacheControllerSettings } from '../../../../protocol/coherence/actions.js';
import { CacheController } from '../../../../protocol/coherence/controller.js';
import { TRANSITIONS } from '../../../../protocol/coherence/transitions.js';
import type { LineEvent, LineState } from '../../../../protocol/schema/services/cache.js';

const CONTROLLER_SETTINGS: CacheControllerSettings = {
  lines_max: 100,
  bytes_max: 1 << 20,
  policy: 'lru',
  canOwn: true,
  flush_ms: 1000,
};

describe('the cache controller with a single cache line', () => {
  const value = Buffer.from([1]);
  const createGrant = (state: 'S' | 'E', grant = 1) => ({
    grant,
    state,
    value,
    version: 7,
    expire_left_ms: 0,
    backup: 0,
  });
  const change = { value, expire_ms: 0, condition: null };
  const actionKinds = (actions: readonly CacheAction<string>[]) => actions.map((action) => action.kind);

  /** Creates a controller that holds the key `k` in the given state. */
  function controllerInState(state: LineState): CacheController<string> {
    const controller = new CacheController<string>(CONTROLLER_SETTINGS);
    controller.onLeaseValid(0);
    if (state === 'I') return controller;
    controller.read('k', 'first', 0);
    controller.onGrant('k', createGrant(state === 'S' ? 'S' : 'E'), 0);
    if (state === 'M') controller.write('k', change, 'second', 0);
    controller.drainActions();
    return controller;
  }

  it('reports an eviction without a write-back if the cache line is clean', () => {
    const controller = controllerInState('S');
    controller.evict('k', 0);
    expect(controller.history.latestEvictions).to.deep.equal([{ key: 'k', state: 'S', reason: 'request', count: 1 }]);
  });

  it('reports only the latest eviction with a write-back and the latest without, each with its count', () => {
    const controller = controllerInState('I');
    controller.resize(1, 0);
    for (let i = 1; i <= 100; i++) {
      controller.read(`k${i}`, 'reader', 0);
      controller.onGrant(`k${i}`, { ...createGrant('E'), backup: 9 }, 0);
      controller.setBackupReplica(9, 0);
      if (i % 10 === 0) controller.write(`k${i}`, change, 'writer', 0);
      if (i % 10 === 0) controller.onBackupAck(`k${i}`, 9, 8, 0);
    }
    expect(controller.history.latestEvictions).to.deep.equal([
      { key: 'k90', state: 'M', reason: 'capacity', count: 9 },
      { key: 'k99', state: 'E', reason: 'capacity', count: 90 },
    ]);
    expect(controller.history.counts.write_backs).to.equal(9);
  });

  it('reassigns the clean cache lines of an ended backup replica in batches', () => {
    const controller = controllerInState('I');
    controller.resize(2000, 0);
    controller.setBackupReplica(5, 0);
    for (let i = 0; i < 1500; i++) {
      controller.read(`k${i}`, 'reader', 0);
      controller.onGrant(`k${i}`, { ...createGrant('E'), backup: 9 }, 0);
    }
    controller.drainActions();
    expect(controller.formerBackups).to.eql([9]);
    controller.onBackupEnded(9, 0);
    expect(controller.drainActions()).to.have.lengthOf(1000);
    controller.tick(controller.deadline());
    expect(controller.drainActions()).to.have.lengthOf(500);
    expect([controller.formerBackups, controller.deadline()]).to.eql([[], Number.POSITIVE_INFINITY]);
  });

  it('acknowledges no write until the shard has recorded the reassigned backup replica', () => {
    const controller = controllerInState('I');
    controller.setBackupReplica(5, 0);
    controller.read('k', 'reader', 0);
    controller.onGrant('k', { ...createGrant('E'), backup: 9 }, 0);
    controller.onBackupEnded(9, 0);
    controller.drainActions();
    controller.write('k', change, 'writer', 0);
    for (const backup of [9, 5]) controller.onBackupAck('k', backup, 8, 0);
    expect(controller.drainActions()).to.eql([]);
    controller.onFlushed('k', 1, 0, 5, 0);
    controller.onBackupAck('k', 5, 8, 0);
    expect(actionKinds(controller.drainActions())).to.eql(['record', 'respond']);
  });

  it('names a backup replica for a cache line that a read has fetched only at its first write', () => {
    const controller = controllerInState('I');
    controller.setBackupReplica(5, 0);
    controller.read('k', 'reader', 0);
    expect(controller.drainActions()).to.eql([{ kind: 'take', key: 'k', mode: 'E', backup: 0 }]);
    controller.onGrant('k', createGrant('E'), 0);
    controller.drainActions();
    controller.write('k', change, 'writer', 0);
    const naming = { kind: 'give', key: 'k', grant: 1, keep: 'E', backupSession: 5, record: null };
    expect(controller.drainActions()).to.eql([naming]);
    controller.onFlushed('k', 1, 0, 5, 0);
    controller.onBackupAck('k', 5, 8, 0);
    expect([actionKinds(controller.drainActions()), controller.stateOf('k')]).to.eql([['record', 'respond'], 'M']);
  });

  it('names no evicted grant in a lookup while the write-back of a recall can be in flight', () => {
    const controller = controllerInState('I');
    controller.setBackupReplica(9, 0);
    controller.write('k', change, 'writer', 0);
    controller.onGrant('k', { ...createGrant('E'), backup: 9 }, 0);
    controller.onBackupAck('k', 9, 8, 0);
    controller.onRecall('k', 1, 'S', 0);
    expect(controller.evict('k', 0)).to.equal(true);
    expect(controller.evictedGrantOf('k')).to.equal(0);

    const clean = controllerInState('E');
    clean.evict('k', 0);
    expect(clean.evictedGrantOf('k')).to.equal(1);
  });

  it('reports no eviction for the cache lines that it drops to shut down', () => {
    const controller = controllerInState('E');
    controller.evictAll(0);
    expect(controller.history.latestEvictions).to.deep.equal([]);
  });

  it('requests the cache line again if the shard does not respond in time, while readers keep waiting', () => {
    const controller = new CacheController<string>(CONTROLLER_SETTINGS);
    controller.onLeaseValid(0);
    controller.read('k', 'reader', 0);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['take']);
    controller.onGrantTimeout('k', 5000);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['take']);
    controller.onGrant('k', createGrant('S'), 5001);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['respond']);
  });

  it('requests the cache line only once for several concurrent readers', () => {
    const controller = controllerInState('I');
    for (const request of ['a', 'b', 'c']) controller.read('k', request, 0);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['take']);
    controller.onGrant('k', createGrant('S'), 1);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['respond', 'respond', 'respond']);
    expect(controller.tryHit('k', 1)?.safeRecord.version).to.equal(7);
  });

  it('does not serve a new read from a grant that was requested for an earlier read, which was then abandoned', () => {
    const controller = controllerInState('I');
    controller.read('k', 'early', 0);
    controller.onLeaseUncertain();
    expect(controller.abandonRequests()).to.deep.equal(['early']);
    controller.read('k', 'late', 0);
    controller.drainActions();
    controller.onGrant('k', createGrant('S'), 1);
    expect(actionKinds(controller.drainActions())).to.deep.equal([]);
  });

  it('serves the previous value until the shard has stored the write', () => {
    const controller = controllerInState('M');
    expect(controller.tryHit('k', 0)?.safeRecord.version).to.equal(7);
    controller.onFlushed('k', 1, 8, 0, 0);
    expect(controller.tryHit('k', 0)?.safeRecord.version).to.equal(8);
    expect(controller.drainActions()).to.deep.include({
      kind: 'respond',
      request: 'second',
      record: { value, version: 8, expiresAt_ms: Number.POSITIVE_INFINITY },
      state: 'E',
    });
  });

  it("relinquishes the cache line after the shard's grant arrives, if the shard's recall overtook the grant", () => {
    const controller = controllerInState('I');
    controller.write('k', change, 'mine', 0);
    controller.onRecall('k', 1, 'I', 0);
    controller.onGrant('k', createGrant('E'), 0);
    controller.onFlushed('k', 1, 8, 0, 0);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['take', 'give', 'respond', 'give', 'invalidated']);
    expect(controller.stateOf('k')).to.equal('I');
  });

  it('stops serving while the session lease is uncertain, and resumes once it is confirmed', () => {
    const controller = controllerInState('E');
    controller.onLeaseUncertain();
    expect(controller.tryHit('k', 0)).to.equal(undefined);
    controller.read('k', 'waits', 0);
    expect(controller.drainActions()).to.deep.equal([]);
    controller.onLeaseValid(0);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['respond']);
  });

  it('drops an unsent request when its session ends, instead of sending it in the next session', () => {
    const controller = controllerInState('I');
    controller.read('k', 'reader', 0);
    controller.onSessionEnded(0);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['drop']);
  });

  it('expires a value early by the maximum clock drift', () => {
    const controller = controllerInState('I');
    controller.read('k', 'first', 1000);
    controller.onGrant('k', { ...createGrant('S'), expire_left_ms: 1000 }, 1100);
    expect(controller.tryHit('k', 1900)?.key).to.equal('k');
    expect(controller.tryHit('k', 1910)).to.equal(undefined);
  });

  it('requests the cache line again after its value expires, and accepts an exclusive grant', () => {
    const controller = controllerInState('I');
    controller.read('k', 'first', 0);
    controller.onGrant('k', { ...createGrant('S'), expire_left_ms: 100 }, 0);
    controller.drainActions();
    controller.read('k', 'second', 200);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['take']);
    controller.onGrant('k', createGrant('E', 2), 200);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['respond']);
    expect(controller.history.transitions.get('S E expire')).to.equal(1);
  });

  it('invalidates and then relinquishes a cache line whose value has expired', () => {
    const controller = controllerInState('I');
    controller.read('k', 'first', 0);
    controller.onGrant('k', { ...createGrant('S'), expire_left_ms: 100 }, 0);
    controller.drainActions();
    controller.tick(controller.deadline());
    expect(actionKinds(controller.drainActions())).to.deep.equal(['invalidated']);
    controller.tick(controller.deadline());
    expect(actionKinds(controller.drainActions())).to.deep.equal(['give']);
    expect([controller.heldLineCount, controller.deadline()]).to.deep.equal([0, Number.POSITIVE_INFINITY]);
  });

  it('does not serve a value past its expiry on the shard after a downgrade to shared, even if the grant arrived late', () => {
    const controller = controllerInState('I');
    controller.read('k', 'first', 0);
    controller.onGrant('k', { ...createGrant('E'), expire_left_ms: 1000 }, 500);
    controller.onRecall('k', 1, 'S', 600);
    expect(controller.tryHit('k', 900)?.key).to.equal('k');
    expect(controller.tryHit('k', 1001)).to.equal(undefined);
  });

  it('does not serve a value past its expiry on the shard if it was flushed long before a downgrade to shared', () => {
    const controller = controllerInState('E');
    controller.write('k', { ...change, expire_ms: 1000 }, 'writer', 0);
    controller.onFlushed('k', 1, 8, 0, 1);
    controller.onRecall('k', 1, 'S', 900);
    expect(controller.tryHit('k', 900)?.safeRecord.version).to.equal(8);
    expect(controller.tryHit('k', 910)).to.equal(undefined);
  });

  it('replicates a pending write as soon as the shard has recorded the new backup replica', () => {
    const controller = controllerInState('E');
    controller.setBackupReplica(5, 0);
    controller.write('k', change, 'flushed', 0);
    controller.write('k', change, 'meanwhile', 0);
    controller.drainActions();
    controller.onFlushed('k', 1, 8, 5, 10);
    expect(actionKinds(controller.drainActions())).to.deep.equal(['record', 'respond']);
    controller.onBackupAck('k', 5, 9, 20);
    expect(controller.drainActions()).to.deep.include({
      kind: 'respond',
      request: 'meanwhile',
      record: { value, version: 9, expiresAt_ms: Number.POSITIVE_INFINITY },
      state: 'M',
    });
  });

  it('keeps an evicted cache line in `pendingGives` until the request to relinquish it has been sent', () => {
    const controller = controllerInState('M');
    controller.setBackupReplica(5, 0);
    controller.onFlushed('k', 1, 7, 5, 0);
    controller.onBackupAck('k', 5, 8, 0);
    controller.drainActions();
    controller.evictAll(0);
    expect(controller.history.linesByState.M).to.equal(0);
    expect(controller.pendingGives.map(({ key, record }) => [key, record?.version])).to.deep.equal([['k', 8]]);
    controller.drainActions();
    expect(controller.pendingGives).to.deep.equal([]);
  });

  it('relinquishes many cache lines in batches of limited size, the most recently used first', () => {
    const controller = controllerInState('S');
    for (const key of ['l', 'm', 'n']) {
      controller.read(key, 'reader', 0);
      controller.onGrant(key, createGrant('S'), 0);
    }
    controller.drainActions();
    controller.tryHit('l', 0);
    controller.evictAll(0, 2);
    expect(controller.pendingGives.map(({ key }) => key)).to.deep.equal(['l', 'n']);
    controller.evictAll(0, 2);
    expect([controller.pendingGives.length, controller.heldLineCount]).to.deep.equal([4, 0]);
  });

  for (const [state, events] of Object.entries(TRANSITIONS) as [LineState, (typeof TRANSITIONS)[LineState]][])
    it(`follows the transition table in state ${state}`, () => {
      const triggers: Record<LineEvent, (controller: CacheController<string>) => void> = {
        read: (controller) => {
          if (controller.tryHit('k', 0) === undefined) controller.read('k', 'r', 0);
        },
        write: (controller) => controller.write('k', change, 'w', 0),
        share: (controller) => controller.onRecall('k', 1, 'S', 0),
        invalidate: (controller) => controller.onRecall('k', 1, 'I', 0),
        flush: (controller) => controller.onFlushed('k', 1, 8, 0, 0),
        evict: (controller) => controller.evict('k', 0),
      };
      for (const [event, { does, to }] of Object.entries(events) as [LineEvent, (typeof events)[LineEvent]][]) {
        const controller = controllerInState(state);
        triggers[event](controller);
        const first = controller.drainActions()[0]?.kind;
        if (does === 'take_s' || does === 'take_x') {
          expect(first, event).to.equal('take');
          controller.onGrant('k', createGrant(to[0] === 'S' ? 'S' : 'E', 2), 0);
        }
        // A modified cache line is relinquished only after the shard has stored its write, so flush it first.
        if (does === 'give' && state === 'M') controller.onFlushed('k', 1, 8, 0, 0);
        const expectedStates = does === 'take_x' ? TRANSITIONS.E.write.to : to;
        expect(expectedStates, event).to.include(controller.stateOf('k') ?? 'I');
      }
    });
});

describe('cache eviction', () => {
  /** Reads the keys in order, and returns for each read whether it was a hit. */
  function readHits(keys: readonly string[], settings: Partial<CacheControllerSettings>): boolean[] {
    const controller = new CacheController<string>({ ...CONTROLLER_SETTINGS, ...settings });
    controller.onLeaseValid(0);
    return keys.map((key, i) => {
      if (controller.tryHit(key, 0) !== undefined) return true;
      controller.read(key, key, 0);
      controller.onGrant(
        key,
        { grant: i + 1, state: 'S', value: Buffer.alloc(10), version: 1, expire_left_ms: 0, backup: 0 },
        0,
      );
      return false;
    });
  }

  it('evicts the least recently used cache line', () => {
    expect(readHits(['a', 'b', 'a', 'c', 'a', 'b'], { lines_max: 2 })).to.deep.equal([
      false,
      false,
      true,
      false,
      true,
      false,
    ]);
  });

  it('enforces the byte limit', () => {
    expect(readHits(['a', 'b', 'a'], { bytes_max: 500 })).to.deep.equal([false, false, false]);
  });

  it('enforces the byte limit when cached values grow', () => {
    const controller = new CacheController<string>({ ...CONTROLLER_SETTINGS, bytes_max: 10_000 });
    controller.onLeaseValid(0);
    const keys = Array.from({ length: 10 }, (_, i) => `${i}`);
    for (const [i, key] of keys.entries()) {
      controller.read(key, key, 0);
      controller.onGrant(key, { grant: i + 1, state: 'E', value: null, version: 1, expire_left_ms: 0, backup: 0 }, 0);
    }
    for (const key of keys)
      controller.write(key, { value: Buffer.alloc(2000), expire_ms: 0, condition: null }, 'writer', 0);
    expect(controller.bytes).to.be.within(5000, 10_000);
  });

  it('keeps a key that was read twice during a scan with SIEVE, but not with LRU', () => {
    const scanKeys = Array.from({ length: 10 }, (_, i) => `once${i}`);
    const keys = ['a', 'a', ...scanKeys, 'a'];
    expect(readHits(keys, { lines_max: 3, policy: 'sieve' }).at(-1)).to.equal(true);
    expect(readHits(keys, { lines_max: 3, policy: 'lru' }).at(-1)).to.equal(false);
  });
});
