/** Tests a node's HTTP endpoints: Prometheus metrics, liveness and readiness. */
import { once } from 'node:events';
import { get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect } from 'chai';
import { type MonitoredNode, serveHttp } from '../../../../../node/process/monitoring/http.js';
import { MetricsRegistry } from '../../../../../node/process/monitoring/metrics.js';
import { describeLag } from '../../../../../node/process/monitoring/node-status.js';
import { formatPrometheus } from '../../../../../node/process/monitoring/prometheus-format.js';
import { METRICS } from '../../../../../protocol/schema/metrics.js';
import { DurationHistogram } from '../../../../../protocol/util/histogram.js';

describe('Prometheus text format', () => {
  let metrics: MetricsRegistry;
  const text = () => [...formatPrometheus(metrics.series)].join('');

  beforeEach(() => {
    metrics = new MetricsRegistry();
  });

  it('emits HELP and TYPE once per metric, even if its series were not added consecutively', () => {
    metrics.add('leads', { group: 'c' }, () => 1);
    metrics.add('up', {}, () => 1);
    metrics.add('leads', { group: 's0' }, () => 0);
    expect(text()).to.equal(
      `# HELP concord_leads ${METRICS.leads.help}\n# TYPE concord_leads gauge\n` +
        'concord_leads{group="c"} 1\nconcord_leads{group="s0"} 0\n' +
        `# HELP concord_up ${METRICS.up.help}\n# TYPE concord_up gauge\nconcord_up 1\n`,
    );
  });

  it("emits a histogram's buckets, sum and count, but no quantiles", () => {
    const times = new DurationHistogram();
    times.recordMs(1);
    times.recordMs(300);
    metrics.addHistogram('read_seconds', { group: 'c' }, times);
    const lines = text().trimEnd().split('\n');
    expect(lines[1]).to.equal('# TYPE concord_read_seconds histogram');
    expect(lines).to.include('concord_read_seconds_bucket{group="c",le="0.001024"} 1');
    expect(lines.slice(-3)).to.deep.equal([
      'concord_read_seconds_bucket{group="c",le="+Inf"} 2',
      'concord_read_seconds_sum{group="c"} 0.301',
      'concord_read_seconds_count{group="c"} 2',
    ]);
    expect(text()).not.to.contain('quantile');
  });

  it('emits a limit as a separate `_limit` metric', () => {
    metrics.addWithLimit('reads_waiting', { group: 'c' }, 100, () => 7);
    metrics.addWithLimit('reads_waiting', { group: 's0' }, 100, () => 8);
    const kinds = text().match(/^# TYPE .*$/gm);
    expect(kinds).to.deep.equal(['# TYPE concord_reads_waiting gauge', '# TYPE concord_reads_waiting_limit gauge']);
    expect(text()).to.match(/_limit\{group="c"\} 100\nconcord_reads_waiting_limit\{group="s0"\} 100\n$/);
  });

  it('escapes quotes, backslashes and newlines in label values', () => {
    metrics.add('member_up', { peer: 'a"b\\c\nd' }, () => 1);
    expect(text()).to.contain('concord_member_up{peer="a\\"b\\\\c\\nd"} 1\n');
  });

  it('omits series that are labelled with user-chosen names', () => {
    metrics.addNamed('lock_contended_seconds', 'lock', () => [[1, 'invoice-of-ann']]);
    metrics.add('up', {}, () => 1);
    expect(text()).to.contain('concord_up 1').and.not.contain('ann');
  });
});

describe('node readiness', () => {
  const caughtUp = { group: 'c', applied: 7, leaderCommit: 7, isInstalling: false };

  it('reports ready once the node has applied every entry that it knows to be committed', () => {
    expect(describeLag(false, [caughtUp])).to.equal(null);
    expect(describeLag(false, [caughtUp, { ...caughtUp, group: 's1', leaderCommit: 8 }])).to.equal(
      'the node is catching up in Raft group s1',
    );
  });

  it('reports not ready before the node learns a commit index, during a repair, or during a snapshot install', () => {
    expect(describeLag(false, [{ ...caughtUp, applied: 0, leaderCommit: 0 }, caughtUp])).to.equal(
      'the node is catching up in Raft group c',
    );
    expect(describeLag(true, [caughtUp])).to.contain('corrupt');
    const installing = { ...caughtUp, isInstalling: true };
    expect(describeLag(false, [installing, installing])).to.equal('the node is catching up in Raft group c and 1 more');
  });
});

describe('HTTP endpoints of a node', () => {
  let node: MonitoredNode | null;
  let unready: string | null;
  let outOfQuorum: string | null;
  let failures: unknown[];
  let server: ReturnType<typeof serveHttp>;
  const fetchText = async (path: string, method = 'GET') => {
    const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`, { method });
    return `${response.status} ${await response.text()}`;
  };

  beforeEach(async () => {
    const metrics = new MetricsRegistry();
    metrics.add('up', {}, () => 1);
    node = {
      metrics,
      notReadyReason: () => unready,
      notInQuorumReason: () => outOfQuorum,
      reportException: (_, error) => failures.push(error),
    };
    failures = [];
    unready = null;
    outOfQuorum = null;
    server = serveHttp('127.0.0.1:0', () => node);
    await once(server, 'listening');
  });

  afterEach(() => {
    server.closeAllConnections();
    server.close();
  });

  it('serves metrics, liveness and readiness', async () => {
    expect(await fetchText('/metrics')).to.match(/^200 # HELP concord_up .*\n.*\nconcord_up 1\n$/);
    expect(await fetchText('/healthz')).to.equal('200 ok\n');
    expect(await fetchText('/readyz')).to.equal('200 ok\n');
    unready = 'the node is catching up in Raft group c';
    expect(await fetchText('/readyz?verbose')).to.equal('503 not ready: the node is catching up in Raft group c\n');
    expect(await fetchText('/healthz'), 'a restart would not help, so the node counts as live').to.equal('200 ok\n');
  });

  async function statusForHost(path: string, host: string): Promise<number> {
    const { port } = server.address() as AddressInfo;
    const [response] = await once(get({ host: '127.0.0.1', port, path, headers: { host } }), 'response');
    return response.resume().statusCode;
  }

  it('refuses /metrics on loopback for a foreign host name, but no probe', async () => {
    expect(await statusForHost('/metrics', 'page.example:7181')).to.equal(403);
    for (const host of ['localhost:7181', '[::1]:7181', '10.0.0.11:7181'])
      expect(await statusForHost('/metrics', host), host).to.equal(200);
    for (const path of ['/healthz', '/readyz', '/readyz/quorum'])
      expect(await statusForHost(path, 'page.example'), path).to.equal(200);
  });

  it('serves /metrics beyond loopback for any host name', async () => {
    server.address = ((bound) => () => ({ ...bound, address: '10.0.0.11' }))(server.address() as AddressInfo);
    server.emit('listening');
    expect(await statusForHost('/metrics', 'n1:7180')).to.equal(200);
  });

  it('fails only /readyz/quorum if the node has no quorum', async () => {
    expect(await fetchText('/readyz/quorum')).to.equal('200 ok\n');
    outOfQuorum = 'the disk is full';
    expect(await fetchText('/readyz/quorum')).to.equal('503 not ready: the disk is full\n');
    expect(await fetchText('/readyz')).to.equal('200 ok\n');
    expect(await fetchText('/healthz')).to.equal('200 ok\n');
  });

  it('fails only the scrape if reading a metric throws', async () => {
    const bug = new Error('a bug');
    const metrics = new MetricsRegistry();
    metrics.add('up', {}, () => {
      throw bug;
    });
    node = node && { ...node, metrics };
    expect(await fetchText('/metrics')).to.match(/^500 INTERNAL/);
    expect(failures).to.deep.equal([bug]);
    expect(await fetchText('/healthz')).to.equal('200 ok\n');
  });

  it('responds while the node is still starting', async () => {
    node = null;
    expect(await fetchText('/healthz')).to.equal('200 ok\n');
    expect(await fetchText('/readyz')).to.match(/^503 .*starting/);
    expect(await fetchText('/readyz/quorum')).to.match(/^503 .*starting/);
    expect(await fetchText('/metrics')).to.match(/^503 .*starting/);
  });

  it('rejects unknown paths and POST requests, but accepts HEAD', async () => {
    expect(await fetchText('/')).to.match(/^404 /);
    expect(await fetchText('/metrics', 'POST')).to.match(/^405 /);
    expect(await fetchText('/metrics', 'HEAD')).to.equal('200 ');
  });
});
