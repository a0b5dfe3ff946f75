/** Defines the `concord` command line: its options, and a subcommand for every CLI command. */
import { isDeepStrictEqual } from 'node:util';
import { Argument, Command, CommanderError } from 'commander';
import { ConcordError } from '../../protocol/errors.js';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import { type CopyOptions, createCopyCommand, redactRedisUrls } from '../bullmq-move/options.js';
import type { Verb } from '../bullmq-move/queue-ends.js';
import { listCommands } from '../commands/parser/command-lookup.js';
import { help } from '../commands/parser/help.js';
import { joinShellArguments, tryParseCommand } from '../commands/parser/parse.js';
import { hasShellForm, isShellOnly } from '../commands/parser/topics.js';
import { successReply } from '../commands/runtime/execute.js';
import { adaptExample, createPlace } from '../commands/runtime/suggestions.js';
import { addGlobalOptions, DEFAULT_OPTIONS, type GlobalOptions, resolveAddresses } from '../config/global-options.js';
import { createGatewayCommand, type GatewayOptions } from '../gateway/options.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { createRunCommand } from '../tools/batch/options.js';
import { BENCH_DESCRIPTION, type BenchKind, createBenchCommands } from '../tools/bench/load/options.js';
import { createDrillCommand, DRILL_DEFAULTS, type DrillOptions } from '../tools/drill/options.js';
import { createWithLockCommand, WITH_LOCK_DEFAULTS, type WithLockOptions } from '../tools/with-lock/options.js';
import { generateCompletionScript, SHELLS, type Shell } from './completion.js';
import { reportFailure } from './run-and-report.js';
import { formatExamples, formatProgramHelp } from './shell-help.js';

/** A subcommand that extracts the shared options at any position and passes the rest to the command parser. */
export class PassthroughCommand extends Command {
  readonly #getHelpText: () => string;

  constructor(name: string, help: string, getHelpText: () => string) {
    super(name);
    this.#getHelpText = getHelpText;
    this.description(help).argument('[arguments...]').allowUnknownOption().helpOption('--help');
  }

  override parseOptions(argv: string[]): { operands: string[]; unknown: string[] } {
    // Add the options lazily to speed up startup: only one of about a hundred subcommands is used.
    if (this.options.length === 0) addGlobalOptions(this);
    // Hide `--` and everything after it from Commander, which would drop the first `--`.
    const dashesIndex = argv.indexOf('--');
    const beforeDashes = dashesIndex === -1 ? argv : argv.slice(0, dashesIndex);
    const { operands, unknown } = super.parseOptions(beforeDashes);
    const args = [...operands, ...unknown, ...argv.slice(beforeDashes.length)];
    // Commander looks for `--help` among the unknown options.
    return unknown.includes('--help') ? { operands: [], unknown: ['--help'] } : { operands: args, unknown: [] };
  }

  override helpInformation(): string {
    return `${this.#getHelpText()}\n`;
  }
}

/** The handlers of the `concord` subcommands. Each resolves with the exit code. */
export interface ProgramActions {
  /** Runs if no command is given: opens the TUI, or line mode if the TUI cannot be displayed. */
  runInteractive(options: GlobalOptions): Promise<number>;
  runLines(lines: readonly string[], options: GlobalOptions): Promise<number>;
  up(options: GlobalOptions): Promise<number>;
  down(options: GlobalOptions): Promise<number>;
  invite(options: GlobalOptions): Promise<number>;
  createCerts(directory: string, options: GlobalOptions): Promise<number>;
  renewCerts(options: GlobalOptions & { readonly yes: boolean; readonly force: boolean }): Promise<number>;
  doctor(options: GlobalOptions): Promise<number>;
  copyBullMQ(verb: Verb, url: string, options: GlobalOptions & CopyOptions): Promise<number>;
  gateway(options: GlobalOptions & GatewayOptions): Promise<number>;
  dashboard(options: GlobalOptions): Promise<number>;
  bench(kind: BenchKind, options: GlobalOptions): Promise<number>;
  batch(files: readonly string[], options: GlobalOptions): Promise<number>;
  drill(files: readonly string[], options: GlobalOptions & DrillOptions): Promise<number>;
  replay(file: string, options: GlobalOptions): Promise<number>;
  withLock(lock: string, program: readonly string[], options: GlobalOptions & WithLockOptions): Promise<number>;
}

