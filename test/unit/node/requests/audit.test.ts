/** Tests the audit log: which requests are logged, what a line contains, and its rate limits. */
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { FAULT_COMMANDS } from '../../../../node/faults/injection.js';
import type { Requester } from '../../../../node/network/client.js';
import { type AuditLine, AuditLog } from '../../../../node/requests/audit.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { isRetired, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { type Envelope, encodeEnvelope } from '../../../../protocol/wire/envelope.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import { FakeEnv } from '../../../support/client/fake-env.js';

const CLIENT_ADDRESS = '127.0.0.1:5000';
const SECRET_RANDOM_PART = 'R'.repeat(43);
const USER_SECRET = `bob@concord/${SECRET_RANDOM_PART}`;
const ORIGIN = { credential: 'secret', claimed_user: 'anna', claimed_address: '127.0.0.9:6000' } as const;
const AUDITED_CLIENT: Requester = {
  number: 1,
  user: 'ann',
  address: CLIENT_ADDRESS,
  origin: ORIGIN,
  respond() {},
  flushIfIdle() {},
  queueLargeResponse() {},
  queueLargeValue() {},
  push() {},
  startTrace() {},
  traceOf: () => undefined,
};
const SUCCESS_RESPONSE: WireMessage = { kind: 'answer', correlation: 1, value: null };
const FORBIDDEN_ERROR = new ConcordError('FORBIDDEN');

function createEnvelope(name: OperationName, argument: unknown, resourceName = ''): Envelope {
  const header = { group: 'c', session: 7, lane: 1, confirmed: 0, deadline_ms: 1, fence: '', principal: 'ann' };
  return { ...header, name: resourceName, operation: OPERATIONS[name].number, body: encode(argument) };
}

const createAdminRequest = (requestName: string, argument: unknown = {}): WireMessage => ({
  kind: 'admin',
  correlation: 1,
  deadline_ms: 1,
  word: requestName,
  argument,
});
const createFailure = (code: string, definite: boolean): WireMessage => ({
  kind: 'failure',
  correlation: 1,
  code,
  message: '',
  definite,
  details: {},
});

