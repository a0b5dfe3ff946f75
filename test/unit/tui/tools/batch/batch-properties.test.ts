/** Property tests of the two small languages of a batch file: templates of commands, and paths of reply fields. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { parseCommand } from '../../../../../tui/commands/parser/parse.js';
import { findDifference, interpolateExpectation } from '../../../../../tui/tools/batch/expectation.js';
import { fillCommand } from '../../../../../tui/tools/batch/fill-command.js';
import { parseBatch } from '../../../../../tui/tools/batch/read.js';
import { fillFieldPath, findFieldPathError, getReplyField } from '../../../../../tui/tools/batch/reply-fields.js';
import { parseTemplate } from '../../../../../tui/tools/batch/template.js';
import { okReply } from '../../../../support/tui/fake-cluster.js';

const PIECES = [...`'"()[]{},;:=\\ \n\u00a0\u200b“\`#@-.*<>$`, 'a', 'é', '0', '42', '3.10', 'true', 'hex:', 'length'];
const text = fc.array(fc.constantFrom(...PIECES), { minLength: 1, maxLength: 4 }).map((pieces) => pieces.join(''));
const RUNS = { numRuns: 300 };

/** `§` stands for the variable. */
const withVariable = (template: string) => template.replaceAll('§', () => `\${v}`);
const parseFilled = (template: string, value: unknown) =>
  parseCommand(fillCommand(parseTemplate(withVariable(template)), () => value).text);

