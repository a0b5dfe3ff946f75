/** Tests the options, the order of measurements and the tables of the comparison with BullMQ. */
import { expect } from 'chai';
import { parseOptions } from '../../bench/bullmq/options.js';
import { formatFleetTable, formatLatencyTable, formatThroughputTable } from '../../bench/bullmq/report.js';
import { SYSTEM_IDS } from '../../bench/bullmq/systems.js';
import { formatRatio, measureInTurns } from '../../bench/comparisons.js';

describe('options of the BullMQ comparison', () => {
  it('selects loads of both kinds by a pattern, ignoring case', () => {
    const { throughputLoads, arrivalLoads } = parseOptions(['--only', 'PREFETCH|2,000']);
    expect([...throughputLoads, ...arrivalLoads].map(({ title }) => title)).to.deep.equal([
      'Work, concurrency 1 with prefetch',
      'Random arrivals, 2,000 jobs/s',
    ]);
  });

  it('lists the loads if the pattern matches none', () => {
    expect(() => parseOptions(['--only', 'locks'])).to.throw(
      /matches no load.*\n {2}Fleet\n(.*\n){2} {2}Add, one at a time\n/,
    );
  });

  it('selects systems by name, in the order of the columns', () => {
    expect(parseOptions(['--systems', 'bullmq-postgres,concord']).systems).to.deep.equal([
      'concord',
      'bullmq-postgres',
    ]);
  });

  for (const option of [
    '--runs=0',
    '--runs=1.5',
    '--seconds=0',
    '--seconds=6',
    '--seconds=1s',
    '--warm-up=-1',
    '--warm-up=',
    '--instances=0',
    '--queues=0',
    '--rates=0,',
    '--fleet-seconds=0',
    '--systems=',
    '--systems=concord,etcd',
  ])
    it(`rejects ${option}`, () => {
      expect(() => parseOptions([option])).to.throw(new RegExp(`${option.split('=')[0]} .* is invalid. Expected`));
    });
});

describe('interleaved runs of the BullMQ comparison', () => {
  it('measures every system once per run, and starts each run with the next system', async () => {
    let turn = 0;
    expect(await measureInTurns(['a', 'b', 'c'], 2, async () => ++turn)).to.deep.equal({
      a: [1, 6],
      b: [2, 4],
      c: [3, 5],
    });
  });
});

describe('tables of the BullMQ comparison', () => {
  it('shows median throughputs with two significant digits, and the ratios of those medians', () => {
    const runs = {
      concord: [99_999, 1, 12_345],
      'concord-single': [30_000, 20_000, 1],
      'bullmq-concord': [9000],
      'bullmq-postgres': [3000],
      'bullmq-redis': [10_000, 9000, 99_999],
      'bullmq-redis-majority': [4000],
      'bullmq-redis-replicated': [6000],
      'bullmq-redis-memory': [1, 99_999, 50_000],
    };
    expect(formatThroughputTable(SYSTEM_IDS, [{ title: 'Add', runs }]).split('\n')[2]).to.equal(
      '| Add | 12,000 | 20,000 | 9,000 | 3,000 | 10,000 | 4,000 | 6,000 | 50,000 | 1.2 | 2.0 | 0.2 | 3.0 | 0.9 | 2.3 | 1.5 |',
    );
  });

  it('keeps one digit of a very small ratio, and two of a large ratio', () => {
    expect([0.034, 0.97, 14.27].map(formatRatio)).to.deep.equal(['0.03', '1.0', '14']);
  });

  it('shows only the measured systems and the ratios between them', () => {
    const runs = { 'bullmq-concord': [9000], 'bullmq-postgres': [3000] };
    const table = formatThroughputTable(['bullmq-concord', 'bullmq-postgres'], [{ title: 'Add', runs }]);
    expect(table.split('\n')).to.deep.equal([
      '| Jobs per second | BullMQ on Concord | BullMQ on PostgreSQL | On Concord ÷ on PostgreSQL |',
      '|---|---|---|---|',
      '| Add | 9,000 | 3,000 | 3.0 |',
    ]);
  });

  it('shows the median figures of the fleet for each rate, and a dash for a figure that a system lacks', () => {
    const fleet = { instances: 2, queues: 3, rates: [20], seconds: 1 };
    const runs = {
      'bullmq-concord': [1, 2, 9].map((n) => ({ entries: n, cpu_ms_per_s: 100 * n, p50_ms: 3 * n })),
      'bullmq-redis': [{ entries: undefined, cpu_ms_per_s: 50, p50_ms: 4 }],
    };
    expect(
      formatFleetTable(['bullmq-concord', 'bullmq-redis'], fleet, new Map([[20, runs]]))
        .split('\n')
        .slice(2),
    ).to.deep.equal([
      '| 20 jobs/s: log entries per job | 2 | - |',
      '| 20 jobs/s: server CPU, ms/s | 200 | 50 |',
      '| 20 jobs/s: median ms from add to handler | 6 | 4 |',
    ]);
  });

  it('takes the medians of p50 and p99 latencies separately', () => {
    const varying = [
      { p50_ms: 1, p99_ms: 20 },
      { p50_ms: 2, p99_ms: 90 },
      { p50_ms: 9, p99_ms: 10 },
    ];
    const steady = [{ p50_ms: 0.44, p99_ms: 5 }];
    const runs = { concord: varying, 'bullmq-redis': steady };
    expect(formatLatencyTable(['concord', 'bullmq-redis'], [{ title: 'Arrivals', runs }]).split('\n')[2]).to.equal(
      '| Arrivals | 2 / 20 | 0.44 / 5 |',
    );
  });
});
