/** Tests batch file parsing, and that every error is reported with its line and column. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { REPLICAS_MAX } from '../../../../../protocol/schema/primitives/replication.js';
import { type Batch, flattenSteps } from '../../../../../tui/tools/batch/batch.js';
import { BATCH_LIMITS } from '../../../../../tui/tools/batch/limits.js';
import { parseBatch, readBatch } from '../../../../../tui/tools/batch/read.js';
import { describeUnusedSettings } from '../../../../../tui/tools/batch/target.js';

/** Parses `text` as a batch file. The file name determines the format (default: YAML). */
function parseText(text: string, file = 'b.yaml', set: Record<string, unknown> = {}): Batch {
  return parseBatch(text, file, { set: new Map(Object.entries(set)) });
}

/** Returns every parse error in `text`, formatted as `line:column message`. */
function parseErrors(text: string, file = 'b.yaml', set: Record<string, unknown> = {}): string[] {
  try {
    parseText(text, file, set);
  } catch (error) {
    expect(error).to.be.instanceOf(ConcordError);
    const { code, details } = error as ConcordError;
    expect(code).to.equal('BAD_CONFIG');
    const errors = details['mistakes'] as { line: number; column: number; message: string }[];
    return errors.map(({ line, column, message }) => `${line}:${column} ${message}`);
  }
  return [];
}

/** Builds a single-client batch file with these lines under `steps:`. */
const batchWithSteps = (...lines: string[]) => `version: 1\nsteps:\n${lines.map((line) => `  ${line}\n`).join('')}`;

