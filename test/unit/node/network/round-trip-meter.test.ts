/** Tests the sampling of round-trip times, and which changes of them a node gossips. */
import { expect } from 'chai';
import { EMPTY_REPORT, hasChangedMaterially } from '../../../../node/network/latency-report.js';
import { RoundTripMeter } from '../../../../node/network/round-trip-meter.js';

describe('round-trip meter', () => {
  let meter: RoundTripMeter;
  let round = 0;
  const exchange = (sentAt: number, ms: number) => {
    meter.onSent('n2', 'heartbeat', ++round, sentAt);
    meter.onReply('n2', 'heartbeat', round, sentAt + ms);
  };
  beforeEach(() => {
    meter = new RoundTripMeter();
  });

  it('reports the median and the tail of the last two seconds', () => {
    exchange(0, 900);
    for (let i = 0; i < 8; i++) exchange(2000 + 100 * i, i === 7 ? 70 : 2);
    expect(meter.summarize('n2', 3000)).to.deep.equal({ median_ms: 2, tail_ms: 70 });
    expect(meter.summarize('n2', 5000)).to.equal(undefined);
  });

  it('gives a burst of fast heartbeats the weight of one', () => {
    for (let at = 0; at < 50; at++) exchange(at, 0.5);
    exchange(100, 300);
    expect(meter.summarize('n2', 500)?.median_ms).to.equal(300);
  });

  it('counts an overdue reply by its age, until the peer counts as dead', () => {
    meter.onSent('n2', 'ping', 1, 0);
    const tails = [10, 700, 3500].map((now) => meter.summarize('n2', now)?.tail_ms);
    expect(tails).to.deep.equal([undefined, 700, undefined]);
  });

  it('ends a lost probe with the reply to a later one', () => {
    meter.onSent('n2', 'ping', 1, 0);
    exchange(100, 1);
    expect(meter.summarize('n2', 1500)?.tail_ms).to.equal(101);
  });

  it('stops the age of a probe when its link closes', () => {
    meter.onSent('n2', 'ping', 1, 0);
    meter.onLinkDown('n2', 5);
    expect(meter.summarize('n2', 1500)?.tail_ms).to.equal(5);
  });
});

describe('latency report', () => {
  const reportOf = (ms: number) => ({ ...EMPTY_REPORT, roundTrips: new Map([['n2', { median_ms: ms, tail_ms: ms }]]) });

  it('is gossiped for a change that is large both in milliseconds and in proportion', () => {
    const isGossiped = (from: number, to: number) => hasChangedMaterially(reportOf(from), reportOf(to), () => true);
    expect([isGossiped(1, 4), isGossiped(200, 215), isGossiped(1, 30)]).to.deep.equal([false, false, true]);
  });

  it('is gossiped for a gap in the samples only if the link was slow or is down', () => {
    const isGossiped = (ms: number, isUp: boolean) => hasChangedMaterially(reportOf(ms), EMPTY_REPORT, () => isUp);
    expect([isGossiped(1, true), isGossiped(200, true), isGossiped(1, false)]).to.deep.equal([false, true, true]);
  });
});
