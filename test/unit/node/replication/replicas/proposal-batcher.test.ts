/** Tests when a leader waits for more commands before it proposes a batch. */
import { expect } from 'chai';
import { beforeEach, describe, it } from 'mocha';
import { type LeaderLoad, ProposalBatcher } from '../../../../../node/replication/replicas/proposal-batcher.js';

describe('proposal batching', () => {
  let batcher: ProposalBatcher;

  /** Returns true if a batch of `commands` commands is delayed at time `now`. Otherwise proposes the batch. */
  function isDelayed(commands: number, now: number, others: Partial<LeaderLoad> = {}): boolean {
    const shouldWait = batcher.shouldWait(
      { commands, bytes: 100 * commands, inFlight: 0, isSyncing: false, ...others },
      now,
    );
    if (!shouldWait) batcher.onProposed(now);
    return shouldWait;
  }

  /** Simulates a batch of 64 commands that is proposed immediately and completes at `now`, after `took_ms`. */
  function completeBatch(now: number, took_ms = 0.5): void {
    expect(isDelayed(64, now - took_ms)).to.equal(false);
    batcher.onResponse(now);
  }

  beforeEach(() => {
    batcher = new ProposalBatcher();
  });

  it('proposes immediately if there is only one client', () => {
    for (let now = 0; now < 10; now++) {
      expect(isDelayed(1, now)).to.equal(false);
      batcher.onResponse(now + 0.9);
    }
  });

  it('delays a batch until all clients of the previous batch have sent their next command', () => {
    completeBatch(10);
    expect([1, 34, 63, 64].map((commands) => isDelayed(commands, 10.3))).to.deep.equal([true, true, true, false]);
  });

  it("delays a batch by 1 ms plus the previous batch's latency, and by at most 4 ms", () => {
    const deadlines = [0.5, 2, 30].map((took_ms) => {
      batcher = new ProposalBatcher();
      completeBatch(100, took_ms);
      expect(isDelayed(3, 100.2)).to.equal(true);
      const { waitUntil } = batcher;
      expect([waitUntil - 0.1, waitUntil].map((now) => isDelayed(4, now))).to.deep.equal([true, false]);
      return waitUntil;
    });
    expect(deadlines).to.deep.equal([101.5, 103, 104]);
  });

  it('does not wait for clients whose previous response was sent long ago', () => {
    completeBatch(10);
    expect(isDelayed(1, 50)).to.equal(false);
    batcher.onResponse(50.5);
    expect(isDelayed(1, 50.6)).to.equal(false);
  });

  it('delays a batch while the disk is writing earlier commands, and then waits for their clients', () => {
    expect(isDelayed(8, 0)).to.equal(false);
    expect([1, 20].map((now) => isDelayed(56, now, { inFlight: 8, isSyncing: true }))).to.deep.equal([true, true]);
    expect(isDelayed(56, 21, { inFlight: 8 })).to.equal(true);
    batcher.onResponse(21.5);
    expect([56, 64].map((commands) => isDelayed(commands, 23))).to.deep.equal([true, false]);
  });

  it('stops waiting for earlier commands that are slow to commit while the disk is idle', () => {
    expect(isDelayed(8, 0)).to.equal(false);
    expect([5, 6].map((now) => isDelayed(1, now, { inFlight: 8 }))).to.deep.equal([true, false]);
  });

  it('proposes a large batch immediately', () => {
    completeBatch(10);
    expect(isDelayed(3, 10.1, { bytes: 256 << 10 })).to.equal(false);
  });

  describe('backoff after a delay that gathered no more commands', () => {
    /**
     * Simulates `count` batches. Returns 1 for each batch that was delayed, and 0 otherwise. Calls `onDelay` after each
     * delay.
     */
    function runRounds(count: number, onDelay: (now: number) => void): number[] {
      return Array.from({ length: count }, (_, round) => {
        const now = 100 * (round + 1);
        completeBatch(now);
        const hasWaited = isDelayed(1, now);
        if (hasWaited) onDelay(now);
        batcher.onResponse(now + 10);
        return Number(hasWaited);
      });
    }

    const noMoreCommands = (now: number) => isDelayed(1, now + 5);
    const allClientsSend = (now: number) => isDelayed(64, now + 1);

    it('skips the delay for exponentially more batches while no further commands arrive', () => {
      const waited = runRounds(1000, noMoreCommands);
      expect(waited.slice(0, 12)).to.deep.equal([1, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0]);
      expect(waited.filter(Boolean).length).to.be.below(12);
    });

    it('stops delaying commands from unrelated clients while an earlier batch is in flight', () => {
      completeBatch(10);
      expect([1, 64].map((commands) => isDelayed(commands, 10.5))).to.deep.equal([true, false]);
      const inFlight = { inFlight: 64, isSyncing: true };
      expect([8, 9].map((commands) => isDelayed(commands, 11, inFlight))).to.deep.equal([true, false]);
    });

    it('resets the backoff soon after delays become useful again', () => {
      runRounds(1000, noMoreCommands);
      expect(runRounds(300, allClientsSend).slice(-40)).to.not.include(0);
      expect(runRounds(3, noMoreCommands)).to.deep.equal([1, 0, 1]);
    });
  });

  it('waits on a fast disk only if at least six commands are concurrent', () => {
    const waitsWith = (concurrent: number, isDiskFast: boolean) => {
      const fresh = new ProposalBatcher();
      fresh.shouldWait({ commands: concurrent, bytes: 1, inFlight: 0, isSyncing: false, isDiskFast }, 0);
      fresh.onProposed(0);
      return fresh.shouldWait({ commands: 1, bytes: 1, inFlight: 0, isSyncing: false, isDiskFast }, 1);
    };
    expect([waitsWith(5, true), waitsWith(6, true), waitsWith(5, false)]).to.deep.equal([false, true, true]);
  });
});
