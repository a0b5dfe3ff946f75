/** Tests that no command takes a comment for an argument, or an argument for a comment. */
import { expect } from 'chai';
import { toExecLines } from '../../../../../tui/cli/program.js';
import { listCommands } from '../../../../../tui/commands/parser/command-lookup.js';
import { joinLines } from '../../../../../tui/commands/parser/line-joiner.js';
import { joinShellArguments, parseCommand } from '../../../../../tui/commands/parser/parse.js';
import { isPrefixCommand } from '../../../../../tui/commands/parser/prefix-commands.js';
import { formatPath } from '../../../../../tui/syntax/path-text.js';
import { failureOf } from '../../../../support/failure.js';

describe('a word that starts with #', () => {
  function expectRejected(line: string): void {
    const { code, message, details } = failureOf(() => parseCommand(line));
    expect([code, details['position']], line).to.deep.equal(['USAGE', line.indexOf('#')]);
    expect(message, line).to.match(/a comment must be on a line of its own.*quote/);
  }

  it('is rejected by every command, in both syntaxes', () => {
    for (const [name, spec] of listCommands())
      for (const comment of ['#', '# nightly job', '#nightly', "# it's {open"]) {
        const openings = isPrefixCommand(spec) ? [''] : ['', ' --', '(', '()', '(a', '(a,'];
        for (const start of [...openings.map((opening) => name + opening), ...spec.examples])
          expectRejected(`${start} ${comment}`);
      }
  });

  it('is rejected as the value of a flag, and inside a command of several lines', () => {
    expectRejected('acquire a --note #1');
    expectRejected(joinLines(['acquire(a,', '#first', 'b, #second', ')'])[0]?.line ?? '');
  });

  it('is text if it is quoted, as is a # inside a word', () => {
    const { arguments: args, flags } = parseCommand(`acquire a#b "#" '#c' --note=#1`);
    expect([args, flags]).to.deep.equal([{ locks: ['a#b', '#', '#c'] }, { note: '#1' }]);
  });

  it('is text as a shell argument, because the shell has removed the real comments', () => {
    const { arguments: args, flags } = parseCommand(joinShellArguments(['acquire', '#', '#b', '--note', '# c']));
    expect([args, flags]).to.deep.equal([{ locks: ['#', '#b'] }, { note: '# c' }]);
    expect(toExecLines(['keys', '#ops*'])).to.deep.equal(['keys "#ops*"']);
    expect(toExecLines(['enqueue', 'order #17'])).to.deep.equal(['enqueue "order #17"']);
  });

  it('does not turn a line of `exec` into an argument of the line before it', () => {
    for (const line of ['# nightly job', '#nightly', 'size # all'])
      expect(toExecLines(['acquire build', line])).to.deep.equal(['acquire build', line]);
  });

  it('is quoted in a suggested local path', () => {
    expect(formatPath('#draft#')).to.equal('"#draft#"');
  });
});
