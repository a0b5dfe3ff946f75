/** Tests that punctuation that a newcomer types does what it appears to do, or fails. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { addYesFlag } from '../../../../../tui/commands/parser/confirm.js';
import {
  complete,
  formatValue,
  joinShellArguments,
  NO_COMPLETION_NAMES,
  parseCommand,
} from '../../../../../tui/commands/parser/index.js';
import { failureOf } from '../../../../support/failure.js';

const meaningOf = (line: string) => ({ ...parseCommand(line), line: '' });
const fromShell = (...args: string[]) => parseCommand(joinShellArguments(args));

describe('punctuation in a command', () => {
  for (const [typed, meant] of [
    ['enqueue (5)', 'enqueue 5'],
    ['write (city, Oslo) --expire 5s @n2', 'write city Oslo --expire 5s @n2'],
    ['dequeue\u00a0() @n2', 'dequeue @n2'],
    ["acquire 'deploy'", 'acquire deploy'],
    [`write ('a b', 'c, "d")')`, 'write "a b" "c, \\"d\\")"'],
    ["enqueue '5'", 'enqueue "5"'],
    ["enqueue 'it\\'s'", "enqueue it's"],
    ["write k {'a': ['b', \"c's\"]}", 'write k {"a": ["b", "c\'s"]}'],
    ["write O'Brien d'Arc", 'write "O\'Brien" "d\'Arc"'],
    ["write(dogs', l’été)", 'write "dogs\'" "l’été"'],
    ['write\tk "a\t\tb"', 'write k "a\\t\\tb"'],
    ["acquire k --note='a b'", 'acquire k --note "a b"'],
    ['produce(q, 1) --key="a"', 'produce q 1 --key a'],
    ['job-update q 1 --body={a:1}', 'job-update q 1 --body {a: 1}'],
    ["user bob read 'jobs*'", 'user bob read jobs*'],
    ["ack 's1.jobs.1.1'", 'ack s1.jobs.1.1'],
    ["trace write (k, 'a b') --otlp f", 'trace --otlp f write k "a b"'],
  ] as const)
    it(`reads ${typed} as ${meant}`, () => {
      expect(meaningOf(typed)).to.deep.equal({ ...meaningOf(meant), notes: [] });
    });

  for (const [typed, message] of [
    ['enqueue(5);', 'unexpected semicolon'],
    ['write "city", "Oslo"', 'unexpected comma'],
    ['write city = Oslo', 'one key and one value'],
    ['write (city) Oslo', 'only flags and @node'],
    ["write k 'O'Brien'", 'apostrophe'],
    ["enqueue '{", 'missing closing quote'],
    ['enqueue {“a”: 1}', 'typographic quotes'],
    ['enqueue [‘a’]', 'typographic quotes'],
    ['enqueue "a\u0007"', 'not valid in JSON'],
    ['release report shared', 'no mode'],
  ] as const)
    it(`rejects ${JSON.stringify(typed)}`, () => {
      expect(failureOf(() => parseCommand(typed)).message).to.contain(message);
    });

  for (const [advice, ...lines] of [
    ['--mode shared', 'acquire report shared', 'try report READ', 'acquire(report, s)', 'acquire shared report'],
    ['--mode exclusive', 'acquire report exclusive', 'acquire report write'],
    ['options are flags', 'acquire a 5s', 'acquire(a, mode=s)', 'acquire a wait'],
    ['list only lock names', 'acquire lock a', 'acquire a and b', 'acquire a @n2 b'],
    ['the comma', 'write city, Oslo', 'enqueue 5,', 'acquire a,b', 'ack s1.q.1.1 --produce done, 5'],
    ['the semicolon', 'enqueue 5;', 'acquire deploy;', 'produce q 1 --key a;'],
    ['the parenthesis', 'produce jobs (5)', 'enqueue 5)'],
    ['the quote', 'enqueue `a`', 'enqueue a"', "write decade '90s", 'produce q 1 --header a="b"'],
    ['separate arguments with spaces only', 'write city: Oslo', 'write city= Oslo', 'write city =Oslo'],
    ['by position', 'enqueue(x=5)', 'write(key=city, Oslo)'],
    ['typographic quote', 'acquire “deploy”', 'write k ‘a’', 'read «k»'],
    ['dash', 'acquire a —yes', 'enqueue −5', 'acquire a -s'],
    ['angle brackets', 'acquire <deploy>'],
    ['control character', 'acquire deploy\u200b', 'enqueue a\u001bb'],
    ['stored as a string', `enqueue '{"a":1}'`, `enqueue '"3.10"'`],
    ['backslash', "write path 'C:\\new'"],
  ] as const)
    it(`refuses lines such as ${JSON.stringify(lines[0])} with "${advice}"`, () => {
      for (const line of lines) expect(failureOf(() => parseCommand(line)).message, line).to.contain(advice);
    });

  it('accepts ordinary or quoted arguments', () => {
    for (const line of [
      'acquire shared',
      'acquire a b --mode s,x',
      'acquire report "shared"',
      'write "city," \'5;\'',
      'write user:1 f(x)',
      'write k YQ==',
      'keys user:',
      'enqueue -x',
      'enqueue {a: "1\u00a0000"}',
      'enqueue "a\\u00a0b"',
      'enqueue {\u00a0a: 1}',
      'enqueue 👩‍💻',
      'queue jobs set rate=5/1s',
    ])
      expect(() => parseCommand(line), line).not.to.throw();
  });

  it('confirms a call that has a space before its parenthesis', () => {
    expect(meaningOf(addYesFlag(parseCommand('purge (jobs) @n2')))).to.deep.equal(meaningOf('purge jobs --yes @n2'));
  });
});

describe('text with punctuation', () => {
  const PIECES = [...`'"()[]{},;:=\\ \t\u00a0\u200b“”‘’\`#@-`, 'a', 'é', '5', 'shared', '--'];
  const text = fc.array(fc.constantFrom(...PIECES), { minLength: 1, maxLength: 6 }).map((pieces) => pieces.join(''));
  const RUNS = { numRuns: 1500 };

  it('parses back from its printed form, in every syntax', async () => {
    await fc.assert(
      fc.property(text, text, (key, value) => {
        const [a, b] = [formatValue(key), formatValue(value)];
        for (const line of [`write ${a} ${b}`, `write(${a},${b})`, `write (${a}, ${b}) @n1`])
          expect(parseCommand(line).arguments, line).to.deep.equal({ key, value });
        const nested = parseCommand(`enqueue ${formatValue({ [key]: [value] })}`);
        expect(nested.arguments).to.deep.equal({ x: { [key]: [value] } });
      }),
      RUNS,
    );
  });

  it('parses back from its completion', async () => {
    await fc.assert(
      fc.property(text, (key) => {
        for (const candidate of complete('read ', 5, { ...NO_COMPLETION_NAMES, recentKeys: [key] }).candidates)
          expect(parseCommand(`read ${candidate.text}`).arguments).to.deep.equal({ key });
      }),
      RUNS,
    );
  });

  it('stays verbatim as a shell argument, unless it is JSON, a flag or a node', async () => {
    const verbatim = text.filter((arg) => !/^(?:--|@|-?5+$|".*"$|[[{][^']*[\]}]$|[[{].*".*[\]}]$)/s.test(arg));
    await fc.assert(
      fc.property(verbatim, verbatim, (key, value) => {
        expect(fromShell('write', key, value).arguments).to.deep.equal({ key, value });
        expect(fromShell('acquire', 'k', `--note=${value}`).flags).to.deep.equal({ note: value });
      }),
      RUNS,
    );
  });

  it('is accepted as a shell argument, which the user has already quoted', () => {
    for (const x of ["'a'", '(5)', "{'a': 1}", "['a']", 'a;', '“a”', 'x=5', 'a\u00a0b', "'90s", '--max=5 --min=1'])
      expect(fromShell('enqueue', x), x).to.deep.include({ arguments: { x }, notes: [] });
    expect(fromShell('acquire', 'k', '--note="a"').flags).to.deep.equal({ note: '"a"' });
  });
});