describe('a variable in a command', () => {
  it('becomes part of a name as its text, whatever surrounds it', async () => {
    const names = ['user:§', 'order:§:state', '§:x', 'jobs{§}', '{§}orders', 'a[§]', '§/§', 'k§', '§'];
    const commands = [
      'write NAME 5',
      'write(NAME, 5) @n1',
      'trace write (NAME, 5)',
      'write "NAME" 5',
      "write 'NAME' 5",
    ];
    await fc.assert(
      fc.property(fc.constantFrom(...names), fc.constantFrom(...commands), text, (name, command, value) => {
        const key = name.replaceAll('§', () => value);
        expect(parseFilled(command.replace('NAME', name), value).arguments).to.deep.equal({ key, value: 5 });
      }),
      { ...RUNS, examples: [['user:§', 'write NAME 5', '42']] },
    );
  });

  it('keeps its value and type as a whole argument, flag value or JSON value', async () => {
    const values = fc.oneof(text, fc.integer(), fc.boolean(), fc.record({ a: fc.array(text, { maxLength: 2 }) }));
    await fc.assert(
      fc.property(values, (value) => {
        expect(parseFilled('write k §', value).arguments).to.deep.equal({ key: 'k', value });
        expect(parseFilled('enqueue({a:§, b: [§]})', value).arguments).to.deep.equal({ x: { a: value, b: [value] } });
        expect(parseFilled('job-update q 1 --body=§', value).flags).to.deep.equal({ body: value });
      }),
      RUNS,
    );
  });

  it('stays inside the string or flag that contains it', async () => {
    await fc.assert(
      fc.property(text, (value) => {
        expect(parseFilled(`enqueue ["<§>", 'it\\'s "§"']`, value).arguments).to.deep.equal({
          x: [`<${value}>`, `it's "${value}"`],
        });
        for (const flag of ['--note=by:§', '--note by:§', "--note='by:§'"])
          expect(parseFilled(`acquire k ${flag}`, value).flags).to.deep.equal({ note: `by:${value}` });
      }),
      RUNS,
    );
  });

  it('completes a node, a duration, bytes or a list of modes', () => {
    expect(parseFilled('size @§', 'n2').node).to.equal('n2');
    expect(parseFilled('dequeue --wait §s', '5').flags).to.deep.equal({ wait: 5000 });
    expect(parseFilled('enqueue hex:§', '00').arguments).to.deep.equal({ x: Buffer.from([0]) });
    expect(parseFilled('acquire a b --mode §,x', 's').flags).to.deep.equal({ mode: ['s', 'x'] });
  });

  describe('that is joined with others', () => {
    const values: Record<string, unknown> = { a: '1', b: '10', t: 'tr', u: 'ue', x: 'ex:00', n: 2 };
    /** `<a>` stands for the variable `a`. */
    const parse = (line: string) =>
      parseCommand(fillCommand(parseTemplate(line.replace(/<(\w)>/g, '$${$1}')), (name) => values[name]).text);

    it('stays a string where a value is expected', () => {
      const words = { '<a><b>': '110', '<a>.<a>': '1.1', '<a>.<b>': '1.10', '<t><u>': 'true', '<n><a>': '21' };
      for (const [word, value] of Object.entries({ ...words, '-<a>': '-1', '<n><n>': 22 })) {
        for (const line of [`write k ${word}`, `trace write(k, ${word})`])
          expect(parse(line).arguments, line).to.deep.equal({ key: 'k', value });
        expect(parse(`enqueue [${word}]`).arguments, word).to.deep.equal({ x: [value] });
        expect(parse(`job-update q 1 --body=${word}`).flags, word).to.deep.equal({ body: value });
      }
    });

    it("does not complete bytes or a literal that the template's text begins", () => {
      expect(parse('enqueue h<x>').arguments).to.deep.equal({ x: 'hex:00' });
      expect(parse('enqueue tr<u>').arguments).to.deep.equal({ x: 'true' });
      expect(() => parse('enqueue [tr<u>]')).to.throw('must be quoted');
    });

    it('is a number or duration where one is expected', () => {
      const command = parse('write <a>0 <a>1 --if-version=<a>2 --expire <b>s');
      expect(command.arguments).to.deep.equal({ key: '10', value: '11' });
      expect(command.flags).to.deep.equal({ 'if-version': 12, expire: 10_000 });
      expect(parse('peek q <a>0 --offset <a><b>')).to.nested.include({ 'arguments.n': 10, 'flags.offset': 110 });
    });

    it('can be one of several keys, unless two are equal', () => {
      const body = { 1: 'tr', 10: 'ue' };
      expect(parse('enqueue {<a>: <t>, <b>: <u>}').arguments).to.deep.equal({ x: body });
      expect(parse('job-update q 1 --body={<a>:<t>,<b>:<u>}').flags).to.deep.equal({ body });
      expect(() => parse('enqueue {<a>: 1, 1: 2}')).to.throw('the key "1" twice');
    });
  });

  it('is refused inside `vars`, with its line', () => {
    const parse = (value: string) =>
      parseBatch(`version: 1\nvars:\n  v: a\n  w: ${withVariable(value)}\nsteps: [size]`, 'b.yaml', { set: new Map() });
    for (const value of ['"§/x"', '[1, "§"]', '{ a: { b: "x§" } }', '{ "§": 1 }'])
      expect(() => parse(value), value).to.throw(/^b.yaml:4:\d+: a value in `vars` cannot use a variable/);
    expect(parse('{ a: ["$§"] }').clients[0]?.variables.get('w')).to.deep.equal({ a: [withVariable('§')] });
  });

  it('is refused if it would be stored as another number, unless it is inside a map or list', () => {
    const parse = (value: string) => () =>
      parseBatch(`version: 1\nvars: { v: ${value} }\nsteps: [size]`, 'b.yaml', { set: new Map() });
    expect(parse('3.10')).to.throw('write 3.1 for the number, or "3.10"');
    for (const value of ['"3.10"', '3.1', '[3.10]', '{ price: 3.10 }']) expect(parse(value)).not.to.throw();
  });
});

