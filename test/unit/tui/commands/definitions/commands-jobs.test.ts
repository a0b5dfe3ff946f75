/** Tests the requests, results and errors of the job commands, in a shell and in a TUI of 80 columns. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import { replyRows } from '../../../../../tui/screen/view/output-rows.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import {
  createCommandContext,
  FakeCluster,
  jobPage,
  jobResponse,
  type PresetResponses,
  runForResult,
  runLine,
} from '../../../../support/tui/command-fakes.js';
import { okReply } from '../../../../support/tui/fake-cluster.js';

const THEME = createTheme({ ascii: false, colour: false });
const summary = (isPaused: boolean) => [0, 0, 0, 0, 0, 0, [1_000_000, 5, 30_000, 300_000, isPaused], 0];
const run = (line: string, responses: PresetResponses = {}, readonly = false) =>
  runLine(createCommandContext(new FakeCluster(responses), null, readonly), line);

async function shellText(...args: Parameters<typeof run>): Promise<string> {
  const reply = await run(...args);
  return renderText(reply, reply.parsed?.word ?? null);
}

function screenText(reply: Parameters<typeof replyRows>[0]): string {
  return replyRows(reply, 76, THEME)
    .map((row) => rowText(row, THEME))
    .join('\n');
}

describe('job commands in the TUI', () => {
  it('shows one line per field of a job that has a value, and then the stack', async () => {
    const text = screenText(await run('job q 1', { 'queue.get': jobResponse(1, 'dead') }));
    expect(text)
      .to.match(/\n +state +dead\n.*\n +Error: boom\n +at send/s)
      .and.not.contain('null');
  });

  it('shows timed and untimed pauses', async () => {
    const rows = [
      ['a', ...summary(true)],
      ['b', ...summary(false), [0, 0, 0, 0, 12_000]],
    ];
    expect(screenText(await run('queues', { 'queue.list': rows }))).to.match(/PAUSED *\n +a .* yes *\n +b .* 12s/);
    const responses = { 'queue.find': [...summary(false), 0], 'queue.settings': [], 'queue.throttling': [12_000, 0] };
    expect(screenText(await run('queue b', responses)))
      .to.contain('pausedFor 12s')
      .and.contain('visibility=30s')
      .and.not.contain('null');
  });

  it('omits the empty fields of a single child that does not fit a table', () => {
    const child = { queue: 'b', id: 1, state: 'dead', result: null, error: 'declined '.repeat(10) };
    expect(screenText(okReply('children a 1', [child])))
      .to.contain('declined')
      .and.not.contain('null');
  });

  it('keeps the names and times of schedules with different options readable', () => {
    const usual = {
      until: 5000,
      cron: null,
      timezone: null,
      every: null,
      missed: 'once',
      priority: 4,
      body: 1,
      problem: null,
      state: 'active',
      overlap: 'allow',
      skipped: null,
      start: null,
      end: null,
    };
    const rows = [
      { ...usual, schedule: 'nightly', cron: '0 3 * * *', timezone: 'Europe/Berlin' },
      { ...usual, schedule: 'heartbeat', every: 60_000, overlap: 'skip', skipped: 2, end: '2040-01-01T00:00:00.000Z' },
    ];
    expect(screenText(okReply('schedules q', rows))).to.match(
      /nightly .*0 3 \* \* \* Europe\/Berlin.*\n +heartbeat .*every 1m .*overlap=skip/,
    );
  });
});

describe('job commands', () => {
  it('returns the headers of consumed messages', async () => {
    const messages = [
      [1, encode(5), 1, 0],
      [2, encode(5), 1, 0, [['headers', encode([['a', '1']])]]],
    ];
    const { result } = await run('consume q --n 2', { 'queue.consume': messages });
    expect((result as { headers: unknown }[]).map(({ headers }) => headers)).to.eql([null, { a: '1' }]);
  });

  it('reports that a job was removed', async () => {
    for (const action of ['cancel', 'remove'])
      expect(
        await shellText(`job q 1 ${action} --yes`, { 'queue.get': jobResponse(1, 'ready'), 'queue.discard': 'ready' }),
      ).to.equal('removed job 1 of queue q, which was ready');
  });

  const otherChild = ['r', 1, 'completed', encode(7), ''];
  for (const [title, children, note] of [
    [
      'names a parent that holds the result',
      [2, [otherChild, ['q', 1, 'completed', encode(5), '']]],
      "holds the job's result",
    ],
    ['names a parent that holds the failure', [1, [['q', 1, 'dead', null, 'boom']]], "holds the job's failure reason"],
    ['names an unreadable parent', new ConcordError('FORBIDDEN'), 'may still hold'],
    ['omits a parent that holds no result', [2, [otherChild, ['q', 1, 'removed', null, '']]], undefined],
    ['omits a parent that is gone', null, undefined],
  ] as const)
    it(`${title} of a removed child`, async () => {
      const reply = await run('job q 1 cancel --completed --yes', {
        'queue.get': jobResponse(1, 'completed', { parent: { queue: 'p', id: 9 } }),
        'queue.clean': [['state', 'completed']],
        'queue.children': children,
      });
      expect(reply.result).to.deep.equal({ queue: 'q', id: 1, state: 'completed' });
      if (note === undefined) expect(reply.notes ?? []).to.deep.equal([]);
      else expect(reply.notes?.join()).to.include('job 9 of queue p').and.include(note);
    });

  it('names --completed if the job to cancel has completed', async () => {
    const message = 'cannot cancel job 1 of queue q: it has completed; to remove it anyway, set the option `completed`';
    const { error } = await run('job q 1 cancel --yes', {
      'queue.get': jobResponse(1, 'completed'),
      'queue.discard': () => {
        throw new ConcordError('NOT_FOUND', message, { details: { state: 'completed' } });
      },
    });
    expect(error?.message).to.match(/set the option --completed$/);
    expect(error?.hint).to.contain('`completed q`');
  });

  it('does not suggest listing the completed jobs if --completed is already set', async () => {
    const { error } = await run('job q 1 retry --completed', {
      'queue.rerun': () => {
        throw new ConcordError('WRONG_STATE', 'its body was not retained', { details: { state: 'completed' } });
      },
    });
    expect(error?.code).to.equal('WRONG_STATE');
    expect(error?.hint ?? '').not.to.contain('`completed q`');
  });

  it('recognizes a completed job by the details of the error, whatever its wording', async () => {
    const { error } = await run('job q 1 cancel --yes', {
      'queue.get': jobResponse(1, 'completed'),
      'queue.discard': () => {
        throw new ConcordError('NOT_FOUND', 'reworded', { details: { state: 'completed' } });
      },
    });
    expect(error?.hint).to.contain('`completed q`');
  });

  it('sends the job options of `ack --produce`, and notes a duplicate', async () => {
    const cluster = new FakeCluster({ 'queue.commit': [[0], [[4, 'duplicate']]] });
    const { notes } = await runLine(
      createCommandContext(cluster),
      'ack s0.q.3.1 --produce done 7 --dedup k --max-deliver 2',
    );
    const options = Object.entries({ dedup: 'k', max_deliver: 2 });
    expect(cluster.requests[0]?.argument).to.eql([[[3, 1, null]], [['done', encode(7), options]]]);
    expect(notes).to.eql(['duplicate of message 4 in queue done: nothing was added']);
  });

  it('accepts the count of `peek` without a state', async () => {
    const context = createCommandContext(new FakeCluster({ 'queue.jobs': jobPage([]) }));
    expect(await runForResult(context, 'peek q 5')).to.eql([]);
  });

  const responses = { 'queue.get': null, 'queue.settings': [['keep_ms', 1000]] };
  for (const [line, expected] of Object.entries({
    'job q 99': /NOT_FOUND: queue q has no job 99.* `peek q`/,
    'completed q --after 99': /NOT_FOUND: queue q retains no completed job 99/,
    'produce q 1 --header a=1 --header a=2': /USAGE: header a is specified twice/,
    'produce q 1 --max-deliver 300': /INVALID: --max-deliver must .* `help produce`/,
    'produce q 1 --backoff-delay 60d': /INVALID: --backoff-delay must/,
    'schedule q s 1 --every 1m --start 1990-01-02T00:00Z': /^[^_]*--start[^_]*$/,
    'ack s0.q.3.1 --unique k': /USAGE: --unique needs --produce/,
    'queue q set rate=30/32d': /rate=30\/32d.* from 100ms to 31d/,
    'queue q set group-rate=30/1ms': /group-rate=30\/1ms.* from 100ms to 31d/,
    'queue q set rate=30/min': /rate=30\/min.* rate=30\/1m/,
    'queue q set max-deliver=300': /INVALID: .*max-deliver must be from 0 to 255/,
    'queue q pause --group g': /message group can be paused only for a time/,
    'peek q 501': /n must be an integer from 1 to 500/,
    flow: /USAGE: .*--file/,
  }))
    it(`explains why \`${line}\` fails`, async () => {
      expect(await shellText(line, responses)).to.match(expected);
    });

  it('names the CLI setting if a queue retains no completed jobs', async () => {
    expect(
      await shellText('completed q', { 'queue.jobs': new ConcordError('INVALID'), 'queue.settings': [] }),
    ).to.contain('`queue q set keep=1h`');
  });

  it('names the refused action in read-only mode', async () => {
    expect(await shellText('job q 1 retry', {}, true)).to.contain('the action `retry` of job is not allowed');
  });
});
