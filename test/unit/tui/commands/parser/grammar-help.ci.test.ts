/** Tests the CLI's typing aids: tab completion, signatures and help. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { listCommands } from '../../../../../tui/commands/parser/command-lookup.js';
import { complete, formatUsage, help, parseCommand, usageForLine } from '../../../../../tui/commands/parser/index.js';
import { failureOf } from '../../../../support/failure.js';

const completionNames = { nodes: ['n1', 'n2', 'n3'], groups: ['c', 's0'], heldLocks: ['build'] };

/** Returns the completion candidates at the cursor `|` in `line`, or at the end if there is no `|`. */
function completionsFor(line: string): string[] {
  const cursor = line.includes('|') ? line.indexOf('|') : line.length;
  return complete(line.replace('|', ''), cursor, completionNames).candidates.map((candidate) => candidate.text);
}

describe('command completion', () => {
  it('offers every command with its help text on an empty line', () => {
    const { from, candidates } = complete('', 0, completionNames);
    expect(from).to.equal(0);
    expect(candidates.map((candidate) => candidate.text)).to.deep.equal(listCommands().map(([name]) => name));
    expect(candidates.every((candidate) => candidate.help !== '')).to.equal(true);
  });

  it('completes command names and their aliases', () => {
    expect(completionsFor('enq')).to.deep.equal(['enqueue']);
    expect(completionsFor('ses')).to.deep.equal(['sessions', 'session']);
    expect(completionsFor('qui')).to.deep.equal(['quit']);
    expect(completionsFor('publ')).to.deep.equal(['publish']);
    expect(completionsFor('help st')).to.deep.equal(['stat', 'status', 'start', 'stop']);
    expect(completionsFor('xyz')).to.deep.equal([]);
  });

  it('completes arguments by their type, in both shell and call syntax', () => {
    expect(completionsFor('transfer ')).to.deep.equal(['n1', 'n2', 'n3', 'leader', 'follower', 'owner']);
    expect(completionsFor('transfer(n')).to.deep.equal(['n1', 'n2', 'n3']);
    expect(completionsFor('use a')).to.deep.equal(['auto']);
    const queues = complete('consume ', 8, { ...completionNames, activeQueues: ['default', 'jobs'] }).candidates;
    expect(queues.map(({ text }) => text)).to.deep.equal(['jobs', 'default']);
    const files = complete('get img', 7, {
      ...completionNames,
      recentFiles: ['img/logo.png', 'img/a b', 'notes'],
    }).candidates;
    expect(files.map(({ text }) => text)).to.deep.equal(['img/logo.png']);
    const keys = complete('read p', 6, { ...completionNames, recentKeys: ['price:42', 'p q', 'city'] }).candidates;
    expect(keys.map(({ text }) => text)).to.deep.equal(['price:42']);
    expect(completionsFor('put a b --w ')).to.deep.equal(['quorum', 'all']);
    expect(completionsFor('ack s0.a.1.1 --produce ')).to.deep.equal(['default']);
    expect(completionsFor('ack s0.a.1.1 --produce done ')).to.deep.equal([]);
    expect(completionsFor('focus ')).to.deep.equal(['c', 's0', 'auto']);
    expect(completionsFor('session 4 ')).to.deep.equal(['kill']);
    expect(completionsFor('session(4, k')).to.deep.equal(['kill']);
    expect(completionsFor('start n1 n')).to.deep.equal(['n2', 'n3']);
    expect(completionsFor('transfer(n1 ')).to.deep.equal([]);
  });

  it('completes both sides of a partition, and offers no node twice', () => {
    const at = (line: string) =>
      complete(line, line.length, completionNames).candidates.map((candidate) => candidate.text);
    expect(at('partition ')).to.deep.equal(['n1', 'n2', 'n3', 'leader', 'follower', 'owner', '|']);
    expect(at('partition n1 | n2 ')).to.deep.equal(['n3', 'leader', 'follower', 'owner']);
    expect(at('partition n1 --')).to.deep.equal(['--one-way', '--client', '--json', '--timeout']);
    expect(at('partition(n1, |, n')).to.deep.equal(['n2', 'n3']);
    expect(completionsFor('slow n2 2')).to.deep.equal(['200ms', '2m']);
    expect(completionsFor('lose n2 ')).to.deep.equal(['1%', '10%', '30%']);
  });

  it('completes flags that have not been given yet, and their values', () => {
    expect(completionsFor('log --')).to.deep.equal(['--from', '--group', '--json', '--timeout']);
    expect(completionsFor('log --from 3 --')).to.deep.equal(['--group', '--json', '--timeout']);
    expect(completionsFor('log 5 ')).to.deep.equal(['--from', '--group']);
    expect(completionsFor('log(5) --f')).to.deep.equal(['--from']);
    expect(completionsFor('log --group ')).to.deep.equal(['c', 's0']);
    expect(completionsFor('log --group s')).to.deep.equal(['s0']);
    expect(completionsFor('dequeue --wait ')).to.deep.equal(['200ms', '5s', '2m', '1h', '7d']);
    expect(completionsFor('log -- ')).to.deep.equal([]);
  });

  it('offers --yes only for destructive commands', () => {
    expect(completionsFor('dequeue --y')).to.deep.equal([]);
    expect(completionsFor('revoke build --y')).to.deep.equal(['--yes']);
    expect(completionsFor('session 4 --y')).to.deep.equal([]);
    expect(completionsFor('session 4 kill --y')).to.deep.equal(['--yes']);
    expect(completionsFor('session(4, kill) --y')).to.deep.equal(['--yes']);
  });

  it('completes node IDs after @', () => {
    expect(completionsFor('status @')).to.deep.equal(['@n1', '@n2', '@n3', '@leader', '@follower', '@owner']);
    expect(completionsFor('size() @n2')).to.deep.equal(['@n2']);
  });

  it('offers nothing inside quotes, brackets and free-form values', () => {
    for (const line of ['enqueue ', 'enqueue "en', 'enqueue {a', 'enqueue(["', 'enqueue "a"', 'nonsense '])
      expect(completionsFor(line), line).to.deep.equal([]);
  });

  it('replaces the text from the start of the token to the cursor', () => {
    expect(complete('transfer n', 10, completionNames).from).to.equal(9);
    expect(complete('transfer(n', 10, completionNames).from).to.equal(9);
    expect(complete('log --f 5', 7, completionNames)).to.deep.include({ from: 4 });
    expect(completionsFor('lo|g 5')).to.deep.equal(['locks', 'lock', 'lost', 'log', 'lose']);
  });

  it('never throws, and returns a position within the line for any input', async () => {
    const typed = fc.oneof(
      fc.string({ unit: 'binary' }),
      fc.constantFrom('log(', 'log (', 'enqueue {', 'x(,', '"', '-- @', '('),
    );
    await fc.assert(
      fc.property(typed, fc.nat(40), (line, cursor) => {
        const at = Math.min(cursor, line.length);
        expect(complete(line, at, completionNames).from).to.be.within(0, at);
        expect(usageForLine(line)).to.be.a('string');
      }),
    );
  });

  it('offers only candidates that parse', () => {
    for (const line of [
      'transfer ',
      'session 4 ',
      'focus ',
      'use ',
      'help ',
      'log --group ',
      'dequeue --wait ',
      'status @',
      'groups ',
    ])
      for (const text of completionsFor(line))
        expect(() => parseCommand(line.replace(/@$/, '') + text), line + text).not.to.throw();
  });
});

