/** Tests parsing of the CLI's lock commands: multiple locks, modes, fences and semaphore permits. */
import { expect } from 'chai';
import { LIMITS } from '../../../../../protocol/limits.js';
import { LOCK_SERVICE } from '../../../../../protocol/schema/services/locks.js';
import { complete, parseCommand, usageForLine } from '../../../../../tui/commands/parser/index.js';
import { createWithLockCommand } from '../../../../../tui/tools/with-lock/options.js';
import { failureOf } from '../../../../support/failure.js';

const completionNames = { nodes: ['n1'], groups: ['c'], heldLocks: ['build', 'deploy'] };

/** Parses a command line and clears its `line` field, so that equivalent syntaxes compare equal. */
function parseWithoutSource(line: string): object {
  return { ...parseCommand(line), line: '' };
}

/** Returns the [code, position] of the parse error for `line`. */
function parseErrorOf(line: string): unknown[] {
  const error = failureOf(() => parseCommand(line));
  return [error.code, error.details['position']];
}

function completionsFor(line: string): string[] {
  return complete(line, line.length, completionNames).candidates.map((candidate) => candidate.text);
}

describe('parsing of acquire and try', () => {
  it('accepts one or more locks in shell or call syntax, with flags in any position', () => {
    expect(parseWithoutSource('acquire(a, b) --mode s,x --wait 5s')).to.deep.equal(
      parseWithoutSource('acquire --wait 5s a --mode s,x b'),
    );
    expect(parseCommand('acquire a b --mode s,x --hold 1m --delay 0 --note "at night"')).to.deep.include({
      arguments: { locks: ['a', 'b'] },
      flags: { mode: ['s', 'x'], hold: 60_000, delay: 0, note: 'at night' },
      effect: 'changes',
    });
    expect(parseCommand('try "a b" @n1')).to.deep.include({ arguments: { locks: ['a b'] }, node: 'n1' });
    expect(parseCommand('acquire -- --a').arguments).to.deep.equal({ locks: ['--a'] });
  });

  it('rejects invalid lock names, modes and notes, and reports the position', () => {
    expect(parseErrorOf('acquire')).to.deep.equal(['USAGE', 7]);
    expect(parseErrorOf('acquire a b a')).to.deep.equal(['USAGE', 12]);
    expect(parseErrorOf('acquire a {b: 1}')).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf('acquire a ""')).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf(`acquire a ${'x'.repeat(LIMITS.name_length_max + 1)}`)).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf('acquire a --mode y')).to.deep.equal(['USAGE', 17]);
    expect(parseErrorOf('acquire a --mode s,,x')).to.deep.equal(['USAGE', 17]);
    expect(parseErrorOf(`acquire a --note ${'x'.repeat(LOCK_SERVICE.limits.note_length_max.value + 1)}`)).to.deep.equal(
      ['USAGE', 17],
    );
    expect(parseErrorOf('try a --wait 5s')).to.deep.equal(['USAGE', 6]);
    const many = Array.from({ length: LOCK_SERVICE.limits.locks_per_request_max.value + 1 }, (_, i) => `k${i}`).join(
      ' ',
    );
    expect(parseErrorOf(`acquire ${many}`)[0]).to.equal('USAGE');
  });
});

describe('parsing of fences', () => {
  it('parses "lock:token" as an argument, and as --fence on every command that a Raft group serves', () => {
    expect(parseCommand('fence build:118').arguments).to.deep.equal({ fence: { lock: 'build', token: 118 } });
    expect(parseCommand('fence a:b:7').arguments).to.deep.equal({ fence: { lock: 'a:b', token: 7 } });
    for (const line of ['enqueue 5', 'dequeue', 'size', 'acquire a', 'release a', 'locks', 'sem p', 'revoke a'])
      expect(parseCommand(`${line} --fence build:118`).flags, line).to.deep.include({
        fence: { lock: 'build', token: 118 },
      });
  });

  it('rejects --fence on commands that no Raft group serves', () => {
    for (const line of ['status', 'log', 'kill n1', 'help', 'sessions']) {
      const error = failureOf(() => parseCommand(`${line} --fence build:118`));
      expect(error.code, line).to.equal('USAGE');
      expect(error.message, line).to.contain('does not support --fence');
    }
  });

  it('rejects a malformed fence', () => {
    for (const text of ['build', 'build:', ':5', 'build:0', 'build:-1', 'build:1.5', 'build:x', '9007199254740993:'])
      expect(parseErrorOf(`fence ${text}`), text).to.deep.equal(['USAGE', 6]);
  });
});