/** Resolves with the exit code. `writeError` receives usage errors. @throws CommanderError */
export async function runProgram(
  args: readonly string[],
  version: () => string,
  actions: ProgramActions,
  writeError: (text: string) => void = (text) => void standardError().write(text),
): Promise<number> {
  const { program, exitCode } = createProgram(version, actions, writeError);
  await program.parseAsync([...args], { from: 'user' });
  return exitCode();
}

type SubcommandAction = (args: string[], options: GlobalOptions) => Promise<number>;

class RootCommand extends Command {
  override helpInformation(): string {
    return formatProgramHelp(this);
  }
}

/** Declares all subcommands and options. `exitCode` returns the exit code of the action that ran. */
export function createProgram(
  version: () => string,
  actions: ProgramActions,
  writeError: (text: string) => void,
): { program: Command; exitCode: () => number } {
  let code = 0;
  const program: Command = new RootCommand('concord')
    .description(
      'Run a command on a Concord cluster. Without a command, open the interactive screen, or read commands from standard input.',
    )
    .enablePositionalOptions()
    .helpCommand(false)
    .configureHelp({ subcommandTerm: (command) => command.name() })
    .exitOverride()
    .configureOutput({
      writeOut: (text) => void standardOutput().write(text),
      writeErr: (text) => writeError(redactSecrets(redactRedisUrls(text))),
    })
    .argument('[command...]', 'the command to run, with its arguments')
    .option('--version', 'print the version')
    .option('--raw', 'print only the value, for commands that return one');
  addGlobalOptions(program);

  const wrapAction =
    (action: SubcommandAction, useDefault: boolean) =>
    async (...args: unknown[]): Promise<void> => {
      const command = args.at(-1) as Command;
      const options = await resolveOptions(useDefault, program, command);
      try {
        code = await action(command.args, options);
      } catch (error) {
        // A subcommand can throw before its own error reporting starts, for example on an unreadable secret.
        if (!(error instanceof ConcordError)) throw error;
        const line = joinShellArguments(
          command === program ? command.args : [...getCommandPath(command), ...command.args],
        );
        code = await reportFailure(redactRedisUrls(line), error, options, standardOutput());
      }
    };
  const addSubcommand = (command: Command, action: SubcommandAction, useDefault = true, parent = program) => {
    const checked: SubcommandAction = (args, options) =>
      options.raw && !(command instanceof PassthroughCommand)
        ? program.error(`error: \`${command.name()}\` has no raw value: omit --raw`)
        : action(args, options);
    parent.addCommand(command.copyInheritedSettings(program).action(wrapAction(checked, useDefault)));
  };

  const runSingleCommand: SubcommandAction = (args, options) =>
    actions.runLines([joinShellArguments(args)], { ...options, isSingleCommand: true });

  program.action(
    wrapAction(async (args, options) => {
      if (program.opts()['version'] === true) return print(version());
      return args.length === 0 ? actions.runInteractive(options) : runSingleCommand(args, options);
    }, true),
  );
  for (const [name, spec] of listCommands()) {
    if (hasShellForm(name)) continue;
    const command = new PassthroughCommand(name, spec.help, () =>
      help(name, (example) => adaptExample(example, name, 'shell')),
    );
    const aliases = (spec.aliases ?? []).filter((alias) => !alias.startsWith('-'));
    addSubcommand(command.aliases(aliases), (args, options) => {
      if (name === 'help' && isShellOnly(args[0] ?? '')) return printSubcommandHelp(program, args, options);
      const { timeout } = command.optsWithGlobals<{ timeout?: number }>();
      const timedOptions = timeout === undefined ? options : { ...options, explicitTimeout: timeout };
      return runSingleCommand([name, ...args], timedOptions);
    });
  }
  addSubcommand(
    new PassthroughCommand('exec', 'run several commands, each given as one quoted argument', () => EXEC_HELP),
    (args, options) => {
      // In a single command, `--raw` is that command's flag.
      const lines = toExecLines(args);
      const commands = lines.filter((line) => line !== '--raw');
      return actions.runLines(commands, commands.length < lines.length ? { ...options, raw: true } : options);
    },
  );
  const createSubcommand = (name: string, description: string) =>
    addGlobalOptions(new Command(name).description(description));
  const up = createSubcommand('up', 'start the local cluster in the background');
  addSubcommand(up, (_, options) => actions.up(options), false);
  addSubcommand(createSubcommand('down', 'stop the local cluster'), (_, options) => actions.down(options), false);
  const invite = createSubcommand('invite', 'create a one-hour invitation for another machine to join');
  addSubcommand(invite, (_, options) => actions.invite(options));
  const certs = createSubcommand('certs', 'create the TLS certificate of a new cluster, or rotate it');
  certs.argument('<directory>', 'the directory to write the certificate and key to');
  addSubcommand(certs, ([directory = '.'], options) => actions.createCerts(directory, options), false);
  const renew = createSubcommand('renew', 'rotate the TLS certificate of all nodes')
    .option(
      '--yes',
      'finish the rotation once clients have their new secrets: serve the new certificate and stop trusting the old one',
    )
    .option('--force', 'with --yes: finish the rotation even if some users have no secret for the new certificate');
  addSubcommand(renew, (_, options) => actions.renewCerts({ yes: false, force: false, ...options }), true, certs);
  const doctor = createSubcommand('doctor', 'diagnose the cluster and this machine, and suggest fixes');
  doctor.addHelpText('after', '\nExit codes: 0 no problems, 1 warnings, 3 at least one check failed.');
  addSubcommand(doctor, (_, options) => actions.doctor(options));
  for (const verb of ['import', 'export'] as const)
    addSubcommand(createCopyCommand(verb), ([_verb, url = ''], options) => actions.copyBullMQ(verb, url, options));
  addSubcommand(createGatewayCommand(), (_, options) => actions.gateway(options));
  const dashboard = createSubcommand('dashboard', 'show live charts and logs of all nodes');
  addSubcommand(dashboard, (_, options) => actions.dashboard(options));
  const replay = createSubcommand('replay', 'play back a recording made by `save` or by a drill');
  replay.argument('<file>', 'the recording file');
  addSubcommand(replay, ([file = ''], options) => actions.replay(file, options), false);
  const bench = new Command('bench').description(BENCH_DESCRIPTION).copyInheritedSettings(program).helpCommand(false);
  for (const [kind, command] of createBenchCommands())
    addSubcommand(command, (_, options) => actions.bench(kind, options), false, bench);
  program.addCommand(bench);
  addSubcommand(createRunCommand(), (files, options) => actions.batch(files, options), false);
  const drill = createDrillCommand();
  addSubcommand(drill, (files, options) => actions.drill(files, { ...DRILL_DEFAULTS, ...options }), false);
  addSubcommand(createWithLockCommand(), ([lock = '', ...args], options) =>
    actions.withLock(lock, args, { ...WITH_LOCK_DEFAULTS, ...options }),
  );
  program.addCommand(
    new Command('completion')
      .description('print a completion script for bash, zsh or fish')
      .addArgument(new Argument('<shell>', 'the shell to print the script for').choices(SHELLS))
      .copyInheritedSettings(program)
      .action(async (shell: Shell) => {
        code = await print(generateCompletionScript(shell, program));
      }),
  );
  for (const command of program.commands) {
    const name = command.name();
    if (hasShellForm(name)) command.addHelpText('after', `\n${formatExamples(name)}`);
  }
  return { program, exitCode: () => code };
}

