/** Tests the syntax of `bob: acquire a`, and which of several clients' lines the TUI starts next. */
import { expect } from 'chai';
import { addYesFlag } from '../../../../../tui/commands/parser/confirm.js';
import { complete, joinLines, parseCommand, usageForLine } from '../../../../../tui/commands/parser/index.js';
import { successReply } from '../../../../../tui/commands/runtime/execute.js';
import { isMonitoring, summarizeReply } from '../../../../../tui/commands/runtime/reply-presentation.js';
import type { WaitingLine } from '../../../../../tui/screen/line-binding.js';
import { findStartable, TYPED_LINE_DELAY_MS } from '../../../../../tui/screen/line-order.js';
import { checkCommand } from '../../../../../tui/tools/batch/plain-batch.js';

describe('the client of a line', () => {
  for (const line of ['bob: acquire a', 'bob:acquire a', '  bob:  enqueue(5)', 'bob: trace read user:1'])
    it(`is bob in ${JSON.stringify(line)}`, () => expect(parseCommand(line)).to.include({ client: 'bob', line }));

  it('is not taken from an argument', () => expect(parseCommand('read user:1')).not.to.have.property('client'));

  for (const [line, message] of [
    ['bob:', 'missing the command'],
    ['user:1', 'unknown command "user:1"'],
    ['read: x', 'unknown command "read:"'],
    ['bob: aquire a', 'did you mean acquire'],
    ['bob: alice: size', 'unknown command "alice:"'],
    ['trace bob: size', 'unknown command "bob:"'],
    ['1st: size', 'invalid client name'],
    [`${'b'.repeat(33)}: size`, 'invalid client name'],
    ['leader: size', 'add @leader'],
    ['you: size', "the prompt's own session"],
    ['bob: run a.yaml', 'omit `bob:`'],
  ] as const)
    it(`is an error in ${line}`, () => expect(() => parseCommand(line)).to.throw(message));

  it('is refused in a batch', () => expect(checkCommand('bob: size')).to.include({ code: 'USAGE' }));

  it('precedes the usage hint, the confirmation and a command of several lines', () => {
    expect(usageForLine('bob: acquire ')).to.equal(usageForLine('acquire '));
    expect(addYesFlag(parseCommand('bob: revoke a'))).to.equal('bob: revoke --yes a');
    const lines = joinLines(['bob: enqueue {', 'size: 1', '}']);
    expect(lines.map(({ line }) => line)).to.deep.equal(['bob: enqueue { size: 1 }']);
  });

  it('is not taken from a line inside brackets, which would run a value as a command', () => {
    const lines = joinLines(['enqueue {', 'action: dequeue', '}', 'write(', 'user:status', ', 1)']);
    expect(lines.map(({ line }) => line)).to.deep.equal(['enqueue { action: dequeue }', 'write( user:status , 1)']);
  });

  it('is completed, and selects the locks that are completed', () => {
    const names = { nodes: [], groups: [], heldLocks: ['own'], heldLocksByClient: new Map([['bob', ['left']]]) };
    const textsOf = (line: string) => complete(line, line.length, names).candidates.map(({ text }) => text);
    expect(['bo', 'bob: acq', 'bob: release ', 'kill b', 'partition b', 'pause b'].map(textsOf)).to.deep.equal([
      ['bob:'],
      ['acquire'],
      ['left'],
      ['bob'],
      ['bob'],
      [],
    ]);
  });

  it('is part of a suggested command that needs its session', () => {
    const parsed = parseCommand('bob: acquire a');
    const reply = successReply(parsed.line, { result: { lock: 'a', mode: 'x', token: 1, session: 1 } }, null);
    expect(summarizeReply({ ...reply, parsed })).to.contain('`bob: release a`');
  });
});

describe('the order of the lines in the TUI', () => {
  const next = (queue: readonly WaitingLine[], busy: (string | undefined)[], active_ms: number | null = null) =>
    findStartable(queue, { busy, clients: ['bob'], active_ms })?.line;
  const typed = (...lines: string[]) => lines.map((line) => ({ line }));
  const pasted = (...lines: string[]) => lines.map((line) => ({ line, wasPasted: true as const }));

  it('counts reports as monitoring, but not reads of data or changes', () => {
    const monitoring = ['waits', 'locks', 'lock a', 'status', 'health', 'queues', 'lines', 'sem a', 'faults', 'log'];
    const others = [
      'read a',
      'cat a',
      'get a b',
      'backup a',
      'sem a acquire',
      'heal',
      'run a.yaml',
      'size',
      'job q 1',
      'watch k',
    ];
    expect([...monitoring, ...others].filter((line) => isMonitoring(parseCommand(line)))).to.deep.equal(monitoring);
  });

  it('skips the lines of a client that waits', () => {
    expect(next(typed('bob: locks', 'alice: size'), ['bob'])).to.equal('alice: size');
  });

  it('lets a typed monitoring command and the fault of a client overtake the own command', () => {
    expect(next(typed('read a', 'waits'), [undefined])).to.equal('waits');
    expect(next(pasted('waits', 'kill n1', 'kill bob'), [undefined])).to.equal('kill bob');
  });

  it('starts only a typed line while a command does not wait in the cluster, and only after a delay', () => {
    const queue = [...pasted('alice: size'), ...typed('alice: read a', 'heal')];
    expect([0, TYPED_LINE_DELAY_MS].map((ms) => next(queue, ['bob'], ms))).to.deep.equal([undefined, 'heal']);
  });
});
