/**
 * Tests the building blocks of batch file steps: variable substitution, expectations, and the diff for a failed
 * expectation.
 */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { parseCommand } from '../../../../../tui/commands/parser/index.js';
import { errorReply, successReply } from '../../../../../tui/commands/runtime/execute.js';
import type { Reply } from '../../../../../tui/commands/runtime/reply.js';
import { type DiffLine, formatDiff } from '../../../../../tui/tools/batch/diff.js';
import {
  type Expectation,
  findDifference,
  interpolateExpectation,
  ValueDescription,
} from '../../../../../tui/tools/batch/expectation.js';
import { fillCommand } from '../../../../../tui/tools/batch/fill-command.js';
import { findFieldPathError, getReplyField } from '../../../../../tui/tools/batch/reply-fields.js';
import { batchSchema, type RawRunStep } from '../../../../../tui/tools/batch/schema.js';
import {
  interpolateText,
  MissingVariableError,
  parseTemplate,
  parseTypedValue,
  TemplateSyntaxError,
} from '../../../../../tui/tools/batch/template.js';

/** Returns the command with its variables substituted. */
function substitute(text: string, values: Record<string, unknown>): string {
  return fillCommand(parseTemplate(text), (name) => values[name]).text;
}

/** Builds a successful reply with the given result. */
function createReply(result: unknown, extra: Partial<Reply> = {}): Reply {
  return { ...successReply('x', { result }, 1), ...extra };
}

const noLeaderReply = errorReply(
  'size',
  new ConcordError('NO_LEADER', 'nobody leads s0', { details: { group: 's0' } }),
  2,
);

describe('variable substitution in batch files', () => {
  it('round-trips any value as a single argument in every command syntax', () => {
    const values = [
      'plain',
      'with space',
      '5',
      'null',
      '-5',
      'a,b',
      '@n1',
      '--yes',
      '{',
      '"',
      '',
      'hex:00',
      'é\u2028',
      5,
      1.5,
    ];
    const extra = [true, null, { a: [1, 'x y'] }, ['a'], Buffer.from([0, 255])];
    for (const x of [...values, ...extra])
      for (const text of [`enqueue(\${x})`, `enqueue \${x}`, `enqueue -- \${x}`])
        expect(
          (parseCommand(substitute(text, { x })).arguments as { x: unknown }).x,
          `${text} ${JSON.stringify(x)}`,
        ).to.deep.equal(x);
  });

  it('inserts a value as escaped text inside quotes, as JSON inside brackets, and unquoted inside a longer argument', () => {
    expect(substitute(`enqueue("a \${x} b")`, { x: 'say "hi"\\' })).to.equal('enqueue("a say \\"hi\\"\\\\ b")');
    expect(substitute(`enqueue({a: \${x}, b: [\${x},\${n}]})`, { x: 'p q', n: 3 })).to.equal(
      'enqueue({a: "p q", b: ["p q",3]})',
    );
    expect(substitute(`enqueue [\${x}]`, { x: 'plain' })).to.equal('enqueue ["plain"]');
    expect(substitute(`enqueue(job-\${n}-\${x})`, { x: 'y', n: 3 })).to.equal('enqueue(job-3-y)');
    expect(substitute(`size --timeout \${t} @\${node}`, { t: '5s', node: 'n2' })).to.equal('size --timeout 5s @n2');
    expect(substitute(`enqueue("\${n}")`, { n: 3 })).to.equal('enqueue("3")');
  });

  it('inserts a value unchanged inside single quotes, and keeps the single quotes of a value', () => {
    const argumentsOf = (text: string, x: string) => parseCommand(substitute(text, { x })).arguments;
    for (const x of ['a b', "it's", "'a'", '"a"']) {
      for (const text of [`write O'Brien '\${x}'`, `write(O'Brien, \${x})`])
        expect(argumentsOf(text, x), text).to.deep.equal({ key: "O'Brien", value: x });
      expect(argumentsOf(`enqueue {a: '\${x}'}`, x)).to.deep.equal({ x: { a: x } });
    }
    expect(argumentsOf(`enqueue \${x}-1`, "'a'")).to.deep.equal({ x: "'a'-1" });
    expect(["'a'", "['a']"].map(parseTypedValue)).to.deep.equal(["'a'", "['a']"]);
  });

  it('quotes the whole argument if a variable inside it contains spaces', () => {
    const folder = '/my files (1)';
    expect(substitute(`put \${folder}/a.txt a.txt`, { folder })).to.equal('put "/my files (1)/a.txt" a.txt');
    expect(substitute(`put(\${folder}/a.txt, b-\${n})`, { folder, n: 3 })).to.equal('put("/my files (1)/a.txt", b-3)');
  });

  it('does not substitute a reference that is escaped with two dollar signs', () => {
    expect(substitute(`enqueue($\${x})`, {})).to.equal(`enqueue(\${x})`);
    expect(substitute(`$\${x}\${x}`, { x: 1 })).to.equal(`\${x}1`);
  });

  it('maps positions in the substituted command back to the template', () => {
    const { text, toSourcePosition } = fillCommand(parseTemplate(`log \${n} --timeot 5s`), () => 12345);
    expect(text).to.equal('log 12345 --timeot 5s');
    expect([0, 4, 8, text.indexOf('--')].map(toSourcePosition)).to.deep.equal([0, 4, 4, 9]);
  });

  it('rejects a malformed variable name and a variable without a value', () => {
    for (const text of [`\${}`, `\${a b}`, `\${1}`, `x \${a`])
      expect(() => parseTemplate(text)).to.throw(TemplateSyntaxError);
    expect(() => substitute(`enqueue(\${x})`, {})).to.throw(MissingVariableError, `variable \${x} has no value`);
  });

  it('preserves the type of the value if the string consists only of the variable', () => {
    const fill = (text: string) => interpolateText(parseTemplate(text), () => 5);
    expect(fill(`\${n}`)).to.equal(5);
    expect(fill(`job-\${n}`)).to.equal('job-5');
  });

  it('parses a value from the command line by the same rules as the prompt', () => {
    expect(parseTypedValue('5')).to.equal(5);
    expect(parseTypedValue('{a: 1}')).to.deep.equal({ a: 1 });
    expect(parseTypedValue('"5"')).to.equal('5');
    expect(parseTypedValue('hello world')).to.equal('hello world');
    expect(parseTypedValue('')).to.equal('');
  });
});

