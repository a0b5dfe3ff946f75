/** Generates tui/docs/commands.md and a page for each help topic from the command declarations. UPDATE=1 writes them. */
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import type { Command, Option } from 'commander';
import { createProgram, type ProgramActions } from '../../../tui/cli/program.js';
import { formatExamples, SHELL_EXAMPLES } from '../../../tui/cli/shell-help.js';
import type { ResultFormat } from '../../../tui/commands/definitions/define-command.js';
import { type CommandName, GLOBAL_FLAGS, getCommandDefinition } from '../../../tui/commands/parser/command-lookup.js';
import { FOREIGN_COMMANDS } from '../../../tui/commands/parser/foreign-commands.js';
import { describeParameters, formatFlag, formatUsage } from '../../../tui/commands/parser/help.js';
import { wrapParagraph } from '../../../tui/commands/parser/text-layout.js';
import {
  HELP_TOPICS,
  hasShellForm,
  isShellOnly,
  type ShellFormName,
  type SubcommandName,
} from '../../../tui/commands/parser/topics.js';
import type { CliCommandSpec } from '../../../tui/syntax/command-spec.js';
import { projectRoot } from '../../mutations/project-files.js';
import {
  expectReference,
  joinBlocks,
  type Reference,
  toFileName,
  writeReference,
} from '../../support/docs/reference-pages.js';

const PAGE_COLUMNS = 120;

const GENERATED_NOTE = 'This page is generated from the command declarations: run `npm run golden` to update it.';

const PAGE_INTRODUCTION = `This page is part of the [command reference](../commands.md), which explains how to run the examples, and lists the
global options, common flags and exit codes.`;

const INTRODUCTION = `# Command reference

\`\`\`sh
concord up
concord produce jobs '{resize: "a.png"}' --delay 10s
concord produce --help
\`\`\`

Type a command at the prompt of \`concord\`, or pass it as arguments in a shell. Commands marked "shell only" are not
available at the prompt. Examples without \`concord\` use the syntax of the prompt: in a shell, put \`concord\` in front
and quote braces, parentheses, \`*\` and \`|\`. Replace their receipts, tokens, versions, IDs and file names with your own.
In a shell, the examples need a [running cluster](cli.md#connecting-to-a-cluster), such as that of \`concord up\`.
[Using the CLI](cli.md) explains value syntax, JSON output and scripting.`;

const OUTPUT_SECTION = `## Output and exit codes

The entry of each command has two labelled items. **Output** describes what the command writes to standard output, where
a *record* is one line of field names and values. **JSON result** describes the \`result\` field of the \`--json\` reply.
Output to a terminal is the same as output to a pipe, unless the command's entry names a difference.

| Exit code | Meaning |
|---|---|
| 0 | Success. |
| 1 | The command failed, or \`--raw\` found no value to print. |
| 2 | Usage error, or a destructive command was not confirmed with \`--yes\`. |
| 3 | The cluster could not be reached or started. |
| 4 | The outcome is unknown: the command may or may not have taken effect. |
| 130 | Interrupted. This can happen to any command. |

If several exit codes apply, the highest is used.`;

/** The output of each shell-only command, and its exit codes unless its help text lists them. */
const SHELL_COMMAND_OUTPUTS: Readonly<Record<ShellFormName, { readonly output: string; readonly codes?: string }>> = {
  'with-lock': { output: 'the output of the program' },
  doctor: { output: 'the findings, with a suggested fix for each problem' },
  dashboard: { output: 'a full-screen dashboard', codes: '0; 2 without a terminal' },
  import: {
    output: 'the jobs of each queue, the ids that change, and everything that was not copied',
    codes: '0; 1 if something was not copied; 2, 3, 4',
  },
  export: {
    output: 'the jobs of each queue, and everything that was not copied',
    codes: '0; 1 if something was not copied; 2, 3, 4',
  },
  gateway: { output: 'its URL; see [HTTP gateway](../gateway.md)', codes: '0 after SIGINT or SIGTERM; 1, 2, 3' },
  invite: { output: 'the invitation, and how to use it on the new machine', codes: '0, 1, 2, 3, 4' },
  certs: {
    output: 'the node flags that name the new files; with `renew`, the progress',
    codes: '0, 1, 2; with `renew` also 3, 4',
  },
  up: { output: 'a table of the nodes: id, address, state, pid, reason', codes: '0, 1, 2, 3' },
  down: { output: 'whether a local cluster was running', codes: '0, 1, 2, 3' },
  drill: { output: 'a report and a recording for each drill; see [Drills](../drills.md)' },
  exec: { output: 'the output of each command', codes: 'the highest exit code of the commands' },
  run: { output: 'a report for each file; see [Batch files](../batches.md)' },
  bench: { output: 'a table of results; see [Benchmarks](../../../node/docs/benchmarks.md)', codes: '0, 1, 2, 3' },
  replay: { output: 'the recorded screen', codes: '0; 1 if the recording cannot be read; 2 without a terminal' },
  completion: { output: 'the completion script', codes: '0, 2' },
};