describe('parsing of other lock and semaphore commands', () => {
  it('classifies each command as reading, changing or destructive', () => {
    const effect = (line: string) => parseCommand(line).effect;
    expect(['release a', 'convert a x', 'sem p acquire', 'sem p set 3'].map(effect)).to.deep.equal(
      Array(4).fill('changes'),
    );
    expect(['holds', 'locks', 'lock a', 'waits', 'fence a:1', 'sem p'].map(effect)).to.deep.equal(
      Array(6).fill('reads'),
    );
    expect(effect('revoke a --after 10s')).to.equal('destroys');
  });

  it('parses lock modes, tokens and permit counts', () => {
    expect(parseCommand('convert a u').arguments).to.deep.equal({ lock: 'a', mode: 'u' });
    expect(parseErrorOf('convert a')).to.deep.equal(['USAGE', 9]);
    expect(parseErrorOf('convert a X')).to.deep.equal(['USAGE', 10]);
    expect(parseCommand('release a --token 118').flags).to.deep.equal({ token: 118 });
    expect(parseCommand('sem p set 0').arguments).to.deep.equal({ name: 'p', action: 'set', n: 0 });
    expect(parseCommand('sem(p, acquire, 2)').arguments).to.deep.equal({ name: 'p', action: 'acquire', n: 2 });
    expect(parseErrorOf('sem p acquire -1')).to.deep.equal(['USAGE', 14]);
    expect(parseErrorOf('sem p take')).to.deep.equal(['USAGE', 6]);
  });

  it('accepts a lock mode as a word', () => {
    expect(parseCommand('acquire a b c --mode shared,u,exclusive').flags).to.deep.equal({ mode: ['s', 'u', 'x'] });
    expect(parseCommand('convert a update').arguments).to.deep.equal({ lock: 'a', mode: 'u' });
    expect(
      createWithLockCommand().parse(['k', '--mode', 'shared', '--', 'true'], { from: 'user' }).opts()['mode'],
    ).to.equal('s');
  });

  it('completes the names of held locks, lock modes and semaphore actions', () => {
    expect(completionsFor('release ')).to.deep.equal(['build', 'deploy']);
    expect(completionsFor('convert b')).to.deep.equal(['build']);
    expect(completionsFor('convert build ')).to.deep.equal(['exclusive', 'update', 'shared']);
    expect(completionsFor('acquire k --mode ')).to.deep.equal(['exclusive', 'update', 'shared']);
    expect(completionsFor('sem p ')).to.deep.equal(['set', 'acquire', 'release']);
    expect(completionsFor('acquire ')).to.deep.equal([]);
    expect(completionsFor('acquire k --f')).to.deep.equal(['--fence']);
    expect(completionsFor('status --f')).to.deep.equal([]);
  });

  it('shows the signatures of acquire, convert, sem and fence', () => {
    expect(usageForLine('acquire')).to.equal(
      'acquire lock... [--wait duration] [--mode mode] [--hold duration] [--delay duration] [--min-hold duration] [--note text]',
    );
    expect(usageForLine('convert(')).to.equal('convert(lock, shared|update|exclusive) [--wait duration]');
    expect(usageForLine('sem')).to.equal('sem name [set|acquire|release] [n] [--wait duration] [--limit permits]');
    expect(usageForLine('fence')).to.equal('fence lock:token');
  });

  it('accepts a quoted list of modes with spaces', () => {
    expect(parseCommand('acquire a b --mode "s, x"').flags).to.deep.equal({ mode: ['s', 'x'] });
  });
});
