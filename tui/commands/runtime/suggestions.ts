/**
 * Adapts the commands that a message suggests to the place where the user reads it. A message writes a command between
 * backticks, in the form of the prompt or with a leading `concord`, whichever it needs.
 */
import { lex } from '../../syntax/lexer.js';
import { type CommandPlace, commandPlace, joinShellWords, toShellCommand } from '../../syntax/shell-command.js';
import { type CommandName, getCommandDefinition, resolveCommandName } from '../parser/command-lookup.js';
import { needsConfirmation } from '../parser/confirm.js';
import { tryParseCommand } from '../parser/parse.js';
import { hasShellForm } from '../parser/topics.js';

const PROGRAM = 'concord ';
/** Words after or before a command that show that the sentence describes the command, and does not suggest it. */
const DESCRIBING_WORDS =
  /^ (?:takes (?!it\b)|works|applies|does not|is not|cannot|must|only|setting|permission|suffices|of )/;
const DESCRIBING_PREFIX = /\b(?:the|action|permission|earlier|from) $/;
/** Subcommands that use no existing cluster. */
const CLUSTERLESS = /^(?:help|replay|completion)\b|--(?:help|connect|data|config|temp)\b/;

export function adaptSuggestions(text: string, place = commandPlace()): string {
  const namesShell = /\b(?:shell|terminal|pipe|machine)\b/.test(text);
  return text.replace(/`([^`\n]+)`/g, (original, quoted: string, offset: number) => {
    if (DESCRIBING_WORDS.test(text.slice(offset + original.length))) return original;
    if (DESCRIBING_PREFIX.test(text.slice(0, offset))) return original;
    const shellCommand = toShellForm(quoted, place);
    if (place.kind === 'shell') return `\`${shellCommand ?? quoted}\``;
    const command = quoted.startsWith(PROGRAM) ? quoted.slice(PROGRAM.length) : quoted;
    const parsed = tryParseCommand(command);
    const isRefused = place.isReadonly && (parsed?.effect === 'changes' || parsed?.effect === 'destroys');
    if (shellCommand === null || (command === quoted && !isRefused)) return original;
    if (namesShell) return `\`${shellCommand}\``;
    return parsed === null || isRefused ? `\`${shellCommand}\` (in a shell)` : `\`${command}\``;
  });
}

/** Writes an example of a command's help for the place where the help is shown. */
export function adaptExample(example: string, name: CommandName, place = commandPlace()): string {
  return place.kind === 'shell' && !getCommandDefinition(name).isScreenOnly ? toShellCommand(example) : example;
}

/** Returns null if `quoted` is no command that a shell can run, such as the name of a field or of a setting. */
function toShellForm(quoted: string, place: CommandPlace): string | null {
  if (quoted.startsWith(PROGRAM)) {
    const options = joinShellWords(optionsFor(quoted.slice(PROGRAM.length), place));
    return options === '' ? quoted : quoted.replace(/(?= -- )|$/, () => ` ${options}`);
  }
  const { nameToken, argumentTokens, error } = lex(quoted);
  const name = resolveCommandName(nameToken?.text ?? '');
  if (name === undefined || error !== null || hasShellForm(name) || getCommandDefinition(name).isScreenOnly)
    return null;
  const parsed = tryParseCommand(quoted);
  if (parsed === null && (argumentTokens.length === 0 || !/<[a-z]+>|\b[A-Z]{3,}\b/.test(quoted))) return null;
  // A bare `purge` or `peek` names the command. It is no advice about the default queue.
  const { section, arguments: parameters } = getCommandDefinition(name);
  if (argumentTokens.length === 0 && section === 'queue' && parameters[0]?.kind === 'queue') return null;
  // Unlike the TUI, a shell does not ask for confirmation.
  const confirmation = parsed !== null && needsConfirmation(parsed) ? ['--yes'] : [];
  return toShellCommand(quoted, [...confirmation, ...optionsFor(quoted, place)]);
}

function optionsFor(command: string, { clusterOptions, isRemote }: CommandPlace): readonly string[] {
  const isTemporary = clusterOptions.includes('--temp');
  const rejectsOptions = /^(?:up|down)\b/.test(command) ? isRemote || isTemporary : command === 'doctor' && isTemporary;
  return rejectsOptions || CLUSTERLESS.test(command) ? [] : clusterOptions;
}
