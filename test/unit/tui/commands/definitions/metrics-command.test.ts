/** Tests the `metrics` command: which nodes it queries, its JSON rows and its human-readable table. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { METRIC_PREFIX, type MetricRow } from '../../../../../protocol/schema/metrics.js';
import { complete, NO_COMPLETION_NAMES, parseCommand } from '../../../../../tui/commands/parser/index.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import { renderJson, renderText } from '../../../../../tui/commands/runtime/render.js';
import type { Reply } from '../../../../../tui/commands/runtime/reply.js';
import { replyRows } from '../../../../../tui/screen/view/output-rows.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { displayWidth } from '../../../../../tui/terminal/cells.js';
import {
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  type RecordedRequest,
} from '../../../../support/tui/command-fakes.js';

const metricRow = (name: string, labels: Record<string, string>, value: number): MetricRow => [
  METRIC_PREFIX + name,
  labels,
  value,
];

const LEADER_METRIC_ROWS = [
  metricRow('commands_total', { operation: 'queue.enqueue', outcome: 'done' }, 1_234_567),
  metricRow('commands_parked', {}, 3),
  metricRow('commands_parked_limit', {}, 16_384),
  metricRow('disk_sync_seconds', { quantile: '0.99' }, 0.003_25),
  metricRow('disk_sync_seconds_count', {}, 20_000),
];
const FOLLOWER_METRIC_ROWS = [
  metricRow('up', {}, 1),
  metricRow('commands_parked', {}, 0),
  metricRow('commands_parked_limit', {}, 16_384),
  metricRow('commit_index', { group: 's0' }, 123_456_789),
  metricRow('disk_log_bytes', {}, 67_108_864),
  metricRow('disk_sync_seconds', { quantile: '0.99' }, 0.000_42),
];

function clusterWithDownNodes(...down: string[]): FakeCluster {
  return new FakeCluster({
    metrics: ({ options }: RecordedRequest) => {
      const id = options?.node ?? '';
      if (down.includes(id)) return new ConcordError('UNREACHABLE');
      return { rows: id === 'n1' ? LEADER_METRIC_ROWS : FOLLOWER_METRIC_ROWS, next: null };
    },
  });
}

const runCommandLine = (cluster: FakeCluster, line: string, supervisor: FakeSupervisor | null = null): Promise<Reply> =>
  executeLine(line, createCommandContext(cluster, supervisor), new AbortController().signal);

describe('`metrics` command', () => {
  it('fetches all pages from a node whose metrics exceed one response', async () => {
    const cluster = new FakeCluster({
      metrics: ({ argument }: RecordedRequest) => {
        const { from } = argument as { from: number };
        return { rows: [metricRow('term', { group: `s${from}` }, from)], next: from === 2 ? null : from + 1 };
      },
    });
    for (const [line, nodes] of [
      ['metrics', 3],
      ['metrics @n1', 1],
    ] as const) {
      const { result } = await runCommandLine(cluster, line);
      expect((result as { value: number }[]).map(({ value }) => value)).to.deep.equal(
        Array(nodes).fill([0, 1, 2]).flat(),
      );
    }
  });

  it('queries every node with the pattern, and returns one row per value', async () => {
    const cluster = clusterWithDownNodes();
    const { result } = await runCommandLine(cluster, 'metrics disk_*');
    expect(cluster.requests.map(({ argument, options }) => [options?.node, argument])).to.deep.equal(
      ['n1', 'n2', 'n3'].map((id) => [id, { pattern: 'disk_*', from: 0 }]),
    );
    expect(result).to.have.length(LEADER_METRIC_ROWS.length + 2 * FOLLOWER_METRIC_ROWS.length);
    expect((result as unknown[])[0]).to.deep.equal({
      node: 'n1',
      name: 'concord_commands_total',
      labels: { operation: 'queue.enqueue', outcome: 'done' },
      value: 1_234_567,
    });
  });

  it('queries only the specified node, and reports which node responded', async () => {
    const cluster = clusterWithDownNodes();
    const reply = await runCommandLine(cluster, 'metrics @n2');
    expect(cluster.requests.map(({ argument, options }) => [options?.node, argument])).to.deep.equal([
      ['n2', { pattern: '', from: 0 }],
    ]);
    expect(reply.node).to.equal('n2');
    expect(reply.result).to.have.length(FOLLOWER_METRIC_ROWS.length);
  });

  it('reports `concord_up` 0 for an unreachable node, regardless of the pattern', async () => {
    const { result } = await runCommandLine(clusterWithDownNodes('n3'), 'metrics disk');
    expect((result as { node: string }[]).filter(({ node }) => node === 'n3')).to.deep.equal([
      { node: 'n3', name: 'concord_up', labels: {}, value: 0 },
    ]);
    const supervisor = new FakeSupervisor();
    supervisor.updateNode('n2', { state: 'killed', pid: null });
    const cluster = clusterWithDownNodes();
    const killed = await runCommandLine(cluster, 'metrics', supervisor);
    expect(cluster.requests.map(({ options }) => options?.node)).to.deep.equal(['n1', 'n3']);
    expect(killed.result).to.deep.include({ node: 'n2', name: 'concord_up', labels: {}, value: 0 });
  });

  it('fails if no node responds, or if a node rejects the query', async () => {
    expect((await runCommandLine(clusterWithDownNodes('n1', 'n2', 'n3'), 'metrics')).error?.code).to.equal(
      'UNREACHABLE',
    );
    expect((await runCommandLine(clusterWithDownNodes('n2'), 'metrics @n2')).error?.code).to.equal('UNREACHABLE');
    const rejecting = new FakeCluster({ metrics: new ConcordError('INVALID', '2500 values are more than one answer') });
    expect((await runCommandLine(rejecting, 'metrics')).error).to.include({ code: 'INVALID' });
  });

  it('outputs exact numbers in JSON', async () => {
    const json = JSON.parse(renderJson(await runCommandLine(clusterWithDownNodes(), 'metrics @n2')));
    expect(json).to.include({ command: 'metrics @n2', ok: true, error: null, node: 'n2' });
    expect(json.result[3]).to.deep.equal({
      node: 'n2',
      name: 'concord_commit_index',
      labels: { group: 's0' },
      value: 123_456_789,
    });
  });

  it('prints a table with one column per node and one for limits, in registry order', async () => {
    expect(
      renderText(await runCommandLine(clusterWithDownNodes('n3'), 'metrics'), 'metrics').split('\n'),
    ).to.deep.equal([
      'metric                                                n1      n2         n3  limit',
      'up                                                    -       1          0   -',
      'commands_total{operation=queue.enqueue,outcome=done}  1.23M   -          -   -',
      'commands_parked                                       3       0          -   16.4k',
      'commit_index{group=s0}                                -       123456789  -   -',
      'disk_sync_seconds{quantile=0.99}                      3.25ms  420us      -   -',
      'disk_sync_seconds_count                               20k     -          -   -',
      'disk_log_bytes                                        -       67.1MB     -   -',
    ]);
    expect(
      renderText(
        await runCommandLine(new FakeCluster({ metrics: { rows: [], next: null } }), 'metrics nothing'),
        'metrics',
      ),
    ).to.equal('(none)');
  });

  it('prints a row for a limit even if only the limit matches the pattern', async () => {
    const limits = new FakeCluster({ metrics: { rows: [metricRow('commands_parked_limit', {}, 16_384)], next: null } });
    expect(renderText(await runCommandLine(limits, 'metrics *_limit @n1'), 'metrics')).to.equal(
      'metric           n1  limit\ncommands_parked   -  16.4k',
    );
  });

  it('shows names, values and limits within an 80-column screen', async () => {
    const theme = createTheme({ ascii: false, colour: false });
    const rows = replyRows(await runCommandLine(clusterWithDownNodes('n3'), 'metrics'), 78, theme);
    const lines = rows.map((screenRow) => rowText(screenRow, theme).trimEnd());
    for (const line of lines) expect(displayWidth(line), line).to.be.at.most(78);
    expect(lines[0]).to.contain('7 rows');
    expect(lines[1]).to.match(/^ +METRIC +N1 +N2 +N3 +LIMIT$/);
    expect(lines[4]).to.match(/^ +commands_parked +3 +0 +- +16\.4k$/);
    expect(lines[6]).to.match(/^ +disk_sync_seconds\{quantile=0\.99\} +3\.25ms +420us/);
  });

  it('accepts at most one pattern, with or without quotes', () => {
    expect(parseCommand('metrics disk_*_seconds')).to.deep.include({ arguments: { pattern: 'disk_*_seconds' } });
    expect(parseCommand('metrics("*sync?")')).to.deep.include({ arguments: { pattern: '*sync?' } });
    expect(() => parseCommand('metrics a b')).to.throw(/too many arguments/);
  });

  it('completes metric names with their help text', () => {
    const { from, candidates } = complete('metrics disk_s', 14, NO_COMPLETION_NAMES);
    expect(from).to.equal(8);
    expect(candidates.map(({ text }) => text)).to.deep.equal([
      'disk_sync_seconds',
      'disk_stalled',
      'disk_size_bytes',
      'disk_space',
    ]);
    for (const { help } of candidates) expect(help).to.not.equal('');
  });
});
