/** Tests that the parser accepts each flag and command that a hint or a help text names, where the text is shown. */
import { readdirSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { CODES, ConcordError, type ErrorCode } from '../../../../protocol/errors.js';
import { createProgram, type ProgramActions } from '../../../../tui/cli/program.js';
import {
  type CommandName,
  getCommandDefinition,
  getSupportedFlags,
  listCommands,
  resolveCommandName,
} from '../../../../tui/commands/parser/command-lookup.js';
import { describeParameters } from '../../../../tui/commands/parser/help.js';
import { parseCommand, tryParseCommand } from '../../../../tui/commands/parser/parse.js';
import { cliHint } from '../../../../tui/commands/runtime/error-hints.js';
import { createPlace } from '../../../../tui/commands/runtime/suggestions.js';
import { stub } from '../../../support/stub.js';

const { program } = createProgram(String, stub<ProgramActions>({}), () => {});
const shellFlagsOf = (command = program) => command.options.flatMap(({ long }) => long ?? []);
const flagsIn = (text: string): string[] => text.match(/(?<![\w-])--[a-z][a-z-]*/g) ?? [];

function promptFlagsOf(name: CommandName | undefined): string[] {
  return name === undefined ? [] : getSupportedFlags(getCommandDefinition(name)).map((flag) => `--${flag.name}`);
}

/** Returns the flags and commands in `text` that are rejected. A flag belongs to `own` unless it follows a command. */
function findRejected(text: string, own: CommandName): string[] {
  const rejected: string[] = [];
  const prose = text.replace(/`([^`]+)`/g, (whole, quoted: string) => {
    if (quoted.startsWith('concord-node ')) return '';
    const isShell = quoted.startsWith('concord ');
    const [first = '', ...rest] = quoted.split(' ').slice(isShell ? 1 : 0);
    const name = resolveCommandName(first);
    if (!isShell && name === undefined) return whole;
    const subcommand = program.commands.find((command) => command.name() === first);
    const accepted = [...promptFlagsOf(name), ...(isShell ? [...shellFlagsOf(), ...shellFlagsOf(subcommand)] : [])];
    const isUnknown = isShell && subcommand === undefined && !first.startsWith('--');
    // A mention such as `acquire --wait 0` omits the arguments, and an upper-case word is a placeholder.
    const isComplete = !isShell && /^[^-]/.test(rest[0] ?? '') && !/<|[A-Z]{2}|\.\.\./.test(quoted);
    if (isUnknown || flagsIn(quoted).some((flag) => !accepted.includes(flag))) rejected.push(quoted);
    else if (isComplete && tryParseCommand(quoted) === null) rejected.push(quoted);
    return '';
  });
  for (const sentence of prose.split(/(?<=\.)\s/)) {
    // An option of the program is no flag at the prompt, so its sentence must be about starting a program.
    const isAboutStart = /\bconcord\b|\bstarted with|\bshell\b/i.test(sentence);
    const accepted = [...promptFlagsOf(own), ...(isAboutStart ? shellFlagsOf() : [])];
    rejected.push(...flagsIn(sentence).filter((flag) => !accepted.includes(flag)));
  }
  return rejected;
}

describe('flags and commands that texts name', () => {
  for (const kind of ['prompt', 'shell'] as const)
    it(`are accepted for the hint of every error of every command, in a ${kind}`, () => {
      const place = createPlace({ kind });
      const errors = (Object.keys(CODES) as ErrorCode[]).map((code) => new ConcordError(code));
      const problems = listCommands().flatMap(([name, { examples, isScreenOnly }]) => {
        const command = parseCommand(examples[0] ?? name);
        if (isScreenOnly) return [];
        const hints = new Set(errors.map((error) => cliHint(error, place, command)));
        return [...hints].flatMap((hint) => findRejected(hint, command.word).map((text) => `${text} in: ${hint}`));
      });
      expect([...new Set(problems)]).to.deep.equal([]);
    });

  it('are accepted for the help of every command', () => {
    const problems = listCommands().flatMap(([name, spec]) => {
      const advice = [spec.tooManyArgumentsMessage, ...spec.arguments.map((argument) => argument.adviceIfInvalid)];
      const texts = [
        spec.help,
        spec.details,
        spec.failsIf,
        ...describeParameters(spec).map(([, help]) => help),
        ...advice,
      ];
      return texts.flatMap((text) => findRejected(String(text ?? ''), name).map((item) => `${name}: ${item}`));
    });
    expect(problems).to.deep.equal([]);
  });

  it('are accepted for every suggestion in the sources', () => {
    const paths = readdirSync('tui', { encoding: 'utf8', recursive: true }).filter((path) => path.endsWith('.ts'));
    const sources = paths.map((path) => readFileSync(`tui/${path}`, 'utf8').replace(/\$\{[^{}`]*\}/g, 'NAME'));
    const suggestions = [...sources.join('\n').matchAll(/\bsuggest(InShell)?\(\s*['`]([a-z][^'`$]*)['`]/g)];
    expect(suggestions).to.have.length.above(40);
    const problems = suggestions.flatMap(([, inShell, command = '']) =>
      inShell === undefined && resolveCommandName(command.split(' ')[0] ?? '') === undefined
        ? command
        : findRejected(`\`${inShell === undefined ? '' : 'concord '}${command}\``, 'help'),
    );
    expect(problems).to.deep.equal([]);
  });

  it('lead from `try` to the `acquire` with the same locks and flags', () => {
    const hint = cliHint(new ConcordError('WOULD_BLOCK'), undefined, parseCommand('try a b --hold 5s'));
    expect(hint).to.contain('`acquire a b --hold 5s`');
  });

  for (const [line, text] of [
    ['log n2', 'did you mean @n2?'],
    ['read city n2', 'did you mean @n2?'],
    ['write city Oslo n2', 'did you mean @n2?'],
    ['status leader', 'did you mean @leader?'],
    ['drain n1 n2', 'takes one node'],
    ['write k 1 --ttl 5s', 'did you mean --expire?'],
    ['acquire a --ttl=5s', 'did you mean --hold?'],
    ['run a.yaml --json', 'does not support --json'],
    ['panel raft --timeout 1s', 'does not support --timeout'],
    ['clear @n1', 'cannot be sent to a node'],
    ['read k --raw --json', 'cannot be combined'],
  ] as const)
    it(`correct \`${line}\``, () => expect(() => parseCommand(line)).to.throw(text));
});
