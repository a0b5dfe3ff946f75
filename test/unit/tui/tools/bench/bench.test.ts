/** Tests the load generator of `concord bench`: the latency histogram, the call pipeline and option validation. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { ConcordError } from '../../../../../protocol/errors.js';
import { DEFAULT_OPTIONS } from '../../../../../tui/config/global-options.js';
import { BENCH_DEFAULTS, BENCH_KINDS, resolveBenchOptions } from '../../../../../tui/tools/bench/load/options.js';
import { LatencyHistogram } from '../../../../../tui/tools/bench/measurement/histogram.js';
import { CallPipeline, PIPELINE_FAILURES_MAX } from '../../../../../tui/tools/bench/measurement/pipeline.js';

function histogramOf(...ms: readonly number[]): LatencyHistogram {
  const result = new LatencyHistogram();
  for (const value of ms) result.record(value);
  return result;
}

describe('the latency histogram', () => {
  it('reports every quantile within 1.6 %, and never too low', async () => {
    const durations = fc.array(fc.double({ min: 0.001, max: 3_600_000, noNaN: true }), {
      minLength: 1,
      maxLength: 200,
    });
    await fc.assert(
      fc.property(durations, fc.double({ min: 0, max: 1, noNaN: true }), (ms, q) => {
        const sorted = ms.map((value) => Math.round(value * 1000) / 1000).sort((a, b) => a - b);
        const exact = sorted[Math.max(1, Math.ceil(q * sorted.length)) - 1] as number;
        expect(histogramOf(...ms).quantile(q)).to.be.within(exact, exact * (1 + 1 / 64));
      }),
    );
  });

  it('is exact to the microsecond below 128 microseconds', () => {
    for (let us = 0; us < 128; us++) expect(histogramOf(us / 1000, 1).quantile(0.5)).to.equal(us / 1000);
  });

  it('clamps values that are out of range', () => {
    const clamped = histogramOf(-1, 1e12);
    expect(clamped.quantile(0)).to.equal(0);
    expect(clamped.max_ms).to.equal((2 ** 32 - 1) / 1000);
    expect(clamped.quantile(1)).to.equal(clamped.max_ms);
  });

  it('reports zeros when empty and after being cleared', () => {
    const empty = histogramOf();
    expect([empty.count, empty.quantile(0.5), empty.max_ms]).to.deep.equal([0, 0, 0]);
    const cleared = histogramOf(5, 6);
    cleared.clear();
    expect([cleared.count, cleared.quantile(0.5), cleared.max_ms]).to.deep.equal([0, 0, 0]);
  });
});

/** Fake calls that the test completes manually. Tracks the maximum number in flight. */
class ManualCalls {
  readonly inFlight: { resolve(): void; reject(error: Error): void }[] = [];
  startedCount = 0;
  maxInFlight = 0;

  readonly call = () =>
    new Promise<void>((resolve, reject) => {
      this.inFlight.push({ resolve, reject });
      this.startedCount++;
      this.maxInFlight = Math.max(this.maxInFlight, this.inFlight.length);
    });

  /** Completes the oldest call in flight, or rejects it with `error`. */
  async completeOldest(error?: Error): Promise<void> {
    const call = this.inFlight.shift();
    if (error === undefined) call?.resolve();
    else call?.reject(error);
    await new Promise(setImmediate);
  }
}

async function waitUntil(condition: () => boolean): Promise<void> {
  while (!condition()) await new Promise(setImmediate);
}

