/** Tests how the CLI parses tokens into values, and formats values as text. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { formatValue, parseCommand, toJson } from '../../../../../tui/commands/parser/index.js';
import { joinShellArguments, tryParseCommand } from '../../../../../tui/commands/parser/parse.js';
import { failureOf } from '../../../../support/failure.js';

/** Parses `text` as the argument of enqueue, and asserts that shell and call syntax agree. */
function parseValue(text: string): unknown {
  const plain = parseCommand(`enqueue ${text}`);
  const call = parseCommand(`enqueue(${text})`);
  expect(call.arguments).to.deep.equal(plain.arguments);
  return (plain.arguments as { x: unknown }).x;
}

function errorPositionOf(line: string): unknown {
  const error = failureOf(() => parseCommand(line));
  expect(error.code).to.equal('USAGE');
  const { position } = error.details;
  return position;
}

describe('percentage arguments', () => {
  const part = (text: string) => (parseCommand(`lose n2 ${text}`).arguments as { part: number }).part;

  it('accepts 0% to 100%, including fractions', () => {
    expect(['0%', '10%', '2.5%', '100%'].map(part)).to.deep.equal([0, 10, 2.5, 100]);
  });

  it('rejects a value that is out of range, quoted or lacks a single percent sign', () => {
    for (const text of ['10', '101%', '-1%', '%', '1e1%', '"10%"', '10%%'])
      expect(errorPositionOf(`lose n2 ${text}`), text).to.equal(8);
  });
});

