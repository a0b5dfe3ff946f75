/** `concord completion`: what a shell has to know to complete a command line, made of the table of words and the subcommands as they are. */
import type { Command } from 'commander';
import { complete, NO_NAMES } from '../grammar/complete.js';
import { getCommandDefinition, getSupportedFlags, resolveCommandName } from '../grammar/words.js';

/** The shells that there are scripts for. */
export const SHELLS = ['bash', 'zsh', 'fish'] as const;
export type Shell = (typeof SHELLS)[number];

/** Something that may be typed, with a few words about it. */
interface Item {
  readonly text: string;
  readonly help: string;
}

interface Option extends Item {
  /** A value follows it. */
  readonly valued: boolean;
}

/** What may stand behind a subcommand. */
interface Subcommand extends Item {
  readonly arguments: readonly Item[];
  /** Besides those that all have. */
  readonly options: readonly Option[];
}

/** A shell takes letters of other kinds for its own. */
const PLAIN = /^[\w@.-]+$/;
/** More arguments with names to choose from has no word. */
const ARGUMENTS_MAX = 4;

/** The script that a shell reads to complete the command lines of `program`. */
export function completionScript(shell: Shell, program: Command): string {
  const options = optionsOf(program).filter(({ text }) => text !== '--version');
  const shared = new Set(options.map(({ text }) => text));
  const subcommands = program.commands.flatMap((command) => subcommandsOf(command, shared));
  return { bash, zsh, fish }[shell](subcommands, options);
}

/** One for each spelling; `shared`: the options that all have. */
function subcommandsOf(command: Command, shared: ReadonlySet<string>): Subcommand[] {
  const name = command.name();
  const choices = [
    ...command.registeredArguments.flatMap(({ argChoices }) => argChoices ?? []).map((text) => ({ text, help: '' })),
    ...command.commands.map((inner) => ({ text: inner.name(), help: inner.description() })),
  ];
  const own = once([...flagsOfWord(name), ...[command, ...command.commands].flatMap(optionsOf)]);
  const rest = {
    help: command.description(),
    arguments: resolveCommandName(name) === undefined ? choices : choicesOf(name),
    options: own.filter(({ text }) => !shared.has(text)),
  };
  return [name, ...command.aliases()].map((text) => ({ text, ...rest }));
}

function optionsOf({ options }: Command): Option[] {
  return options.map(({ long, description, required }) => ({ text: long ?? '', help: description, valued: required }));
}

function flagsOfWord(name: string): Option[] {
  const known = resolveCommandName(name);
  if (known === undefined) return [];
  const word = getCommandDefinition(known);
  const choices = word.arguments.flatMap((argument) => Object.values(argument.choices ?? {}));
  const destroys = [word, ...choices].some(({ effect }) => effect === 'destroys');
  const flags = getSupportedFlags(word).filter(({ name }) => name !== 'yes' || destroys);
  return flags.map(({ name, help, kind }) => ({ text: `--${name}`, help, valued: kind !== 'switch' }));
}

/** The options that take the next word of the line with them, as a pattern of bash and zsh. */
function valuedIn(options: readonly Option[]): string {
  return options.flatMap(({ text, valued }) => (valued ? [text] : [])).join('|');
}

/** What can be said of the arguments of a word without asking a cluster, whatever their position. */
function choicesOf(name: string): Item[] {
  const lines = Array.from({ length: ARGUMENTS_MAX }, (_, i) => `${name} ${'x '.repeat(i)}`);
  const candidates = lines.flatMap((line) => complete(line, line.length, NO_NAMES).candidates);
  return once(candidates.filter(({ text }) => PLAIN.test(text) && !text.startsWith('-')));
}

/** Each text once, with what is said of it first. */
function once<T extends Item>(items: readonly T[]): T[] {
  return [...new Map(items.toReversed().map((item) => [item.text, item])).values()].toReversed();
}

function bash(subcommands: readonly Subcommand[], options: readonly Option[]): string {
  const texts = (items: readonly Item[]) => items.map(({ text }) => text).join(' ');
  const cases = subcommands.map(
    (one) => `    ${one.text}) words='${texts(one.arguments)}' options='${texts(one.options)}' ;;`,
  );
  return `# Completion of concord for bash: source <(concord completion bash)
_concord() {
  local current=\${COMP_WORDS[COMP_CWORD]} word='' words='' options='' i
  for ((i = 1; i < COMP_CWORD; i++)); do
    case \${COMP_WORDS[i]} in
    ${valuedIn(options)})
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
    '') words='${texts(subcommands)}' ;;
${cases.join('\n')}
  esac
  [[ $current == -* ]] && words="$options ${texts(options)}"
  COMPREPLY=($(compgen -W "$words" -- "$current"))
}
complete -o default -F _concord concord
`;
}

function zsh(subcommands: readonly Subcommand[], options: readonly Option[]): string {
  const list = (items: readonly Item[]) =>
    items.map(({ text, help }) => quoted(help === '' ? text : `${text}:${help}`)).join(' ');
  const cases = subcommands.map(
    (one) => `    ${one.text}) words_=(${list(one.arguments)}) options_=(${list(one.options)}) ;;`,
  );
  return `#compdef concord
# Completion of concord for zsh: source <(concord completion zsh), after compinit
_concord() {
  local word='' i
  local -a words_ options_ shared
  shared=(${list(options)})
  for ((i = 2; i < CURRENT; i++)); do
    case $words[i] in
    ${valuedIn(options)}) ((i++)) ;;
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
  else
    _files
  fi
}
compdef _concord concord
`;
}

function fish(subcommands: readonly Subcommand[], options: readonly Option[]): string {
  const names = subcommands.map(({ text }) => text).join(' ');
  const line = (condition: string, kind: string, { text, help }: Item) =>
    `complete -c concord -n ${quoted(condition)} ${kind} ${text}${help === '' ? '' : ` -d ${quoted(help)}`}`;
  const option = (condition: string, { text, help, valued }: Option) =>
    line(condition, valued ? '-r -l' : '-l', { text: text.slice(2), help });
  const first = `not __fish_seen_subcommand_from ${names}`;
  return [
    '# Completion of concord for fish: concord completion fish | source',
    ...subcommands.map((one) => line(first, '-f -a', one)),
    ...options.map((one) => option('true', one)),
    ...subcommands.flatMap((one) => {
      const seen = `__fish_seen_subcommand_from ${one.text}`;
      return [
        ...one.arguments.map((item) => line(seen, '-f -a', item)),
        ...one.options.map((item) => option(seen, item)),
      ];
    }),
    '',
  ].join('\n');
}

/** A text as all of these shells take it literally. */
function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
