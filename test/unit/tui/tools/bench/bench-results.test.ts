/**
 * Tests the results of `concord bench`: resource usage between two samples, derived statistics, and 80-column tables.
 */
import { expect } from 'chai';
import { METRIC_PREFIX, type MetricName, type MetricRow } from '../../../../../protocol/schema/metrics.js';
import { summarizeFailover } from '../../../../../tui/tools/bench/failover.js';
import { hasConverged } from '../../../../../tui/tools/bench/load/target.js';
import { LatencyHistogram } from '../../../../../tui/tools/bench/measurement/histogram.js';
import type { LoadSample } from '../../../../../tui/tools/bench/measurement/measure.js';
import {
  isLocalNode,
  parseMachineCpu,
  parseProcessStatCpu,
  readMachineCpu_us,
  readOwnCpu,
  readProcessCpu,
  readRssAnon,
} from '../../../../../tui/tools/bench/measurement/proc.js';
import { type LoadResult, summarizeLoad } from '../../../../../tui/tools/bench/measurement/results.js';
import {
  addUsage,
  countElections,
  type NodeCounters,
  parseCounters,
  type UsageSample,
  usageBetween,
} from '../../../../../tui/tools/bench/measurement/usage.js';
import { formatBenchReport } from '../../../../../tui/tools/bench/report.js';
import { itIf, LINUX } from '../../../../support/conditional-tests.js';

const REPORT_COLUMNS_MAX = 80;

describe('process statistics from /proc', () => {
  it('parses CPU times even if the process name contains spaces or parentheses', () => {
    const rest = '1 2 3 4 5 6 7 8 9 10 150 25 0 0 20';
    const time = { user_us: 1_500_000, system_us: 250_000 };
    expect(parseProcessStatCpu(`77 (node) S ${rest}`)).to.deep.equal(time);
    expect(parseProcessStatCpu(`77 (a) b (c d) S ${rest}`)).to.deep.equal(time);
    expect(parseMachineCpu('cpu  100 20 3 9999 5 6 7 8\ncpu0 50 10 1 5000 2 3 3 4\n')).to.equal(1_230_000);
  });

  itIf(LINUX, 'reports more CPU time after the process has done work', () => {
    const machine = readMachineCpu_us() ?? Number.NaN;
    const before = readProcessCpu(process.pid)?.user_us ?? Number.NaN;
    const ownStart_us = readOwnCpu().user_us;
    while (readOwnCpu().user_us - ownStart_us < 100_000);
    expect((readProcessCpu(process.pid)?.user_us ?? Number.NaN) - before).to.be.greaterThan(50_000);
    expect((readMachineCpu_us() ?? Number.NaN) - machine).to.be.greaterThan(50_000);
    expect(readRssAnon(process.pid)).to.be.within(1 << 20, process.memoryUsage().rss);
  });

  it('returns null for a process that does not exist', () => {
    expect([readProcessCpu(2 ** 30), readRssAnon(2 ** 30)]).to.deep.equal([null, null]);
  });

  it('treats only loopback addresses as local', () => {
    const local = ['127.0.0.1:7101', '127.1.2.3:1', '[::1]:7101', 'localhost:7101'];
    const remote = ['10.0.0.1:7101', '127.evil.org:1', 'host:1', '[::2]:1'];
    expect(local.map((address) => isLocalNode({ address }))).to.not.include(false);
    expect(remote.map((address) => isLocalNode({ address }))).to.not.include(true);
  });
});

const cpuTime = (user_us: number, system_us = 0) => ({ user_us, system_us });
const nodeCounters = (uptime_ms: number, syncs: number, elections = 1, user_us = 0): NodeCounters => ({
  uptime_ms,
  cpu: cpuTime(user_us),
  syncs,
  elections,
});

function createUsageSample(at_ms: number, parts: Partial<UsageSample>): UsageSample {
  return {
    at_ms,
    clientCpu: cpuTime(0),
    cpuByLocalNode: new Map(),
    machineCpu_us: null,
    countersByNode: new Map(),
    ...parts,
  };
}

