/** Writes suggested commands and examples for the place where the user reads them. */
import type { Suggestion } from '../../syntax/advice.js';
import { Advice, type CommandPlace, DEFAULT_PLACE, type Text } from '../../syntax/advice.js';
import { joinShellWords, toShellCommand } from '../../syntax/shell-command.js';
import { type CommandName, describeSessionEffect, getCommandDefinition } from '../parser/command-lookup.js';
import { needsConfirmation } from '../parser/confirm.js';
import { tryParseCommand } from '../parser/parse.js';

export function createPlace(facts: Partial<Omit<CommandPlace, 'render'>>): CommandPlace {
  return { ...DEFAULT_PLACE, ...facts, render };
}

function render(this: CommandPlace, text: Text): string {
  return typeof text === 'string' ? text : text.render((suggestion) => formatSuggestion(suggestion, this));
}

function formatSuggestion({ command, needsShell }: Suggestion, place: CommandPlace): string {
  const [name = '', ...words] = command.split(' ');
  const options = acceptsClusterOptions(name, place) ? place.clusterOptions : [];
  if (needsShell) {
    // `with-lock` passes everything after `--` to its program.
    const end = name === 'with-lock' ? words.indexOf('--') : words.length;
    if (options.length > 0) words.splice(end, 0, joinShellWords(options));
    return `\`${['concord', name, ...words].join(' ')}\``;
  }
  // A command with a placeholder may not parse.
  const parsed = tryParseCommand(command);
  const isRefused = place.isReadonly && (parsed?.effect === 'changes' || parsed?.effect === 'destroys');
  if (place.kind === 'prompt' && !isRefused) return `\`${command}\``;
  if (!isRefused && needsSession(command)) return `\`${command}\` (at the prompt)`;
  // Unlike the TUI, a shell does not ask for confirmation.
  const confirmation = parsed !== null && needsConfirmation(parsed) ? ['--yes'] : [];
  return `\`${toShellCommand(command, [...confirmation, ...options])}\`${place.kind === 'prompt' ? ' (in a shell)' : ''}`;
}

function needsSession(line: string): boolean {
  const command = tryParseCommand(line);
  return command !== null && describeSessionEffect(command) !== undefined;
}

function acceptsClusterOptions(name: string, { clusterOptions, isRemote }: CommandPlace): boolean {
  const isTemporary = clusterOptions.includes('--temp');
  if (name === 'up' || name === 'down') return !isRemote && !isTemporary;
  return name === 'doctor' ? !isTemporary : name !== 'help';
}

/** Writes an example of a command's help for the place where the help is shown. */
export function adaptExample(example: string, name: CommandName, kind: CommandPlace['kind']): string {
  if (kind !== 'shell' || getCommandDefinition(name).isScreenOnly) return example;
  return needsSession(example) ? `concord> ${example}` : toShellCommand(example);
}

/** Returns a place that puts `client` before the suggested commands that depend on their session, such as `release`. */
export function addressTo(client: string | undefined, place: CommandPlace): CommandPlace {
  if (client === undefined) return place;
  const address = (part: Advice['parts'][number]) => {
    if (typeof part === 'string' || part.needsShell) return part;
    const command = tryParseCommand(part.command);
    return command && describeSessionEffect(command) ? { ...part, command: `${client}: ${part.command}` } : part;
  };
  return {
    ...place,
    render: (text) => place.render(text instanceof Advice ? new Advice(text.parts.map(address)) : text),
  };
}
