/**
 * Tests the lock commands of the CLI: one lock owner per CLI, the requests sent, and the display of replies and lost
 * locks.
 */
import { PassThrough, Writable } from 'node:stream';
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { renderJson, renderText } from '../../../../../tui/commands/runtime/render.js';
import type { Reply } from '../../../../../tui/commands/runtime/reply.js';
import { describeLockEvent } from '../../../../../tui/connection/own-locks.js';
import { exitCodeOf } from '../../../../../tui/line-mode/exit-code.js';
import { OutputWriter } from '../../../../../tui/line-mode/output-writer.js';
import { runLines } from '../../../../../tui/line-mode/run-lines.js';
import { replyRows } from '../../../../../tui/screen/view/output-rows.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { patch } from '../../../../support/stub.js';
import {
  createCommandContext,
  FakeCluster,
  type RecordedRequest,
  runForErrorCode,
  runForResult,
  runLine,
} from '../../../../support/tui/command-fakes.js';

/** The response metadata that a reply must contain. */
const RESPONSE_METADATA = { node: 'n1', group: 'c', term: 3, index: 118, ms: 2 };

describe('`acquire` command', () => {
  it('acquires a lock with the given options, and returns the fencing token', async () => {
    const cluster = new FakeCluster();
    const context = createCommandContext(cluster);
    expect(await runLine(context, 'acquire build --hold 1m --delay 2s --note night --timeout 1s')).to.deep.include({
      ok: true,
      result: { lock: 'build', mode: 'x', token: 118, session: 7 },
      ...RESPONSE_METADATA,
    });
    const [request] = cluster.locks.calls;
    expect(request).to.deep.include({ what: 'acquire', lock: [['build', 'x']] });
    const expectedOptions = { wait_ms: 30_000, hold_ms: 60_000, delay_ms: 2000, note: 'night', timeout_ms: 1000 };
    expect(request?.options).to.include(expectedOptions);
    expect(context.locks.names).to.deep.equal(['build']);
  });

  it('returns an array for several locks, with either one mode for all or one mode per lock', async () => {
    const cluster = new FakeCluster();
    const context = createCommandContext(cluster);
    const rows = (await runForResult(context, 'acquire(a, b) --mode s,x')) as { lock: string; mode: string }[];
    expect(rows.map(({ lock, mode }) => [lock, mode])).to.deep.equal([
      ['a', 's'],
      ['b', 'x'],
    ]);
    await runForResult(context, 'acquire(c, d) --mode u');
    expect(cluster.locks.calls[1]?.lock).to.deep.equal([
      ['c', 'u'],
      ['d', 'u'],
    ]);
    expect(await runForErrorCode(context, 'acquire(a, b, c) --mode s,x')).to.equal('USAGE');
  });

  it('waits for the --wait duration, whereas `try` does not wait', async () => {
    const cluster = new FakeCluster();
    for (const line of ['acquire a --wait 5s', 'acquire a --wait 0', 'try a'])
      await runForResult(createCommandContext(cluster), line);
    const waits = cluster.locks.calls.map(({ options }) => (options as { wait_ms: number }).wait_ms);
    expect(waits).to.deep.equal([5000, 0, 0]);
  });

  it("shows the lock's holder and the user's position in the wait queue while it waits", async () => {
    const queue = [
      [9, 'web', 1, 3, 5000, 0, false],
      [7, 'test', 1, 3, 200, 0, false],
    ];
    const build = ['build', 118, [[14, 'ci-7', 2, 3, 1, 9000, 0, '']], queue, 1, 2, 0];
    const free = null;
    const find = ({ argument }: RecordedRequest) => [(argument as string[])[0] === 'build' ? build : free, []];
    const cluster = new FakeCluster({ 'lock.describe': find });
    const progressText = await new Promise<string>((onProgress) => {
      cluster.locks.grantGate = new Promise(() => {});
      void runLine({ ...createCommandContext(cluster), onProgress }, 'acquire docs build');
    });
    expect(progressText).to.equal('ci-7 holds build (exclusive), and you are waiter 2 of 2');
  });

  it("fails with the cluster's error, with lock modes as letters in the details", async () => {
    const cluster = new FakeCluster();
    const holders = [{ session: 14, client: 'ci', owner: 1, lock: 'a', mode: 3 }];
    cluster.locks.nextError = new ConcordError('LOCK_TIMEOUT', 'a is held', { details: { holders, position: 1 } });
    const { ok, error } = await runLine(createCommandContext(cluster), 'acquire a');
    expect([ok, error?.code, error?.message, error?.definite]).to.deep.equal([
      false,
      'LOCK_TIMEOUT',
      'a is held',
      true,
    ]);
    expect(error?.details).to.deep.equal({ holders: [{ ...holders[0], mode: 'x' }], position: 1 });
    const cycle = [{ session: 7, owner: 1, lock: 'a', mode: 3, holds: 1 }];
    cluster.locks.nextError = new ConcordError('DEADLOCK', undefined, {
      details: { reason: 'cycle', birth: 5, cycle },
    });
    const deadlock = await runLine(createCommandContext(cluster), 'acquire a');
    expect(deadlock.error?.details).to.deep.equal({
      reason: 'cycle',
      birth: 5,
      cycle: [{ ...cycle[0], mode: 'x', holds: 's' }],
    });
  });

  it('sends the --fence value only with the command that has the flag, not with later commands', async () => {
    const cluster = new FakeCluster({ 'queue.size': 0 });
    const context = createCommandContext(cluster);
    await runForResult(context, 'size --fence build:118');
    await runForResult(context, 'size');
    expect(cluster.requests.map(({ options }) => options?.fence)).to.deep.equal(['build:118', undefined]);
  });
});