describe('resource usage between two samples', () => {
  it('reports CPU time per process and for the rest of the machine', () => {
    const from = createUsageSample(1000, {
      clientCpu: cpuTime(10, 1),
      cpuByLocalNode: new Map([['n1', cpuTime(100, 50)]]),
      machineCpu_us: 1000,
    });
    const to = createUsageSample(3000, {
      clientCpu: cpuTime(40, 3),
      cpuByLocalNode: new Map([['n1', cpuTime(160, 90)]]),
      machineCpu_us: 1500,
    });
    const { ms, clientCpu, cpuByNode, otherProcessesCpu_us } = usageBetween(from, to);
    expect([ms, clientCpu, cpuByNode.get('n1')]).to.deep.equal([2000, cpuTime(30, 2), cpuTime(60, 40)]);
    expect(otherProcessesCpu_us).to.equal(500 - 32 - 100);
  });

  it('falls back to the metrics and uptime of a node if /proc has no data for it', () => {
    const from = createUsageSample(0, {
      countersByNode: new Map([['n1', nodeCounters(5000, 100, 1, 1000)]]),
      machineCpu_us: 0,
    });
    const to = createUsageSample(1000, {
      countersByNode: new Map([['n1', nodeCounters(7000, 300, 1, 5000)]]),
      machineCpu_us: 700,
    });
    const { cpuByNode, syncs, otherProcessesCpu_us } = usageBetween(from, to);
    expect([cpuByNode.get('n1'), syncs.get('n1')]).to.deep.equal([cpuTime(2000), 100]);
    expect(otherProcessesCpu_us).to.equal(700);
  });

  it('omits a node that restarted or did not respond, but counts its elections', () => {
    const from = createUsageSample(0, { countersByNode: new Map([['n1', nodeCounters(9000, 50, 4)]]) });
    const to = createUsageSample(1000, {
      countersByNode: new Map([
        ['n1', nodeCounters(500, 10, 2)],
        ['n2', nodeCounters(9000, 10, 1)],
      ]),
    });
    expect([...usageBetween(from, to).syncs]).to.deep.equal([]);
    expect(countElections(from, to)).to.equal(3);
    const withoutRestart = createUsageSample(0, { countersByNode: new Map([['n1', nodeCounters(9000, 50, 4)]]) });
    expect(
      countElections(
        withoutRestart,
        createUsageSample(1, { countersByNode: new Map([['n1', nodeCounters(9001, 50, 4)]]) }),
      ),
    ).to.equal(0);
  });

  it('sums the usage of two intervals', () => {
    const part = usageBetween(
      createUsageSample(0, { countersByNode: new Map([['n1', nodeCounters(1, 0)]]), machineCpu_us: 0 }),
      createUsageSample(100, {
        clientCpu: cpuTime(5),
        countersByNode: new Map([['n1', nodeCounters(101, 7)]]),
        machineCpu_us: 50,
      }),
    );
    const sum = addUsage(part, part);
    expect([sum.ms, sum.clientCpu, sum.syncs.get('n1'), sum.otherProcessesCpu_us]).to.deep.equal([
      200,
      cpuTime(10),
      14,
      90,
    ]);
  });

  it('reads uptime, CPU time, syncs and elections from metric rows', () => {
    const row = (name: `${MetricName}` | `${MetricName}_count`, value: number, labels = {}): MetricRow => [
      `${METRIC_PREFIX}${name}`,
      labels,
      value,
    ];
    const rows = [
      row('uptime_seconds', 2.5),
      row('cpu_seconds_total', 0.5, { mode: 'user' }),
      row('cpu_seconds_total', 0.25, { mode: 'system' }),
      row('disk_sync_seconds_count', 12),
      row('elections_started_total', 1, { group: 'c' }),
      row('elections_started_total', 2, { group: 's0' }),
    ];
    expect(parseCounters(rows)).to.deep.equal({
      uptime_ms: 2500,
      cpu: cpuTime(500_000, 250_000),
      syncs: 12,
      elections: 3,
    });
  });
});

const LATENCIES = new LatencyHistogram();
for (let i = 1; i <= 1000; i++) LATENCIES.record(i / 100);
const LOAD_SAMPLE: LoadSample = {
  latencies: LATENCIES,
  handOverLatencies: null,
  usage: {
    ms: 500,
    clientCpu: cpuTime(4000, 2000),
    cpuByNode: new Map([
      ['n3', cpuTime(5000)],
      ['n2', cpuTime(7000, 3000)],
      ['n1', cpuTime(4500)],
    ]),
    syncs: new Map([['n2', 100]]),
    otherProcessesCpu_us: 250_000,
  },
  leader: 'n2',
  elections: 0,
  failures: new Map(),
  finalRssAnonBytes: new Map([['n1', 40 << 20]]),
  interrupted: false,
};
const BENCH_PARAMETERS = {
  bench: 'queue',
  in_flight: 64,
  clients: 8,
  size: 256,
  names: 0,
  queues: 1,
  slow_disk_ms: null,
  load_before: 1,
  load_after: 2,
};