/** Prints what `--help` prints for the subcommand that `path` names, such as `certs renew`. */
function printSubcommandHelp(program: Command, path: readonly string[], { json }: GlobalOptions): Promise<number> {
  let command = program;
  for (const name of path) command = command.commands.find((each) => each.name() === name) ?? command;
  let output = '';
  command.configureOutput({ writeOut: (part) => (output += part) }).outputHelp();
  const text = output.trimEnd();
  const word = getCommandPath(command).join(' ');
  const result = { word, usage: `${word} ${command.usage()}`, text };
  return print(json ? JSON.stringify(successReply(joinShellArguments(['help', ...path]), { result }, null)) : text);
}

function getCommandPath(command: Command): string[] {
  return command.parent === null ? [] : [...getCommandPath(command.parent), command.name()];
}

const EXEC_HELP = [
  'Usage: concord exec [options] <command...>',
  '',
  'Run each argument as one command, in order and in one session. If the first',
  'argument is a command name and the rest are its arguments, run that command.',
  '',
  'The options are those of `concord --help`.',
].join('\n');

/** Treats each argument of `exec` as one command, unless the arguments are valid only as a single command. */
export function toExecLines(args: readonly string[]): string[] {
  const isCommand = (line: string) => tryParseCommand(line) !== null;
  const joined = joinShellArguments(args);
  // A comment must not make its line an argument of another line. Among single words, `#ops` is a name.
  const hasSpaces = args.some((arg) => /\s/.test(arg));
  const hasComment = (arg: string) => /^\s*#/.test(arg) || isCommand(arg.replace(/\s#.*/s, ''));
  const isScript = args.every((arg) => isCommand(arg) || (hasSpaces && hasComment(arg)));
  return args.length > 1 && !isScript && isSplitCommand(args, joined) ? [joined] : [...args];
}