describe('parsing of values', () => {
  it('parses a token that is valid JSON as that value', () => {
    expect(parseValue('41')).to.equal(41);
    expect(parseValue('-5')).to.equal(-5);
    expect(parseValue('[1.5e3]')).to.deep.equal([1500]);
    expect(parseValue('true')).to.equal(true);
    expect(parseValue('false')).to.equal(false);
    expect(parseValue('null')).to.equal(null);
    expect(parseValue('"41"')).to.equal('41');
    expect(parseValue('"a \\"b\\", (c) \\u00e9"')).to.equal('a "b", (c) é');
  });

  it('keeps a numeric-looking token as a string if parsing it as a number would lose characters', () => {
    for (const text of [
      '72225e2',
      '1E5',
      '1e400',
      '12345678901234567890',
      '9007199254740993',
      '9007199254740992.0',
      '0.12345678901234567891',
      '1e-400',
    ])
      expect(parseValue(text), text).to.equal(text);
    expect([parseValue('1e-7'), parseValue('1e+21')], 'exponent notation as used in replies').to.deep.equal([
      1e-7, 1e21,
    ]);
  });

  it('refuses a number that would read back differently, and shows both spellings', () => {
    expect(() => parseCommand('write v 3.10')).to.throw(
      `3.10 would be read back as 3.1: write 3.1 for the number, or "3.10" (in a shell: '"3.10"') for the string`,
    );
    for (const line of ['enqueue(1.0)', 'produce jobs 1.5e3', 'cas v 3.1 3.10', 'ack s0.jobs.1.1 --produce done -0'])
      expect(() => parseCommand(line), line).to.throw('would be read back');
    expect(['"3.10"', '{v: 3.10}', 'v3.10'].map(parseValue)).to.deep.equal(['3.10', { v: 3.1 }, 'v3.10']);
  });

  it('reads back every unquoted value of digits and signs as typed, or refuses it', async () => {
    const pieces = fc.constantFrom(...'0019.-+eEx_', '000000', '9007199254740993');
    await fc.assert(
      fc.property(fc.array(pieces, { minLength: 1, maxLength: 6 }), (parts) => {
        const text = parts.join('');
        const command = tryParseCommand(`enqueue -- ${text}`);
        if (command?.word === 'enqueue') expect(String(command.arguments.x)).to.equal(text);
      }),
      { numRuns: 2000 },
    );
  });

  it('parses any token that is not JSON as a string', () => {
    for (const text of [
      'abc',
      '007',
      '+5',
      '1e',
      'NaN',
      'nul',
      'TRUE',
      "it's",
      'a=b',
      '-x',
      'a"b',
      'jobs{a}',
      'naïve',
      'a#5',
    ])
      expect(parseValue(text)).to.equal(text);
  });

  it('parses nested objects and arrays, with or without quotes around keys', () => {
    expect(parseValue('{a: 1, "b c": [true, null, "x ) , }"], tag-1: {}}')).to.deep.equal({
      a: 1,
      'b c': [true, null, 'x ) , }'],
      'tag-1': {},
    });
    expect(parseValue('[ ]')).to.deep.equal([]);
    expect(parseValue('[[1,2],[3]]')).to.deep.equal([[1, 2], [3]]);
  });

  it('parses every JSON value unchanged', async () => {
    await fc.assert(
      fc.property(fc.jsonValue({ maxDepth: 4 }), (value) => {
        const text = JSON.stringify(value);
        fc.pre(!text.includes('__proto__'));
        expect(parseValue(text)).to.deep.equal(JSON.parse(text));
      }),
    );
  });

  it('parses `hex:` followed by pairs of hex digits as bytes, and rejects other digits', () => {
    expect(parseValue('hex:00fF')).to.deep.equal(Buffer.from([0, 255]));
    expect(parseValue('hex:')).to.deep.equal(Buffer.alloc(0));
    expect(parseValue('"hex:00ff"')).to.equal('hex:00ff');
    expect(errorPositionOf('enqueue hex:0')).to.equal(8);
    expect(errorPositionOf('enqueue hex:zz')).to.equal(8);
  });

  it('rejects a number inside an array or object only if it would be rounded or is out of range', () => {
    expect(parseValue('9007199254740991')).to.equal(Number.MAX_SAFE_INTEGER);
    expect(parseValue('[1e21, -1.5e300, 1000000000000000000000, 72225e2, 0.10000000000000001]')).to.deep.equal([
      1e21, -1.5e300, 1e21, 7222500, 0.1,
    ]);
    expect(errorPositionOf('enqueue [1, 9007199254740993]')).to.equal(12);
    expect(errorPositionOf('enqueue {id: -12345678901234567890}')).to.equal(13);
    expect(errorPositionOf('enqueue [1e400]')).to.equal(9);
    expect(errorPositionOf('enqueue [1e-999]')).to.equal(9);
    expect(parseValue('[0.0, 0e-999, 5e-324]')).to.deep.equal([0, 0, 5e-324]);
  });

  it('rejects an object that has a key twice', () => {
    expect(errorPositionOf('write v {a: 1, a: 2}')).to.equal(15);
    expect(errorPositionOf('write v [{b:{a:1,"a":1}}]')).to.equal(17);
    expect(parseValue('{a: {a: 1}, toString: 2}')).to.deep.equal({ a: { a: 1 }, toString: 2 });
  });

  it('does not store JSON that would lose data as a string, from a shell or in an inline flag', () => {
    for (const json of ['{"a":1,"a":2}', '[1e-999]', '[1e999]'])
      for (const line of [joinShellArguments(['write', 'v', json]), `job-update q 1 --body=${json}`])
        expect(() => parseCommand(line), line).to.throw(/twice|this number is too/);
  });

  it('shows how to write an argument that was given as a flag', () => {
    for (const line of ['dead q --n 2', 'dead q --n=2']) expect(() => parseCommand(line)).to.throw('`dead q 2`?');
    for (const line of ['dead --n 2 q', 'dead q --n'])
      expect(() => parseCommand(line)).to.throw('argument; usage: dead');
  });

  it('says how to list more jobs than the maximum count', () => {
    expect(() => parseCommand('dead q 1000')).to.throw(/from 1 to 500.*omit n to list all jobs/);
  });

  it('reports the position of malformed brackets and quotes', () => {
    expect(errorPositionOf('enqueue "abc')).to.equal(8);
    expect(errorPositionOf('enqueue {a: 1')).to.equal(8);
    expect(errorPositionOf('enqueue {a 1}')).to.equal(11);
    expect(errorPositionOf('enqueue [1 2]')).to.equal(11);
    expect(errorPositionOf('enqueue [1,]')).to.equal(11);
    expect(errorPositionOf('enqueue {a: b}')).to.equal(12);
    expect(errorPositionOf('enqueue "a"b')).to.equal(11);
    expect(errorPositionOf('enqueue {a:1}}')).to.equal(13);
    expect(errorPositionOf('enqueue {__proto__: 1}')).to.equal(9);
    expect(errorPositionOf('enqueue "\\x"')).to.equal(8);
  });

  it('limits nesting to 32 levels', () => {
    expect(parseValue(`${'['.repeat(32)}${']'.repeat(32)}`)).to.be.an('array');
    expect(errorPositionOf(`enqueue ${'['.repeat(33)}${']'.repeat(33)}`)).to.equal(40);
    expect(errorPositionOf(`enqueue ${'['.repeat(500_000)}`)).to.equal(40);
  });

  it('parses durations with the units ms, s, m, h and d, and a bare 0', () => {
    const wait = (text: string) => (parseCommand(`dequeue --wait ${text}`).flags as { wait: number }).wait;
    expect(['200ms', '5s', '2m', '1h', '0'].map(wait)).to.deep.equal([200, 5000, 120_000, 3_600_000, 0]);
    for (const text of ['5', '5 s', '1.5s', '-1s', '"5s"', '5w', '99999999999999999999d', '[1]'])
      expect(errorPositionOf(`dequeue --wait ${text}`), text).to.equal(15);
  });

  it('accepts long durations for expiry and delay, and refuses a wait above the maximum timer duration', () => {
    const day = 86_400_000;
    expect(parseCommand('write k v --expire 30d').flags).to.include({ expire: 30 * day });
    expect(parseCommand('produce q v --delay 720h --every 365d').flags).to.include({
      delay: 30 * day,
      every: 365 * day,
    });
    expect(parseCommand('acquire k --hold 30d --wait 24d --timeout 2147483647ms').flags).to.deep.equal({
      hold: 30 * day,
      wait: 24 * day,
      timeout: 2 ** 31 - 1,
    });
    expect(errorPositionOf('acquire k --hold 50d')).to.equal(17);
    expect(() => parseCommand('acquire k --wait 25d')).to.throw('wait must be at most 24d');
    expect(() => parseCommand('acquire k --timeout 2147483648ms')).to.throw('timeout must be at most 24d');
  });
});