const OUTPUT_DESCRIPTIONS: Readonly<Record<Extract<ResultFormat, string>, string>> = {
  value: 'the value',
  record: 'a record',
  rows: 'a table',
  text: 'the bytes of the file',
};

function renderReference(program: Command): Reference {
  const pages = HELP_TOPICS.map(
    ({ title, commands: names }) => [toFileName(title), renderTopic(title, names, program)] as const,
  );
  return { index: renderIndex(program), pages: new Map(pages) };
}

function renderIndex(program: Command): string {
  return joinBlocks([
    GENERATED_NOTE,
    INTRODUCTION,
    renderTable(
      ['Topic', 'Commands'],
      HELP_TOPICS.map(({ title, commands: names }) => {
        const page = `commands/${toFileName(title)}`;
        return [`[${title}](${page})`, renderLinks(names, page)];
      }),
    ),
    '## Global options',
    'These options of `concord` can come before or after the command.',
    renderTable(['Option', 'Description'], program.options.map(optionRow)),
    '## Common flags',
    'A command at the prompt accepts `--json` and `--timeout`, unless it works only in the TUI. The entry of a command',
    'names the others that apply.',
    renderTable(
      ['Flag', 'Description'],
      GLOBAL_FLAGS.map((flag) => [`\`${formatFlag(flag)}\``, flag.help]),
    ),
    OUTPUT_SECTION,
    '## Redis and etcdctl equivalents',
    '`get`, `put` and `append` act on files, `lock` only shows a lock, and `keys` takes a prefix instead of a pattern.',
    renderTable(
      ['Redis or etcdctl', 'Concord'],
      [
        ['`lock`', 'To take a lock, use `acquire <name>` or `concord with-lock <name> -- <program>`.'],
        ...FOREIGN_COMMANDS.map(({ names, advice }) => [names.map((name) => `\`${name}\``).join(', '), `${advice}.`]),
      ],
    ),
  ]);
}

function renderTopic(title: string, names: readonly SubcommandName[], program: Command): string {
  const commandOf = (name: SubcommandName) => program.commands.find((item) => item.name() === name) as Command;
  return joinBlocks([
    GENERATED_NOTE,
    // The suffix distinguishes a topic's anchor from the anchor of a command such as `queues`.
    `# ${title}: commands`,
    PAGE_INTRODUCTION,
    wrapProse(renderLinks(names)),
    ...names.flatMap((name) =>
      hasShellForm(name) ? renderShellCommand(name, commandOf(name), program) : renderPromptCommand(name),
    ),
  ]);
}

function renderLinks(names: readonly SubcommandName[], page = ''): string {
  return names.map((name) => `[${name}](${page}#${name})`).join(', ');
}

function renderPromptCommand(name: CommandName): string[] {
  const definition = getCommandDefinition(name);
  const aliases = definition.aliases?.map((alias) => `\`${alias}\``).join(', ');
  const lines = definition.details.split('\n').filter((line) => line !== '');
  const isField = (line: string) => /^`[^` ]+`(, `[^` ]+`)*: /.test(line);
  const common = [
    ...(definition.rawValues === undefined ? [] : ['`--raw`']),
    ...(definition.supportsFence ? ['`--fence`'] : []),
    ...(effectsOf(definition).includes('destroys') ? ['`--yes`'] : []),
  ];
  return [
    `## ${name}`,
    wrapProse(`${toSentence(definition.help)}${aliases === undefined ? '' : ` Also available as ${aliases}.`}`),
    codeBlock(definition.examples.join('\n')),
    wrapProse(`Usage: \`${formatUsage(name)}\``),
    ...lines.filter((line) => !isField(line)).map(wrapProse),
    renderBullets(lines.filter(isField)),
    renderTable(
      ['Argument or flag', 'Description'],
      describeParameters(definition).map(([term, help]) => [
        `${term.startsWith(' ') ? '↳ ' : ''}\`${term.trim()}\``,
        help,
      ]),
    ),
    renderBullets([
      ...(common.length === 0 ? [] : [`**Common flags:** ${common.join(', ')}`]),
      `**Output:** ${describeOutput(name)}`,
      `**JSON result:** ${definition.returns === 'nothing' ? 'null' : formatJsonShapesAsCode(definition.returns)}`,
      `**Exit codes:** ${describeExitCodes(name, definition)}`,
    ]),
  ];
}

