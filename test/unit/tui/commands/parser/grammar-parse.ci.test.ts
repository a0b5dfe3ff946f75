/** Tests parsing of command lines: shell and call syntax, flags, @node, and error positions. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { ConcordError } from '../../../../../protocol/errors.js';
import {
  isBlankLine,
  joinShellArguments,
  LINE_BYTES_MAX,
  parseCommand,
} from '../../../../../tui/commands/parser/index.js';
import { failureOf } from '../../../../support/failure.js';

/** Parses a command line and clears its `line` field, so that equivalent syntaxes compare equal. */
function parseWithoutSource(line: string): object {
  return { ...parseCommand(line), line: '' };
}

/** Returns the [code, position] of the parse error for `line`. */
function parseErrorOf(line: string): unknown[] {
  const error = failureOf(() => parseCommand(line));
  const { position } = error.details;
  return [error.code, position];
}

describe('command line parser', () => {
  it('parses a command identically with and without parentheses', () => {
    expect(parseWithoutSource('enqueue(5)')).to.deep.equal(parseWithoutSource('enqueue 5'));
    expect(parseWithoutSource('dequeue() --wait 5s @n2')).to.deep.equal(parseWithoutSource('dequeue --wait 5s @n2'));
    expect(parseWithoutSource(' log( 50 ) --from 100 --json ')).to.deep.equal(
      parseWithoutSource('log 50 --from=100 --json'),
    );
    expect(parseWithoutSource('session(4, kill) --yes')).to.deep.equal(parseWithoutSource('session 4 kill --yes'));
    expect(parseWithoutSource('status')).to.deep.equal(parseWithoutSource('status()'));
  });

  it('accepts a name that starts with a tag without quotes', () => {
    for (const name of ['{shop}orders', '{shop}', '{user:1}cart', '{bull}{mail}', '{bull}*'])
      for (const line of ['why %', 'why(%, 1)', 'get %', 'lock %', 'queues %', 'why jobs --key %'])
        expect(parseWithoutSource(line.replace('%', name))).to.deep.equal(
          parseWithoutSource(line.replace('%', `"${name}"`)),
        );
  });

  it('suggests --key for a job ID that is not a number', () => {
    for (const line of ['why jobs order-7', 'job jobs order-7 retry'])
      expect(failureOf(() => parseCommand(line)).message).to.contain('use --key');
  });

  it('rejects a malformed object as a value, even if it looks like a tagged name', () => {
    for (const value of ['{a}', '{a:b}', '{a:1}}']) expect(parseErrorOf(`produce jobs ${value}`)[0]).to.equal('USAGE');
  });

  it('reads a shell argument that starts with a tag as a string value', () => {
    expect(joinShellArguments(['produce', 'jobs', '{shop}orders'])).to.equal('produce jobs "{shop}orders"');
  });

  it('keeps the original text of the line', () => {
    expect(parseCommand('  enqueue( 5 ) ').line).to.equal('  enqueue( 5 ) ');
  });

  it('resolves command aliases', () => {
    expect(['exit', 'quit', '-1'].map((line) => parseCommand(line).word)).to.deep.equal(['exit', 'exit', 'exit']);
  });

  it('treats a trailing @name as the target node, but not in quotes, in parentheses or after --', () => {
    expect(parseWithoutSource('enqueue @home @n2'))
      .to.include({ node: 'n2' })
      .and.deep.include({ arguments: { x: '@home' } });
    expect(parseWithoutSource('enqueue "@n2"'))
      .to.include({ node: null })
      .and.deep.include({ arguments: { x: '@n2' } });
    expect(parseWithoutSource('enqueue(@n2)'))
      .to.include({ node: null })
      .and.deep.include({ arguments: { x: '@n2' } });
    expect(parseWithoutSource('enqueue -- @n2'))
      .to.include({ node: null })
      .and.deep.include({ arguments: { x: '@n2' } });
    expect(parseErrorOf('enqueue @n2')).to.deep.equal(['USAGE', 11]);
  });

  it('accepts @node before the flags, unless the command needs that token as a value', () => {
    expect(parseWithoutSource('size @n2 --json')).to.deep.equal(parseWithoutSource('size --json @n2'));
    expect(parseWithoutSource('size() @n2 --json')).to.deep.equal(parseWithoutSource('size --json @n2'));
    expect(parseWithoutSource('write k v @n2 --expire 5s')).to.deep.equal(
      parseWithoutSource('write k v --expire 5s @n2'),
    );
    expect(parseWithoutSource('enqueue @n2 --file x')).to.include({ node: 'n2' });
    expect(parseWithoutSource('produce mail @bob --delay 5s')).to.deep.include({
      node: null,
      arguments: { queue: 'mail', body: '@bob' },
    });
  });

  it('accepts flags anywhere between the command name and --', () => {
    expect(parseWithoutSource('log --from 3 5')).to.deep.equal(parseWithoutSource('log 5 --from 3'));
    expect(parseWithoutSource('enqueue -- --json')).to.deep.include({ arguments: { x: '--json' }, flags: {} });
    expect(parseWithoutSource('enqueue "--json"')).to.deep.include({ arguments: { x: '--json' }, flags: {} });
    expect(parseWithoutSource('enqueue -5')).to.deep.include({ arguments: { x: -5 } });
  });

  it('fills in default arguments, and lets a flag replace an argument', () => {
    expect(parseWithoutSource('peek q')).to.deep.include({ arguments: { queue: 'q', n: 20 } });
    expect(parseWithoutSource('enqueue --file "a b"')).to.deep.include({ arguments: {}, flags: { file: 'a b' } });
    expect(parseErrorOf('enqueue 5 --file x')).to.deep.equal(['USAGE', 8]);
  });

  it('classifies a command as having no effect, reading, changing or destructive', () => {
    const effect = (line: string) => parseCommand(line).effect;
    expect(['help', 'status', 'enqueue 5', 'session 4', 'session 4 kill'].map(effect)).to.deep.equal([
      'none',
      'reads',
      'changes',
      'reads',
      'destroys',
    ]);
  });

  it('rejects flags inside the parentheses and values after them', () => {
    expect(parseErrorOf('enqueue(--json)')).to.deep.equal(['USAGE', 8]);
    expect(parseErrorOf('enqueue(5, --timeout 5s)')).to.deep.equal(['USAGE', 21]);
    expect(parseErrorOf('dequeue(@n2)')).to.deep.equal(['USAGE', 8]);
    expect(parseErrorOf('enqueue(5) 6')).to.deep.equal(['USAGE', 11]);
    expect(parseErrorOf('enqueue(5)6')).to.deep.equal(['USAGE', 10]);
  });

  it('reports the position of unbalanced parentheses and misplaced commas', () => {
    expect(parseErrorOf('enqueue(')).to.deep.equal(['USAGE', 7]);
    expect(parseErrorOf('enqueue(5')).to.deep.equal(['USAGE', 7]);
    expect(parseErrorOf('enqueue(5,')).to.deep.equal(['USAGE', 7]);
    expect(parseErrorOf('enqueue(,)')).to.deep.equal(['USAGE', 8]);
    expect(parseErrorOf('enqueue(5,)')).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf('enqueue(a b)')).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf('enqueue(f(x))')).to.deep.equal(['USAGE', 9]);
  });

  it('rejects a second value for enqueue, and suggests quoting', () => {
    for (const line of ['enqueue(jobs, 5)', 'enqueue jobs 5']) {
      const error = failureOf(() => parseCommand(line));
      expect(error.code).to.equal('USAGE');
      expect(error.message).to.contain('one value').and.contain('Quote a string');
    }
  });

  it('explains typographic quotes and quotes added by a spreadsheet export', () => {
    const message = (line: string) => failureOf(() => parseCommand(line)).message;
    expect(message('enqueue “hello world”')).to.match(/^typographic quotes do not delimit a string/);
    expect(message('write title “hello”')).to.match(/^the typographic quote would be part of the value/);
    expect(message('"enqueue ""hello"""')).to.match(
      /^the command line is enclosed in quotes, as in a spreadsheet export/,
    );
  });

  it('rejects missing, extra, unknown, duplicate and invalid arguments or flags', () => {
    expect(parseErrorOf('transfer')).to.deep.equal(['USAGE', 8]);
    expect(parseErrorOf('status all')).to.deep.equal(['USAGE', 7]);
    expect(parseErrorOf('log --wait 5s')).to.deep.equal(['USAGE', 4]);
    expect(parseErrorOf('log --from')).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf('log --from --json')).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf('log --from 1 --from 2')).to.deep.equal(['USAGE', 13]);
    expect(parseErrorOf('log --json=yes')).to.deep.equal(['USAGE', 4]);
    for (const n of ['0', '501', '1.5', 'x', '"5"']) expect(parseErrorOf(`log ${n}`), n).to.deep.equal(['USAGE', 4]);
    expect(parseErrorOf(`use ${'n'.repeat(33)}`)).to.deep.equal(['USAGE', 4]);
  });

  it('names a missing or invalid argument as the usage text does', () => {
    const message = (line: string) => failureOf(() => parseCommand(line)).message;
    expect(message('acquire')).to.match(/^missing argument <lock>; usage: acquire lock\.\.\./);
    expect(message('ack')).to.match(/^missing argument <receipt>; usage: ack receipt\.\.\./);
    expect(message('redrive jobs al')).to.equal('n must be an integer of at least 1 or all, got "al"');
    // The parser reports the missing message ID, so that the user is not asked to confirm an incomplete command.
    expect(message('queue jobs remove --yes')).to.equal('remove needs a message ID, as listed by `peek`');
  });

  it('parses both sides of a partition, with or without spaces around the bar', () => {
    const sides = { arguments: { sides: { left: ['n1'], right: ['n2', 'n3'] } } };
    expect(parseWithoutSource('partition n1 | n2 n3')).to.deep.include(sides);
    expect(parseWithoutSource('partition n1|n2 n3')).to.deep.include(sides);
    expect(parseWithoutSource('partition(n1, |, n2, n3)')).to.deep.include(sides);
    expect(parseWithoutSource(joinShellArguments(['partition', 'n1', '|', 'n2', 'n3']))).to.deep.include(sides);
    expect(parseWithoutSource('partition --one-way "n1" | n2 n3')).to.deep.include({
      ...sides,
      flags: { 'one-way': true },
    });
  });

  it('reports the position of an error in the sides of a partition', () => {
    expect(parseErrorOf('partition')).to.deep.equal(['USAGE', 9]);
    expect(parseErrorOf('partition n1 n2')).to.deep.equal(['USAGE', 15]);
    expect(parseErrorOf('partition n1 |')).to.deep.equal(['USAGE', 14]);
    expect(parseErrorOf('partition | n1')).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf('partition n1 | n2 | n3')).to.deep.equal(['USAGE', 18]);
    expect(parseErrorOf('partition n1|n2 n1')).to.deep.equal(['USAGE', 16]);
    expect(parseErrorOf('partition n1 | {a: 1}')).to.deep.equal(['USAGE', 15]);
    expect(parseErrorOf(`partition n1 | ${'n'.repeat(33)}`)).to.deep.equal(['USAGE', 15]);
  });

  it('suggests a correction for a misspelled command, flag or keyword', () => {
    const suggestionFor = (line: string) => {
      const { suggestion } = failureOf(() => parseCommand(line)).details;
      return suggestion;
    };
    expect(failureOf(() => parseCommand('enqeue 5')).code).to.equal('UNKNOWN_WORD');
    expect(failureOf(() => parseCommand('enqeue 5')).message).to.contain('did you mean enqueue?');
    expect(suggestionFor('dequeu')).to.equal('dequeue');
    expect(suggestionFor('Status')).to.equal('status');
    expect(['unlock k', 'push 5', 'pop', 'quti'].map(suggestionFor)).to.deep.equal([
      'release',
      'enqueue',
      'dequeue',
      'quit',
    ]);
    expect(suggestionFor('log --form 3')).to.equal('--from');
    expect(suggestionFor('session 4 kil')).to.equal('kill');
    expect(suggestionFor('xyzzy')).to.equal(undefined);
  });

  it('treats an empty line or a comment as blank', () => {
    expect(['', '   ', '# enqueue(5)', '  #x'].map(isBlankLine)).to.deep.equal([true, true, true, true]);
    expect(isBlankLine('size # 5')).to.equal(false);
    expect(parseErrorOf('# x')).to.deep.equal(['USAGE', 0]);
  });

  it('accepts lines of up to 1 MiB and rejects longer lines', () => {
    const line = `enqueue "${'x'.repeat(LINE_BYTES_MAX - 10)}"`;
    expect(parseWithoutSource(line)).to.deep.include({ arguments: { x: 'x'.repeat(LINE_BYTES_MAX - 10) } });
    expect(parseErrorOf(`${line} `)).to.deep.equal(['USAGE', 0]);
    expect(parseErrorOf(`enqueue ${'é'.repeat(LINE_BYTES_MAX / 2)}`)).to.deep.equal(['USAGE', 0]);
    expect(parseErrorOf(`enqueue(${'a,'.repeat(500_000)}a)`)).to.deep.equal(['USAGE', 10]);
    expect(parseErrorOf(`enqueue -- ${'a '.repeat(500_000)}`)).to.deep.equal(['USAGE', 13]);
  });

  it('returns a command or throws a ConcordError with a position for any input', async () => {
    const pieces = fc.constantFrom(
      'enqueue',
      'log',
      'session',
      '(',
      ')',
      ',',
      ' ',
      '{',
      '}',
      '[',
      ']',
      '"',
      '\\',
      ':',
      '--',
      '--json',
      '--from',
      '=',
      '@n1',
      'hex:',
      '5',
      '-',
      'kill',
      '#',
      'é',
      '\u0000',
    );
    const line = fc.oneof(
      fc.string({ unit: 'binary' }),
      fc.array(pieces, { maxLength: 12 }).map((parts) => parts.join('')),
    );
    await fc.assert(
      fc.property(line, (typed) => {
        try {
          expect(parseCommand(typed).line).to.equal(typed);
        } catch (error) {
          expect(error).to.be.instanceOf(ConcordError);
          const { code, details } = error as ConcordError;
          expect(code).to.be.oneOf(['USAGE', 'UNKNOWN_WORD']);
          expect(details).to.have.property('position').within(0, typed.length);
        }
      }),
      { numRuns: 1000 },
    );
  });
});

describe('conversion of shell arguments to a command line', () => {
  it('keeps each shell argument as one token', () => {
    const value = (...args: string[]) => (parseCommand(joinShellArguments(args)).arguments as { x: unknown }).x;
    expect(value('enqueue', '5')).to.equal(5);
    expect(value('enqueue', '"5"')).to.equal('5');
    expect(value('enqueue', 'hello  world')).to.equal('hello  world');
    expect(value('enqueue', '')).to.equal('');
    expect(value('enqueue', 'say "hi"')).to.equal('say "hi"');
    expect(value('enqueue', '{a: [1, 2]}')).to.deep.equal({ a: [1, 2] });
    expect(value('enqueue', '[draft] hello')).to.equal('[draft] hello');
    expect(value('enqueue(5)')).to.equal(5);
    expect(parseCommand(joinShellArguments(['log', '5', '--json', '@n2']))).to.deep.include({
      flags: { json: true },
      node: 'n2',
    });
  });
});
