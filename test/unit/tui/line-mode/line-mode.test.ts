/**
 * Tests line mode, the CLI without the full-screen TUI: each input line gets one reply, and the exit code reports the
 * worst failure.
 */
import { PassThrough, Readable, Writable } from 'node:stream';
import { expect } from 'chai';
import type { Cache } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { ConcordError, type ErrorCode } from '../../../../protocol/errors.js';
import { TextDecodingError } from '../../../../protocol/util/text-decoding.js';
import { errorReply, successReply } from '../../../../tui/commands/runtime/execute.js';
import { renderJson, renderMetadata, renderText } from '../../../../tui/commands/runtime/render.js';
import type { Reply } from '../../../../tui/commands/runtime/reply.js';
import { EXIT, exitCodeOf } from '../../../../tui/line-mode/exit-code.js';
import { splitLines } from '../../../../tui/line-mode/line-splitter.js';
import { OutputWriter } from '../../../../tui/line-mode/output-writer.js';
import { type LineModeOptions, runLines } from '../../../../tui/line-mode/run-lines.js';
import { stub } from '../../../support/stub.js';
import {
  bodyOf,
  createCommandContext,
  FakeCluster,
  jobPage,
  type RecordedRequest,
  statusWithNodesDown,
  untilCancelled,
} from '../../../support/tui/command-fakes.js';

/** A writable stream that collects its output as a string. */
class StringSink extends Writable {
  text = '';
  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.text += chunk.toString();
    done();
  }
}

interface LineModeResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `lines` in line mode. A test can simulate Ctrl-C by passing `onInterrupt` in `overrides`. */
async function runLineMode(
  cluster: FakeCluster | ConcordError,
  lines: LineModeOptions['lines'],
  overrides: Partial<LineModeOptions> = {},
): Promise<LineModeResult> {
  const out = new StringSink();
  const notes = new StringSink();
  const code = await runLines({
    lines,
    out: new OutputWriter(out),
    messageWriter: new OutputWriter(notes),
    json: false,
    raw: false,
    stopOnError: false,
    interactive: false,
    showsMetadata: false,
    isTty: false,
    context: createCommandContext(cluster),
    onInterrupt: () => () => {},
    ...overrides,
  });
  return { code, stdout: out.text, stderr: notes.text };
}

/** Creates a fake cluster with a working FIFO queue. */
function createQueueCluster(): FakeCluster {
  const bodies: unknown[] = [];
  return new FakeCluster({
    'queue.enqueue': (request: RecordedRequest) => bodies.push(bodyOf(request)),
    'queue.consume': () => bodies.slice(0, 1).map((body) => [1, encode(body), 1, 0]),
    'queue.ack': () => bodies.shift(),
    'queue.return': null,
    'queue.size': () => bodies.length,
    status: statusWithNodesDown(),
  });
}

describe('splitting a stream into lines', () => {
  const lines = async (chunks: readonly (string | Buffer)[], max = 100) => {
    const all: unknown[] = [];
    for await (const line of splitLines(Readable.from(chunks.map((chunk) => Buffer.from(chunk))), max)) all.push(line);
    return all;
  };

  it('splits at LF, CR and CRLF, regardless of chunk boundaries', async () => {
    expect(await lines(['a\nb', 'c\r', '\n\n', 'é\u2028x\n'])).to.deep.equal(['a', 'bc', '', 'é\u2028x']);
    expect(await lines(['a\rb\r\rc', '\r', 'd\r\ne\n\rf'])).to.deep.equal(['a', 'b', '', 'c', 'd', 'e', '', 'f']);
    const split = [...Buffer.from('é€😀\nlast')].map((byte) => Buffer.from([byte]));
    expect(await lines(split)).to.deep.equal(['é€😀', 'last']);
  });

  it('yields every line before an overlong one, and ends with an error that names that line', async () => {
    const before = Array.from({ length: 40 }, (_, i) => `line ${i}`);
    const all = await lines([before.join('\n'), '\n', ...Array(10).fill('x'.repeat(60)), '\nb\n']);
    expect(all.slice(0, -1)).to.deep.equal(before);
    expect(String(all.at(-1))).to.contain('line 41, column 1: the line is too long (maximum: 100 bytes)');
    expect(await lines(['x'.repeat(100), '\r', '\n', 'y'.repeat(100), '\r'])).to.deep.equal([
      'x'.repeat(100),
      'y'.repeat(100),
    ]);
  });

  it('drops a byte order mark, and rejects each line that is not UTF-8 with its position', async () => {
    expect(await lines(['\uFEFFenqueue é\r\nsize\r\n'])).to.deep.equal(['enqueue é', 'size']);
    for (const line of await lines([Buffer.from('\uFEFFenqueue é\r\nsize\r\n', 'utf16le')]))
      expect(line).to.be.instanceOf(TextDecodingError);
    const [before, invalid, after] = await lines(['a\nb', Buffer.from([0xe9]), '\nc']);
    expect([before, after]).to.deep.equal(['a', 'c']);
    expect(invalid).to.be.instanceOf(TextDecodingError).and.to.include({ line: 2, column: 2 });
  });

  it('rejects with the error of the input stream', async () => {
    const input = new PassThrough();
    const reading = (async () => {
      for await (const _ of splitLines(input, 10)) input.destroy(new Error('EIO'));
    })();
    input.write('a\n');
    const error = await reading.catch((caught: Error) => caught);
    expect(error).to.have.property('message', 'EIO');
  });
});

