/** The `concord completion` subcommand: generates shell completion scripts from the command definitions. */
import type { Command } from 'commander';
import { shellQuote } from '../../protocol/util/shell-quote.js';
import { getCommandDefinition, getSupportedFlags, resolveCommandName } from '../commands/parser/command-lookup.js';
import { complete, NO_COMPLETION_NAMES } from '../commands/parser/complete.js';
import { hasShellForm } from '../commands/parser/topics.js';

export const SHELLS = ['bash', 'zsh', 'fish'] as const;
export type Shell = (typeof SHELLS)[number];

interface CompletionItem {
  readonly text: string;
  readonly help: string;
}

interface OptionItem extends CompletionItem {
  readonly takesValue: boolean;
}

interface SubcommandItem extends CompletionItem {
  readonly arguments: readonly CompletionItem[];
  /** If true, file names are offered in addition to `arguments`. */
  readonly takesFiles: boolean;
  /** The subcommand's own options, excluding the shared ones. */
  readonly options: readonly OptionItem[];
}

const SHELL_SAFE_PATTERN = /^[\w@.-]+$/;
const COMPLETABLE_ARGUMENTS_MAX = 4;

export function generateCompletionScript(shell: Shell, program: Command): string {
  const options = toOptionItems(program).filter(({ text }) => text !== '--version');
  const shared = new Set(options.map(({ text }) => text));
  const subcommands = program.commands.flatMap((command) => toSubcommandItems(command, shared));
  return { bash: generateBashScript, zsh: generateZshScript, fish: generateFishScript }[shell](subcommands, options);
}

function toSubcommandItems(command: Command, shared: ReadonlySet<string>): SubcommandItem[] {
  const name = command.name();
  const choices = [
    ...command.registeredArguments.flatMap(({ argChoices }) => argChoices ?? []).map((text) => ({ text, help: '' })),
    ...command.commands.map((child) => ({ text: child.name(), help: child.description() })),
  ];
  const ownOptions = dedupeByText([...getCommandFlags(name), ...[command, ...command.commands].flatMap(toOptionItems)]);
  const common = {
    help: command.description(),
    arguments: resolveCommandName(name) === undefined ? choices : getStaticChoices(name),
    takesFiles: command.registeredArguments.some((argument) => argument.name() === 'file'),
    options: ownOptions.filter(({ text }) => !shared.has(text)),
  };
  return [name, ...command.aliases()].map((text) => ({ text, ...common }));
}

function toOptionItems({ options }: Command): OptionItem[] {
  return options.map(({ long, description, required }) => ({
    text: long ?? '',
    help: description,
    takesValue: required,
  }));
}

function getCommandFlags(name: string): OptionItem[] {
  const commandName = resolveCommandName(name);
  if (commandName === undefined || hasShellForm(name)) return [];
  const spec = getCommandDefinition(commandName);
  const choices = spec.arguments.flatMap((argument) => Object.values(argument.choices ?? {}));
  const isDestructive = [spec, ...choices, ...spec.flags].some(({ effect }) => effect === 'destroys');
  const flags = getSupportedFlags(spec).filter(({ name }) => name !== 'yes' || isDestructive);
  return flags.map(({ name, help, kind }) => ({ text: `--${name}`, help, takesValue: kind !== 'switch' }));
}

/** Returns a bash and zsh `case` pattern that matches the options which take a value. */
function valueOptionsPattern(options: readonly OptionItem[]): string {
  return options.flatMap(({ text, takesValue }) => (takesValue ? [text] : [])).join('|');
}

/** Returns the completions for all argument positions of a command that are known without a cluster. */
function getStaticChoices(name: string): CompletionItem[] {
  const lines = Array.from({ length: COMPLETABLE_ARGUMENTS_MAX }, (_, i) => `${name} ${'x '.repeat(i)}`);
  const candidates = lines.flatMap((line) => complete(line, line.length, NO_COMPLETION_NAMES).candidates);
  return dedupeByText(candidates.filter(({ text }) => SHELL_SAFE_PATTERN.test(text) && !text.startsWith('-')));
}

function dedupeByText<T extends CompletionItem>(items: readonly T[]): T[] {
  return [...new Map(items.toReversed().map((item) => [item.text, item])).values()].toReversed();
}