describe('the path of a reply field', () => {
  const passesAsEmpty = (field: string, result: unknown) =>
    findFieldPathError(field) === null &&
    findDifference(interpolateExpectation({ field, empty: true }, String), okReply('ls', result)) === null;

  it('selects any name in quotes or through a variable, in a list and in an object', async () => {
    await fc.assert(
      fc.property(text, (name) => {
        const rows = [{ path: 'other' }, { path: name, size: 7 }];
        const paths = ['result.§.size', 'result[§].size', 'result["§"].size'].map((path) =>
          fillFieldPath(withVariable(path), () => name),
        );
        for (const result of [rows, { [name]: { size: 7 } }])
          for (const path of [...paths, `result[${JSON.stringify(name)}].size`])
            expect(getReplyField(okReply('ls', result), path), path).to.equal(7);
      }),
      RUNS,
    );
  });

  it('never reports an existing name as empty if it is written without quotes', async () => {
    const names = text.filter((name) => !name.includes('${'));
    await fc.assert(
      fc.property(names, (name) => {
        for (const result of [[{ path: name }], [name], { [name]: 1 }])
          expect(passesAsEmpty(`result.${name}`, result)).to.equal(false);
      }),
      { ...RUNS, examples: [['secret.pdf'], ['42'], ['a[0]']] },
    );
  });

  it('selects an index in brackets or through a number variable', () => {
    const reply = okReply('read', { errors: ['a', 'b'] });
    for (const path of ['result.errors[1]', 'result.errors.§', 'result.errors[§]'])
      expect(
        getReplyField(
          reply,
          fillFieldPath(withVariable(path), () => 1),
        ),
      ).to.equal('b');
  });

  it('fails if a string variable selects nothing as a name, but something as a path', () => {
    const reply = okReply('keys', [{ key: 'k1' }]);
    const select = (path: string, name: string) => () =>
      getReplyField(
        reply,
        fillFieldPath(withVariable(path), () => name),
      );
    for (const name of ['0.key', 'length', '0']) {
      expect(select('result.§', name), name).to.throw('a variable is one name');
      expect(select('result["§"]', name)(), name).to.equal(undefined);
    }
  });

  it('fails for a wildcard, a negative index, a field of a string, or an index of an object', () => {
    const result = { rows: [{ id: 1 }], name: 'ada' };
    for (const path of ['rows.*.id', 'rows[*]', 'rows.-1', 'rows[-1]', 'name.length', '"name"', 'rows.0[0]'])
      expect(passesAsEmpty(`result.${path}`, result), path).to.equal(false);
  });

  it('reports a name or index that does not exist as empty', () => {
    for (const path of ['result.b.pdf', 'result["b.pdf"]', 'result.1', 'result[1].size', 'result["a.pdf"].expires'])
      expect(passesAsEmpty(path, [{ path: 'a.pdf', expires: null }]), path).to.equal(true);
  });

  it('fails for a field that an object with fixed fields does not have, and suggests the closest', () => {
    const cases: [command: string, result: unknown, field: string, advice: string][] = [
      ['stat f', { path: 'f', missing: [] }, 'result.mising', 'did you mean result.missing?'],
      ['stat f', null, 'result.mising', 'did you mean result.missing?'],
      ['write k 1', { key: 'k', version: 1 }, 'result.verison', 'did you mean result.version?'],
      ['write k 1', { key: 'k', version: 1 }, 'result.zzz', 'its fields are key, version'],
      ['write k 1', {}, 'error.cod', 'did you mean error.code?'],
      ['keys', [], 'unavailable.grups', 'did you mean unavailable.groups?'],
      ['ls', [{ path: 'a' }], 'result.a.expirs', 'did you mean result.a.expires?'],
      ['read k --full', { value: 1 }, 'result.valeu', 'did you mean result.value?'],
      ['trace read k', { spans: [{ who: 'a' }] }, 'result.spans.0.whoo', 'did you mean result.spans.0.who?'],
    ];
    for (const [command, result, field, advice] of cases)
      expect(findDifference({ field, empty: true }, okReply(command, result))?.actual, field)
        .to.have.property('text')
        .that.contains(advice);
  });

  it("reports a missing key of the user's own data, a declared field or a quoted name as empty", () => {
    const cases: [command: string, result: unknown, field: string][] = [
      ['read k', { value: 1 }, 'result.valeu'],
      ['dequeue', { a: 1 }, 'result.b'],
      ['read k --full', { value: { a: 1 } }, 'result.value.b'],
      ['peek q', [{ id: 1, body: { a: 1 } }], 'result.0.body.b'],
      ['stat f', { metadata: {} }, 'result.metadata.owner'],
      ['lines', [{ key: 'k', states: { n1: 'M' } }], 'result.k.states.n3'],
      ['stat f', null, 'result.size'],
      ['stat f', {}, 'result["other"]'],
      ['stat f', {}, 'error.details.leader'],
    ];
    for (const [command, result, field] of cases)
      expect(findDifference({ field, empty: true }, okReply(command, result)), field).to.equal(null);
  });

  it('fails a listing that lacks a shard, unless the step checks `unavailable`', () => {
    const reply = okReply('keys', [], { unavailable: { groups: ['s1'], nodes: [] } });
    expect(findDifference({ empty: true }, reply)).to.include({ field: 'unavailable.groups' });
    expect(findDifference({ field: 'unavailable.groups', equals: ['s1'] }, reply)).to.equal(null);
  });
});
