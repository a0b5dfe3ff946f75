/**
 * Tests that the work per command does not grow with the number of locks and waiters. Work is measured in steps, not
 * time.
 */
import { expect } from 'chai';
import { RULES_V5 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { LockGroup, type LockSession } from '../../../../support/services/lock-fixture.js';

/**
 * Opens `size` sessions and returns a round-robin selector, because one session can have only a limited number of
 * pending commands.
 */
function openSessionPool(group: LockGroup, size: number): (i: number) => LockSession {
  const sessions = Array.from({ length: size }, () => group.openSession());
  return (i) => sessions[i % size] as LockSession;
}

const workStepCount = ({ locks }: LockGroup): number => locks.counts.grantChecks + locks.counts.deadlockSearchSteps;

describe('lock service with thousands of waiters', () => {
  it('grants exclusive waiters one at a time, and examines each waiter once', () => {
    const group = new LockGroup();
    const sessionAt = openSessionPool(group, 20);
    sessionAt(0).acquire('hot');
    for (let i = 0; i < 10_000; i++) sessionAt(i).acquire('hot', { owner: 10 + i, wait: 100_000 });
    sessionAt(0).release('hot');
    for (let i = 0; i < 10_000; i++) sessionAt(i).release('hot', { owner: 10 + i });
    expect(group.resourceUsage()).to.deep.equal({});
    expect(workStepCount(group)).to.equal(10_000);
  });

  // Each of the 79 further entries examines again the waiter at which its predecessor stopped.
  for (const [condition, rules, grantChecks] of [
    [', in several entries', NEWEST_ENTRY_VERSION, 10_079],
    [', in one entry under rules 5', RULES_V5, 10_000],
  ] as const) {
    function finishDueWork(group: LockGroup): void {
      expect(group.replica.machine.hasDueWork).to.equal(rules > RULES_V5);
      while (group.replica.machine.hasDueWork) group.wait(0);
    }

    it(`grants all shared waiters without further commands${condition}`, () => {
      const group = new LockGroup({}, {}, rules);
      const sessionAt = openSessionPool(group, 20);
      sessionAt(0).acquire('hot');
      for (let i = 0; i < 10_000; i++) sessionAt(i).acquire('hot:s', { owner: 10 + i, wait: 100_000 });
      sessionAt(0).release('hot');
      finishDueWork(group);
      expect(group.resourceUsage()).to.deep.equal({ locks: 1, lock_holds: 10_000, lock_session_holds: 500 });
      expect(workStepCount(group)).to.equal(grantChecks);
      // Queue an exclusive waiter behind the sharers, and more shared waiters behind it.
      sessionAt(0).acquire('hot', { owner: 1, wait: 100_000 });
      for (let i = 0; i < 1000; i++) sessionAt(i).acquire('hot:s', { owner: 20_000 + i, wait: 100_000 });
      for (let i = 0; i < 9000; i++) sessionAt(i).release('hot', { owner: 10 + i });
      expect(workStepCount(group), 'each release examines only the first waiter').to.be.at.most(grantChecks + 9000);
    });

    it(`times out simultaneous waiters in a linear number of steps${condition}`, () => {
      const group = new LockGroup({}, {}, rules);
      const sessionAt = openSessionPool(group, 20);
      sessionAt(0).acquire('hot:s');
      sessionAt(1).acquire('hot', { wait: 2000 });
      for (let i = 0; i < 10_000; i++)
        sessionAt(i).acquire(i % 2 === 0 ? 'hot:u' : 'hot', { owner: 10 + i, wait: 1000 });
      group.wait(1000);
      finishDueWork(group);
      expect(group.resourceUsage()).to.deep.equal({ locks: 1, lock_holds: 1, lock_session_holds: 1, lock_waiters: 1 });
      expect(workStepCount(group)).to.be.at.most(30_000);
    });

    it(`does not rescan the wait queue when a waiter leaves, even if the holder waits for another lock${condition}`, () => {
      const group = new LockGroup({}, {}, rules);
      const sessionAt = openSessionPool(group, 10);
      const holder = group.openSession();
      group.openSession().acquire('other');
      holder.acquire('hot');
      holder.acquire('other', { wait: 100_000 });
      for (let i = 0; i < 5000; i++) sessionAt(i).acquire('hot:s', { owner: 10 + i, wait: 1000 });
      group.wait(1000);
      finishDueWork(group);
      expect(group.resourceUsage()).to.deep.equal({ locks: 2, lock_holds: 2, lock_session_holds: 2, lock_waiters: 1 });
      expect(workStepCount(group)).to.be.at.most(20_000);
    });
  }

  it('searches for deadlocks in a few steps per waiter, even if each waiter holds a contended lock', () => {
    const count = 4000;
    const group = new LockGroup();
    const sessionAt = openSessionPool(group, 10);
    const otherSessionAt = openSessionPool(group, 10);
    const holder = group.openSession();
    holder.acquire('hot');
    for (let i = 0; i < count; i++) {
      sessionAt(i).acquire(`own${i}`, { owner: 10 + i });
      otherSessionAt(i).acquire(`own${i}`, { owner: 10 + i, wait: 100_000 });
    }
    for (let i = 0; i < count; i++) sessionAt(i).acquire('hot', { owner: 10 + i, wait: 100_000 });
    expect(workStepCount(group)).to.be.at.most(8 * count);
    // A cycle through the last waiter is also found in a few steps.
    const before = workStepCount(group);
    holder.acquire(`own${count - 1}`, { wait: 100_000 });
    expect(group.locks.counts.deadlocks, 'the waiters wait for the holder, which waits for one of them').to.equal(1);
    expect(workStepCount(group) - before).to.be.at.most(20);
  });

  it('needs few deadlock search steps if the requester holds many contended locks, by searching from the cheaper end', () => {
    const group = new LockGroup();
    const sessionAt = openSessionPool(group, 10);
    const bigOwner = group.openSession();
    for (let i = 0; i < 5000; i++) bigOwner.acquire(`own${i}`);
    for (let i = 0; i < 5000; i++) sessionAt(i).acquire(`own${i}`, { owner: 10 + i, wait: 100_000 });
    group.openSession().acquire('small');
    const before = workStepCount(group);
    expect(bigOwner.acquire('small', { wait: 1000 }).status).to.equal('PENDING');
    expect(workStepCount(group) - before).to.be.at.most(10);
  });

  it('fails a request that closes thousands of cycles, instead of searching for each cycle', () => {
    const group = new LockGroup();
    const sessionAt = openSessionPool(group, 10);
    const oldest = group.openSession();
    oldest.acquire('first');
    for (let i = 0; i < 2000; i++) sessionAt(i).acquire('second:s', { owner: 10 + i });
    for (let i = 0; i < 2000; i++) sessionAt(i).acquire('first', { owner: 10 + i, wait: 100_000 });
    const before = workStepCount(group);
    const { status } = oldest.acquire('second', { wait: 1000 });
    expect(workStepCount(group) - before).to.be.at.most(20 * 2000);
    expect(status).to.equal('DEADLOCK');
  });
});
