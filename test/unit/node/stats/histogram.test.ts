/** Tests a node's histograms: approximate quantiles, and exact counts, sums and buckets. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { DurationHistogram, Histogram } from '../../../../protocol/util/histogram.js';

/** Generates lists of integer samples of every magnitude. */
const anySamples = fc.array(
  fc.oneof(
    fc.nat(20),
    fc.nat(5000),
    fc.nat(2 ** 31 - 1),
    fc.integer({ min: 0, max: 32 }).map((e) => 2 ** e - 1),
  ),
  { minLength: 1, maxLength: 300 },
);

function histogramOf(samples: readonly number[]): Histogram {
  const histogram = new Histogram();
  for (const value of samples) histogram.record(value);
  return histogram;
}

/** Returns the exact quantile: the smallest sample that is at least as large as a fraction `q` of the samples. */
function exactQuantile(samples: readonly number[], q: number): number {
  const sorted = [...samples].sort((a, b) => a - b);
  return sorted[Math.max(1, Math.ceil(q * sorted.length)) - 1] ?? 0;
}

describe('histogram', () => {
  it('never underestimates a quantile, and overestimates it by at most 12.5 % or 1', async () => {
    await fc.assert(
      fc.property(anySamples, fc.double({ min: 0, max: 1, noNaN: true }), (samples, q) => {
        const estimate = histogramOf(samples).quantile(q);
        const expected = exactQuantile(samples, q);
        expect(estimate)
          .to.be.at.least(expected)
          .and.at.most(Math.max(expected * 1.125, expected + 1));
      }),
    );
  });

  it('reports the exact maximum, count and sum', async () => {
    await fc.assert(
      fc.property(anySamples, (samples) => {
        const histogram = histogramOf(samples);
        expect(histogram.quantile(1)).to.equal(Math.max(...samples));
        expect(histogram.count).to.equal(samples.length);
        expect(histogram.sum).to.equal(samples.reduce((sum, value) => sum + value, 0));
      }),
    );
  });

  it("counts in each bucket exactly the values up to the bucket's bound", async () => {
    await fc.assert(
      fc.property(anySamples, (samples) => {
        for (const [bound, count] of histogramOf(samples).buckets())
          expect(count, `${bound}`).to.equal(samples.filter((value) => value <= bound).length);
      }),
    );
  });

  it('has fixed bucket bounds that ascend to Infinity', () => {
    const bounds = (histogram: Histogram) => histogram.buckets().map(([bound]) => bound);
    expect(bounds(histogramOf([7, 1e6]))).to.deep.equal(bounds(new Histogram()));
    expect(bounds(new Histogram())).to.deep.equal([...Array.from({ length: 16 }, (_, i) => 4 ** i), Infinity]);
  });

  it('reports 0 for count, sum and quantiles when empty', () => {
    const { count, sum } = new Histogram();
    expect({ count, sum }).to.deep.equal({ count: 0, sum: 0 });
    expect(new Histogram().quantile(0.5)).to.equal(0);
  });

  it('clamps negative and oversized values, and rounds fractions up', () => {
    expect(histogramOf([-5]).quantile(1)).to.equal(0);
    expect(histogramOf([2 ** 40, Number.POSITIVE_INFINITY]).quantile(0.5)).to.equal(2 ** 32 - 1);
    expect(histogramOf([2.1]).quantile(1)).to.equal(3);
  });

  it('records durations in milliseconds and reports them in seconds', () => {
    const durations = new DurationHistogram();
    for (const ms of [0.5, 0.5, 2000]) durations.recordMs(ms);
    expect(durations.quantile(0.5)).to.equal(0.000512);
    expect(durations.quantile(1)).to.equal(2);
    expect(durations.sum).to.equal(2.001);
    expect(durations.buckets().find(([bound]) => bound > 0.001)).to.deep.equal([0.001024, 2]);
  });
});
