/** Tests the metrics registry: the series that it reports, name patterns, paging, and leadership counters. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createNameMatcher, MetricsRegistry } from '../../../../../node/process/monitoring/metrics.js';
import { ElectionCounts } from '../../../../../node/stats/election-counts.js';
import { REQUEST_OUTCOMES, RequestCounts } from '../../../../../node/stats/request-counts.js';
import { METRIC_PREFIX, METRICS, type MetricRow } from '../../../../../protocol/schema/metrics.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { DurationHistogram, Histogram } from '../../../../../protocol/util/histogram.js';
import { failureOf } from '../../../../support/failure.js';

describe('metric definitions', () => {
  it('gives every metric a help text, a unit and a Prometheus-style name', () => {
    for (const [name, { kind, unit, help }] of Object.entries(METRICS)) {
      expect(name, name).to.match(/^[a-z]+(_[a-z]+)*$/);
      expect(help, name).to.match(/^[A-Z0-9].*\.$/);
      expect(name.endsWith('_total'), `${name}: _total is for counters`).to.equal(kind === 'counter');
      for (const measure of ['seconds', 'bytes'])
        expect(name.replace(/_total$/, '').endsWith(`_${measure}`), `${name} in ${unit}`).to.equal(unit === measure);
      if (kind === 'counter' || kind === 'limited') expect(unit, `${name} counts something`).to.not.equal('');
    }
  });

  it('uses no name that ends in `_sum`, `_count`, `_bucket` or `_limit`', () => {
    for (const name of Object.keys(METRICS)) expect(name).to.not.match(/_(sum|count|bucket|limit)$/);
  });
});

describe('metrics registry', () => {
  let metrics: MetricsRegistry;

  beforeEach(() => {
    metrics = new MetricsRegistry();
  });

  /** Returns the matching rows as `name{label=value} value`, without the name prefix. */
  const formattedRows = (pattern = '') => metrics.rows(pattern).map(formatRow);
  const formatRow = ([name, labels, value]: MetricRow) => {
    const pairs = Object.entries(labels).map(([label, labelValue]) => `${label}=${labelValue}`);
    return `${name.slice(METRIC_PREFIX.length)}${pairs.length === 0 ? '' : `{${pairs.join(',')}}`} ${value}`;
  };

  it('reads counters and gauges only when queried', () => {
    let reads = 0;
    metrics.add('keepalives_total', {}, () => ++reads);
    expect(reads).to.equal(0);
    expect(formattedRows()).to.deep.equal(['keepalives_total 1']);
    expect(metrics.rows()).to.deep.equal([['concord_keepalives_total', {}, 2]]);
  });

  it('reports a bounded gauge together with its limit', () => {
    metrics.addWithLimit('reads_waiting', { group: 's0' }, 100, () => 7);
    expect(formattedRows()).to.deep.equal(['reads_waiting{group=s0} 7', 'reads_waiting_limit{group=s0} 100']);
  });

  it("reports a histogram's quantiles, sum and count, and its buckets only on request", () => {
    const times = new DurationHistogram();
    metrics.addHistogram('read_seconds', { group: 'c' }, times);
    expect(formattedRows(), 'empty histogram').to.deep.equal([
      'read_seconds_sum{group=c} 0',
      'read_seconds_count{group=c} 0',
    ]);
    for (const ms of [1, 1, 1, 50]) times.recordMs(ms);
    expect(formattedRows()).to.deep.equal([
      'read_seconds{group=c,quantile=0.5} 0.001024',
      'read_seconds{group=c,quantile=0.99} 0.05',
      'read_seconds{group=c,quantile=1} 0.05',
      'read_seconds_sum{group=c} 0.053',
      'read_seconds_count{group=c} 4',
    ]);
    const buckets = formattedRows('read_seconds_bucket');
    expect(buckets).to.have.length(17);
    expect(buckets).to.include.members([
      'read_seconds_bucket{group=c,le=0.000256} 0',
      'read_seconds_bucket{group=c,le=0.001024} 3',
      'read_seconds_bucket{group=c,le=+Inf} 4',
    ]);
  });

  it('reports request counts by operation and outcome', () => {
    const tally = new RequestCounts();
    metrics.addRequestCounts('commands_total', tally);
    expect(formattedRows()).to.deep.equal([]);
    const { number } = OPERATIONS['queue.enqueue'];
    for (const outcome of [REQUEST_OUTCOMES.done, REQUEST_OUTCOMES.done, REQUEST_OUTCOMES.unknown])
      tally.increment(number, outcome);
    for (const unknownOperation of [0, 60_000, 4_000_000_000])
      tally.increment(unknownOperation, REQUEST_OUTCOMES.refused);
    expect(formattedRows().sort()).to.deep.equal([
      'commands_total{operation=other,outcome=refused} 3',
      'commands_total{operation=queue.enqueue,outcome=done} 2',
      'commands_total{operation=queue.enqueue,outcome=unknown} 1',
    ]);
  });

  it('reports series for user-chosen names, up to a maximum number of names', () => {
    const names = ['build', 'a lock'];
    metrics.addNamed('lock_contended_seconds', 'lock', () => names.map((name, i) => [i + 0.5, name]));
    expect(formattedRows()).to.deep.equal([
      'lock_contended_seconds{lock=build} 0.5',
      'lock_contended_seconds{lock=a lock} 1.5',
    ]);
    for (let i = 0; i < 1000; i++) names.push(`k${i}`);
    expect(formattedRows()).to.have.length(32);
  });

  it('reports per-member series for the current cluster members, including those that joined later', () => {
    const peers = ['n2', 'n3'];
    const members = metrics.perLabel('peer', () => peers);
    members.add('member_up', (peer) => Number(peer !== 'n3'));
    members.addWithLimit('member_outgoing_bytes', 100, () => 7);
    expect(formattedRows('member_up')).to.deep.equal(['member_up{peer=n2} 1', 'member_up{peer=n3} 0']);
    peers.splice(0, 2, 'n3', 'n4');
    expect(formattedRows('member_up')).to.deep.equal(['member_up{peer=n3} 0', 'member_up{peer=n4} 1']);
    expect(formattedRows('member_outgoing_bytes*')).to.have.members([
      'member_outgoing_bytes{peer=n3} 7',
      'member_outgoing_bytes{peer=n4} 7',
      'member_outgoing_bytes_limit{peer=n3} 100',
      'member_outgoing_bytes_limit{peer=n4} 100',
    ]);
  });

  it('lists metrics in definition order, regardless of registration order', () => {
    metrics.addHistogram('disk_batch_bytes', {}, new Histogram());
    metrics.add('member_up', { peer: 'n2' }, () => 1);
    metrics.add('term', { group: 's0' }, () => 3);
    metrics.add('up', {}, () => 1);
    const names = metrics.rows().map(([name]) => name.slice(METRIC_PREFIX.length));
    expect(names).to.deep.equal(['up', 'term', 'disk_batch_bytes_sum', 'disk_batch_bytes_count', 'member_up']);
  });

  it('rejects a query with too many results, and suggests a pattern', () => {
    for (let i = 0; i < 4001; i++) metrics.add('term', { group: `s${i}` }, () => i);
    metrics.add('up', {}, () => 1);
    const error = failureOf(() => metrics.rows());
    expect(error.code).to.equal('INVALID');
    expect(error.message).to.match(/^4002 metric values .* select fewer with a pattern$/);
    expect(formattedRows('up')).to.deep.equal(['up 1']);
  });

  it('splits results into pages that each fit one response', () => {
    for (let i = 0; i < 4500; i++) metrics.add('term', { group: `s${i}` }, () => i);
    const pages = [metrics.page('term', 0)];
    for (let next = pages[0]?.next; next != null; next = pages.at(-1)?.next) pages.push(metrics.page('term', next));
    expect(pages.map(({ rows }) => rows.length)).to.deep.equal([4000, 500]);
    expect(pages.flatMap(({ rows }) => rows.map(([, , value]) => value))).to.deep.equal([...Array(4500).keys()]);
  });

  it('limits the total number of registered series', () => {
    const add = () => {
      for (let i = 0; i < 100_000; i++) metrics.add('term', { group: `s${i}` }, () => i);
    };
    expect(add).to.throw(/more than 16384 metric series/);
  });
});

