/** Tests the report of a batch run, in human-readable text and in JSON. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { errorReply } from '../../../../../tui/commands/runtime/execute.js';
import { formatStepJson, formatSummaryJson } from '../../../../../tui/tools/batch/report-json.js';
import {
  formatBatchErrors,
  formatBatchHeader,
  formatBatchSummary,
  formatStep,
  formatStepNotes,
  type ReportStyle,
} from '../../../../../tui/tools/batch/report-text.js';
import type { BatchTotals } from '../../../../../tui/tools/batch/step-result.js';
import { type BatchRunResult, createQueueCluster, runBatchText } from '../../../../support/tui/batch-harness.js';

const PLAIN_STYLE: ReportStyle = { colour: false, usesGlyphs: false, columns: 80 };
const ANSI_ESCAPE_PREFIX = '\u001b[';

/** A batch file that produces everything a report can show. */
const SAMPLE_BATCH = `version: 1
clients:
  - name: one
    steps:
      - enqueue({"a":1})
      - run: enqueue(job-\${i})
        repeat: 3
      - status
      - run: dequeue
        expect: { equals: { a: 2 } }
      - size
  - name: other
    steps:
      - run: session 4
        expect: { error: INVALID }
      - sleep: 5ms
      - run: size
        within: 60ms
        expect: { field: result, below: 0 }
`.replace('- enqueue({"a":1})', `- 'enqueue({"a":1})'`);

/** Formats the report lines of a batch run, with every duration fixed at 3 ms. */
function formatReport({ stepResults, batch }: BatchRunResult, style = PLAIN_STYLE): string[] {
  return stepResults.flatMap((step) => formatStep({ ...step, ms: 3 }, batch, style).split('\n'));
}