describe('the benchmark call pipeline', () => {
  it('keeps exactly as many calls in flight as its depth', async () => {
    const calls = new ManualCalls();
    const pipeline = new CallPipeline({ calls: [calls.call], depth: 3, calls_max: 10 });
    expect(calls.inFlight).to.have.length(3);
    for (let i = 0; i < 7; i++) {
      await calls.completeOldest();
      expect(calls.inFlight).to.have.length(3);
    }
    for (let i = 0; i < 3; i++) await calls.completeOldest();
    await pipeline.ended;
    expect([calls.startedCount, calls.maxInFlight, pipeline.successCount]).to.deep.equal([10, 3, 10]);
  });

  it('divides the depth evenly among the clients, to within one call', () => {
    const callsPerClient = (depth: number) => {
      const clients = [new ManualCalls(), new ManualCalls(), new ManualCalls()];
      new CallPipeline({ calls: clients.map(({ call }) => call), depth, calls_max: 100 });
      return clients.map(({ startedCount }) => startedCount);
    };
    expect(callsPerClient(6)).to.deep.equal([2, 2, 2]);
    expect(callsPerClient(8)).to.deep.equal([3, 3, 2]);
    expect(callsPerClient(1)).to.deep.equal([1, 0, 0]);
  });

  it('replaces a completed call with a call from the same client', async () => {
    const [first, second] = [new ManualCalls(), new ManualCalls()];
    new CallPipeline({ calls: [first.call, second.call], depth: 2, calls_max: 100 });
    for (let i = 0; i < 5; i++) await first.completeOldest();
    expect([first.startedCount, second.startedCount]).to.deep.equal([6, 1]);
  });

  it('lets calls in flight complete when stopped', async () => {
    const calls = new ManualCalls();
    const pipeline = new CallPipeline({ calls: [calls.call], depth: 2, calls_max: 100 });
    pipeline.stop();
    await calls.completeOldest();
    await calls.completeOldest();
    await pipeline.ended;
    expect([calls.startedCount, pipeline.successCount]).to.deep.equal([2, 2]);
  });

  it('counts failures by error code and continues', async () => {
    const calls = new ManualCalls();
    const pipeline = new CallPipeline({ calls: [calls.call], depth: 2, calls_max: 5 });
    await calls.completeOldest(new ConcordError('TIMEOUT', 'the first'));
    await calls.completeOldest(new ConcordError('QUEUE_FULL'));
    await waitUntil(() => calls.startedCount === 4);
    await calls.completeOldest(new Error('a defect'));
    await calls.completeOldest();
    await waitUntil(() => calls.startedCount === 5);
    await calls.completeOldest();
    await pipeline.ended;
    expect(Object.fromEntries(pipeline.failuresByCode)).to.deep.equal({ TIMEOUT: 1, QUEUE_FULL: 1, INTERNAL: 1 });
    expect(pipeline.firstFailure).to.have.property('message', 'the first');
    expect([pipeline.successCount, pipeline.failureCount, pipeline.hasTooManyFailures]).to.deep.equal([2, 3, false]);
  });

  it('stops automatically if every call fails', async () => {
    let made = 0;
    const call = () => {
      made++;
      return Promise.reject(new ConcordError('NO_LEADER'));
    };
    const depth = 100;
    const pipeline = new CallPipeline({ calls: [call], depth, calls_max: Number.POSITIVE_INFINITY });
    await pipeline.ended;
    expect(made).to.be.within(PIPELINE_FAILURES_MAX, PIPELINE_FAILURES_MAX + depth);
    expect(pipeline.hasTooManyFailures).to.equal(true);
  });

  it('excludes failed calls from the latencies', async () => {
    const calls = new ManualCalls();
    const pipeline = new CallPipeline({ calls: [calls.call], depth: 1, calls_max: 2 });
    const latencies = new LatencyHistogram();
    pipeline.recordInto(latencies);
    await calls.completeOldest(new ConcordError('TIMEOUT'));
    await waitUntil(() => calls.startedCount === 2);
    await calls.completeOldest();
    await pipeline.ended;
    expect(latencies.count).to.equal(1);
  });

  it('ends immediately if the call limit is zero', async () => {
    await new CallPipeline({ calls: [new ManualCalls().call], depth: 4, calls_max: 0 }).ended;
  });

  it('records the latency from call to response, only while recording is enabled', async () => {
    let now = 0;
    const calls = new ManualCalls();
    const pipeline = new CallPipeline({ calls: [calls.call], depth: 1, calls_max: 100 }, () => now);
    const latencies = new LatencyHistogram();
    const completeAfter = async (ms: number) => {
      now += ms;
      await calls.completeOldest();
    };
    await completeAfter(900);
    pipeline.recordInto(latencies);
    await completeAfter(5);
    await completeAfter(7);
    pipeline.recordInto(null);
    await completeAfter(800);
    expect([latencies.count, latencies.quantile(0), latencies.max_ms]).to.deep.equal([
      2,
      histogramOf(5, 9).quantile(0),
      7,
    ]);
  });
});

describe('benchmark options', () => {
  it('applies the defaults of each benchmark kind', () => {
    for (const kind of BENCH_KINDS)
      expect(resolveBenchOptions(kind, DEFAULT_OPTIONS)).to.deep.equal(BENCH_DEFAULTS[kind]);
    const { inFlight, seconds } = resolveBenchOptions('queue', { ...DEFAULT_OPTIONS, inFlight: [1, 512], seconds: 3 });
    expect([inFlight, seconds]).to.deep.equal([[1, 512], 3]);
  });

  it('allows --in-flight below the client count, but rejects more than 1,024 per client', () => {
    const parseWith = (inFlight: number[], clients: number) => () =>
      resolveBenchOptions('queue', { ...DEFAULT_OPTIONS, inFlight, clients });
    expect(parseWith([1], 8)).to.not.throw();
    expect(parseWith([2048], 2)).to.not.throw();
    expect(parseWith([64, 1025], 1))
      .to.throw('--in-flight 1025')
      .with.property('code', 'USAGE');
  });

  it('rejects a failover benchmark on an external cluster', () => {
    expect(() => resolveBenchOptions('failover', { ...DEFAULT_OPTIONS, connect: ['a:1'] }))
      .to.throw('--connect')
      .with.property('code', 'USAGE');
  });
});
