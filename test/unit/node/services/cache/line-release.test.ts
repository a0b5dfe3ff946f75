/** Tests `line.release`, which frees all cache lines of a session. */
import { expect } from 'chai';
import { encodeSweepEntry } from '../../../../../node/engine/log-entries.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { CACHE_LINE_LIMITS } from '../../../../../node/services/cache/limits.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import { TestReplica } from '../../../../support/services/test-replica.js';

const [OWNER, BACKUP, OTHER] = [1, 2, 3];
const LINE_COUNT = 3000;

describe('line.release of more cache lines than one log entry can free', () => {
  let shard: TestReplica;
  const holdCount = () => shard.machine.resourceUsage()['cache_holds']?.held;

  beforeEach(() => {
    shard = new TestReplica(createShardMachine('s0'));
    for (let i = 0; i < LINE_COUNT; i++)
      shard.execute(OWNER, i + 1, 'line.take', [TAKE_MODE.X, BACKUP], { name: `k${i}`, confirmed: i });
    shard.execute(OTHER, 1, 'line.take', [TAKE_MODE.X, BACKUP], { name: 'other' });
    shard.execute(OWNER, LINE_COUNT + 1, 'line.release', []);
  });

  it("frees the sender's lines, and no others, in the following entries", () => {
    shard.advance(3000);
    expect(holdCount()).to.be.within(LINE_COUNT / 2, LINE_COUNT - 1);
    for (let i = 0; i < 100; i++) shard.advance(3000);
    expect(holdCount()).to.equal(1);
    expect(shard.machine.deadline()).to.be.above(shard.time);
  });

  it('frees no idle line between two steps, also after the session has ended', () => {
    shard.advance(3000);
    const before = holdCount();
    shard.apply(encodeSweepEntry(10, [OWNER]));
    shard.execute(OTHER, 2, 'line.take', [TAKE_MODE.X, BACKUP], { name: 'other' });
    expect(holdCount()).to.equal(before);
    expect(shard.machine.deadline()).to.be.above(shard.time);
    for (let i = 0; i < 100; i++) shard.advance(3000);
    expect(holdCount(), 'no line waits for the backup replica').to.equal(1);
  });

  it('first frees a line for which a request waits', () => {
    expect(shard.execute(OTHER, 2, 'line.take', [TAKE_MODE.X, 0], { name: 'k999' })).to.equal('PENDING');
    expect(shard.advance(0).settled).to.have.length(1);
  });
});

describe('the pace of line.release', () => {
  function releaseLines(sessions: number, linesPerSession: number, cache_holds_max: number): TestReplica {
    const limits = { cacheLines: { ...CACHE_LINE_LIMITS, cache_holds_max } };
    const shard = new TestReplica(createShardMachine('s0', new Tables(), limits));
    for (let session = 1; session <= sessions; session++) {
      for (let i = 0; i < linesPerSession; i++)
        shard.execute(session, i + 1, 'line.take', [TAKE_MODE.X, 0], { name: `k${session}-${i}`, confirmed: i });
      shard.execute(session, linesPerSession + 1, 'line.release', []);
    }
    return shard;
  }

  it('does not keep a writer from taking lines in a nearly full shard', () => {
    const shard = releaseLines(1, 200, 200);
    for (let i = 0; i < 200; i++) {
      const outcome = shard.execute(OTHER, i + 1, 'line.take', [TAKE_MODE.X, 0], { name: `new${i}`, confirmed: i });
      expect(outcome).to.be.an('array');
    }
  });

  it('applies to at most 16 sessions', () => {
    const shard = releaseLines(17, 100, 10_000);
    for (let i = 0; i < 10; i++) shard.advance(0);
    expect(shard.machine.resourceUsage()['cache_holds']?.held).to.be.at.most(16 * 100);
    expect(shard.machine.deadline()).to.be.above(shard.time);
  });
});