describe('`release` and `convert` commands', () => {
  it('include the response metadata in their replies', async () => {
    const context = createCommandContext(new FakeCluster());
    for (const line of ['acquire a', 'convert a s', 'release a'])
      expect(await runLine(context, line)).to.include(RESPONSE_METADATA);
  });

  it("act on the CLI's own locks, and need two releases for a lock that was acquired twice", async () => {
    const cluster = new FakeCluster();
    const context = createCommandContext(cluster);
    await runForResult(context, 'acquire a');
    await runForResult(context, 'acquire a');
    expect(await runForResult(context, 'release a')).to.deep.equal({ lock: 'a', held: 1 });
    expect(await runForResult(context, 'convert a s --wait 1s')).to.deep.equal({
      lock: 'a',
      mode: 's',
      token: 119,
      session: 7,
    });
    expect(cluster.locks.calls.at(-1)?.options).to.include({ wait_ms: 1000 });
    expect(await runForResult(context, 'release a --token 119')).to.deep.equal({ lock: 'a', held: 0 });
    expect(context.locks.names).to.deep.equal([]);
  });

  it("return the cluster's error if the CLI does not hold the lock with that token", async () => {
    const cluster = new FakeCluster({
      'lock.release': new ConcordError('NOT_HOLDER'),
      'lock.convert': new ConcordError('NOT_HOLDER'),
    });
    const context = createCommandContext(cluster);
    expect(await runForErrorCode(context, 'release a')).to.equal('NOT_HOLDER');
    expect(await runForErrorCode(context, 'convert a s')).to.equal('NOT_HOLDER');
    await runForResult(context, 'acquire a');
    expect(await runForErrorCode(context, 'release a --token 5')).to.equal('NOT_HOLDER');
    expect(cluster.requests.map(({ argument }) => argument)).to.deep.equal([
      [1, 'a', 0, 1],
      [1, 'a', 1, 0, 0],
      [1, 'a', 5, 1],
    ]);
    cluster.locks.lose('a');
    expect(await runForErrorCode(context, 'release a')).to.equal('NOT_HOLDER');
  });
});

const LOCK_LIST_RESPONSE = [
  ['build', 118, 3, 1, 2, [14]],
  ['docs', 90, 1, 2, 0, [14, 17]],
];
const SESSIONS_RESPONSE = [
  { id: 14, client: 'ci' },
  { id: 15, client: 'cli-2' },
];
const LOCK_FIND_RESPONSE = [
  'build',
  118,
  [[14, 'ci', 1, 3, 2, 4100, 55_900, 'nightly']],
  [[17, 'cli-2', 1, 1, 1300, 28_700, false]],
  1,
  1,
  0,
];