function renderShellCommand(name: ShellFormName, command: Command, program: Command): string[] {
  const { output, codes } = SHELL_COMMAND_OUTPUTS[name];
  const notes = trailingHelpText(command).replace(formatExamples(name), '');
  return [
    `## ${name}`,
    wrapProse(`${toSentence(command.description())}${isShellOnly(name) ? ' Shell only.' : ''}`),
    codeBlock(SHELL_EXAMPLES[name].join('\n'), 'sh'),
    ...(name === 'exec' ? [codeBlock(command.helpInformation().trim())] : renderSyntax(name, command, program)),
    notes.trim() === '' ? '' : codeBlock(notes.trim()),
    renderBullets([`**Output:** ${output}`, ...(codes === undefined ? [] : [`**Exit codes:** ${codes}`])]),
    ...(isShellOnly(name) ? [] : [`### ${name} in the TUI`, ...renderPromptCommand(name).slice(2, -1)]),
    ...command.commands.flatMap((subcommand) => [
      `### ${name} ${subcommand.name()}`,
      wrapProse(toSentence(subcommand.description())),
      ...renderSyntax(`${name} ${subcommand.name()}`, subcommand, program),
      trailingHelpText(subcommand) === '' ? '' : codeBlock(trailingHelpText(subcommand)),
    ]),
  ];
}

function renderSyntax(path: string, command: Command, program: Command): string[] {
  const shared = new Set(program.options.map(({ long }) => long));
  const rows = [
    ...command.registeredArguments.map((item) => [`\`${item.name()}\``, item.description]),
    ...command.options.filter(({ long }) => !shared.has(long)).map(optionRow),
  ];
  return [`Usage: \`concord ${path} ${command.usage()}\``, renderTable(['Argument or option', 'Description'], rows)];
}

/** Returns the text that `--help` prints below the options. */
function trailingHelpText(command: Command): string {
  let text = '';
  if (!(command instanceof EventEmitter)) throw new Error('a commander command is no longer an event emitter');
  command.emit('afterHelp', {
    error: false,
    command,
    write: (chunk: string) => (text += chunk),
  });
  return text.trim();
}

function optionRow({ flags, description }: Option): string[] {
  return [`\`${flags}\``, description];
}

function describeOutput(name: CommandName): string {
  const { format } = getCommandDefinition(name);
  const escaped = 'On a terminal, control characters are escaped and the limit is 1 MB';
  if (name === 'help') return 'the help text';
  if (name === 'get') return `a record; with \`-\` as the destination, the bytes of the file. ${escaped}`;
  if (name === 'cat') return `${OUTPUT_DESCRIPTIONS.text}. ${escaped}`;
  if (typeof format !== 'string') return format.description;
  if (format === 'value') return OUTPUT_DESCRIPTIONS.value;
  return `${OUTPUT_DESCRIPTIONS[format]}. On a terminal, long values are truncated${name === 'consume' ? ', except with `--auto-ack`' : ''}`;
}

function effectsOf({ effect, arguments: parameters }: CliCommandSpec): (string | undefined)[] {
  const choices = parameters.flatMap((item) => Object.values(item.choices ?? {}));
  return [effect, ...[...parameters, ...choices].map((item) => item.effect)];
}

function describeExitCodes(name: CommandName, definition: CliCommandSpec): string {
  if (name === 'trace') return 'those of the traced command';
  if (getCommandDefinition(name).isScreenOnly) return '2 outside the TUI';
  if (name === 'save') return '0, 1, 2';
  const effects = effectsOf(definition);
  const changes = effects.includes('changes') || effects.includes('destroys');
  const isLocal =
    definition.effect === 'none' && !definition.arguments.some(({ kind }) => kind === 'node' || kind === 'group');
  const codes = isLocal ? '0, 2' : changes ? '0, 1, 2, 3, 4' : '0, 1, 2, 3';
  return definition.failsIf === undefined ? codes : `${codes}. The code is also 1 if ${definition.failsIf}`;
}

function formatJsonShapesAsCode(returns: string): string {
  return returns
    .split(/(; | or )/)
    .map((part) => part.replace(/[[{].*[\]}]/, '`$&`'))
    .join('');
}

function toSentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

/** Escapes the characters that Markdown would treat as HTML or emphasis outside a code span. */
function escapeProse(text: string): string {
  return text.replace(/`[^`]*`|\*\*[A-Z][^*]*\*\*|[<*]/g, (found) => (found.length === 1 ? `\\${found}` : found));
}

function wrapProse(text: string): string {
  return wrapParagraph(escapeProse(text), PAGE_COLUMNS).join('\n');
}

function renderBullets(items: readonly string[]): string {
  return items.map((item) => `- ${wrapParagraph(escapeProse(item), PAGE_COLUMNS - 2).join('\n  ')}`).join('\n');
}

function codeBlock(text: string, language = 'text'): string {
  return `\`\`\`${language}\n${text}\n\`\`\``;
}

function renderTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]) =>
    `| ${cells.map((cell) => escapeProse(cell).replaceAll('|', '\\|')).join(' | ')} |`;
  return rows.length === 0 ? '' : [line(header), `|${'---|'.repeat(header.length)}`, ...rows.map(line)].join('\n');
}

describe('the command reference', () => {
  it('matches the declarations of the commands', () => {
    const { program } = createProgram(String, {} as ProgramActions, String);
    const directory = join(projectRoot(), 'tui/docs/commands');
    const reference = renderReference(program);
    if (process.env['UPDATE'] === '1') writeReference(directory, reference);
    expectReference(directory, reference);
  });
});