describe('a command of several lines in line mode', () => {
  const toStream = (text: string) => splitLines(Readable.from([Buffer.from(text)]), 100);

  it('runs as one command, and an unfinished one fails at the end of the input', async () => {
    const input = toStream('enqueue {\r\n\t"a": "x\ty"\r\n}\r\ndequeue\r\nenqueue [\r\n');
    const { code, stdout, stderr } = await runLineMode(createQueueCluster(), input);
    expect(stdout).to.contain('{"a":"x\\ty"}');
    expect(stderr).to.contain('missing closing bracket');
    expect(code).to.equal(2);
  });

  it('shows a continuation prompt', async () => {
    const { stderr } = await runLineMode(createQueueCluster(), toStream('enqueue [\n1]\n'), { interactive: true });
    expect(stderr).to.equal('concord>     ...> concord> ');
  });

  it('is not formed from the separate arguments of exec', async () => {
    expect((await runLineMode(createQueueCluster(), ['enqueue [', '1]'])).code).to.equal(2);
  });
});

describe('JSON rendering of a reply', () => {
  const reply = successReply('dequeue', { result: { a: [Buffer.from([0, 255])] }, node: 'n1' }, 2);

  it('prints all keys in a fixed order on one line, with bytes as {"$bytes"}', () => {
    expect(renderJson(reply)).to.equal(
      '{"command":"dequeue","ok":true,"result":{"a":[{"$bytes":"AP8="}]},"error":null,"node":"n1","group":null,"term":null,"index":null,"ms":2,"client":null}',
    );
    expect(renderJson({ ...reply, result: null, found: false })).to.match(/"ms":2,"found":false,"client":null}$/);
    expect(Object.keys(JSON.parse(renderJson(errorReply('x', new ConcordError('USAGE'), null))).error)).to.deep.equal([
      'code',
      'message',
      'definite',
      'hint',
      'details',
    ]);
  });

  it('escapes line breaks in the command and the result', () => {
    expect(renderJson({ ...reply, command: 'a\nb', result: 'c\nd' })).not.to.contain('\n');
  });
});

