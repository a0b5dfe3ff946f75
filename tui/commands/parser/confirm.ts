/** Confirmation of destructive commands with `--yes`. */

import { lex } from '../../syntax/lexer.js';
import type { ParsedCommand } from './command-lookup.js';
import { blankOutPrefixCommand } from './prefix-commands.js';

export function needsConfirmation(command: ParsedCommand): boolean {
  return command.effect === 'destroys' && command.flags.yes !== true;
}

export function addYesFlag(command: ParsedCommand): string {
  const { line } = command;
  const { nameToken, isCall } = lex(blankOutPrefixCommand(line));
  return isCall ? `${line} --yes` : `${line.slice(0, nameToken?.end)} --yes${line.slice(nameToken?.end)}`;
}