describe('field paths into a reply', () => {
  const groups = createReply([
    { group: 'c', leader: 'n1' },
    { group: 's0', leader: 'n2' },
  ]);

  it('resolves object keys, array indexes, `length`, and a row by the value of its first column', () => {
    expect(getReplyField(groups, 'result.s0.leader')).to.equal('n2');
    expect(getReplyField(groups, 'result.0.leader')).to.equal('n1');
    expect(getReplyField(groups, 'result.length')).to.equal(2);
    expect(getReplyField(noLeaderReply, 'error.details.group')).to.equal('s0');
    expect(getReplyField(createReply({ body: Buffer.from([1]) }), 'result.body.$bytes')).to.equal('AQ==');
    expect(getReplyField(groups, 'node')).to.equal(null);
    for (const path of ['result.s1.leader', 'result.constructor', 'found'])
      expect(getReplyField(groups, path)).to.equal(undefined);
  });

  it('rejects a path that does not start with a top-level field of the reply, and suggests a correction', () => {
    expect(findFieldPathError('result.s0.leader')).to.equal(null);
    expect(findFieldPathError('leader')).to.contain('did you mean result.leader?');
    expect(findFieldPathError('reslt.id')).to.contain('did you mean result?');
    expect(findFieldPathError('result..id')).to.be.a('string');
  });
});

