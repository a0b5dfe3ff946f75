/** Tests the list of the last hour's slowest commands, and the breakdown of what each waited for. */
import { expect } from 'chai';
import type { EntryTimes } from '../../../../node/raft/view.js';
import { isForegroundOperation, longestWaits } from '../../../../node/replication/replicas/slow-command.js';
import { SLOWEST_ITEMS_MAX, SlowestItems } from '../../../../node/stats/slowest-items.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';

const MINUTE_MS = 60_000;

/** Offers a command with a duration of `ms` to the list, as a replica does. */
function offerCommand(slowest: SlowestItems<number>, ms: number, now: number): boolean {
  const isWanted = slowest.isSlowEnough(ms, now);
  if (isWanted) slowest.add(ms, ms, now);
  return isWanted;
}

describe('list of the slowest commands in the last hour', () => {
  it('keeps the 20 slowest commands, slowest first', () => {
    const slowest = new SlowestItems<number>();
    for (let ms = 1; ms <= 100; ms++) offerCommand(slowest, ms, 0);
    expect(slowest.list(1)).to.deep.equal(Array.from({ length: SLOWEST_ITEMS_MAX }, (_, i) => 100 - i));
  });

  it('declines a command that is faster than all commands in a full list', () => {
    const slowest = new SlowestItems<number>();
    for (let i = 0; i < SLOWEST_ITEMS_MAX; i++) offerCommand(slowest, 50 + i, 0);
    expect(offerCommand(slowest, 49, 1)).to.equal(false);
    expect(offerCommand(slowest, 51, 1)).to.equal(true);
  });

  it('drops commands after an hour, and lists the next slowest instead', () => {
    const slowest = new SlowestItems<number>();
    offerCommand(slowest, 900, 0);
    for (let i = 0; i < 30; i++) offerCommand(slowest, 10, 30 * MINUTE_MS + i);
    expect(slowest.list(54 * MINUTE_MS)[0]).to.equal(900);
    expect(slowest.list(61 * MINUTE_MS)).to.deep.equal(new Array(SLOWEST_ITEMS_MAX).fill(10));
    expect(slowest.list(1000 * MINUTE_MS)).to.deep.equal([]);
    expect(offerCommand(slowest, 1, 1001 * MINUTE_MS)).to.equal(true);
  });
});

describe('latency breakdown of a slow command', () => {
  /** Timings of a log entry for which follower n2 completed the quorum 200 ms after the entry was sent to it. */
  const entryTimes: EntryTimes = {
    appended: 1001,
    saved: 1003,
    committed: 1202,
    members: [
      ['n2', 1002, 1202],
      ['n3', null, null],
    ],
  };
  const request = { arrivedAt: 1000, respondedAt: 1203 };
  const formatLongestWaits = (roundTrip_ms: number) =>
    longestWaits('n1', request, entryTimes, () => roundTrip_ms).map(
      ({ what, where, who, ms }) => `${what} ${where} ${who} ${ms}`,
    );

  it('blames the disk of the member that completed the quorum if its heartbeat round trip is fast', () => {
    expect(formatLongestWaits(1)).to.deep.equal(['disk n2  199', 'work n1  3', 'way n1 n2 1']);
  });

  it('blames the network link if the heartbeat round trip is as slow as the append', () => {
    expect(formatLongestWaits(198)[0]).to.equal('way n1 n2 198');
    expect(formatLongestWaits(500)[0], 'capped at the time that the append took').to.equal('way n1 n2 200');
  });

  it("attributes all latency to the leader if the log entry's timings are no longer known", () => {
    const unknownTimes = { appended: null, saved: null, committed: null, members: [] };
    expect(longestWaits('n1', request, unknownTimes, () => 0)).to.deep.equal([
      { what: 'work', where: 'n1', who: '', ms: 203 },
    ]);
  });

  it('excludes background commands that no caller waits for', () => {
    const awaited = (name: keyof typeof OPERATIONS) => isForegroundOperation(OPERATIONS[name].number);
    expect(awaited('queue.enqueue') && awaited('lock.acquire') && awaited('line.take')).to.equal(true);
    expect(awaited('lane.confirm') || awaited('session.open') || awaited('line.give')).to.equal(false);
  });
});