describe('formatting of values', () => {
  it('formats values as they would be typed', () => {
    expect(formatValue(5)).to.equal('5');
    expect(formatValue('abc')).to.equal('abc');
    expect(formatValue('5')).to.equal('"5"');
    expect(formatValue('a b')).to.equal('"a b"');
    expect(formatValue('@n1')).to.equal('"@n1"');
    expect(formatValue(Buffer.from('hi'))).to.equal('hex:6869');
    expect(formatValue({ a: [1, 'x'] })).to.equal('{"a":[1,"x"]}');
    expect(formatValue(null)).to.equal('null');
  });

  it('escapes control characters and bidirectional overrides', () => {
    expect(formatValue('a\u001b[2Jb\u009b')).to.equal('"a\\u001b[2Jb\\u009b"');
    expect(formatValue({ k: '\u202egnp.exe' })).to.equal('{"k":"\\u202egnp.exe"}');
  });

  it('produces text that parses back to the same value, in shell and call syntax', async () => {
    const text = fc.oneof(
      fc.string({ unit: 'binary' }),
      fc.string({ unit: 'grapheme' }),
      fc.constantFrom('null', 'hex:00', '-5', '--x', '@n', '(a'),
    );
    await fc.assert(
      fc.property(fc.oneof(text, fc.jsonValue({ maxDepth: 3 }), fc.uint8Array().map(Buffer.from)), (value) => {
        fc.pre(!JSON.stringify(value).includes('__proto__'));
        const reparsed = parseValue(formatValue(value));
        expect(reparsed).to.deep.equal(Buffer.isBuffer(value) ? value : JSON.parse(JSON.stringify(value)));
      }),
    );
  });

  it('converts bytes to {"$bytes": base64} in JSON output at any depth', () => {
    expect(toJson({ a: [Buffer.from([0, 255])] })).to.deep.equal({ a: [{ $bytes: 'AP8=' }] });
  });
});
