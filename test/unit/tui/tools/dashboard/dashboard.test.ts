/** Tests the dashboard's data before rendering: latencies per second, bar charts and the merged logs of all nodes. */
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { type LogLine, parseLogLine, tailLog } from '../../../../../tui/health/log-tail.js';
import { MergedLogView } from '../../../../../tui/health/log-view.js';
import { formatBars } from '../../../../../tui/tools/dashboard/canvas.js';
import { CHART_SECONDS, MeanLatencies } from '../../../../../tui/tools/dashboard/series.js';

const formatLogJson = (node: string, level: number, msg: string) =>
  JSON.stringify({ level, time: '2026-12-21T10:00:01.000Z', node, msg });

describe('dashboard latencies', () => {
  const sample = (sum: number, count: number) =>
    new Map([
      [
        'n1',
        [['concord_command_seconds_sum', {}, sum] as const, ['concord_command_seconds_count', {}, count] as const],
      ],
    ]);
  const latestLatency = (latencies: MeanLatencies) => latencies.series.get('n1')?.at(-1);

  it('reports the mean latency of the commands completed since the previous sample', () => {
    const latencies = new MeanLatencies();
    latencies.addSample(sample(1, 100));
    expect(latestLatency(latencies), 'the first sample has no baseline').to.equal(null);
    latencies.addSample(sample(1.02, 110));
    expect(latestLatency(latencies)).to.be.closeTo(2, 1e-9);
    latencies.addSample(sample(1.02, 110));
    expect(latestLatency(latencies), 'no commands since the previous sample').to.equal(null);
  });

  it("resets after a node restarts, and drops a node that has been absent for the chart's whole time window", () => {
    const latencies = new MeanLatencies();
    latencies.addSample(sample(9, 900));
    latencies.addSample(sample(0.1, 10));
    expect(latestLatency(latencies)).to.equal(null);
    latencies.addSample(sample(0.2, 20));
    expect(latestLatency(latencies)).to.be.closeTo(10, 1e-9);
    for (let second = 0; second < CHART_SECONDS; second++) latencies.addSample(new Map());
    expect(latencies.series.size).to.equal(0);
  });
});

describe('dashboard bar charts', () => {
  it('scales bars to the largest value, and draws at least one cell for a nonzero value', () => {
    const bars = [
      ['M', 1],
      ['E', 0],
      ['S', 1500],
    ] as const;
    expect(formatBars(bars, 16, '#')).to.deep.equal(['M #            1', 'E              0', 'S ######## 1,500']);
    expect(formatBars([['M', 0]], 8, '#')).to.deep.equal(['M      0']);
    expect(formatBars([], 16, '#')).to.deep.equal([]);
  });
});

describe('dashboard logs', () => {
  const zone = process.env['TZ'];
  before(() => {
    process.env['TZ'] = 'UTC';
  });
  after(() => {
    if (zone === undefined) delete process.env['TZ'];
    else process.env['TZ'] = zone;
  });

  it("converts UTC log timestamps to the viewer's local time zone", () => {
    process.env['TZ'] = 'Asia/Kolkata';
    const view = new MergedLogView();
    view.add({ node: 'n1', level: 30, time: '2026-12-21T20:00:01.000Z', text: 'leads' });
    expect(view.lines()).to.deep.equal(['01:30:01 n1 leads']);
    process.env['TZ'] = 'UTC';
  });

  it('formats a log line as message, error and fields, and ignores an incomplete line', () => {
    const text =
      '{"level":50,"time":"2026-12-21T10:00:01.000Z","node":"n1","pid":7,"err":{"message":"EIO"},"peer":"n2","msg":"disk failed"}';
    expect(parseLogLine(text, 'n1')?.text).to.equal('disk failed  EIO  peer=n2');
    expect(parseLogLine('half a li', 'n1')).to.equal(null);
  });

  it('filters lines by level and by node', () => {
    const view = new MergedLogView();
    for (const [node, level, msg] of [
      ['n1', 30, 'a'],
      ['n2', 40, 'b'],
      ['n2', 30, 'c'],
    ] as const) {
      const parsed = parseLogLine(formatLogJson(node, level, msg), node);
      if (parsed !== null) view.add(parsed);
    }
    expect(view.lines()).to.deep.equal(['10:00:01 n1 a', '10:00:01 n2 warning b', '10:00:01 n2 c']);
    view.cycleLevel();
    expect(view.lines()).to.deep.equal(['10:00:01 n2 warning b']);
    view.cycleNode(['n1', 'n2']);
    expect(view.lines()).to.deep.equal([]);
    expect(view.label).to.equal('logs of n1, warnings and errors');
  });

  it("sorts lines by timestamp, whichever node's file was read first", () => {
    const view = new MergedLogView();
    const add = (node: string, time: string, text: string) =>
      view.add({ node, level: 30, time: `2026-12-21T10:00:${time}Z`, text });
    add('n1', '01.100', 'has no peers');
    add('n1', '01.300', 'follows n2');
    add('n2', '01.200', 'leads');
    add('n2', '01.300', 'begins');
    expect(view.lines()).to.deep.equal([
      '10:00:01 n1 has no peers',
      '10:00:01 n2 leads',
      '10:00:01 n1 follows n2',
      '10:00:01 n2 begins',
    ]);
  });

  it('tails a log file from near its end, and skips lines if the node writes too fast', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-tail-'));
    const path = join(directory, 'node.log');
    const controller = new AbortController();
    const lines: LogLine[] = [];
    let skipped = 0;
    writeFileSync(path, `${formatLogJson('n1', 30, 'old')}\n`);
    const tailing = tailLog(
      path,
      'n1',
      controller.signal,
      (entry) => lines.push(entry),
      (bytes) => {
        skipped += bytes;
      },
    );
    const waitForLine = async (text: string) => {
      while (lines.at(-1)?.text !== text) await sleep(20);
    };
    await waitForLine('old');
    appendFileSync(path, `${formatLogJson('n1', 30, 'new')}\n`);
    await waitForLine('new');
    const flood = `${formatLogJson('n1', 30, 'x'.repeat(200))}\n`;
    appendFileSync(path, `${flood.repeat(5000)}${formatLogJson('n1', 30, 'last')}\n`);
    await waitForLine('last');
    controller.abort();
    await tailing;
    rmSync(directory, { recursive: true });
    expect(skipped).to.be.above(0);
    expect(lines.length).to.be.below(5000);
  });
});