describe('lock inspection commands', () => {
  it("lists every held lock with `locks`, and only this session's locks with `holds`", async () => {
    const cluster = new FakeCluster({ 'lock.list': LOCK_LIST_RESPONSE, sessions: SESSIONS_RESPONSE });
    const context = createCommandContext(cluster);
    expect(await runForResult(context, 'locks')).to.deep.equal([
      { lock: 'build', mode: 'x', holders: 1, queue: 2, lastToken: 118, sessions: [14], clients: ['ci'] },
      // Session 17 is missing from the session list because it has ended, so its client name is null.
      { lock: 'docs', mode: 's', holders: 2, queue: 0, lastToken: 90, sessions: [14, 17], clients: ['ci', null] },
    ]);
    await runForResult(context, 'locks b* @n2');
    const nodes = cluster.requests.map(({ name, options }) => [name, options?.node]);
    expect(nodes.slice(-2), 'the session query is not sent to the named node').to.deep.equal([
      ['lock.list', 'n2'],
      ['sessions', undefined],
    ]);
    await runForResult(context, 'holds');
    const lists = cluster.requests.filter(({ name }) => name === 'lock.list');
    expect(lists.map(({ argument }) => (argument as unknown[]).slice(0, 2))).to.deep.equal([
      ['*', 0],
      ['b*', 0],
      ['*', 7],
    ]);
  });

  it('fetches all pages for `locks`', async () => {
    const all = Array.from({ length: 1200 }, (_, i) => [`k${1000 + i}`, 1, 3, 1, 0, [14]]);
    const cluster = new FakeCluster({
      'lock.list': ({ argument }: RecordedRequest) => {
        const [, , limit, after = ''] = argument as [string, number, number, string?];
        return all.filter(([name]) => String(name) > after).slice(0, limit);
      },
      sessions: SESSIONS_RESPONSE,
    });
    const rows = (await runForResult(createCommandContext(cluster), 'locks')) as { lock: string }[];
    expect(rows.map(({ lock }) => lock)).to.deep.equal(all.map(([name]) => name));
  });

  it('fetches all pages for `lock` and `waits`', async () => {
    const holder = [14, 'ci', 1, 1, 1, 0, 0, ''];
    const edge = [17, 1, 3, 14, 1, 'k', 1];
    const pages = {
      'lock.describe': ({ argument }: RecordedRequest) => {
        const [name, known = 0] = argument as [string, number?];
        return [[name, 1, Array(Math.min(500, 700 - known)).fill(holder), [], 700, 0, 0], []];
      },
      'lock.waits': ({ argument }: RecordedRequest) => Array((argument as number[])[1] === 500 ? 20 : 500).fill(edge),
      sessions: () => SESSIONS_RESPONSE,
    };
    const context = createCommandContext(new FakeCluster(pages));
    const lock = (await runForResult(context, 'lock k')) as { holders: unknown[] };
    const waits = (await runForResult(context, 'waits')) as { edges: unknown[] };
    expect([lock.holders.length, waits.edges.length]).to.deep.equal([700, 520]);
  });

  it('sends no query for `holds` if there is no session yet', async () => {
    const cluster = new FakeCluster({ 'lock.list': LOCK_LIST_RESPONSE });
    patch(cluster, { session: { id: 0, state: 'none' } });
    expect(await runForResult(createCommandContext(cluster), 'holds')).to.deep.equal([]);
    expect(cluster.requests).to.deep.equal([]);
  });

  it('shows the holders and waiters with `lock`, or empty lists for an unused lock', async () => {
    const context = createCommandContext(
      new FakeCluster({ 'lock.describe': [LOCK_FIND_RESPONSE, [[14, 'web-1', 42]]] }),
    );
    expect(await runForResult(context, 'lock build')).to.deep.equal({
      lock: 'build',
      mode: 'x',
      holders: [
        {
          session: 14,
          client: 'ci',
          owner: 1,
          mode: 'x',
          count: 2,
          age: 4100,
          left: 55_900,
          note: 'nightly',
          host: 'web-1',
          pid: 42,
        },
      ],
      queue: [
        {
          session: 17,
          client: 'cli-2',
          owner: 1,
          mode: 's',
          age: 1300,
          left: 28_700,
          conversion: false,
          host: null,
          pid: null,
        },
      ],
      lastToken: 118,
      delay: null,
    });
    expect(
      await runForResult(createCommandContext(new FakeCluster({ 'lock.describe': [null, []] })), 'lock a'),
    ).to.deep.equal({
      lock: 'a',
      mode: null,
      holders: [],
      queue: [],
      lastToken: null,
      delay: null,
    });
  });

  it('returns one edge per waiter for `waits`, and renders the edges as text', async () => {
    const context = createCommandContext(
      new FakeCluster({ 'lock.waits': [[15, 1, 1, 14, 2, 'build', 3]], sessions: SESSIONS_RESPONSE }),
    );
    const response = await runLine(context, 'waits');
    expect(response.result).to.deep.equal({
      edges: [
        {
          waiter: { session: 15, client: 'cli-2', owner: 1, mode: 's' },
          holder: { session: 14, client: 'ci', owner: 2, mode: 'x' },
          lock: 'build',
        },
      ],
    });
    const lines = ['ci holds build (exclusive)', '  cli-2 waits for build (shared), held by ci (exclusive)'];
    expect(renderText(response, 'waits')).to.equal(lines.join('\n'));
    expect(renderOnScreen(response)).to.contain(lines[0]).and.contain(lines[1]);
    const none = await runLine(createCommandContext(new FakeCluster({ 'lock.waits': [] })), 'waits');
    expect(renderOnScreen(none)).to.contain('no lock has waiters');
    expect(JSON.parse(renderJson(none)).result).to.deep.equal({ edges: [] });
  });

  it('reports with `fence` whether a token belongs to a current holder', async () => {
    const fenced = (value: unknown) =>
      runForResult(createCommandContext(new FakeCluster({ 'lock.fence': value })), 'fence build:118');
    expect(await fenced([true, 118])).to.deep.equal({ lock: 'build', token: 118, valid: true, current: 118 });
    expect(await fenced([false, 0])).to.deep.equal({ lock: 'build', token: 118, valid: false, current: null });
    const exitCode = async (valid: boolean) =>
      exitCodeOf(
        await runLine(createCommandContext(new FakeCluster({ 'lock.fence': [valid, 118] })), 'fence build:118'),
      );
    expect([await exitCode(true), await exitCode(false)]).to.deep.equal([0, 1]);
  });
});