describe('batch file parsing', () => {
  it('advises quotes for a name or description that is a number or a boolean', () => {
    for (const line of ['name: 2024', 'description: true'])
      expect(parseErrors(`${line}\n${batchWithSteps('- size')}`).join()).to.contain('put the value in quotes');
  });

  it('accepts a trailing comma in `connect`', () => {
    const { target } = parseText(`connect: a:1, b:2,\n${batchWithSteps('- size')}`);
    expect(target).to.deep.equal({ kind: 'connect', addresses: ['a:1', 'b:2'] });
  });

  it('reads the steps of a single client in short and long form', () => {
    const batch = parseText(batchWithSteps('- enqueue(5)', '- run: dequeue', '  expect: 5', '- sleep: 200ms'));
    expect(batch).to.include({ file: 'b.yaml', name: 'b', continueOnFailure: false });
    expect(batch.target).to.deep.equal({ kind: 'local' });
    const [client, ...more] = batch.clients;
    expect(more).to.be.empty;
    expect(client?.name).to.equal('main');
    expect(client?.steps.map((step) => step.kind)).to.deep.equal(['run', 'run', 'sleep']);
    expect(client?.steps[0]).to.deep.include({ number: 1, location: { line: 3, column: 5 }, expect: null });
    expect(client?.steps[1]).to.deep.include({ number: 2, location: { line: 4, column: 5 }, expect: { equals: 5 } });
    expect(client?.steps[2]).to.include({ number: 3, ms: 200 });
  });

  it('supports the YAML merge key << for copying the keys of another step', () => {
    const text = batchWithSteps('- &first {run: size, within: 2s}', '- <<: *first', '  expect: 2');
    const [first, second] = parseText(text).clients[0]?.steps ?? [];
    expect([first, second].map((step) => step && 'within_ms' in step && step.within_ms)).to.deep.equal([2000, 2000]);
    expect(parseErrors(text.replace('expect', 'expct'))).to.deep.equal([
      '5:5 unexpected key expct; did you mean expect?',
    ]);
  });

  it('keeps a value that only resembles a number as a string, as the prompt does', () => {
    const text = `version: 1
vars: {commit: 72225e2, code: 0150, v: 3.1, n: 1e3}
steps:
  - {run: enqueue 5, repeat: "\${n}"}
`;
    const { clients } = parseText(text);
    const { commit, code, v } = Object.fromEntries(clients[0]?.variables ?? []);
    expect([commit, code, v]).to.deep.equal(['72225e2', '0150', 3.1]);
    expect(clients[0]?.steps[0], 'parsed as a number where a number is required').to.have.nested.property(
      'repeat.times',
      1000,
    );
    const json = parseText('{"version": 1, "vars": {"n": [1e3, 1e21]}, "steps": ["size"]}', 'b.json');
    expect(json.clients[0]?.variables.get('n'), 'a JSON number stays a number').to.deep.equal([1000, 1e21]);
  });

  it('detects the format from the content if Windows has appended .txt to the file name', () => {
    expect(parseText(`# mine\n\n${batchWithSteps('- size')}`, 'b.yaml.txt').clients[0]?.steps).to.have.lengthOf(1);
    expect(parseText('{"version": 1, "steps": ["size"]}', 'b.json.txt').clients[0]?.steps).to.have.lengthOf(1);
  });

  it('accepts lines that end in CR alone', () => {
    const directory = mkdtempSync(join(tmpdir(), 'batch-test-'));
    try {
      for (const [name, content] of [
        ['b.yaml', batchWithSteps('- enqueue(5)', '- size')],
        ['b.txt', 'enqueue(5)\n# more\nsize\n'],
      ] as const) {
        writeFileSync(join(directory, name), content.replaceAll('\n', '\r'));
        const { clients } = readBatch(join(directory, name), { set: new Map() });
        expect(clients[0]?.steps, name).to.have.lengthOf(2);
      }
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it('reads a session TTL for each client', () => {
    const text = `version: 1\nvars: {ttl: 2s}\nclients:\n  - {name: a, ttl: "\${ttl}", steps: [size]}\n  - {name: b, steps: [size]}\n`;
    expect(parseText(text).clients.map(({ ttl_ms }) => ttl_ms)).to.deep.equal([2000, null]);
  });

  it('reads the node settings of a temporary cluster, and warns if the batch runs on another cluster', () => {
    const batch = parseText(`${batchWithSteps('- size')}temp: {election_ms: 5s, cache_bytes: 2Mi}\n`);
    const settings = { election_ms: 5000, cache_bytes: 2 << 20 };
    expect(batch.target).to.deep.equal({ kind: 'temp', nodes: 3, settings });
    expect(describeUnusedSettings(batch, batch.target)).to.equal(null);
    expect(describeUnusedSettings(batch, { kind: 'local' })).to.contain('sets election_ms and cache_bytes only for');
  });

  it('accepts JSON, including tab indentation', () => {
    const text = JSON.stringify(
      { version: 1, name: 'j', temp: { nodes: 5 }, steps: [{ run: 'size', expect: 0 }] },
      null,
      '\t',
    );
    const batch = parseText(text, 'b.json');
    expect(batch).to.deep.include({ name: 'j', target: { kind: 'temp', nodes: 5 } });
    expect(parseErrors(text.replace('"size"', '"sise"'), 'b.json')).to.deep.equal([
      '9:12 unknown command "sise"; did you mean size?',
    ]);
  });

  it('reads indented JSON in plain text as one command', () => {
    const [client] = parseText('enqueue {\r\n  a: 1\r\n}\r\nsize\r\n', 'b.txt').clients;
    expect(client?.steps.map((step) => step.kind === 'run' && [step.location.line, step.command.source])).to.deep.equal(
      [
        [1, 'enqueue { a: 1 }'],
        [4, 'size'],
      ],
    );
  });

  it('accepts plain text with one command per line, and stops at `exit`', () => {
    const batch = parseText(`# a comment\n\n  enqueue(5)\r\nenqueue(\${x})\nexit\nsize\n`, 'b.txt');
    expect(batch.continueOnFailure).to.equal(true);
    const [client] = batch.clients;
    expect(client?.steps.map((step) => step.kind === 'run' && step.command.source)).to.deep.equal([
      'enqueue(5)',
      `enqueue(\${x})`,
    ]);
    expect(client?.steps[0]).to.deep.include({ location: { line: 3, column: 3 } });
    expect(parseErrors('size\n  log x\nenqueu 5\n', 'b.txt')).to.deep.equal([
      '2:7 n must be an integer from 1 to 500, got "x"',
      '3:1 unknown command "enqueu"; did you mean enqueue?',
    ]);
    expect(() => parseText('size\n', 'b.txt', { x: 1 })).to.throw(ConcordError, 'has no variables');
  });

  it('reads the target cluster from `temp` or `connect`', () => {
    const target = (line: string) => parseText(`${batchWithSteps('- size')}${line}\n`).target;
    expect(target('temp: true')).to.deep.equal({ kind: 'temp', nodes: 3 });
    expect(target('temp: false')).to.deep.equal({ kind: 'local' });
    expect(target('connect: a:1, b:2')).to.deep.equal({ kind: 'connect', addresses: ['a:1', 'b:2'] });
    expect(target('connect: ["[::1]:1"]')).to.deep.equal({ kind: 'connect', addresses: ['[::1]:1'] });
  });

  it('reads the drill settings and the fault mode of a temporary cluster', () => {
    const batch = parseText(
      `temp: true\nfaults: hold-writes\ndrill: {outage: 5s, durability: memory, size: 100}\n${batchWithSteps('- size')}`,
    );
    expect(batch.drill).to.deep.equal({ allowedOutage_ms: 5000, cacheDurability: 'memory', messageBytes: 100 });
    expect(batch.target).to.deep.equal({ kind: 'temp', nodes: 3, faults: 'hold-writes' });
    expect(parseText(batchWithSteps('- size')).drill).to.deep.equal({
      allowedOutage_ms: 10_000,
      cacheDurability: 'quorum',
      messageBytes: 0,
    });
    expect(parseErrors(`faults: hold-writes\n${batchWithSteps('- size')}`)).to.deep.equal([
      '1:1 `faults` applies only to a temporary cluster: add `temp: true`',
    ]);
    expect(parseErrors(`drill: {outage: soon}\n${batchWithSteps('- size')}`)).to.deep.equal([
      '1:17 expected a duration such as 200ms, 5s or 2m, got "soon"',
    ]);
  });

  it('refuses a duration above the maximum timer duration', () => {
    expect(parseErrors(`drill: {outage: 25d}\n${batchWithSteps('- size')}`)).to.deep.equal([
      '1:17 expected a duration of at most 24d, got "25d"',
    ]);
  });

  it('expands `count` into copies of a client, each with its own name and index', () => {
    const batch = parseText('version: 1\nclients:\n  - {name: a, count: 2, steps: [size]}\n  - {name: b}\n');
    expect(
      batch.clients.map(({ name, variables }) => [name, variables.get('client'), variables.get('index')]),
    ).to.deep.equal([
      ['a-1', 'a-1', 1],
      ['a-2', 'a-2', 2],
      ['b', 'b', 1],
    ]);
  });

  it('sets the `folder` variable to the directory of the file, unless `vars` defines it', () => {
    const directoryVariableOf = (text: string) =>
      parseText(text, '/batches/b.yaml').clients[0]?.variables.get('folder');
    expect(directoryVariableOf(batchWithSteps(`- put \${folder}/a.txt a`))).to.equal('/batches');
    expect(directoryVariableOf(`vars: {folder: inbox}\n${batchWithSteps(`- size \${folder}`)}`)).to.equal('inbox');
  });

  it('reads counts and durations from variables, which --set overrides', () => {
    const text = `vars: {n: 3, t: 5s}\n${batchWithSteps(`- run: enqueue(\${i})`, `  repeat: \${n}`, `  pace: \${t}`, `  within: \${t}`)}`;
    expect(parseText(text).clients[0]?.steps[0]).to.deep.include({
      repeat: { times: 3, pace_ms: 5000 },
      within_ms: 5000,
    });
    expect(parseText(text, 'b.yaml', { n: 7 }).clients[0]?.steps[0]).to.deep.include({
      repeat: { times: 7, pace_ms: 5000 },
    });
    expect(parseErrors(text, 'b.yaml', { m: 7 })).to.deep.equal([
      '1:1 --set m: this variable is not defined in `vars`',
    ]);
    expect(parseErrors(text, 'b.yaml', { n: 'many' })).to.deep.equal([
      '5:13 expected an integer from 1 to 1000000, got "many"',
    ]);
  });

  it('accepts an invalid command if the step expects its error', () => {
    expect(parseErrors(batchWithSteps('- run: nonsense', '  expect: {error: UNKNOWN_WORD}'))).to.be.empty;
    expect(parseErrors(batchWithSteps('- run: log x', '  expect: {error: [USAGE, INVALID]}'))).to.be.empty;
    expect(parseErrors(batchWithSteps('- run: session 4 kill', '  expect: {error: CONFIRM}'))).to.be.empty;
    expect(parseErrors(batchWithSteps('- run: nonsense', '  expect: {error: USAGE}'))).to.have.length(1);
  });

  it('validates commands on the assumption that a captured variable can have any value', () => {
    const capture = ['- run: groups s0', '  capture: {x: result.s0.leader, y: result.s0.term, z: ms}'];
    const uses = [`- kill \${x}`, `- log \${y} --timeout \${z} @\${x}`, `- dequeue --wait \${z}`, `- enqueue(a-\${x})`];
    expect(parseErrors(batchWithSteps(...capture, ...uses))).to.be.empty;
    expect(parseErrors(batchWithSteps(...capture, `- kil \${x}`))).to.deep.equal([
      '5:5 unknown command "kil"; did you mean kill?',
    ]);
    expect(parseErrors(batchWithSteps(...capture, `- enqueue(\${x}) \${x}`))).to.have.length(1);
  });

  it('makes every variable that a step captures available to the steps in `finally`', () => {
    const text = `${batchWithSteps('- run: enqueue(1)', '  capture: {id: result.id}')}finally:\n  - enqueue(\${id})\n`;
    expect(parseErrors(text)).to.be.empty;
    expect(flattenSteps(parseText(text).clients[0]?.finally ?? [])).to.have.length(1);
  });

  it('rejects a file that is missing, is not valid text, or is too large', () => {
    const directory = mkdtempSync(join(tmpdir(), 'batch-test-'));
    try {
      const file = join(directory, 'b.txt');
      expect(() => readBatch(file, { set: new Map() }))
        .to.throw(ConcordError, 'cannot read')
        .with.property('code', 'USAGE');
      writeFileSync(file, 'size\n'.repeat(BATCH_LIMITS.steps_max));
      expect(readBatch(file, { set: new Map() }).clients[0]?.steps).to.have.length(BATCH_LIMITS.steps_max);
      writeFileSync(file, Buffer.from('\uFEFFsize\r\nenqueue "é"\r\n'));
      expect(readBatch(file, { set: new Map() }).clients[0]?.steps).to.have.length(2);
      writeFileSync(file, Buffer.from('size\nenqueue "é"\n', 'latin1'));
      expect(() => readBatch(file, { set: new Map() })).to.throw(ConcordError, 'b.txt:2:10: invalid UTF-8');
      writeFileSync(file, 'x'.repeat(BATCH_LIMITS.file_bytes_max + 1));
      expect(() => readBatch(file, { set: new Map() })).to.throw(ConcordError, 'bytes');
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});

describe('batch file errors', () => {
  const CASES: readonly (readonly [label: string, text: string, ...expected: string[]])[] = [
    ['an empty file', '', '1:1 expected a batch file with `version: 1` and either `steps` or `clients`'],
    ['a missing version', 'steps: [size]\n', '1:1 the format version is missing: add `version: 1`'],
    [
      'an unsupported version, before any other error',
      'name: x\nversion: 2\nstesp: []\n',
      '2:10 unsupported batch file version 2; this release reads version 1: use the release that the file was written for, or convert the file',
    ],
    ['a batch without steps', 'version: 1\n', '1:1 the batch has no steps: add `steps`, or `clients` with steps'],
    ['an unknown key', `${batchWithSteps('- size')}nmae: x\n`, '4:1 unexpected key nmae; did you mean name?'],
    [
      'a key that belongs elsewhere in the file',
      batchWithSteps('- do: [size]', '  expect: 5'),
      '4:5 unexpected key expect: it is valid only in another part of the file',
    ],
    [
      'a `timeout` key in a step',
      batchWithSteps('- {run: size, timeout: 5s}'),
      '3:17 unexpected key timeout: add --timeout 5s to the command instead',
    ],
    ['a duplicate key', 'version: 1\nversion: 1\n', '2:1 duplicate key version: remove or rename one of the two'],
    [
      'an unknown command',
      batchWithSteps('- size', '- enqueu(5)'),
      '4:5 unknown command "enqueu"; did you mean enqueue?',
    ],
    ['an invalid argument', batchWithSteps('- run: log 3x'), '3:14 n must be an integer from 1 to 500, got "3x"'],
    [
      'an invalid argument in a quoted command',
      batchWithSteps('- run: "log 3x"'),
      '3:15 n must be an integer from 1 to 500, got "3x"',
    ],
    [
      'an unknown flag',
      batchWithSteps('- run: size --timeot 5s'),
      '3:15 unknown flag --timeot; did you mean --timeout?',
    ],
    [
      'a destructive command without --yes',
      batchWithSteps('- session 4 kill'),
      '3:5 this session command is destructive: add --yes to confirm it',
    ],
    ['an `exit` command', batchWithSteps('- exit'), '3:5 `exit` is not allowed here: a batch ends after its last step'],
    [
      'a command that YAML reads as a map',
      batchWithSteps('- enqueue({a: 1})'),
      '3:5 expected a command, or a step with one of the keys run, do, barrier, sleep or vanish; put quotes around a command that contains ": "',
    ],
    [
      'a command after `run` that YAML reads as a map',
      batchWithSteps('- run: enqueue({a: 1})'),
      '3:10 expected `key: value` or `- item` in this line: check the indentation, and put quotes around text that contains ": "',
    ],
    [
      'a number in place of a step',
      batchWithSteps('- 5'),
      '3:5 expected a command, or a step with one of the keys run, do, barrier, sleep or vanish',
    ],
    [
      'a session TTL that is out of range',
      'version: 1\nclients:\n  - {name: a, ttl: 10ms, steps: [size]}\n',
      '3:20 the session TTL must be between 1000 and 3600000 ms',
    ],
    [
      '`vanish` with an unknown client',
      batchWithSteps('- vanish: nobody'),
      '3:13 unknown client nobody; the clients are main',
    ],
    [
      'two step kinds in one step',
      batchWithSteps('- {run: size, sleep: 1s}'),
      '3:17 a step can have only one of the keys run and sleep',
    ],
    ['an empty `do`', batchWithSteps('- do: []'), '3:9 expected at least one step'],
    [
      'an error inside `do`',
      batchWithSteps('- do:', '    - do: [sise]'),
      '4:14 unknown command "sise"; did you mean size?',
    ],
    [
      'an unknown variable',
      batchWithSteps(`- enqueue(\${jobz})`),
      `3:13 variable \${jobz} is not defined in \`vars\` or captured by an earlier step`,
    ],
    [
      'a misspelled variable',
      `vars: {jobs: 1}\n${batchWithSteps(`- enqueue(a-\${jobz})`)}`,
      `4:15 variable \${jobz} is not defined in \`vars\` or captured by an earlier step; did you mean \${jobs}, as in line 1?`,
    ],
    [
      'a malformed variable reference',
      batchWithSteps(`- enqueue(\${a b})`),
      `3:13 invalid variable reference: write \${name}, or $\${ for a literal \${`,
    ],
    [
      'the repeat counter outside a repeated step',
      batchWithSteps(`- enqueue(\${i})`),
      `3:13 variable \${i} is not defined in \`vars\` or captured by an earlier step; it is defined only inside a step with \`repeat\``,
    ],
    [
      'an undefined variable in an expectation',
      batchWithSteps('- run: size', `  expect: {equals: [1, {a: "x\${y}"}]}`),
      `4:32 variable \${y} is not defined in \`vars\` or captured by an earlier step`,
    ],
    [
      'a variable used before it is captured',
      batchWithSteps(`- enqueue(\${id})`, '- {run: size, capture: {id: result}}'),
      `3:13 variable \${id} is not defined in \`vars\` or captured by an earlier step`,
    ],
    [
      'a redefined built-in variable',
      `vars: {i: 1}\n${batchWithSteps('- size')}`,
      '1:8 i is a built-in variable: use another name',
    ],
    [
      'an invalid variable name',
      `vars: {a-b: 1}\n${batchWithSteps('- size')}`,
      '1:8 expected a variable name of letters, digits and _ that does not start with a digit',
    ],
    [
      'a capture that overwrites a variable',
      `vars: {x: 1}\n${batchWithSteps('- {run: size, capture: {x: result}}')}`,
      '4:27 x is already defined in `vars`: use another name',
    ],
    [
      'an unknown condition',
      batchWithSteps('- run: size', '  expect: {abov: 3}'),
      '4:14 unexpected key abov; did you mean above?',
    ],
    [
      'an expected object with a two-letter key',
      batchWithSteps('- run: enqueue 5', '  expect: {id: 1}'),
      '4:14 unexpected key id; to expect an object, write equals: { ... }',
    ],
    [
      'a misspelled step kind',
      batchWithSteps('- rnu: size'),
      '3:5 expected a command, or a step with one of the keys run, do, barrier, sleep or vanish; did you mean run?',
    ],
    [
      'an expected object without `equals`',
      batchWithSteps('- run: size', '  expect: {queue: default}'),
      '4:14 unexpected key queue; to expect an object, write equals: { ... }',
    ],
    [
      'an unknown error code',
      batchWithSteps('- run: size', '  expect: {error: NO_LEADR}'),
      '4:21 unknown error code NO_LEADR; did you mean NO_LEADER?',
    ],
    [
      'a field path that does not start at the reply',
      batchWithSteps('- run: size', '  expect: {field: leader, equals: n1}'),
      '4:21 expected the path of a reply field, such as result.id, node or error.code; did you mean result.leader?',
    ],
    [
      'a field without a condition',
      batchWithSteps('- run: size', '  expect: {field: node}'),
      '4:13 `field` needs a condition: equals, not, match, in, above, below, empty or all',
    ],
    [
      'an invalid regular expression',
      batchWithSteps('- run: size', '  expect: /a(/'),
      '4:13 Invalid regular expression: /a(/: Unterminated group',
    ],
    [
      'a pattern without slashes',
      batchWithSteps('- run: size', '  expect: {match: a}'),
      '4:21 expected a regular expression between slashes, such as /^job-/',
    ],
    [
      'a bound that is not a number',
      batchWithSteps('- run: size', '  expect: {above: many}'),
      `4:21 expected a number, or a \${variable}`,
    ],
    [
      'a duration without a unit',
      batchWithSteps('- {run: size, within: 5}'),
      '3:25 expected a duration such as 200ms, 5s or 2m, got 5: add a unit, as in 5s or 5ms',
    ],
    [
      'a repeat count of zero',
      batchWithSteps('- {run: size, repeat: 0}'),
      '3:25 expected an integer from 1 to 1000000, got 0',
    ],
    [
      '`pace` without `repeat`',
      batchWithSteps('- {run: size, pace: 1s}'),
      '3:17 `pace` is the delay between repetitions, so it requires `repeat`',
    ],
    [
      'a captured value used as a repeat count',
      batchWithSteps('- {run: size, capture: {n: result}}', `- {run: size, repeat: "\${n}"}`),
      `4:25 variable \${n} has no value: a count or duration can use only variables from \`vars\``,
    ],
    ['an unknown client', batchWithSteps('- {run: size, as: mian}'), '3:21 unknown client mian; did you mean main?'],
    [
      'duplicate client names',
      'version: 1\nclients: [{name: a-1}, {name: a, count: 1}]\n',
      '2:31 duplicate client name a-1: rename one of the two',
    ],
    [
      'top-level steps together with clients',
      `${batchWithSteps('- size')}clients: [{name: a}]\n`,
      '2:1 `steps` must be inside a client if the batch has `clients`',
    ],
    [
      'a barrier with only one client',
      batchWithSteps('- barrier: go'),
      '3:5 barrier go is used by only one client, but needs at least two',
    ],
    [
      'a mistyped barrier',
      'version: 1\nclients:\n  - {name: a, count: 2, steps: [barrier: start]}\n  - {name: b, steps: [barrier: strat]}\n',
      '4:23 barrier strat is used by only one client, but needs at least two; did you mean start?',
    ],
    [
      'a barrier in `finally`',
      'version: 1\nclients:\n  - {name: a, count: 2, finally: [barrier: x]}\n',
      '3:35 a barrier is not allowed in `finally`, because another client may already have stopped',
    ],
    [
      '`temp` together with `connect`',
      `${batchWithSteps('- size')}temp: true\nconnect: a:1\n`,
      '4:1 a batch can set `temp` or `connect`, but not both',
    ],
    [
      'an invalid address',
      `${batchWithSteps('- size')}connect: [a:1, b]\n`,
      '4:16 invalid address "b": expected host:port',
    ],
    [
      'a replication factor of 0',
      `${batchWithSteps('- size')}temp: {replicas: 0}\n`,
      `4:18 expected an integer from 1 to ${REPLICAS_MAX}`,
    ],
    [
      'a misspelled node setting',
      `${batchWithSteps('- size')}temp: {electon_ms: 5s}\n`,
      '4:8 unexpected key electon_ms; did you mean election_ms?',
    ],
    [
      'a node setting outside `temp`',
      `${batchWithSteps('- size')}election_ms: 5s\n`,
      '4:1 unexpected key election_ms: a node setting belongs in `temp`',
    ],
    [
      'node settings that conflict',
      `${batchWithSteps('- size')}temp: {election_ms: 100}\n`,
      '4:21 heartbeat_ms must be at most a third of election_ms; heartbeat_ms is 100ms by default',
    ],
    [
      'too many nodes',
      `${batchWithSteps('- size')}temp: {nodes: 10}\n`,
      '4:15 expected true, or { nodes: N } with N from 1 to 9',
    ],
    [
      'too many clients',
      'version: 1\nclients: [{name: a, count: 65}]\n',
      '2:28 expected an integer from 1 to 64, got 65',
    ],
    [
      'too many commands',
      batchWithSteps('- repeat: 1000', '  do: [{run: size, repeat: 1001}]'),
      '1:1 the batch would run 1001000 commands across all repeats and clients; the maximum is 1000000',
    ],
    [
      'a number that would be rounded',
      batchWithSteps('- {run: size, expect: {above: 9007199254740993}}'),
      '3:33 the number 9007199254740993 would be rounded to 9007199254740992: put it in quotes to use it as a string',
    ],
    [
      'a version in quotes',
      batchWithSteps('- size').replace('1', '"1"'),
      '1:10 unsupported batch file version "1"; write the version number without quotes',
    ],
    [
      'a second document',
      `${batchWithSteps('- size')}---\nversion: 1\n`,
      '4:1 the file must contain only one YAML document: remove the --- line that starts a second one',
    ],
    [
      'undefined YAML anchors',
      batchWithSteps('- *a', '- &a size', '- *a', '- *jobs'),
      '3:5 undefined YAML anchor &a; quote a string that starts with *',
      '6:5 undefined YAML anchor &jobs; quote a string that starts with *',
    ],
    [
      'a no-break space',
      batchWithSteps('- size').replace(': 1', ':\u00A01'),
      '1:9 found a no-break space, probably copied from a web page: replace it with a normal space',
    ],
    [
      'a Markdown code fence',
      `\`\`\`yaml\n${batchWithSteps('- size')}\`\`\`\n`,
      '1:1 found a Markdown code fence, which is not YAML: remove this line and the closing fence',
    ],
    ['an unclosed list', 'version: 1\nsteps: [size\n', '2:8 the closing ] is missing'],
    [
      'a flag with one hyphen',
      batchWithSteps('- dequeue -wait 5s'),
      '3:13 a flag starts with two hyphens; did you mean --wait?',
    ],
    [
      'a command as a key',
      batchWithSteps('- enqueue: 5'),
      '3:5 expected a command, or a step with one of the keys run, do, barrier, sleep or vanish',
    ],
    [
      'a misspelled capture that several steps use',
      batchWithSteps('- {run: size, capture: {cuont: result}}', `- enqueue \${count}`, `- enqueue \${count}`),
      `3:27 variable cuont is never used, and \${count} in line 4 is not defined; did you mean count?`,
    ],
    [
      'an invalid `capture` that a later step uses',
      batchWithSteps('- {run: size, capture: n}', `- enqueue \${n}`),
      '3:26 expected a map from variable names to reply fields, such as { id: result.id }',
    ],
    [
      'a typo in one of the two uses of a barrier',
      'version: 1\nclients:\n  - {name: a, steps: [barrier: start]}\n  - {name: b, steps: [barrier: strat]}\n',
      '4:23 barrier strat is used by only one client, but needs at least two; did you mean start, as in line 3?',
    ],
    [
      'an invalid number of copies that a barrier depends on',
      'version: 1\nclients:\n  - {name: a, count: two, steps: [barrier: go, vanish: a-2]}\n',
      '3:22 expected an integer from 1 to 64, got "two"',
    ],
    [
      'a step that YAML appends to an expected value',
      batchWithSteps('- run: size', '  expect: 5', '    - size'),
      '5:7 this step continues the text of the line before it: align it with the other steps',
    ],
  ];

  for (const [label, text, ...expected] of CASES)
    it(`reports the line and column for ${label}`, () => {
      expect(parseErrors(text)).to.deep.equal(expected);
    });

  it('reports errors of different kinds together', () => {
    const text = batchWithSteps(
      '- enqueu(5)',
      '- {run: size, expet: 5}',
      '- {run: size, capture: {id: id}}',
      `- enqueue(\${id})`,
      `- enqueue(\${no})`,
      '- {run: size, within: soon}',
    );
    expect(parseErrors(text).map((error) => error.split(' ')[0])).to.deep.equal([
      '3:5',
      '4:17',
      '5:31',
      '7:13',
      '8:25',
    ]);
  });

  it('fails if YAML would drop an argument as a comment', () => {
    expect(parseErrors(batchWithSteps('- enqueue order #17', '- size # all'))).to.deep.equal([
      '3:19 #17 starts a comment: to keep it, put the whole text in quotes; for a comment, add a space after the #',
    ]);
  });

  it('reports no follow-up errors for a step that could not be parsed', () => {
    expect(parseErrors(batchWithSteps('- {runs: size, capture: {id: result.id}}', `- enqueue(\${id})`))).to.have.length(
      1,
    );
  });

  it('lists errors up to a limit, and counts the rest', () => {
    const errorCount = BATCH_LIMITS.reported_errors_max + 5;
    const text = batchWithSteps(...Array<string>(errorCount).fill('- sise'));
    expect(parseErrors(text)).to.have.length(BATCH_LIMITS.reported_errors_max);
    expect(() => parseText(text)).to.throw(
      ConcordError,
      `b.yaml:3:5: unknown command "sise"; did you mean size? (and ${errorCount - 1} more)`,
    );
  });
});