describe('the results of a load benchmark', () => {
  it('includes throughput, latency quantiles and CPU time per command', () => {
    const results = summarizeLoad(BENCH_PARAMETERS, LOAD_SAMPLE);
    expect(results).to.deep.include({
      ...BENCH_PARAMETERS,
      seconds: 0.5,
      commands: 1000,
      per_second: 2000,
      max_ms: 10,
    });
    expect(results.p50_ms).to.be.within(5, 5.1);
    expect(results.p99_ms).to.be.within(9.9, 10);
    expect(results.cpu_us).to.deep.equal({ client: 6, leader: 10, followers: { n1: 4.5, n3: 5 } });
    expect(results).to.deep.include({ client_core_share: 0.012, other_cores: 0.5, syncs_per_s: { n2: 200 } });
  });

  it('includes acquire-release cycles per second and the handover latency if clients compete for locks', () => {
    const results = summarizeLoad(
      { ...BENCH_PARAMETERS, bench: 'lock', names: 4 },
      { ...LOAD_SAMPLE, handOverLatencies: LATENCIES },
    );
    expect(results.hand_over_p50_ms).to.equal(results.p50_ms);
    expect(summarizeLoad(BENCH_PARAMETERS, LOAD_SAMPLE).hand_over_p50_ms).to.equal(null);
    const text = formatBenchReport([results]);
    expect(text).to.include('lock acquire and release cycles, 4 shared locks');
    expect(text).to.include('cycles/s').and.to.include('handed over p50 ms');
  });

  it('states the number of queues only if there are several', () => {
    const text = (queues: number) => formatBenchReport([summarizeLoad({ ...BENCH_PARAMETERS, queues }, LOAD_SAMPLE)]);
    expect(text(16)).to.contain('B into 16 queues, ');
    expect(text(1)).to.not.contain('into');
  });

  it('has the same keys even if nothing could be measured', () => {
    const emptySample: LoadSample = {
      ...LOAD_SAMPLE,
      latencies: new LatencyHistogram(),
      usage: { ms: 500, clientCpu: cpuTime(0), cpuByNode: new Map(), syncs: new Map(), otherProcessesCpu_us: null },
      leader: '',
      finalRssAnonBytes: new Map(),
    };
    const empty = summarizeLoad(BENCH_PARAMETERS, emptySample);
    expect(empty).to.have.all.keys(Object.keys(summarizeLoad(BENCH_PARAMETERS, LOAD_SAMPLE)));
    expect(JSON.parse(JSON.stringify(empty))).to.deep.equal(empty);
    expect(empty.cpu_us).to.deep.equal({ client: 0, leader: null, followers: {} });
    expect(empty).to.deep.include({ leader: null, per_second: 0, p99_ms: 0, other_cores: null });
  });

  it('reports errors, elections and an interrupt', () => {
    const failures = new Map([
      ['TIMEOUT', 2],
      ['QUEUE_FULL', 1],
    ]);
    const results = summarizeLoad(BENCH_PARAMETERS, { ...LOAD_SAMPLE, failures, elections: 1, interrupted: true });
    expect(results).to.deep.include({ errors: 3, error_codes: { QUEUE_FULL: 1, TIMEOUT: 2 }, elections: 1 });
    const text = formatBenchReport([results]);
    expect(text).to.contain('! 64 in flight: 3 commands failed: 1 QUEUE_FULL, 2 TIMEOUT');
    expect(text).to.contain('! 64 in flight: 1 elections').and.contain('interrupted');
  });
});

/** Results with the largest realistic values, for testing column widths. */
const WIDEST_RESULTS: LoadResult = {
  ...summarizeLoad(
    { ...BENCH_PARAMETERS, in_flight: 65_536, slow_disk_ms: 1000, clients: 64, size: 999_936 },
    LOAD_SAMPLE,
  ),
  ...{ per_second: 123_456, p50_ms: 4321.123, p99_ms: 4999.123, p999_ms: 5000.123, elections: 12, errors: 1000 },
  cpu_us: { client: 1412.25, leader: 2881.33, followers: { n1: 1749.5, n3: 1705.5 } },
  client_core_share: 0.999,
  other_cores: 1.33,
  load_before: 10.55,
  load_after: 12.66,
  rss_anon_bytes: { n1: 900e6, n2: 900e6, n3: 900e6 },
  error_codes: { TIMEOUT: 1000 },
};

