/** The yes that a command which destroys something needs. */
import { blankPrefixCommand } from './ahead.js';
import { lex } from './lex.js';
import type { ParsedCommand } from './words.js';

/** True when the command destroys something and was not told --yes. */
export function needsConfirmation(command: ParsedCommand): boolean {
  return command.effect === 'destroys' && command.flags.yes !== true;
}

/** The line of a command, with --yes. */
export function addYesFlag(command: ParsedCommand): string {
  const { line } = command;
  const { nameToken, isCall } = lex(blankPrefixCommand(line));
  return isCall ? `${line} --yes` : `${line.slice(0, nameToken?.end)} --yes${line.slice(nameToken?.end)}`;
}