describe('step expectations in batch files', () => {
  const notFound = createReply(null, { found: false });
  const row = createReply({ id: 7, leader: 'n2', tags: ['a', 'b'] }, { node: 'n1', ms: 12 });

  const CASES: readonly (readonly [
    label: string,
    expectation: Expectation | null,
    matching: Reply,
    mismatching: Reply,
  ])[] = [
    ['of plain success', null, row, noLeaderReply],
    [
      'of a healthy cluster',
      null,
      createReply({ healthy: true, problems: [] }),
      createReply({ healthy: false, problems: ['n1 is down'] }),
    ],
    ['of a value', { equals: 5 }, createReply(5), createReply('5')],
    [
      'of an object with its keys in any order',
      { equals: { b: [1], a: null } },
      createReply({ a: null, b: [1] }),
      createReply({ a: null, b: [2] }),
    ],
    ['of bytes', { equals: 'hex:00ff' }, createReply(Buffer.from([0, 255])), createReply('hex:00ff')],
    ['of an object without extra keys', { equals: { a: 1 } }, createReply({ a: 1 }), createReply({ a: 1, b: 1 })],
    ['of inequality', { not: 5 }, createReply(6), createReply(5)],
    ['of a pattern', { match: '/^job-\\d+$/' }, createReply('job-12'), createReply('job-x')],
    ['of a pattern in a formatted value', { match: '/tags.*"B"/i' }, row, createReply(5)],
    ['of a pattern that null does not match', { match: '/^n/' }, createReply('n1'), createReply(null)],
    ['of one of several values', { in: [1, { a: 2 }] }, createReply({ a: 2 }), createReply(2)],
    ['of a lower bound', { above: 3 }, createReply(4), createReply(3)],
    ['of an upper bound', { below: 3 }, createReply(2), createReply('2')],
    ['of a range', { above: 1, below: 3 }, createReply(2), createReply(3)],
    ['of an absent result', { empty: true }, notFound, createReply(null)],
    ['of a present result', { empty: false }, createReply(null), notFound],
    ['of an empty list', { empty: true }, createReply([]), createReply([{ id: 1 }])],
    ['of a non-empty list', { empty: false }, createReply([{ id: 1 }]), createReply([])],
    [
      'of a number in YAML exponent notation',
      { equals: { n: ['1e3'] } },
      createReply({ n: [1000] }),
      createReply({ n: [100] }),
    ],
    ['of a string that looks like a number', { equals: '1e3' }, createReply('1e3'), createReply('1000')],
    ['of bounds that are written as strings', { above: '1e3', below: '+2000' }, createReply(1001), createReply(1000)],
    ['of a field', { field: 'result.tags.1', equals: 'b' }, row, createReply({ tags: ['b'] })],
    ['of a field outside the result', { field: 'node', equals: 'n1' }, row, createReply(1)],
    ['of inequality for a field that can be missing', { field: 'result.leader', not: 'n1' }, row, createReply({})],
    ['of an error', { error: 'NO_LEADER' }, noLeaderReply, row],
    [
      'of one of several errors',
      { error: ['TIMEOUT', 'NO_LEADER'] },
      noLeaderReply,
      errorReply('x', new ConcordError('USAGE'), 1),
    ],
    [
      'of an error with its details',
      { error: 'NO_LEADER', field: 'error.details.group', equals: 's0' },
      noLeaderReply,
      errorReply('x', new ConcordError('NO_LEADER'), 1),
    ],
    ['of a field, which also requires success', { field: 'ms', below: 100 }, row, noLeaderReply],
    [
      'of several fields',
      {
        all: [
          { field: 'result.id', above: 6 },
          { field: 'result.leader', in: ['n2'] },
        ],
      },
      row,
      createReply({ id: 7, leader: 'n1' }),
    ],
    [
      'of several fields of an error',
      { error: 'NO_LEADER', all: [{ field: 'ms', below: 5 }] },
      noLeaderReply,
      { ...noLeaderReply, ms: 6 },
    ],
  ];

  for (const [label, expectation, matching, mismatching] of CASES)
    it(`distinguishes matching from non-matching replies for an expectation ${label}`, () => {
      const resolved = expectation && interpolateExpectation(expectation, () => undefined);
      expect(findDifference(resolved, matching)).to.equal(null);
      expect(findDifference(resolved, mismatching)).not.to.equal(null);
    });

  it('substitutes variables with their type when used alone, and as literal text in patterns', () => {
    const values: Record<string, unknown> = { n: 5, name: 'a.b' };
    const lookup = (name: string) => values[name];
    expect(interpolateExpectation({ equals: { id: `\${n}`, text: `x\${n}` } }, lookup)).to.deep.equal({
      equals: { id: 5, text: 'x5' },
    });
    expect(interpolateExpectation({ above: `\${n}`, in: [`\${name}`] }, lookup)).to.deep.equal({
      above: 5,
      in: ['a.b'],
    });
    const pattern = interpolateExpectation({ all: [{ match: `/^\${name}$/` }] }, lookup);
    expect(findDifference(pattern, createReply('a.b'))).to.equal(null);
    expect(findDifference(pattern, createReply('axb'))).not.to.equal(null);
  });
});

