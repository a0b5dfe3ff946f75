/** Tests the lock workload of `concord bench`: how locks are shared, and how the handover between holders is timed. */
import { expect } from 'chai';
import type { Lock } from '../../../../../protocol/client/index.js';
import type { Cluster } from '../../../../../protocol/client/types.js';
import { LockWorkload } from '../../../../../tui/tools/bench/load/lock-load.js';
import { stub } from '../../../../support/stub.js';

/** A fake cluster whose lock grants and releases complete only when the test triggers them. */
class FakeLocks {
  /** Lock names, in the order in which they were requested. */
  readonly requestedNames: string[] = [];
  readonly #pendingGrants: (() => void)[] = [];
  readonly #pendingReleases: (() => void)[] = [];

  /** The subset of `Cluster` that the workload uses. */
  get cluster(): Cluster {
    const defer = <T>(pending: (() => void)[], value: T) =>
      new Promise<T>((resolve) => pending.push(() => resolve(value)));
    const acquire = (name: string) => {
      this.requestedNames.push(name);
      return defer(this.#pendingGrants, stub<Lock>({ release: () => defer(this.#pendingReleases, undefined) }));
    };
    return stub({ lock: (name) => stub({ acquire: () => acquire(name) }) });
  }

  grantOldest(): Promise<void> {
    return this.#completeOldest(this.#pendingGrants);
  }

  completeOldestRelease(): Promise<void> {
    return this.#completeOldest(this.#pendingReleases);
  }

  async #completeOldest(pending: (() => void)[]): Promise<void> {
    pending.shift()?.();
    for (let i = 0; i < 10; i++) await Promise.resolve();
  }
}

describe('the lock benchmark workload', () => {
  it('gives each pipeline slot its own lock, or distributes the shared locks among the slots', async () => {
    const countLocks = (shared: number) => {
      const locks = new FakeLocks();
      for (const call of new LockWorkload([locks.cluster], shared).createCalls(6)) void call();
      return new Set(locks.requestedNames).size;
    };
    expect([countLocks(0), countLocks(4), countLocks(1)]).to.deep.equal([6, 4, 1]);
  });

  it('times a handover from the start of a release to the next grant, only while measuring', async () => {
    const locks = new FakeLocks();
    let now = 0;
    const load = new LockWorkload([locks.cluster], 1, () => now);
    const slots = load.createCalls(4);
    for (const call of slots) void call();
    load.setRecording(true);
    await locks.grantOldest();
    expect(load.handOverLatencies?.count, 'the first holder has no predecessor').to.equal(0);
    now = 3;
    await locks.grantOldest();
    await locks.completeOldestRelease();
    expect([load.handOverLatencies?.count, load.handOverLatencies?.max_ms]).to.deep.equal([1, 3]);
    now = 4;
    await locks.grantOldest();
    expect(load.handOverLatencies?.count).to.equal(2);
    expect(
      load.handOverLatencies?.quantile(0),
      'the completion of an earlier release does not affect the timing',
    ).to.be.within(1, 1.02);
    await locks.completeOldestRelease();
    await locks.completeOldestRelease();
    await locks.grantOldest();
    expect(load.handOverLatencies?.count, 'the lock was free in between').to.equal(2);
    load.setRecording(false);
    void slots[0]?.();
    await locks.grantOldest();
    expect(load.handOverLatencies?.count).to.equal(2);
  });

  it('records no handovers if no lock is shared', () => {
    expect(new LockWorkload([], 0).handOverLatencies).to.equal(null);
  });
});