describe('text rendering of a reply', () => {
  const text = (command: Parameters<typeof renderText>[1], result: unknown) =>
    renderText(successReply('', { result }, null), command);

  it('prints a value in the syntax that a user would type', () => {
    expect(text('dequeue', 5)).to.equal('5');
    expect(text('dequeue', 'hello')).to.equal('hello');
    expect(text('dequeue', 'two\nlines')).to.equal('"two\\nlines"');
    expect(text('dequeue', Buffer.from('hi'))).to.equal('hex:6869');
    expect(text('dequeue', [{ id: 1 }])).to.equal('[{"id":1}]');
    expect(renderText(successReply('', { result: null, found: false }, null), 'dequeue')).to.equal('(empty)');
  });

  it('prints a record on one line, rows as an aligned table, and nothing for exit', () => {
    expect(text('enqueue', { queue: 'default', id: 12 })).to.equal('queue default  id 12');
    const rows = [
      { id: 'n1', role: 'leader', commit: 1042, missing: [], since: 252_000 },
      { id: 'n2', role: null, commit: 7, missing: ['n1', 'n3'], since: 350 },
    ];
    expect(text('nodes', rows)).to.equal(
      [
        'id  role    commit  missing  since',
        'n1  leader    1042  -        4m',
        'n2  -            7  n1,n3    350ms',
      ].join('\n'),
    );
    expect(text('locks', [{ lock: '漢字', mode: 'x' }])).to.equal('lock  mode\n漢字  x');
    expect(text('locks', [{ lock: '漢字漢', mode: 'x' }])).to.equal('lock    mode\n漢字漢  x');
    expect(text('sessions', [])).to.equal('(none)');
    expect(text('exit', null)).to.equal('');
    expect(text('health', { healthy: false, problems: ['n3 is down'] })).to.equal('not healthy\n  n3 is down');
  });

  it('prints an error and its hint on one line', () => {
    const reply = errorReply('x', new ConcordError('NO_LEADER', 'c has no leader.'), null);
    expect(renderText(reply, null)).to.match(/^error NO_LEADER: c has no leader\. Retry shortly/);
    const request = errorReply('sise', new ConcordError('UNKNOWN_WORD', 'did you mean size?'), null);
    expect(renderText(request, null)).to.match(/^error UNKNOWN_WORD: did you mean size\? Run/);
  });

  it('never prints terminal control characters from a value', () => {
    const controlSequence = '\u001b[2J\u202e';
    const reply = errorReply('x', new ConcordError('INVALID', controlSequence), null);
    for (const rendered of [
      text('dequeue', controlSequence),
      text('dequeue', { a: controlSequence }),
      text('nodes', [{ id: controlSequence }]),
      renderText(reply, null),
    ])
      expect(rendered).not.to.contain('\u001b').and.not.to.contain('\u202e');
  });

  it('prints the response metadata: node, Raft group, term, index and latency', () => {
    const reply = successReply('size', { result: 1, node: 'n2', group: 's0', term: 7, index: 1041, ms: 2.06 }, null);
    expect(renderMetadata(reply)).to.equal('n2  s0  term 7  index 1041  2.1 ms');
    expect(renderMetadata(successReply('help', { result: {} }, null))).to.equal('');
  });
});

describe('exit code', () => {
  const codeOf = (code: ErrorCode, definite?: boolean) =>
    exitCodeOf(errorReply('', new ConcordError(code, undefined, definite === undefined ? {} : { definite }), null));

  it('distinguishes failure, usage error, unreachable cluster and unknown outcome', () => {
    expect(exitCodeOf(successReply('size', { result: 0 }, null))).to.equal(0);
    expect((['NO_LEADER', 'DEADLINE', 'INVALID'] as const).map((code) => codeOf(code))).to.deep.equal([1, 1, 1]);
    expect((['USAGE', 'UNKNOWN_WORD', 'CONFIRM', 'BAD_CONFIG'] as const).map((code) => codeOf(code))).to.deep.equal([
      2, 2, 2, 2,
    ]);
    expect((['UNREACHABLE', 'START_FAILED'] as const).map((code) => codeOf(code))).to.deep.equal([3, 3]);
    expect((['TIMEOUT', 'CANCELLED', 'CLOSED'] as const).map((code) => codeOf(code))).to.deep.equal([4, 4, 4]);
    expect([codeOf('CANCELLED', true), codeOf('UNREACHABLE', false)]).to.deep.equal([1, 4]);
  });

  it('is 1 if the cluster is unhealthy', () => {
    expect(
      exitCodeOf(successReply('health', { result: { healthy: false, problems: ['x'] }, unwell: true }, null)),
    ).to.equal(1);
  });
});