describe('`revoke` command', () => {
  it('needs --yes, revokes immediately or after a delay, and reports the revoked token', async () => {
    const cluster = new FakeCluster({ 'lock.revoke': [118, 1] });
    const context = createCommandContext(cluster);
    expect(await runForErrorCode(context, 'revoke build')).to.equal('CONFIRM');
    expect(cluster.requests).to.deep.equal([]);
    expect(await runForResult(context, 'revoke build --yes')).to.deep.equal({ lock: 'build', burnt: 118, holders: 1 });
    await runForResult(context, 'revoke build --after 10s --yes');
    await runForResult(context, 'revoke build --ignore-delay --yes');
    expect(cluster.requests.map(({ argument }) => argument)).to.deep.equal([
      ['build', 0],
      ['build', 10_000],
      ['build', 0, true],
    ]);
    const free = createCommandContext(new FakeCluster({ 'lock.revoke': [0, 0] }));
    expect(await runForResult(free, 'revoke build --yes')).to.deep.equal({ lock: 'build', burnt: null, holders: 0 });
  });
});

describe('`sem` command', () => {
  it('creates, acquires, releases and inspects a semaphore', async () => {
    const cluster = new FakeCluster({
      'sem.set': [3, 3, 0],
      'sem.acquire': [3, 1, 2],
      'sem.release': [3, 2, 1],
      'sem.describe': [[3, 2, 1, false, 1, 0], [[7, 'test', 1, 1, 0, null]], [], []],
    });
    const context = createCommandContext(cluster);
    expect(await runForResult(context, 'sem pool set 3')).to.deep.equal({ name: 'pool', limit: 3, free: 3, held: 0 });
    expect(await runForResult(context, 'sem pool acquire 2 --wait 1s --timeout 2s')).to.include({ free: 1, held: 2 });
    await runForResult(context, 'sem pool release');
    expect(await runForResult(context, 'sem pool')).to.deep.equal({
      ...{ name: 'pool', limit: 3, free: 2, held: 1, queue: [] },
      holders: [{ session: 7, client: 'test', owner: 1, permits: 1, limit: null, age: null, host: null, pid: null }],
    });
    expect(cluster.requests.map(({ argument }) => argument)).to.deep.equal([
      ['pool', 3],
      [1, 'pool', 2, 1000],
      [1, 'pool', 1],
      ['pool', 0, 0, 0],
    ]);
    expect(cluster.requests[1]?.options).to.include({ timeout_ms: 3000 });
  });

  it('fetches all pages of holders for `sem`, and of semaphores for `sems`', async () => {
    const status = [300, 0, 300, false, 300, 0];
    const holders = Array.from({ length: 300 }, (_, i) => [7, 'test', i + 1, 1, 300, 5]);
    const cluster = new FakeCluster({
      'sem.describe': ({ argument }: RecordedRequest) => {
        const owner = (argument as number[])[2] ?? 0;
        return [status, holders.slice(owner, owner + 250), [], [[7, 'web-1', 42]]];
      },
      'sem.list': ({ argument }: RecordedRequest) => {
        const isFirst = (argument as string[])[2] === '';
        return [[[isFirst ? 'a' : 'b', status, ['test'], []]], isFirst];
      },
    });
    const context = createCommandContext(cluster);
    const found = (await runForResult(context, 'sem pool')) as { holders: unknown[] };
    expect(found.holders).to.have.length(300);
    expect(found.holders.at(-1)).to.include({ owner: 300, age: 5, host: 'web-1', pid: 42 });
    const listed = (await runForResult(context, 'sems')) as { name: string }[];
    expect(listed.map(({ name }) => name)).to.deep.equal(['a', 'b']);
  });

  it('reports the missing permission of a user who can read no semaphore', async () => {
    const refuse = () => {
      throw new ConcordError('FORBIDDEN', 'sem.list: no permission', { details: { needs: 'read all' } });
    };
    const context = createCommandContext(new FakeCluster({ 'sem.list': refuse }));
    expect(await runForErrorCode(context, 'sems')).to.equal('FORBIDDEN');
  });

  it('rejects an unknown semaphore and invalid arguments', async () => {
    const context = createCommandContext(new FakeCluster({ 'sem.describe': null }));
    expect(await runForErrorCode(context, 'sem pool')).to.equal('NO_SUCH_SEMAPHORE');
    expect(await runForErrorCode(context, 'sem pool set')).to.equal('USAGE');
    expect(await runForErrorCode(context, 'sem pool release --wait 1s')).to.equal('USAGE');
  });
});