/** After a whole line, only its flags can follow. Any other argument is the next line, even if it has a mistake. */
function isSplitCommand([first = '', second = '']: readonly string[], joined: string): boolean {
  const command = tryParseCommand(joined);
  if (command === null || !/[\s(]/.test(first)) return command !== null;
  return (
    /^(?:--|@)/.test(second) && isDeepStrictEqual(command.arguments, (tryParseCommand(first) ?? command).arguments)
  );
}

/** Merges the options of `commands`; later ones win. `useDefault` is passed to `resolveAddresses`. */
async function resolveOptions(useDefault: boolean, ...commands: readonly Command[]): Promise<GlobalOptions> {
  const explicit = commands.flatMap((command) =>
    Object.entries(command.opts()).filter(([name]) => command.getOptionValueSource(name) !== 'default'),
  );
  const options: GlobalOptions = { ...DEFAULT_OPTIONS, ...Object.fromEntries(explicit) };
  const subcommand = commands.at(-1);
  const opensPrompt = subcommand === commands[0] ? subcommand?.args.length === 0 : subcommand?.name() === 'replay';
  const place = createPlace({
    kind: opensPrompt || ('watch' in options && options.watch === true) ? 'prompt' : 'shell',
    clusterOptions: listClusterOptions(options),
    isReadonly: options.readonly,
  });
  if (options.connect.length > 0 && (options.config !== null || options.data !== null))
    commands[0]?.error('error: --config and --data apply to the local cluster and cannot be combined with --connect');
  if (options.connect.length > 0 && options.temp)
    commands[0]?.error('error: --temp starts a cluster of its own and cannot be combined with --connect');
  try {
    const resolved = await resolveAddresses(options, useDefault);
    return { ...resolved, place: createPlace({ ...place, isRemote: resolved.connect.length > 0 }) };
  } catch (error) {
    if (options.json) {
      const line = joinShellArguments(commands[0]?.args ?? []);
      const exitCode = await reportFailure(redactRedisUrls(line), error, { json: true, place }, standardOutput());
      throw new CommanderError(exitCode, 'concord.options', (error as Error).message);
    }
    return commands[0]?.error(`error: ${(error as Error).message}`) ?? options;
  }
}

/** Returns the options that select the same cluster and user in another command. */
function listClusterOptions({ connect, secretFile, config, data, temp }: GlobalOptions): string[] {
  const values = { connect: connect.join(','), 'secret-file': secretFile, config, data };
  const words = Object.entries(values).flatMap(([name, value]) => (value ? [`--${name}`, value] : []));
  return temp ? [...words, '--temp'] : words;
}

async function print(text: string): Promise<number> {
  await standardOutput().writeLine(text);
  return 0;
}