describe('line mode', () => {
  it('replies to the commands in order, with one JSON object per line', async () => {
    const { stdout, stderr, code } = await runLineMode(createQueueCluster(), ['enqueue(5)', 'enqueue(7)', 'dequeue'], {
      json: true,
    });
    const replies = stdout
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as Reply);
    expect(replies.map((reply) => reply.result)).to.deep.equal([
      { queue: 'default', id: 1 },
      { queue: 'default', id: 2 },
      5,
    ]);
    expect(code).to.equal(0);
    expect(stderr).to.equal('');
  });

  it('starts a command only after the previous one has finished', async () => {
    let running = 0;
    const cluster = new FakeCluster({
      'queue.size': async () => {
        expect(++running).to.equal(1);
        await new Promise(setImmediate);
        return --running;
      },
    });
    expect(await runLineMode(cluster, ['size', 'size', 'size'])).to.deep.include({ stdout: '0\n0\n0\n' });
  });

  it('skips empty lines and comments', async () => {
    expect(await runLineMode(createQueueCluster(), ['', '# enqueue 5', '  ', 'size'])).to.deep.include({
      stdout: '0\n',
      code: 0,
    });
  });

  it('prints only the unescaped value for a command with --raw', async () => {
    const cluster = createQueueCluster();
    const roundTrip = async (value: string, line = 'dequeue --raw') => {
      const { stdout, stderr, code } = await runLineMode(cluster, [`enqueue ${value} --json`, line]);
      return [stdout.split('\n').slice(1).join('\n'), stderr, code];
    };
    expect(await roundTrip('"two words"')).to.deep.equal(['two words\n', '', 0]);
    expect(await roundTrip('"\\u001b[2J\\ttab\\nline"')).to.deep.equal(['\u001b[2J\ttab\nline\n', '', 0]);
    expect(await roundTrip('hex:6869')).to.deep.equal(['hi', '', 0]);
    expect(await roundTrip('{a: 1}')).to.deep.equal(['{"a":1}\n', '', 0]);
    expect(await runLineMode(cluster, ['dequeue --raw'])).to.deep.equal({ stdout: '', stderr: '', code: EXIT.failed });
    expect(await runLineMode(cluster, ['dequeue --raw --json'])).to.deep.include({ code: EXIT.usage });
    expect(await runLineMode(cluster, ['dequeue --raw'], { json: true })).to.deep.include({ code: EXIT.usage });
  });

  it('prints raw values for every line with the global raw option, and other replies unchanged', async () => {
    const { stdout, code } = await runLineMode(createQueueCluster(), ['enqueue "two words"', 'dequeue'], { raw: true });
    expect({ out: stdout, code }).to.deep.equal({ out: 'queue default  id 1\ntwo words\n', code: 0 });
  });

  it('escapes control characters and binary in raw output to a terminal', async () => {
    const cluster = createQueueCluster();
    const { stdout } = await runLineMode(
      cluster,
      ['enqueue "\\u001b[2J\\nb" --json', 'enqueue hex:00ff --json', 'dequeue --raw', 'dequeue --raw'],
      { isTty: true },
    );
    expect(stdout.split('\n').slice(2)).to.deep.equal(['\\u001b[2J', 'b', 'hex:00ff', '']);
  });

  it('stores nothing for a number that would read back differently', async () => {
    const { code, stdout } = await runLineMode(createQueueCluster(), ['enqueue 3.10', 'size']);
    expect([code, stdout]).to.deep.equal([EXIT.usage, '0\n']);
  });

  for (const flags of ['', '--raw', '--json'])
    it(`keeps the message of \`dequeue ${flags}\` in its queue if the pipe is closed`, async () => {
      const cluster = createQueueCluster();
      const runIntoClosedPipe = () => {
        const write = (_chunk: Buffer, _encoding: string, done: (error: Error) => void) =>
          done(Object.assign(new Error('broken pipe'), { code: 'EPIPE' }));
        return runLineMode(cluster, [`dequeue ${flags}`], { out: new OutputWriter(new Writable({ write })) });
      };
      await runLineMode(cluster, ['enqueue precious']);
      const { code, stderr } = await runIntoClosedPipe();
      expect(code).to.equal(EXIT.failed);
      expect(stderr).to.contain('stay in their queue');
      expect((await runLineMode(cluster, ['dequeue'])).stdout).to.equal('precious\n');
      expect((await runIntoClosedPipe()).stderr, 'the queue is empty').to.equal('');
    });

  for (const [line, message] of [
    ['#write k v', '# starts a comment'],
    ['release a', '`revoke a`'],
    ['convert a s', 'with-lock a --mode shared --'],
    ['resign e', '`revoke e`'],
    ['sem s release', 'holds permits'],
    ['holds', '`locks`'],
    ['acquire a --mode shared --wait 5s --note "a b"', "with-lock a --mode shared --wait 5s --note 'a b' --"],
    ['try a b --mode s,x', 'with-lock a --mode shared --wait 0 -- concord with-lock b --mode exclusive --wait 0 --'],
    ['consume q --auto-ack --visibility 5s', 'cannot be combined'],
    ['transfer n2 --all --group c', 'cannot be combined'],
  ] as const)
    it(`refuses \`${line}\` as a single command`, async () => {
      const context = { ...createCommandContext(createQueueCluster()), isSingleCommand: true };
      const { code, stderr } = await runLineMode(createQueueCluster(), [line], { context });
      expect(code).to.equal(EXIT.usage);
      expect(stderr).to.contain(message);
    });

  it('prints nothing more, and exits with 0, after --raw has printed a listing page by page', async () => {
    const cache = stub<Cache>({
      async *keys() {
        yield* ['a', 'b'];
      },
    });
    const cluster = Object.assign(new FakeCluster(), { cache: () => cache });
    const sink = new StringSink();
    const out = new OutputWriter(sink);
    const context = { ...createCommandContext(cluster), streams: { input: () => null, output: out } };
    const { code, stderr } = await runLineMode(cluster, ['keys --raw'], { context, out });
    expect([code, sink.text, stderr]).to.deep.equal([EXIT.ok, 'a\nb\n', '']);
  });

  it('refuses --raw before a single command that has no raw value', async () => {
    const context = { ...createCommandContext(createQueueCluster()), isSingleCommand: true };
    const { code, stdout } = await runLineMode(createQueueCluster(), ['enqueue 5'], { context, raw: true });
    expect([code, stdout]).to.deep.equal([EXIT.usage, '']);
  });

  it('truncates long bodies only for peek on a terminal, and never for consumed messages', async () => {
    const body = `${'x'.repeat(300)} THE END`;
    const cluster = new FakeCluster({
      'queue.jobs': jobPage([{ id: 1, body }]),
      'queue.consume': [[1, encode(body), 1, 0]],
    });
    const isUntruncated = async (line: string, isTty: boolean) =>
      (await runLineMode(cluster, [line], { isTty })).stdout.includes('THE END');
    expect([await isUntruncated('peek jobs', true), await isUntruncated('peek jobs', false)]).to.deep.equal([
      false,
      true,
    ]);
    expect([
      await isUntruncated('consume jobs --auto-ack', true),
      await isUntruncated('consume jobs --auto-ack', false),
    ]).to.deep.equal([true, true]);
  });

  it('continues after a failure, and exits with the code of the worst failure', async () => {
    const { stdout, stderr, code } = await runLineMode(createQueueCluster(), ['size', 'size @n9', 'nonsense', 'size']);
    expect(stdout, 'only the results').to.equal('0\n0\n');
    expect(stderr.split('\n').map((line) => line.split(':')[0])).to.deep.equal([
      'error UNKNOWN_NODE',
      'error UNKNOWN_WORD',
      '',
    ]);
    expect(code).to.equal(EXIT.usage);
  });

  it('stops at the first failure with stopOnError', async () => {
    const { stdout, code } = await runLineMode(createQueueCluster(), ['size', 'size @n9', 'size'], {
      stopOnError: true,
    });
    expect(stdout).to.equal('0\n');
    expect(code).to.equal(EXIT.failed);
  });

  it('stops reading input at the exit command', async () => {
    expect(await runLineMode(createQueueCluster(), ['size', '-1', 'size'])).to.deep.include({ stdout: '0\n', code: 0 });
    expect(
      (await runLineMode(createQueueCluster(), ['exit', 'size'], { json: true })).stdout.trimEnd().split('\n'),
    ).to.have.length(1);
  });

  it('replies in JSON to a single command with --json', async () => {
    const { stdout } = await runLineMode(createQueueCluster(), ['size', 'size --json']);
    expect(stdout.split('\n')[1]).to.match(/^{"command":"size --json","ok":true,"result":0,/);
  });

  it('replies to every command even if the cluster is unreachable', async () => {
    const { stdout, code } = await runLineMode(new ConcordError('UNREACHABLE'), ['size', 'help log', 'size'], {
      json: true,
    });
    const replies = stdout
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as Reply);
    expect(replies.map((reply) => reply.error?.code ?? 'ok')).to.deep.equal(['UNREACHABLE', 'ok', 'UNREACHABLE']);
    expect(code).to.equal(EXIT.unreachable);
  });

  it('cancels the running command and exits on an interrupt', async () => {
    let interrupt = () => {};
    const cluster = new FakeCluster({
      'queue.size': 0,
      'queue.consume': (request: RecordedRequest) => {
        setImmediate(() => interrupt());
        return untilCancelled(request);
      },
    });
    const { stderr, code } = await runLineMode(cluster, ['dequeue --wait 1h', 'size'], {
      onInterrupt: (listener) => {
        interrupt = listener;
        return () => {};
      },
    });
    expect(stderr).to.match(/^error CANCELLED: .*\n$/);
    expect(code).to.equal(EXIT.interrupted);
  });

  it('exits on an interrupt while waiting for input', async () => {
    let interrupt = () => {};
    const idleInput = new PassThrough();
    const running = runLineMode(createQueueCluster(), splitLines(idleInput, 100), {
      onInterrupt: (listener) => {
        interrupt = listener;
        return () => {};
      },
    });
    idleInput.write('size\n');
    setImmediate(() => interrupt());
    expect(await running).to.include({ code: EXIT.interrupted });
  });

  it('continues after an interrupted command in interactive mode, and prints prompts to stderr', async () => {
    let interrupt = () => {};
    const cluster = new FakeCluster({
      'queue.size': 0,
      'queue.consume': (request: RecordedRequest) => {
        setImmediate(() => interrupt());
        return untilCancelled(request);
      },
    });
    const { stdout, stderr, code } = await runLineMode(cluster, ['dequeue --wait 1h', 'size'], {
      interactive: true,
      showsMetadata: true,
      onInterrupt: (listener) => {
        interrupt = listener;
        return () => {};
      },
    });
    expect(stdout).to.equal('0\n');
    expect(stderr).to.match(/^concord> .*concord> .*n1 {2}s0 {2}term 3 {2}index 41 {2}1\.5 ms\nconcord> $/s);
    expect(code).to.equal(EXIT.unknown);
  });

  it('exits without an error if the output pipe is closed', async () => {
    const { out, cluster } = await runWithFailingOutput('EPIPE');
    expect(out.failedWrite).to.equal(null);
    expect(cluster.requests).to.have.length(1);
  });

  it('runs no more commands after a write error, and keeps the unwritten output', async () => {
    const { out, cluster } = await runWithFailingOutput('ENOSPC');
    expect(out.failedWrite).to.deep.include({ text: '0\n' });
    expect(cluster.requests).to.have.length(1);
  });

  /** Runs three commands with an output stream whose writes fail with the error `code`. */
  async function runWithFailingOutput(code: string): Promise<{ out: OutputWriter; cluster: FakeCluster }> {
    const failing = new Writable({
      write: (_chunk, _encoding, done) => done(Object.assign(new Error(code), { code })),
    });
    const out = new OutputWriter(failing);
    const cluster = createQueueCluster();
    expect(await runLineMode(cluster, ['size', 'size', 'size'], { out })).to.include({ code: 0, stderr: '' });
    return { out, cluster };
  }

  it('reports an error if the input cannot be read', async () => {
    const broken = new PassThrough();
    const running = runLineMode(createQueueCluster(), splitLines(broken, 100));
    broken.destroy(new Error('EIO'));
    expect(await running).to.deep.equal({ code: EXIT.failed, stdout: '', stderr: 'cannot read the input: EIO\n' });
  });
});

describe('line mode on a terminal', () => {
  it('rejects a line that the terminal may have cut off', async () => {
    const cluster = new FakeCluster({ 'queue.enqueue': 1 });
    const lines = Readable.from([`enqueue ${'x'.repeat(4087)}`]);
    const { stderr } = await runLineMode(cluster, lines, { interactive: true });
    expect(cluster.requests).to.deep.equal([]);
    expect(stderr).to.contain('4095 bytes');
  });
});