describe('the audit log', () => {
  let env: FakeEnv;
  let lines: AuditLine[];
  let audit: AuditLog;

  beforeEach(() => {
    env = new FakeEnv();
    lines = [];
    audit = new AuditLog(env.scheduler, (_, line) => lines.push(line));
  });

  it('covers every operation that can require the `operate` permission', () => {
    // Tries several arguments, to also find operations that require `operate` only for some arguments.
    const names = Object.keys(OPERATIONS) as OperationName[];
    const privileged = names.filter((name) => {
      const { needs } = OPERATIONS[name];
      return [[], ['cache:n1', 10_000]].some((argument) => {
        try {
          return needs(encode(argument), 'cache').some((need) => 'level' in need && need.level === 'operate');
        } catch {
          return false;
        }
      });
    });
    expect(privileged).to.include.members(['user.set', 'user.page', 'member.leave', 'lock.revoke', 'session.open']);
    for (const name of privileged)
      audit.logRejection(
        AUDITED_CLIENT,
        { kind: 'command', correlation: 1, envelope: encodeEnvelope(createEnvelope(name, [])) },
        FORBIDDEN_ERROR,
      );
    expect(lines.map(({ action }) => action)).to.deep.equal(privileged);
    lines.length = 0;
    for (const name of privileged)
      audit.watchCommand(AUDITED_CLIENT, createEnvelope(name, [])).respond(SUCCESS_RESPONSE);
    const routine = privileged.filter((name) => !lines.some(({ action }) => action === name));
    expect(routine).to.have.members([
      ...['session.open', 'file.holds', 'file.copies', 'line.evict', 'line.recall_absent', 'watch.trim'],
      ...['queue.restore_check', 'queue.restore', 'queue.restore_end', 'queue.merge_check', 'queue.merge'],
    ]);
  });

  it('covers admin requests that change something, but not monitoring', () => {
    const requestNames = [
      ...FAULT_COMMANDS.filter((requestName) => requestName !== 'faults'),
      'transfer',
      'skip',
      'compare',
      'invited',
    ];
    for (const requestName of [...requestNames, 'status', 'metrics', 'faults', 'cache'])
      audit.watchRequest(AUDITED_CLIENT, createAdminRequest(requestName)).respond(SUCCESS_RESPONSE);
    expect(lines.map(({ action }) => action)).to.deep.equal(requestNames);
  });

  it('logs the start of a backup, but not the requests that read its data', () => {
    for (const argument of [{ group: 's0' }, { reading: 1 }])
      audit.watchRequest(AUDITED_CLIENT, createAdminRequest('backup', argument)).respond(SUCCESS_RESPONSE);
    expect(lines.map(({ action, target }) => [action, target])).to.deep.equal([['backup', 's0']]);
  });

  it('does not audit ordinary commands, or a client that closes its own session', () => {
    expect(audit.watchCommand(AUDITED_CLIENT, createEnvelope('queue.enqueue', [Buffer.from('1')]))).to.equal(
      AUDITED_CLIENT,
    );
    expect(audit.watchCommand(AUDITED_CLIENT, createEnvelope('session.close', [7]))).to.equal(AUDITED_CLIENT);
    expect(audit.watchCommand(AUDITED_CLIENT, createEnvelope('session.close', [8]))).not.to.equal(AUDITED_CLIENT);
  });

  it('audits the destructive operations that the manual lists', () => {
    const [, table = ''] =
      /\| Destructive action \| `action` \|\n(.*?)\n\n/s.exec(readFileSync('node/docs/security.md', 'utf8')) ?? [];
    const listed = table.split('\n').flatMap((row) => row.split('|')[2]?.match(/[\w.]+/g) ?? []);
    const declared = Object.entries(OPERATIONS).filter(
      ([, operation]) => operation.audit !== undefined && operation.audit !== 'if forbidden' && !isRetired(operation),
    );
    expect(listed).to.have.members(declared.map(([name]) => name));
  });

  const replyWith = (index: number, result: unknown): WireMessage => ({
    kind: 'reply',
    correlation: 1,
    group: 'c',
    term: 1,
    index,
    ok: true,
    result: encode(result),
  });
  const sendPage = (lane: number, cursor: number, response: WireMessage, session = 7) =>
    audit
      .watchCommand(AUDITED_CLIENT, { ...createEnvelope('queue.empty', [cursor], 'jobs'), session, lane })
      .respond(response);
  const summarize = () => lines.map(({ request, jobs }) => [request, jobs]);

  it('logs a paged action once with all its jobs, and also a page that fails or continues no action', () => {
    sendPage(1, 0, replyWith(11, [100, 900]));
    sendPage(2, 900, replyWith(12, [100, 800]));
    sendPage(2, 900, replyWith(13, [100, 800]));
    sendPage(3, 800, createFailure('TIMEOUT', false));
    expect([audit.firstUnwrittenIndex('c'), audit.firstUnwrittenIndex('s0')]).to.deep.equal([
      11,
      Number.POSITIVE_INFINITY,
    ]);
    sendPage(3, 800, replyWith(14, [5, 0]));
    sendPage(1, 900, replyWith(15, [7, 0]), 8);
    expect(summarize()).to.deep.equal([
      ['c/7/3', null],
      ['c/7/1', 205],
      ['c/8/1', 7],
    ]);
  });

  it('logs an unfinished paged action if its client begins another or stops, or if the node stops', async () => {
    sendPage(1, 0, replyWith(11, [100, 900]));
    sendPage(2, 0, replyWith(12, [200, 700]));
    await env.pass(2000);
    expect(lines).to.have.length(2);
    sendPage(3, 700, replyWith(13, [300, 400]));
    audit.close();
    expect(summarize()).to.deep.equal([
      ['c/7/1', 100],
      ['c/7/2', 200],
      ['c/7/3', 300],
    ]);
  });

  for (const [name, jobs, ...pages] of [
    [
      'queue.clean',
      5,
      [
        [['state', 'completed']],
        [
          ['count', 2],
          ['cursor', [1]],
        ],
      ],
      [
        [
          ['state', 'completed'],
          ['cursor', [1]],
        ],
        [['count', 3]],
      ],
    ],
    [
      'bullmq.manage',
      5,
      [
        ['drain', []],
        [2, [2], []],
      ],
      [
        ['drain', [['cursor', [2]]]],
        [5, [], []],
      ],
    ],
    [
      'bullmq.manage',
      2,
      [
        ['obliterate', []],
        [2, [2], []],
      ],
      [
        ['obliterate', [['cursor', [2]]]],
        [0, [], []],
      ],
    ],
    [
      'bullmq.manage',
      null,
      [
        ['trim_events', []],
        [2, [2], []],
      ],
      [
        ['trim_events', [['cursor', [2]]]],
        [5, [], []],
      ],
    ],
  ] as const)
    it(`counts the jobs of all pages of ${name} ${pages[0][0][0]}`, () => {
      for (const [i, [argument, result]] of pages.entries())
        audit
          .watchCommand(AUDITED_CLIENT, { ...createEnvelope(name, argument), lane: i + 1 })
          .respond(replyWith(i, result));
      expect(summarize()).to.deep.equal([['c/7/1', jobs]]);
    });

  it('logs a command that waits for a key with an unknown outcome', () => {
    audit
      .watchCommand(AUDITED_CLIENT, createEnvelope('bullmq.schedule', ['nightly', 'remove', []], 'jobs'))
      .respond({ kind: 'pending', correlation: 1, group: 's0', term: 1, index: 1 });
    expect(lines.map(({ detail, outcome }) => [detail, outcome])).to.deep.equal([
      ['jobs: bullmq remove scheduler id=nightly', 'unknown'],
    ]);
  });

  it("describes a queue's deletion and the reset of its concurrency in words", () => {
    for (const envelope of [
      createEnvelope('queue.empty', [0], 'jobs'),
      createEnvelope('queue.configure', [[['concurrency', 1_000_000]]], 'jobs'),
    ])
      audit.watchCommand(AUDITED_CLIENT, envelope).respond(SUCCESS_RESPONSE);
    expect(lines.map(({ detail }) => detail)).to.deep.equal([
      'jobs: delete the queue with all its jobs',
      'jobs: set concurrency=unlimited',
    ]);
  });

  it('logs the path of a purged file, but not of a removed file that can be restored', () => {
    for (const argument of [
      ['customers/6', null],
      ['customers/7', null, true],
    ])
      audit.watchCommand(AUDITED_CLIENT, createEnvelope('file.remove', argument)).respond(SUCCESS_RESPONSE);
    expect(lines.map(({ action, detail }) => [action, detail])).to.deep.equal([
      ['file.remove', 'rm customers/7 --purge'],
    ]);
  });

  it('logs a retried command once', () => {
    for (const response of [createFailure('NOT_LEADER', true), SUCCESS_RESPONSE, SUCCESS_RESPONSE])
      audit.watchCommand(AUDITED_CLIENT, createEnvelope('queue.clear', ['dead', 0], 'jobs')).respond(response);
    const expectedFields = { action: 'queue.clear', target: 'jobs', detail: 'jobs: purge dead', request: 'c/7/1' };
    expect(lines).to.deep.equal([
      { user: 'ann', address: CLIENT_ADDRESS, ...ORIGIN, ...expectedFields, outcome: 'ok', suppressed: 0, jobs: null },
    ]);
  });

  it('replaces the control characters in what a client claims about itself', () => {
    const origin = { ...ORIGIN, claimed_user: 'a\n\u001b[2J\u202e', claimed_address: 'b\u2028' };
    audit.watchRequest({ ...AUDITED_CLIENT, origin }, createAdminRequest('heal')).respond(SUCCESS_RESPONSE);
    expect(lines[0]).to.include({ claimed_user: 'a\ufffd\ufffd[2J\ufffd', claimed_address: 'b ' });
  });

  it('logs an indefinite error as an unknown outcome', () => {
    audit
      .watchCommand(AUDITED_CLIENT, createEnvelope('lock.revoke', ['k', 0]))
      .respond(createFailure('NOT_LEADER', false));
    expect(lines.map(({ outcome }) => outcome)).to.deep.equal(['unknown']);
  });

  it('never logs a secret, hash or private key', () => {
    const hash = hashSecret(USER_SECRET);
    audit
      .watchCommand(AUDITED_CLIENT, createEnvelope('user.set', [USER_SECRET, null, 1, hash, 0]))
      .respond(SUCCESS_RESPONSE);
    audit
      .watchRequest(
        AUDITED_CLIENT,
        createAdminRequest('certificate', {
          cert: SECRET_RANDOM_PART,
          key: SECRET_RANDOM_PART,
          ca: SECRET_RANDOM_PART,
        }),
      )
      .respond(SUCCESS_RESPONSE);
    for (const credential of [USER_SECRET, SECRET_RANDOM_PART])
      audit.logFailedLogin(CLIENT_ADDRESS, Buffer.from(credential), new ConcordError('LOGIN_FAILED'));
    expect(lines.map(({ user }) => user)).to.deep.equal(['ann', 'ann', 'bob', null]);
    for (const sensitive of [SECRET_RANDOM_PART, hash.toString('hex'), hash.toString('base64'), String([...hash])])
      expect(JSON.stringify(lines)).not.to.include(sensitive);
  });

  it('logs no failed login if the node could not check the secret', () => {
    for (const code of ['NOT_LEADER', 'NO_LEADER', 'STOPPING', 'TIMEOUT', 'LOGIN_FAILED'] as const)
      audit.logFailedLogin(CLIENT_ADDRESS, Buffer.from(USER_SECRET), new ConcordError(code));
    expect(lines.map(({ outcome }) => outcome)).to.deep.equal(['LOGIN_FAILED']);
  });

  it('limits login failures per host, and logs how many it suppressed', async () => {
    const fail = (address: string) =>
      audit.logFailedLogin(address, Buffer.from(USER_SECRET), new ConcordError('LOGIN_FAILED'));
    for (let port = 1; port <= 100; port++) fail(`127.0.0.1:${port}`);
    fail('127.0.0.2:1');
    expect(lines).to.have.length(11);
    await env.pass(11_000);
    expect(lines.at(-1)).to.include({ action: 'login', outcome: 'suppressed', suppressed: 90 });
    fail(CLIENT_ADDRESS);
    expect(lines).to.have.length(13);
  });

  it('rate-limits log lines for forbidden actions, but never for successful actions', () => {
    for (let i = 0; i < 150; i++) audit.logRejection(AUDITED_CLIENT, createAdminRequest('fill'), FORBIDDEN_ERROR);
    audit.watchRequest(AUDITED_CLIENT, createAdminRequest('heal')).respond(SUCCESS_RESPONSE);
    audit.close();
    expect(lines.slice(100).map(({ outcome, suppressed }) => [outcome, suppressed])).to.deep.equal([
      ['ok', 0],
      ['suppressed', 50],
    ]);
  });
});