describe('text output of `lock`', () => {
  it('has a summary line, a table of holders and a table of waiters', async () => {
    const context = createCommandContext(
      new FakeCluster({ 'lock.describe': [LOCK_FIND_RESPONSE, [[14, 'web-1', 42]]] }),
    );
    expect(renderText(await runLine(context, 'lock build'), 'lock').split('\n')).to.deep.equal([
      'lock build  mode x  lastToken 118  delay -',
      'holders',
      'session  client  owner  mode  count  age  left  note     host   pid',
      '     14  ci          1  x         2  4s   56s   nightly  web-1   42',
      'queue',
      'session  client  owner  mode  age  left  conversion  host  pid',
      '     17  cli-2       1  s     1s   29s   false          -    -',
    ]);
    const screen = renderOnScreen(await runLine(context, 'lock build'));
    for (const text of [
      'build is held in exclusive mode with token 118, and has 1 waiter',
      'SESSION  CLIENT',
      'nightly',
      'cli-2',
    ])
      expect(screen).to.contain(text);
  });
});

describe('lock loss notification in the CLI', () => {
  it('has a description for each cause', () => {
    const event = { lock: 'build', token: 118, owner: 1, ms: 0 };
    expect(describeLockEvent({ ...event, kind: 'revoked' })).to.equal(
      'lost the lock build: it was revoked (token 118)',
    );
    expect(describeLockEvent({ ...event, kind: 'held_too_long' })).to.contain('--hold');
    expect(describeLockEvent({ ...event, kind: 'asked', ms: 9800 })).to.contain('within 10s');
    expect(describeLockEvent({ ...event, kind: 'lost' })).to.contain('session');
  });

  it("appears immediately on stderr, followed by a new prompt, and only for the CLI's own locks", async () => {
    const cluster = new FakeCluster();
    const context = createCommandContext(cluster);
    const input = new PassThrough({ encoding: 'utf8', objectMode: true });
    let out = '';
    let notes = '';
    const sink = (take: (text: string) => void) =>
      new OutputWriter(
        new Writable({
          write(chunk, _encoding, done) {
            take(String(chunk));
            done();
          },
        }),
      );
    const running = runLines({
      lines: input as AsyncIterable<string>,
      out: sink((text) => {
        out += text;
      }),
      messageWriter: sink((text) => {
        notes += text;
      }),
      json: true,
      raw: false,
      stopOnError: false,
      interactive: true,
      showsMetadata: false,
      isTty: false,
      context,
      onInterrupt: () => () => {},
    });
    input.write('acquire build');
    while (!notes.endsWith('concord> concord> ')) await new Promise(setImmediate);
    cluster.locks.lose('other', 'revoked', 99);
    cluster.locks.lose('build');
    expect(notes).to.equal('concord> concord> \n! lost the lock build: it was revoked (token 118)\nconcord> ');
    input.end();
    expect(await running).to.equal(0);
    expect(out.trimEnd().split('\n')).to.have.length(1);
    cluster.locks.lose('build');
    expect(notes.split('!')).to.have.length(2);
  });
});

/** Renders a reply as the TUI shows it. */
function renderOnScreen(response: Reply): string {
  const look = createTheme({ ascii: false, colour: false });
  return replyRows(response, 100, look)
    .map((row) => rowText(row, look))
    .join('\n');
}