describe('metric name pattern', () => {
  const matches = (pattern: string, name: string) => createNameMatcher(pattern)(METRIC_PREFIX + name);

  it('matches a substring if the pattern has no wildcard', () => {
    expect(matches('', 'up')).to.equal(true);
    expect(matches('sync', 'disk_sync_seconds_count')).to.equal(true);
    expect(matches('concord_disk', 'disk_sync_seconds')).to.equal(true);
    expect(matches('sink', 'disk_sync_seconds')).to.equal(false);
    expect(matches('.', 'up')).to.equal(false);
  });

  it('matches the whole name, with or without its prefix, if the pattern has a wildcard', () => {
    expect(matches('disk_*', 'disk_sync_seconds')).to.equal(true);
    expect(matches('concord_disk_*_seconds', 'disk_sync_seconds')).to.equal(true);
    expect(matches('disk_*_seconds', 'disk_sync_seconds_count')).to.equal(false);
    expect(matches('*sync*', 'disk_sync_seconds')).to.equal(true);
    expect(matches('u?', 'up')).to.equal(true);
    expect(matches('u?', 'upp')).to.equal(false);
    expect(matches('*', '')).to.equal(true);
  });

  it('matches wildcards like the equivalent regular expression, for random patterns and names', async () => {
    const nameStrings = fc.string({ unit: fc.constantFrom('a', 'b', '_'), maxLength: 12 });
    const patterns = fc.string({ unit: fc.constantFrom('a', 'b', '*', '?'), maxLength: 8 });
    await fc.assert(
      fc.property(nameStrings, patterns, (name, pattern) => {
        fc.pre(/[*?]/.test(pattern));
        const source = pattern.replaceAll('*', '.*').replaceAll('?', '.');
        expect(createNameMatcher(pattern)(name)).to.equal(new RegExp(`^${source}$`).test(name));
      }),
    );
  });

  it('avoids exponential backtracking for a pattern with many stars', () => {
    expect(matches('*a'.repeat(127), 'a'.repeat(120))).to.equal(false);
  });
});

