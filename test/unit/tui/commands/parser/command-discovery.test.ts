/** Tests how a new user finds a command: help grouped by topic, and hints for commands of Redis and etcdctl. */
import { expect } from 'chai';
import { createProgram, type ProgramActions, runProgram } from '../../../../../tui/cli/program.js';
import { listCommands, resolveCommandName } from '../../../../../tui/commands/parser/command-lookup.js';
import { FOREIGN_COMMANDS } from '../../../../../tui/commands/parser/foreign-commands.js';
import { formatOverview } from '../../../../../tui/commands/parser/help.js';
import { help, parseCommand } from '../../../../../tui/commands/parser/index.js';
import { HELP_TOPICS, SHELL_ONLY_COMMANDS } from '../../../../../tui/commands/parser/topics.js';
import { failureOf } from '../../../../support/failure.js';

const { program } = createProgram(String, {} as ProgramActions, String);

/** The command line that `concord` runs for these shell arguments. */
async function lineFromShell(args: readonly string[]): Promise<string> {
  const lines: string[] = [];
  const runLines: ProgramActions['runLines'] = async (commandLines) => lines.push(...commandLines);
  await runProgram(args, String, { runLines } as ProgramActions);
  return lines.join('\n');
}

describe('help topics', () => {
  it('lists every subcommand under exactly one topic', () => {
    expect(HELP_TOPICS.flatMap(({ commands }) => commands)).to.have.members(
      program.commands.map((command) => command.name()),
    );
    expect(HELP_TOPICS.flatMap(({ commands }) => commands)).to.have.members([
      ...listCommands().map(([name]) => name),
      ...SHELL_ONLY_COMMANDS,
    ]);
  });

  it('lists the topics in the same order in `concord --help` and at the prompt', () => {
    const extractTitles = (text: string) => text.split('\n').filter((line) => titles.includes(line));
    const titles = HELP_TOPICS.map(({ title }) => `${title}:`);
    expect(extractTitles(program.helpInformation())).to.deep.equal(titles);
    expect(extractTitles(help())).to.deep.equal(titles);
  });
});

describe('concord --help', () => {
  const lines = program.helpInformation().split('\n');

  it('fits in 80 columns', () => {
    expect(lines.filter((line) => line.length > 80)).to.deep.equal([]);
  });

  it('shows the common commands and a pointer to more help in the first 24 rows', () => {
    const screen = lines.slice(0, 24).join('\n');
    for (const name of ['up', 'status', 'doctor', 'produce', 'consume', 'read', 'write', 'with-lock', 'put', 'get'])
      expect(screen).to.match(new RegExp(`^  ${name}  +\\w`, 'm'));
    expect(screen).to.contain('concord <command> --help');
  });

  it('lists every global option', () => {
    for (const { flags } of program.options) expect(lines.join('\n')).to.contain(flags);
  });
});

describe('Redis or etcdctl command typed into Concord', () => {
  const cases = [
    ['set city Oslo', 'UNKNOWN_WORD', '`write <key> <value>`'],
    ['SET city Oslo', 'UNKNOWN_WORD', '`write <key> <value>`'],
    ['GET city', 'UNKNOWN_WORD', '`read <key>`'],
    ['PUT city Oslo', 'UNKNOWN_WORD', '`write <key> <value>`'],
    ['DEL city', 'UNKNOWN_WORD', 'did you mean del?'],
    ['incr visits', 'UNKNOWN_WORD', '`increment <key> [by]`'],
    ['persist city', 'UNKNOWN_WORD', '`expire <key> never`'],
    ['txn', 'UNKNOWN_WORD', '`transaction <json>`'],
    ['expire city 60', 'USAGE', '1h or 7d, or never'],
    ['setex city 60 Oslo', 'UNKNOWN_WORD', '--expire 60s'],
    ['lpush jobs 5', 'UNKNOWN_WORD', '`produce <queue> <body>`'],
    ['rpop jobs', 'UNKNOWN_WORD', '`consume <queue> --auto-ack`'],
    ['members', 'UNKNOWN_WORD', 'did you mean nodes?'],
    ['member list', 'UNKNOWN_WORD', '`nodes`'],
    ['endpoint health', 'UNKNOWN_WORD', '`health`'],
    ['lease grant 60', 'UNKNOWN_WORD', '--expire 60s'],
    ['snapshot save a.db', 'UNKNOWN_WORD', '`backup <file>`'],
    ['get /config/port', 'USAGE', '`read <key>`'],
    ['put config {a:1}', 'USAGE', '`write <key> <value>`'],
    ['write city Oslo EX 60', 'USAGE', '--expire 60s'],
    ['del a b', 'USAGE', 'one key'],
    ['lock build make all', 'USAGE', 'concord with-lock'],
  ] as const;

  for (const [line, code, advice] of cases)
    it(`gets a hint at the prompt and in a shell: ${line}`, async () => {
      for (const typed of [line, await lineFromShell(line.split(' '))]) {
        const error = failureOf(() => parseCommand(typed));
        expect(error.code).to.equal(code);
        expect(error.message).to.contain(advice);
      }
    });

  it('is parsed as the Concord command if Concord has a command of the same name', () => {
    const lines = ['get a', 'put a b', 'del a', 'lock a', 'keys', 'exit', 'quit'];
    expect(lines.map((line) => parseCommand(line).word)).to.deep.equal([
      'get',
      'put',
      'del',
      'lock',
      'keys',
      'exit',
      'exit',
    ]);
  });

  it('gets hints that mention only existing Concord commands', () => {
    for (const advice of FOREIGN_COMMANDS.map((command) => String(command.advice)))
      for (const [, name = ''] of advice.matchAll(/`([a-z]+)[^`]*`/g))
        expect(resolveCommandName(name), advice).to.equal(name);
  });
});

describe('a shell-only command at the prompt', () => {
  it('fails with a hint to run it in a shell', () => {
    expect(failureOf(() => parseCommand('doctor')).message).to.contain('`concord doctor --help`');
    expect(failureOf(() => help('with-lock')).message).to.contain('`concord with-lock --help`');
  });
});

describe('the help overview of the TUI', () => {
  it('fits 7 rows of 72 columns', () => {
    expect(formatOverview()).to.match(/^(.{1,72}(\n|$)){1,7}$/);
  });

  it('names topics that `help` lists, and that hide no command', () => {
    const commands = listCommands().flatMap(([name, { aliases = [] }]) => [name, ...aliases]);
    for (const { name, title } of HELP_TOPICS) {
      expect(formatOverview()).to.include(name);
      expect([...commands, ...SHELL_ONLY_COMMANDS]).not.to.include(name);
      expect(help(name)).to.include(`${title}:\n  `);
      expect(help('all')).to.include(help(name));
    }
  });
});
