/** Tests how the TUI renders commands and their replies as rows. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { formatValue } from '../../../../../tui/commands/parser/index.js';
import { errorReply, successReply } from '../../../../../tui/commands/runtime/execute.js';
import type { OutputEntry } from '../../../../../tui/screen/state/screen-state.js';
import { outputRows, replyRows } from '../../../../../tui/screen/view/output-rows.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { okReply, parsedField } from '../../../../support/tui/fake-cluster.js';

const theme = createTheme({ ascii: false, colour: false });

function renderReply(command: string, result: unknown, width: number): string[] {
  return replyRows(okReply(command, result, { ms: 2 }), width, theme).map((row) => rowText(row, theme));
}

const QUEUE_RESULT = {
  queue: 'jobs',
  oldest: 1500,
  settings: { concurrency: null, maxDeliver: 5, visibility: 30_000, dedupWindow: 300_000, paused: false },
};

describe('TUI output of commands without a reply', () => {
  const long = `write k ${'v'.repeat(200)}`;
  const rows = (entries: readonly OutputEntry[]) => outputRows(entries, 60, theme, 0).map((row) => rowText(row, theme));

  it('shows "queued" or "not run" even if the command line must be truncated', () => {
    const queued = { form: 'queued', id: 2, line: long, asked: false } as const;
    expect(rows([{ form: 'dropped', id: 1, line: long }, queued])).to.deep.equal([
      `› write k ${'v'.repeat(39)}…   not run`,
      `› write k ${'v'.repeat(28)}…   queued, Up to edit`,
    ]);
  });

  it('collapses a long list of queued commands, to leave space for the running command', () => {
    const entries = Array.from(
      { length: 600 },
      (_, id): OutputEntry => ({ form: 'queued', id, line: `write k${id} 5`, asked: false }),
    );
    expect(rows(entries)).to.deep.equal([
      '› write k0 5   queued',
      '› write k1 5   queued',
      '› write k2 5   queued',
      '  and 597 more queued, Up edits the last',
    ]);
    expect(rows(entries.slice(0, 4)).at(-1)).to.equal('› write k3 5   queued, Up to edit');
  });
});

describe('TUI output of a reply', () => {
  it('wraps between words, regardless of their colours', () => {
    expect(renderReply('kill n3', { node: 'n3' }, 30)).to.deep.equal([
      '  ✓ killed n3: `start n3`',
      '    restarts it       n1 2.0ms',
    ]);
    expect(renderReply('unknown', QUEUE_RESULT, 60)).to.deep.equal([
      '  ✓ queue: "jobs"  oldest: 1.5s  settings: {concurrency:',
      '    null, maxDeliver: 5, visibility: 30000, dedupWindow:',
      '    300000, paused: false}                          n1 2.0ms',
    ]);
  });

  it('shows a cancelled command as an error only if it may have taken effect', () => {
    const rows = (command: string, definite: boolean) => {
      const error = new ConcordError('CANCELLED', undefined, { definite });
      const failedReply = { ...errorReply(command, error, null), ...parsedField(command) };
      return replyRows(failedReply, 60, theme).map((row) => rowText(row, theme));
    };
    expect(rows('size', true)).to.deep.equal(['    cancelled']);
    expect(rows('acquire deploy', false)).to.deep.equal(['    cancelled']);
    expect(rows('enqueue 5', false)[0]).to.include('CANCELLED outcome unknown');
  });

  it('shows which nodes have a key in their cache', () => {
    const firstRow = (states: object) => renderReply('line city', { key: 'city', owner: 4, states }, 100)[0]?.trimEnd();
    expect(firstRow({ n1: 'M', n2: 'I' })).to.match(/^ {2}✓ cache state of city: M on n1 and I on n2 /);
    expect(firstRow({})).to.match(/^ {2}✓ no node has city in its cache /);
  });

  it('fits the important columns of a file listing into 80 columns', () => {
    const file = {
      path: 'readme',
      version: 1,
      size: 10069,
      on: ['n1', 'n2', 'n3'],
      missing: [],
      at: '2026-12-21T21:56:40Z',
    };
    expect(renderReply('ls', [{ ...file, sha256: 'a'.repeat(64) }], 76).slice(1)).to.deep.equal([
      '    PATH    VERSION   SIZE  ON        MISSING  AT',
      '    readme        1  10069  n1 n2 n3  -        2026-12-21T21:56:40Z',
    ]);
  });

  it('shows a single message in full if a table would truncate its body', () => {
    const message = {
      id: 1,
      body: { url: `https://example.com/${'a/'.repeat(12)}` },
      receipt: 's5.jobs.1.1',
      deliveries: 1,
    };
    expect(renderReply('consume jobs', [message], 60)).to.deep.equal([
      '  ✓ 1 message: when done, `ack s5.jobs.1.1`         n1 2.0ms',
      '    id: 1  body: {url: "https://example.com/a/a/a/a/a/a/a/a/',
      '        a/a/a/a/"}  receipt: "s5.jobs.1.1"  deliveries: 1',
    ]);
    expect(renderReply('consume jobs', [{ ...message, body: 5 }], 60)[1]).to.equal(
      '    ID  BODY  RECEIPT      DELIVERIES',
    );
  });

  it('never truncates the body of a message consumed with --auto-ack', () => {
    const message = (id: number, body: unknown) => ({ id, body, receipt: null, deliveries: 1, failures: 0 });
    const long = `${'some words, and more. '.repeat(400)}THE END`;
    for (const bodies of [[long], [long, 5], [Buffer.alloc(40, 1), 5], [[[[[[[['deep']]]]]]], 5]]) {
      const rows = renderReply(
        'consume jobs --auto-ack',
        bodies.map((body, i) => message(i + 1, body)),
        76,
      );
      const text = rows.join('').replaceAll(' ', '');
      for (const body of bodies) expect(text).to.include(formatValue(body).replaceAll(' ', ''));
    }
    expect(renderReply('consume jobs --auto-ack', [message(1, 5), message(2, 6)], 76)).to.have.length(4);
  });

  it('shows notes after the result', () => {
    const reply = successReply('enqueue 3.10', { result: { queue: 'default', id: 1 }, notes: ['one', 'two'] }, 2);
    const rows = replyRows(reply, 60, theme).map((row) => rowText(row, theme));
    expect(rows.slice(1)).to.deep.equal(['    one', '    two']);
  });

  it('describes a change to a queue in a sentence', () => {
    const firstRow = (command: string) => renderReply(command, QUEUE_RESULT, 100)[0]?.replace(/ +n1 2\.0ms$/, '');
    expect(firstRow('queue jobs set concurrency=3 visibility=2m')).to.equal(
      '  ✓ set concurrency=3 and visibility=2m on queue jobs',
    );
    expect(firstRow('queue jobs remove 17')).to.equal('  ✓ deleted message 17 from queue jobs');
    expect(renderReply('queue jobs delete', { ...QUEUE_RESULT, deletedJobs: 3 }, 100)[0]).to.contain(
      '  ✓ deleted queue jobs with its settings and 3 jobs',
    );
  });
});