function generateBashScript(subcommands: readonly SubcommandItem[], options: readonly OptionItem[]): string {
  const joinTexts = (items: readonly CompletionItem[]) => items.map(({ text }) => text).join(' ');
  const cases = subcommands.map(
    (entry) =>
      `    ${entry.text}) words='${joinTexts(entry.arguments)}' options='${joinTexts(entry.options)}'${entry.takesFiles ? ' files=1' : ''} ;;`,
  );
  return `# Completion of concord for bash: source <(concord completion bash)
_concord() {
  local current=\${COMP_WORDS[COMP_CWORD]} word='' words='' options='' files='' i
  for ((i = 1; i < COMP_CWORD; i++)); do
    case \${COMP_WORDS[i]} in
    ${valueOptionsPattern(options)})
      ((i++))
      # bash splits host:port into three words.
      while [[ \${COMP_WORDS[i + 1]} == : ]]; do ((i += 2)); done
      ;;
    -*) ;;
    *)
      word=\${COMP_WORDS[i]}
      break
      ;;
    esac
  done
  case $word in
    '') words='${joinTexts(subcommands)}' ;;
${cases.join('\n')}
  esac
  [[ $current == -* ]] && words="$options ${joinTexts(options)}"
  COMPREPLY=($(compgen -W "$words" -- "$current"))
  if [[ $files && $COMPREPLY && $current != -* ]]; then
    compopt -o filenames 2>/dev/null
    while IFS= read -r word; do COMPREPLY+=("$word"); done < <(compgen -f -- "$current")
  fi
}
complete -o default -F _concord concord
`;
}

function generateZshScript(subcommands: readonly SubcommandItem[], options: readonly OptionItem[]): string {
  const list = (items: readonly CompletionItem[]) =>
    items.map(({ text, help }) => shellQuote(help === '' ? text : `${text}:${help}`)).join(' ');
  const cases = subcommands.map(
    (entry) =>
      `    ${entry.text}) words_=(${list(entry.arguments)}) options_=(${list(entry.options)})${entry.takesFiles ? ' files=1' : ''} ;;`,
  );
  return `#compdef concord
# Completion of concord for zsh: source <(concord completion zsh), after compinit
_concord() {
  local word='' files=0 i
  local -a words_ options_ shared
  shared=(${list(options)})
  for ((i = 2; i < CURRENT; i++)); do
    case $words[i] in
    ${valueOptionsPattern(options)}) ((i++)) ;;
    -*) ;;
    *)
      word=$words[i]
      break
      ;;
    esac
  done
  case $word in
    '') words_=(${list(subcommands)}) ;;
${cases.join('\n')}
  esac
  if [[ $PREFIX == -* ]]; then
    _describe option options_ -- shared
  elif (( $#words_ )); then
    _describe command words_
    (( files )) && _files
  else
    _files
  fi
}
compdef _concord concord
`;
}

function generateFishScript(subcommands: readonly SubcommandItem[], options: readonly OptionItem[]): string {
  const names = subcommands.map(({ text }) => text).join(' ');
  const line = (condition: string, kind: string, { text, help }: CompletionItem) =>
    `complete -c concord -n ${shellQuote(condition)} ${kind} ${text}${help === '' ? '' : ` -d ${shellQuote(help)}`}`;
  const option = (condition: string, { text, help, takesValue }: OptionItem) =>
    line(condition, takesValue ? '-r -l' : '-l', { text: text.slice(2), help });
  const noSubcommandYet = `not __fish_seen_subcommand_from ${names}`;
  return [
    '# Completion of concord for fish: concord completion fish | source',
    ...subcommands.map((entry) => line(noSubcommandYet, '-f -a', entry)),
    ...options.map((entry) => option('true', entry)),
    ...subcommands.flatMap((entry) => {
      const seen = `__fish_seen_subcommand_from ${entry.text}`;
      return [
        ...entry.arguments.map((item) => line(seen, entry.takesFiles ? '-a' : '-f -a', item)),
        ...entry.options.map((item) => option(seen, item)),
      ];
    }),
    '',
  ].join('\n');
}
