import { expect } from 'chai';
import { EarlyDropLog } from '../../../../../node/replication/checkpoints/early-drop-log.js';
import { EarlyDrops } from '../../../../../node/services/queues/retention/early-drops.js';

describe('the log of jobs that are dropped early', () => {
  function setUp() {
    const lines: string[] = [];
    const drops = new EarlyDrops();
    const log = new EarlyDropLog(({ queue, dropped }) => lines.push(`${queue} ${dropped}`));
    const poll = (time: number) => log.poll('s0', drops.list(time), time);
    const drop = (queue: string, time: number) => {
      drops.record(queue, 'disk', time);
      poll(time);
    };
    return { lines, poll, drop };
  }

  it('names a queue at once, and sums up its further drops once a minute', () => {
    const { lines, poll, drop } = setUp();
    for (const time of [0, 1, 2]) drop('a', time);
    drop('b', 3);
    for (const time of [59_999, 60_000, 200_000]) poll(time);
    expect(lines).to.eql(['a 1', 'b 1', 'a 2']);
  });

  it('has at most 16 lines a minute, however many queues lose jobs', () => {
    const { lines, drop } = setUp();
    for (let i = 0; i < 100; i++) drop(`q${i}`, i);
    expect(lines).to.have.length(16);
  });
});
