/** Tests the options, the order of measurements and the tables of the comparison with BullMQ. */
import { expect } from 'chai';
import { measureInterleaved } from '../../bench/bullmq/interleaving.js';
import { parseOptions } from '../../bench/bullmq/options.js';
import { formatLatencyTable, formatThroughputTable } from '../../bench/bullmq/report.js';

describe('options of the BullMQ comparison', () => {
  it('selects loads of both kinds by a pattern, ignoring case', () => {
    const { throughputLoads, arrivalLoads } = parseOptions(['--only', 'PREFETCH|2,000']);
    expect([...throughputLoads, ...arrivalLoads].map(({ title }) => title)).to.deep.equal([
      'Work, concurrency 1 with prefetch',
      'Random arrivals, 2,000 jobs/s',
    ]);
  });

  it('lists the loads if the pattern matches none', () => {
    expect(() => parseOptions(['--only', 'locks'])).to.throw(/matches no load.*\n {2}Add, one at a time\n/);
  });

  for (const option of ['--runs=0', '--runs=1.5', '--seconds=0', '--seconds=6', '--seconds=1s'])
    it(`rejects ${option}`, () => {
      expect(() => parseOptions([option])).to.throw(`${option.split('=')[0]} must be`);
    });
});

describe('interleaved runs of the BullMQ comparison', () => {
  it('measures every system once per run, and starts each run with the next system', async () => {
    let turn = 0;
    expect(await measureInterleaved(2, async () => ++turn)).to.deep.equal({
      threeNodes: [1, 8],
      oneNode: [2, 5],
      syncedRedis: [3, 6],
      memoryRedis: [4, 7],
    });
  });
});

describe('tables of the BullMQ comparison', () => {
  it('shows median throughputs with three significant digits, and the ratios of those medians', () => {
    const runs = {
      threeNodes: [99_999, 1, 12_345],
      oneNode: [30_000, 20_000, 1],
      syncedRedis: [10_000, 9000, 99_999],
      memoryRedis: [1, 99_999, 50_000],
    };
    expect(formatThroughputTable([{ title: 'Add', runs }]).split('\n')).to.deep.equal([
      '| Jobs per second | Concord, 3 nodes | Concord, 1 node | BullMQ, synced | BullMQ, no persistence | 3 nodes ÷ synced | 1 node ÷ synced | 3 nodes ÷ no persistence |',
      '|---|---|---|---|---|---|---|---|',
      '| Add | 12,300 | 20,000 | 10,000 | 50,000 | 1.23 | 2.00 | 0.25 |',
    ]);
  });

  it('takes the medians of p50 and p99 latencies separately', () => {
    const varying = [
      { p50_ms: 1, p99_ms: 20 },
      { p50_ms: 2, p99_ms: 90 },
      { p50_ms: 9, p99_ms: 10 },
    ];
    const steady = [{ p50_ms: 0.44, p99_ms: 5 }];
    const runs = { threeNodes: varying, oneNode: steady, syncedRedis: steady, memoryRedis: steady };
    expect(formatLatencyTable([{ title: 'Arrivals', runs }]).split('\n')[2]).to.equal(
      '| Arrivals | 2.0 / 20.0 | 0.4 / 5.0 | 0.4 / 5.0 | 0.4 / 5.0 |',
    );
  });
});