describe('leadership counters', () => {
  let counts: ElectionCounts;
  const counters = () => ({
    started: counts.campaigns,
    won: counts.won,
    lost: counts.lost,
    changes: counts.leaderChanges,
  });
  const observe = (term: number, vote: string, leader: string, isRepairing = false) =>
    counts.observe({ term, vote, leader, isLeader: leader === 'n1', isRepairing });

  beforeEach(() => {
    counts = new ElectionCounts('n1', 3);
  });

  it('counts an election that the node started and won, and the later loss of leadership', () => {
    observe(4, 'n1', '');
    expect(counters()).to.deep.equal({ started: 1, won: 0, lost: 0, changes: 0 });
    observe(4, 'n1', 'n1');
    expect(counters()).to.deep.equal({ started: 1, won: 1, lost: 0, changes: 1 });
    observe(4, 'n1', '');
    expect(counters()).to.deep.equal({ started: 1, won: 1, lost: 1, changes: 1 });
  });

  it('counts no election for a vote for another node, or for a term from before startup', () => {
    observe(3, 'n1', '');
    observe(4, 'n2', 'n2');
    observe(5, '', 'n3');
    expect(counters()).to.deep.equal({ started: 0, won: 0, lost: 0, changes: 2 });
  });

  it('counts no election if a node under repair enters a term without campaigning', () => {
    observe(4, 'n1', '', true);
    observe(5, 'n2', 'n2');
    expect(counters()).to.deep.equal({ started: 0, won: 0, lost: 0, changes: 1 });
  });

  it('counts one election per term, and at most one leader change per term', () => {
    observe(4, 'n1', '');
    observe(5, 'n1', '');
    observe(6, 'n2', 'n2');
    observe(6, 'n2', '');
    observe(6, 'n2', 'n2');
    observe(7, 'n2', 'n2');
    expect(counters()).to.deep.equal({ started: 2, won: 0, lost: 0, changes: 2 });
  });

  it('counts a leadership that is lost and regained within one loop iteration', () => {
    observe(4, 'n1', 'n1');
    observe(6, 'n1', 'n1');
    expect(counters()).to.deep.equal({ started: 2, won: 2, lost: 1, changes: 2 });
  });
});
