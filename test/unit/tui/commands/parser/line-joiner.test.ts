/** Tests how the lines of a command with open brackets are joined. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { joinLines, LINE_BYTES_MAX, parseCommand } from '../../../../../tui/commands/parser/index.js';
import { failureOf } from '../../../../support/failure.js';

const join = (text: string) => joinLines(text.split('\n')).map(({ line }) => line);

describe('joining of lines', () => {
  it('joins any indented JSON into one command, between other commands', async () => {
    const forms = fc.constantFrom(['enqueue ', ''], ['enqueue(', ')'], ['enqueue (\n', '\n)'], ['trace enqueue(', ')']);
    await fc.assert(
      fc.property(fc.jsonValue({ maxDepth: 4 }), forms, (value, [start, end]) => {
        const json = JSON.stringify(value, null, '\t');
        fc.pre(!json.includes('__proto__'));
        const [first, command = '', ...rest] = join(`size\n${start}${json}${end}\nlog`);
        expect([first, ...rest]).to.deep.equal(['size', 'log']);
        expect(parseCommand(command).arguments).to.deep.equal({ x: JSON.parse(json) });
      }),
      { numRuns: 300 },
    );
  });

  it('decodes the value of a complete line once, and only its strings that have escape sequences', () => {
    const { parse } = JSON;
    let count = 0;
    JSON.parse = (text) => {
      count++;
      return parse(text);
    };
    try {
      for (const prefix of ['', 'trace ']) join(`${prefix}enqueue [{"a": "b"}, "c\\n", "d"]`);
    } finally {
      JSON.parse = parse;
    }
    expect(count).to.equal(2);
  });

  it('does not take a key or the number -1 for a command', () => {
    expect(join('enqueue {\nsize : [\n-1\n],\n# why\nlog: 1\n}')).to.deep.equal(['enqueue { size : [ -1 ], log: 1 }']);
  });

  it('does not join lines that are valid commands or comments', () => {
    const lines = ['write smile :(', 'write k "{"', "write k '['", 'write k a[', '# enqueue {', '', '-1'];
    expect(join(lines.join('\n'))).to.deep.equal(lines);
  });

  it('ends a command with a forgotten bracket at the next command, and reports where each starts', () => {
    expect(joinLines(['enqueue {', 'a: 1', 'size', 'enqueue(5'])).to.deep.equal([
      { line: 'enqueue { a: 1', index: 0 },
      { line: 'size', index: 2 },
      { line: 'enqueue(5', index: 3 },
    ]);
  });

  it('does not turn a line break inside a string into a space', () => {
    const [command = ''] = join('enqueue [\n"a\nb"\n]');
    expect(failureOf(() => parseCommand(command)).message).to.contain('not valid in JSON');
  });

  it('keeps little more than the maximum length of a command', () => {
    const [command = '', next] = join(`enqueue [\n${`"${'x'.repeat(100_000)}",\n`.repeat(30)}1]\nsize`);
    expect(command.length).to.be.within(LINE_BYTES_MAX + 1, 2 * LINE_BYTES_MAX);
    expect(next).to.equal('size');
  });
});