describe('the text report of a batch run', () => {
  const cluster = () => createQueueCluster({ sessions: [] });

  it('prints one line per step, and the location and diff of each failed step', async () => {
    const batchRun = await runBatchText(SAMPLE_BATCH, { cluster: cluster() });
    const byClient = (name: string) => {
      const lines = formatReport({
        ...batchRun,
        stepResults: batchRun.stepResults.filter(({ client }) => client === name),
      });
      return lines;
    };
    expect(byClient('one')).to.deep.equal([
      'ok     3.0 ms  one    enqueue({"a":1})  → queue default  id 1',
      `ok     3.0 ms  one    enqueue(job-\${i})  ×3`,
      'ok     3.0 ms  one    status',
      'MISS   3.0 ms  one    dequeue',
      '    b.yaml:9:9  step 4 of one',
      '    - expected  + got',
      '    - {"a": 2}',
      '    + {"a": 1}',
    ]);
    expect(byClient('other')).to.deep.equal([
      'ok     3.0 ms  other  session 4  → INVALID, as expected',
      'ok     3.0 ms  other  sleep 5ms',
      'MISS   3.0 ms  other  size',
      '    b.yaml:17:9  step 3 of other, 3 attempts',
      '    - expected  + got',
      '    - below 0',
      '    + 3',
    ]);
  });

  it('does not truncate a dequeued value, because the queue no longer has it', async () => {
    const body = `${'x'.repeat(300)}THE-END`;
    const batch = `version: 1\nsteps:\n  - enqueue ${body}\n  - dequeue\n  - enqueue ${body}\n  - {run: dequeue, expect: 5}\n`;
    const [enqueueLine, dequeueLine, , , ...failedStep] = formatReport(
      await runBatchText(batch, { cluster: cluster() }),
    );
    expect(enqueueLine).to.have.lengthOf(80);
    expect(dequeueLine).to.include('THE-END');
    expect(failedStep.join('\n')).to.include(`removed from the queue: ${body}`);
  });

  it('prints notes about a reply with the location of the step', async () => {
    const { stepResults, batch } = await runBatchText('enqueue 3 --json\n', { file: 'b.txt', cluster: cluster() });
    expect(stepResults.flatMap((step) => formatStepNotes(step, batch))).to.deep.equal([
      'b.txt:1:1: --json does not change the report of a batch: for JSON, use `concord run FILE --json` in a shell',
    ]);
  });

  it('omits the client name if there is one client, and prints the reason for a failure without a diff', async () => {
    const batchRun = await runBatchText('version: 1\nsteps:\n  - {run: size, capture: {x: result.id}}\n');
    expect(formatReport(batchRun)).to.deep.equal([
      'MISS   3.0 ms  size',
      '    b.yaml:3:5  step 1',
      '    cannot capture x: result is the number 0, which has no fields',
    ]);
  });

  it('uses colours and symbols only on a terminal, and fits lines to the terminal width', async () => {
    const batchRun = await runBatchText(`version: 1\nsteps: ["enqueue(${'x'.repeat(200)})", {run: size, expect: 5}]\n`);
    for (const line of formatReport(batchRun)) expect(line.length).to.be.at.most(80);
    expect(formatReport(batchRun).join('')).not.to.contain(ANSI_ESCAPE_PREFIX);
    const [first = '', second = ''] = formatReport(batchRun, { colour: true, usesGlyphs: true, columns: 80 });
    expect(first)
      .to.match(/^.\[32m✓.\[0m/)
      .and.contain(`${ANSI_ESCAPE_PREFIX}2m`);
    expect(second).to.contain(`${ANSI_ESCAPE_PREFIX}31m✗`);
  });

  it('prints a header and a summary with the totals', async () => {
    const batchRun = await runBatchText(SAMPLE_BATCH, { cluster: cluster() });
    const totals: BatchTotals = { ...batchRun.totals, ms: 1234 };
    expect(formatBatchHeader(batchRun.batch, 'a temporary cluster of 3 nodes')).to.equal(
      'b: b.yaml on a temporary cluster of 3 nodes',
    );
    expect(formatBatchSummary(batchRun.batch, totals, PLAIN_STYLE)).to.equal(
      'b: 5 of 8 steps in 2 clients passed, 2 failed, 1 not run; 8 commands, 1.2 s',
    );
    const allPassed = { ...totals, clients: 1, steps: 3, held: 3, missed: 0, skipped: 0 };
    expect(formatBatchSummary(batchRun.batch, allPassed, PLAIN_STYLE)).to.equal(
      'b: all 3 steps passed; 8 commands, 1.2 s',
    );
  });

  it('formats batch file errors as file:line:column, like a compiler', () => {
    const mistakes = [{ line: 3, column: 5, message: 'no\u001b[2J' }];
    expect(formatBatchErrors('b.yaml', mistakes, 1)).to.equal('b.yaml:3:5: no\\u001b[2J\n1 error; nothing was run');
    expect(formatBatchErrors('b.yaml', mistakes, 9)).to.contain('and 8 more\n9 errors');
  });
});

describe('the JSON report of a batch run', () => {
  const KEYS =
    'command ok result error node group term index ms step name client place outcome expected why runs tries'.split(
      ' ',
    );

  it('emits one object per step, always with the same keys', async () => {
    const batchRun = await runBatchText(SAMPLE_BATCH, { cluster: createQueueCluster({ sessions: [] }) });
    const objects = batchRun.stepResults.map((ended) => JSON.parse(formatStepJson(ended, batchRun.batch)));
    expect(objects).to.have.length(7);
    for (const object of objects) expect(Object.keys(object)).to.deep.equal(KEYS);
    const failedStep = objects.find(({ command }) => command === 'dequeue');
    expect(failedStep).to.deep.include({
      ok: false,
      result: { a: 1 },
      error: null,
      node: 'n1',
      step: 4,
      client: 'one',
      place: 'b.yaml:9:9',
      outcome: 'missed',
      expected: { equals: { a: 2 } },
      runs: 1,
    });
    const rejected = objects.find(({ command }) => command === 'session 4');
    expect(rejected).to.deep.include({ ok: true, expected: { error: 'INVALID' } });
    expect(rejected.error).to.include({ code: 'INVALID' });
    expect(objects.find(({ command }) => command === 'sleep 5ms')).to.deep.include({
      ok: true,
      result: null,
      expected: null,
    });
  });

  it('ends with the totals, or with the error that prevented the run', async () => {
    const { totals } = await runBatchText('version: 1\nsteps: [size]\n');
    const reply = { ...errorReply('run b.yaml', new Error(''), 1), ok: true, error: null };
    const end = JSON.parse(formatSummaryJson(reply, totals));
    expect(Object.keys(end)).to.deep.equal([...KEYS, 'end']);
    expect(end).to.deep.include({ command: 'run b.yaml', ok: true, error: null, step: null, end: true });
    expect(end.result).to.deep.equal({
      clients: 1,
      steps: 1,
      held: 1,
      missed: 0,
      stopped: 0,
      skipped: 0,
      runs: 1,
      ms: 0,
      code: 0,
    });
    expect(JSON.parse(formatSummaryJson(reply, { ...totals, code: 1 }))).to.include({ ok: false });
    const rejected = JSON.parse(formatSummaryJson(errorReply('run b.yaml', new ConcordError('BAD_CONFIG'), 1), null));
    expect(rejected).to.deep.include({ ok: false, result: null, end: true });
  });
});
