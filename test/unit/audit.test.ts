/** The audit log: which requests are logged, what a line contains, and its rate limits. */
import { expect } from 'chai';
import { FAULT_COMMANDS } from '../../node/faults/injection.js';
import type { Client } from '../../node/network/client.js';
import { type AuditLine, AuditLog } from '../../node/requests/audit.js';
import { encode } from '../../protocol/codec.js';
import { type Envelope, encodeEnvelope } from '../../protocol/envelope.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Message } from '../../protocol/messages.js';
import { OPERATIONS, type OperationName } from '../../protocol/operations.js';
import { hashSecret } from '../../protocol/secret.js';
import { FakeWorld } from './fake-world.js';

const ADDRESS = '127.0.0.1:5000';
const RANDOM = 'R'.repeat(43);
const SECRET = `bob@concord/${RANDOM}`;
const CLIENT = { number: 1, user: 'ann', address: ADDRESS, respond() {} } as unknown as Client;
const DONE: Message = { kind: 'answer', correlation: 1, value: null };
const FORBIDDEN = new ConcordError('FORBIDDEN');

function envelope(name: OperationName, argument: unknown, about = ''): Envelope {
  const place = { group: 'c', session: 7, lane: 1, confirmed: 0, deadline_ms: 1, fence: '', principal: 'ann' };
  return { ...place, name: about, operation: OPERATIONS[name].number, body: encode(argument) };
}

const admin = (word: string, argument: unknown = {}): Message => ({
  kind: 'admin',
  correlation: 1,
  deadline_ms: 1,
  word,
  argument,
});
const failure = (code: string, definite: boolean): Message => ({
  kind: 'failure',
  correlation: 1,
  code,
  message: '',
  definite,
  details: {},
});

describe('the audit log', () => {
  let world: FakeWorld;
  let lines: AuditLine[];
  let audit: AuditLog;

  beforeEach(() => {
    world = new FakeWorld();
    lines = [];
    audit = new AuditLog(world.scheduler, (_, line) => lines.push(line));
  });

  it('covers every operation that can require the `operate` permission', () => {
    // Also finds a permission that depends on the argument, which the audit log cannot derive by itself.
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
        CLIENT,
        { kind: 'command', correlation: 1, envelope: encodeEnvelope(envelope(name, [])) },
        FORBIDDEN,
      );
    expect(lines.map(({ action }) => action)).to.deep.equal(privileged);
    lines.length = 0;
    for (const name of privileged) audit.watchCommand(CLIENT, envelope(name, [])).respond(DONE);
    const routine = privileged.filter((name) => !lines.some(({ action }) => action === name));
    expect(routine).to.have.members(['session.open', 'file.holds']);
  });

  it('covers admin requests that change something, but not monitoring', () => {
    const words = [...FAULT_COMMANDS.filter((word) => word !== 'faults'), 'transfer', 'skip', 'compare', 'invited'];
    for (const word of [...words, 'status', 'metrics', 'faults', 'cache'])
      audit.watch(CLIENT, admin(word)).respond(DONE);
    expect(lines.map(({ action }) => action)).to.deep.equal(words);
  });

  it('logs the start of a backup, but not the requests that read its data', () => {
    for (const argument of [{ group: 's0' }, { reading: 1 }])
      audit.watch(CLIENT, admin('backup', argument)).respond(DONE);
    expect(lines.map(({ action, target }) => [action, target])).to.deep.equal([['backup', 's0']]);
  });

  it('does not audit ordinary commands, or a client that closes its own session', () => {
    expect(audit.watchCommand(CLIENT, envelope('queue.enqueue', [Buffer.from('1')]))).to.equal(CLIENT);
    expect(audit.watchCommand(CLIENT, envelope('session.close', [7]))).to.equal(CLIENT);
    expect(audit.watchCommand(CLIENT, envelope('session.close', [8]))).not.to.equal(CLIENT);
  });

  it('logs a retried command once', () => {
    for (const response of [failure('NOT_LEADER', true), DONE, DONE])
      audit.watchCommand(CLIENT, envelope('queue.clear', ['dead', 0], 'jobs')).respond(response);
    const what = { action: 'queue.clear', target: 'jobs', detail: 'jobs: purge dead', request: 'c/7/1' };
    expect(lines).to.deep.equal([{ user: 'ann', address: ADDRESS, ...what, outcome: 'ok', suppressed: 0 }]);
  });

  it('logs an indefinite error as an unknown outcome', () => {
    audit.watchCommand(CLIENT, envelope('lock.revoke', ['k', 0])).respond(failure('NOT_LEADER', false));
    expect(lines.map(({ outcome }) => outcome)).to.deep.equal(['unknown']);
  });

  it('never logs a secret, hash or private key', () => {
    const hash = hashSecret(SECRET);
    audit.watchCommand(CLIENT, envelope('user.set', [SECRET, null, 1, hash, 0])).respond(DONE);
    audit.watch(CLIENT, admin('certificate', { cert: RANDOM, key: RANDOM, ca: RANDOM })).respond(DONE);
    for (const shown of [SECRET, RANDOM])
      audit.logFailedLogin(ADDRESS, Buffer.from(shown), new ConcordError('LOGIN_FAILED'));
    expect(lines.map(({ user }) => user)).to.deep.equal(['ann', 'ann', 'bob', null]);
    for (const hidden of [RANDOM, hash.toString('hex'), hash.toString('base64'), String([...hash])])
      expect(JSON.stringify(lines)).not.to.include(hidden);
  });

  it('limits login failures per host, and logs how many it suppressed', async () => {
    const fail = (address: string) =>
      audit.logFailedLogin(address, Buffer.from(SECRET), new ConcordError('LOGIN_FAILED'));
    for (let port = 1; port <= 100; port++) fail(`127.0.0.1:${port}`);
    fail('127.0.0.2:1');
    expect(lines).to.have.length(11);
    await world.pass(11_000);
    expect(lines.at(-1)).to.include({ action: 'login', outcome: 'suppressed', suppressed: 90 });
    fail(ADDRESS);
    expect(lines).to.have.length(13);
  });

  it('rate-limits log lines for forbidden actions, but never for successful actions', () => {
    for (let i = 0; i < 150; i++) audit.logRejection(CLIENT, admin('fill'), FORBIDDEN);
    audit.watch(CLIENT, admin('heal')).respond(DONE);
    audit.close();
    expect(lines.slice(100).map(({ outcome, suppressed }) => [outcome, suppressed])).to.deep.equal([
      ['ok', 0],
      ['suppressed', 50],
    ]);
  });
});