describe('the diff between an expectation and a reply', () => {
  const renderDiff = (expectation: Expectation | null, actual: Reply) => {
    const difference = findDifference(expectation, actual);
    return difference === null ? [] : formatDiff(difference).map(({ mark, text }) => `${mark} ${text}`);
  };

  it('shows one line for the expected value and one for the actual value if both are short', () => {
    expect(renderDiff({ equals: 6 }, createReply(5))).to.deep.equal(['- 6', '+ 5']);
    expect(renderDiff({ equals: { a: 1, b: 'x' } }, createReply({ a: 1, b: 'y' }))).to.deep.equal([
      '- {"a": 1, "b": "x"}',
      '+ {"a": 1, "b": "y"}',
    ]);
    expect(renderDiff({ equals: 'hex:01' }, createReply(Buffer.from([2])))).to.deep.equal(['- "hex:01"', '+ "hex:02"']);
  });

  it('names the field and the condition', () => {
    expect(renderDiff({ field: 'result.id', equals: 1 }, createReply({ id: 2 }))).to.deep.equal([
      '- result.id: 1',
      '+ result.id: 2',
    ]);
    expect(renderDiff({ field: 'result.id', below: 2 }, createReply({ id: 2 }))).to.deep.equal([
      '- result.id: below 2',
      '+ result.id: 2',
    ]);
    expect(renderDiff({ field: 'result.x', not: 'a b' }, createReply({}))).to.deep.equal([
      '- result.x: not "a b"',
      '+ result.x: (no such field)',
    ]);
    expect(renderDiff({ in: [1, 'b'] }, createReply(2))).to.deep.equal(['- one of 1, b', '+ 2']);
    expect(renderDiff({ match: '/a/' }, createReply('b'))).to.deep.equal(['- match /a/', '+ "b"']);
    expect(renderDiff({ empty: true }, createReply(5))).to.deep.equal(['- nothing', '+ 5']);
    expect(renderDiff({ empty: false }, createReply(null, { found: false }))).to.deep.equal([
      '- something',
      '+ nothing',
    ]);
  });

  it('shows the error that occurred, or that the command succeeded', () => {
    const error = '+ error NO_LEADER: nobody leads s0. Retry shortly. If the error persists, run `health`.';
    expect(renderDiff(null, noLeaderReply)).to.deep.equal(['- success', error]);
    expect(renderDiff({ equals: 5 }, noLeaderReply)).to.deep.equal(['- 5', error]);
    expect(renderDiff({ error: ['TIMEOUT', 'USAGE'] }, noLeaderReply)).to.deep.equal([
      '- error TIMEOUT or error USAGE',
      error,
    ]);
    expect(renderDiff({ error: 'TIMEOUT' }, createReply(5))).to.deep.equal(['- error TIMEOUT', '+ success: 5']);
  });

  it('marks the differing lines of long values, with two lines of context', () => {
    const list = Array.from({ length: 30 }, (_, i) => `value ${i}`);
    const other = list.map((text, i) => (i === 15 ? 'another' : text));
    expect(renderDiff({ equals: list }, createReply(other))).to.deep.equal([
      '  …',
      '    "value 13",',
      '    "value 14",',
      '-   "value 15",',
      '+   "another",',
      '    "value 16",',
      '    "value 17",',
      '  …',
    ]);
  });

  it('limits the number and length of lines for very large values', () => {
    const lines = (expectation: Expectation, actual: Reply): DiffLine[] =>
      formatDiff(findDifference(expectation, actual) ?? { field: '', expected: 0, actual: 0 });
    const many = lines(
      { equals: Array.from({ length: 5000 }, (_, i) => i) },
      createReply(Array.from({ length: 5000 }, (_, i) => -i - 1)),
    );
    expect(many.length).to.be.at.most(61);
    const long = lines({ equals: `${'x'.repeat(50_000)}a` }, createReply(`${'x'.repeat(50_000)}b`));
    expect(long.map(({ text }) => text)).to.deep.equal([`…${'x'.repeat(20)}a"`, `…${'x'.repeat(20)}b"`]);
  });

  it('escapes control characters that could move the cursor', () => {
    expect(renderDiff({ equals: 'a' }, createReply('\u001b[2J\u202e'))).to.deep.equal([
      '- "a"',
      '+ "\\u001b[2J\\u202e"',
    ]);
    expect(formatDiff({ field: '', expected: new ValueDescription('\u001b'), actual: 1 })[0]?.text).to.equal('\\u001b');
  });
});

describe('combined expectations in batch files', () => {
  const reply = createReply({ id: 5, rows: [], owner: null });
  const cases: readonly [expectation: unknown, reply: Reply, isMet: boolean][] = [
    [{ field: 'result.rows', empty: true }, reply, true],
    [{ field: 'result.owner', empty: true }, reply, true],
    [{ field: 'result.id', empty: true }, reply, false],
    [{ all: [{ field: 'result.rows', empty: false }] }, reply, false],
    [{ field: 'result.id', all: [5, '/^5$/', { all: [{ above: 4 }] }] }, reply, true],
    // Up to release 0.8.0, `field` always had an operator, and `empty` tested the result.
    [{ field: 'ok', equals: true, empty: true }, createReply([]), true],
    [{ field: 'result.owner', equals: null, empty: false }, reply, true],
    [{ field: 'result.id', all: [{ not: 5 }] }, reply, false],
    [{ all: [{ error: 'NO_LEADER' }, { field: 'error.details.group', equals: 's0' }] }, noLeaderReply, true],
    [{ field: 'truncated', equals: true }, createReply([], { truncated: true }), true],
  ];
  for (const [written, actual, isMet] of cases)
    it(`${isMet ? 'meets' : 'misses'} ${JSON.stringify(written)}`, () => {
      const { steps = [] } = batchSchema.parse({ version: 1, steps: [{ run: 'size', expect: written }] });
      expect(findDifference((steps[0] as RawRunStep).expect ?? null, actual) === null).to.equal(isMet);
    });
});