describe('command signatures', () => {
  it('shows the signature of the command being typed, with parentheses if the user has typed one', () => {
    expect(usageForLine('log')).to.equal('log [n] [--from index] [--group group]');
    expect(usageForLine('log(5')).to.equal('log([n]) [--from index] [--group group]');
    expect(usageForLine('peek')).to.contain('[n=20]');
    expect(usageForLine('partition')).to.equal('partition n1 | n2 n3 [--one-way] [--client id]');
    expect(usageForLine('enqueue "unfinished')).to.equal('enqueue value [--file path]');
    expect(usageForLine('release')).to.equal('release lock [--token token]');
    expect(usageForLine('put')).to.equal(
      'put local path [--create] [--if-version version] [--w quorum|all] [--content-type text] [--metadata value] [--expire duration] [--recursive]',
    );
    expect(usageForLine('write')).to.include('[--durability memory|quorum]');
    expect(usageForLine('-1')).to.equal('exit');
    expect(usageForLine('lo')).to.equal('');
    expect(usageForLine('')).to.equal('');
  });
});

describe('command help', () => {
  it('lists every command with its one-line summary', () => {
    const text = help();
    for (const [name, command] of listCommands())
      expect(text).to.match(new RegExp(`^  ${name}\\b.*${escapeRegExp(command.help)}$`, 'm'));
  });

  it("shows each command's usage, flags and result, with examples that parse", () => {
    for (const [name, command] of listCommands()) {
      const text = help(name);
      expect(text).to.contain(formatUsage(name)).and.contain(command.help).and.contain(command.returns);
      for (const flag of command.flags) expect(text).to.contain(`--${flag.name}`);
      expect(command.examples).not.to.be.empty;
      for (const example of command.examples) {
        const { ahead, word: innerCommand } = parseCommand(example);
        expect(ahead?.word ?? innerCommand).to.equal(name);
      }
    }
  });

  it('wraps prose at 72 columns to fit the narrowest screen', () => {
    const texts = [help(), ...listCommands().map(([name]) => help(name).replace(formatUsage(name), ''))];
    for (const line of texts.flatMap((text) => text.split('\n'))) {
      const isProse = !/^( |returns )/.test(line);
      if (isProse) expect(line.length, line).to.be.at.most(72);
    }
  });

  it('starts each paragraph on a new line, and wraps only where the next word would not fit', () => {
    for (const [name, { details }] of listCommands()) {
      for (const paragraph of details.split('\n')) {
        const wrappedPattern = paragraph.split(' ').map(escapeRegExp).join('[ \n]');
        const [found] = new RegExp(`^${wrappedPattern}$`, 'm').exec(help(name)) ?? [];
        const lines = found?.split('\n') ?? [];
        expect(lines.join(' ')).to.equal(paragraph);
        for (const [i, line] of lines.slice(1).entries())
          expect(`${lines[i]} ${line.split(' ')[0]}`.length, line).to.be.above(72);
      }
    }
  });

  it('lists the exit codes in the help for exit and quit', () => {
    expect(help('quit')).to.equal(help('exit')).and.contain('130');
  });

  it('suggests a command for a misspelled name', () => {
    const error = failureOf(() => help('dequeu'));
    expect(error.code).to.equal('UNKNOWN_WORD');
    expect(error.details).to.include({ suggestion: 'dequeue' });
  });
});

function escapeRegExp(text: string): string {
  return text.replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
}
