/**
 * Tests the detection of a state store that crashes the process at every start, and that a healthy store is not
 * flagged.
 */
import { expect } from 'chai';
import type { Callback, File } from '../../../../node/environment/environment.js';
import { beginOpenAttempt, OPEN_ATTEMPTS_MAX, type StoreOpenAttempt } from '../../../../node/storage/crash-guard.js';
import { makeDurableDirectory } from '../../../../node/storage/durable-directory.js';
import { SimulatedDisk } from '../../../simulation/environment/disk.js';
import { VirtualTime, xorshiftRandom } from '../../../support/virtual-time.js';

const DATA_FILE_PATH = '/data/base/data.mdb';

describe('crash-loop guard for opening the state store', () => {
  const time = new VirtualTime();
  let disk: SimulatedDisk;

  function runSync<T>(make: (done: Callback<T>) => void): T {
    const outcome: { error?: Error | null; value?: T } = {};
    make((error, value) => Object.assign(outcome, { error, value }));
    time.advance(0);
    if (outcome.error !== null) throw outcome.error ?? new Error('the callback was not called');
    return outcome.value as T;
  }
  /** Simulates a process start, up to the point where it would open the state store. */
  function startOpenAttempt(): StoreOpenAttempt {
    const opening = runSync<StoreOpenAttempt | null>((done) => beginOpenAttempt(disk.mount(), '/data/base', done));
    if (opening === null) throw new Error('no opening');
    return opening;
  }
  /** Makes the maximum number of attempts to open the state store, and ends each with `end`. */
  function exhaustAttempts(end: () => void): void {
    for (let i = 0; i < OPEN_ATTEMPTS_MAX; i++) {
      expect(startOpenAttempt().needsInspection, `attempt ${i + 1}`).to.equal(false);
      end();
    }
  }
  const end = (opening: StoreOpenAttempt) => runSync<void>((done) => opening.finish(done));

  /** Replaces the disk with a new one that contains a state store. */
  function createDiskWithStore(): void {
    disk = new SimulatedDisk(time);
    const files = disk.mount();
    runSync<void>((done) => makeDurableDirectory(files, '/data/base', done));
    const file = runSync<File>((done) => files.open(DATA_FILE_PATH, { create: true }, done));
    runSync<void>((done) => file.close(done));
    runSync<void>((done) => files.syncDirectory('/data/base', done));
  }

  beforeEach(createDiskWithStore);

  for (const operation of ['open', 'remove', 'syncDirectory'] as const)
    it(`does not fail if ${operation} fails because the disk is full`, () => {
      disk.faults.fail({ operation, code: 'ENOSPC', times: Number.POSITIVE_INFINITY });
      const opening = startOpenAttempt();
      expect(opening.needsInspection).to.equal(false);
      end(opening);
    });

  it('records no attempts if there is no state store yet', () => {
    disk = new SimulatedDisk(time);
    exhaustAttempts(() => disk.kill());
    expect([startOpenAttempt().needsInspection, disk.paths()]).to.deep.equal([false, []]);
  });

  it('does not flag a state store that always loads successfully', () => {
    for (let i = 0; i < 5; i++) {
      const opening = startOpenAttempt();
      expect(opening.needsInspection).to.equal(false);
      end(opening);
      disk.kill();
    }
    expect(disk.paths()).to.deep.equal([DATA_FILE_PATH]);
  });

  it('flags a state store as suspect after the maximum number of failed attempts', () => {
    exhaustAttempts(() => disk.kill());
    for (let i = 0; i < 3; i++) {
      expect(startOpenAttempt().needsInspection).to.equal(true);
      disk.kill();
    }
  });

  it('resets the count of failed attempts after a successful attempt', () => {
    startOpenAttempt();
    disk.kill();
    end(startOpenAttempt());
    disk.kill();
    exhaustAttempts(() => disk.kill());
  });

  it('counts attempts that ended in a power failure, even if unsynced writes are lost', () => {
    exhaustAttempts(() => disk.crash({ random: xorshiftRandom(1), fate: 'lost' }));
    expect(startOpenAttempt().needsInspection).to.equal(true);
  });

  it('does not flag the state store after a crash while the attempt markers are being removed', () => {
    for (let steps = 1; steps < 14; steps++) {
      createDiskWithStore();
      for (let i = 1; i < OPEN_ATTEMPTS_MAX; i++) {
        startOpenAttempt();
        disk.kill();
      }
      startOpenAttempt().finish(() => {});
      for (let i = 0; i < steps; i++) time.runOneDeferred();
      disk.crash({ random: xorshiftRandom(steps), fate: 'kept' });
      expect(startOpenAttempt().needsInspection, `${steps} steps`).to.equal(false);
    }
  });

  it('allows a new state store after the corrupt one is quarantined', () => {
    exhaustAttempts(() => disk.kill());
    const opening = startOpenAttempt();
    expect(opening.needsInspection).to.equal(true);
    runSync<void>((done) => disk.mount().rename('/data/base', '/data/base-damaged', done));
    end(opening);
    expect(startOpenAttempt().needsInspection).to.equal(false);
  });

  it('propagates an I/O error from writing the attempt markers', () => {
    disk.faults.fail({ operation: 'syncDirectory', path: '/data/base', code: 'EIO' });
    expect(() => startOpenAttempt()).to.throw(/EIO/);
  });
});