describe('benchmark report tables', () => {
  it('prints one row per pipeline depth within 80 columns', () => {
    const text = formatBenchReport([WIDEST_RESULTS, summarizeLoad(BENCH_PARAMETERS, LOAD_SAMPLE)]);
    for (const line of text.split('\n')) expect(line.length, line).to.be.at.most(REPORT_COLUMNS_MAX);
    const lines = text.split('\n');
    expect(lines[0]).to.contain('999936 B').and.contain('64 clients');
    expect(lines[1]).to.contain('1000 ms');
    expect(lines[2]).to.equal('in flight  commands/s  p50 ms  p99 ms  p99.9 ms  syncs/s  elections  errors');
    expect(lines[4]).to.match(/^ +64 +2000 +5\.\d+ +9\.\d+ +10 +200 +0 +0$/);
  });

  it('prints one row per fault type of a failover benchmark', () => {
    const rest = { load_before: 1, load_after: 2, interrupted: false };
    const killed = summarizeFailover('kill', [300, 20, 100, 60], new Map(), rest);
    expect(killed).to.deep.include({ trials: 4, median_ms: 80, min_ms: 20, max_ms: 300, gaps_ms: [300, 20, 100, 60] });
    const paused = summarizeFailover('pause', [1500.5], new Map([['TIMEOUT', 1]]), { ...rest, interrupted: true });
    expect(paused.median_ms).to.equal(1500.5);
    const lines = formatBenchReport([killed, paused]).split('\n');
    expect(lines[2]).to.match(/^killed +4 +80 +20 +300 +0 +1,2$/);
    expect(lines[3]).to.match(/^paused +1 +1500\.5 /);
    expect(lines.slice(4)).to.deep.equal([
      '! pause: 1 commands failed: 1 TIMEOUT',
      '! pause: the measurement was interrupted',
    ]);
  });

  it('prints one row per cache or job queue scenario, and omits latencies that are too short to measure', () => {
    const common = {
      bench: 'cache',
      in_flight: 1,
      size: 256,
      seconds: 3,
      commands: 30,
      load_before: 1,
      load_after: 1,
      cpu_us: null,
    } as const;
    const lines = formatBenchReport([
      { ...common, what: 'hits', per_second: 9000, p50_ms: null, p99_ms: null },
      { ...common, what: 'misses', per_second: 10, p50_ms: 1.2, p99_ms: 2 },
    ]).split('\n');
    expect(lines[0]).to.equal('values of 256 B, 3 s each');
    expect(lines[2]).to.match(/^hits +1 +9000 +- +-/);
    expect(lines[3]).to.match(/^misses +1 +10 +1\.2 +2/);
    const work = { ...common, bench: 'work', what: 'taken', per_second: 9, p50_ms: null, p99_ms: null } as const;
    expect(formatBenchReport([work])).to.match(/^messages of 256 B, 3 s each\n/);
    expect(formatBenchReport([work, { ...work, cpu_us: 21.5 }])).to.match(/CPU us.*\n.* - {2}1,1\n.* 21\.5 {2}1,1$/);
  });

  it('prints nothing if there are no results', () => {
    expect(formatBenchReport([])).to.equal('');
  });
});

describe('the cluster readiness check of a benchmark', () => {
  const createNodeStatus = (leader: string, applied: number, last = 7, term = 2) => ({
    groups: {
      s0: {
        ...{ leader, term, applied, last },
        role: 'follower',
        commit: 7,
        first: 1,
        checkpoint: 0,
        repairing: false,
        installing: false,
        installed: null,
        sending: [],
        match: {},
        since_ms: 0,
        voters: [],
        learners: [],
        aim: null,
      } as const,
    },
  });

  it('requires all nodes to agree on the leader, the term and the applied index', () => {
    expect(hasConverged([createNodeStatus('n1', 7), createNodeStatus('n1', 7)], 's0')).to.equal(true);
    expect(hasConverged([createNodeStatus('n1', 7), createNodeStatus('n2', 7)], 's0')).to.equal(false);
    expect(hasConverged([createNodeStatus('', 7), createNodeStatus('', 7)], 's0')).to.equal(false);
    expect(hasConverged([createNodeStatus('n1', 7), createNodeStatus('n1', 7, 7, 3)], 's0')).to.equal(false);
    expect(hasConverged([createNodeStatus('n1', 7), createNodeStatus('n1', 6)], 's0')).to.equal(false);
    expect(hasConverged([createNodeStatus('n1', 6, 6), createNodeStatus('n1', 7)], 's0')).to.equal(false);
    expect(hasConverged([createNodeStatus('n1', 7), null], 's0')).to.equal(false);
    expect(hasConverged([createNodeStatus('n1', 7)], 'c')).to.equal(false);
  });
});
