/** How a reply is presented, as declared in the row of its command. */
import { getCommandDefinition, type ParsedCommand } from '../grammar/words.js';
import type { AnyCommandDefinition } from '../words/rows.js';
import type { CommandOutcome } from './call.js';
import type { Reply } from './reply.js';

/** The sentence for a command that went well; '' where the result speaks for itself. */
export function summarizeReply(reply: Reply): string {
  const { parsed, found, result, node } = reply;
  if (parsed === undefined) return '';
  const definition = getCommandDefinition(parsed.word);
  if (found === false) return definition.notFoundText?.(parsed) ?? 'not found';
  return result == null ? '' : (definition.successText?.(result, parsed, node) ?? '');
}

/** The result as the screen shows it. */
export function displayedResult(reply: Reply): unknown {
  const { result } = reply;
  return result == null ? result : (definitionOf(reply)?.screenResult?.(result) ?? result);
}

/** True when the rows of the result are worth their room below the sentence. */
export function hasRows(reply: Reply): boolean {
  return definitionOf(reply)?.showsRows === true;
}

/** True when the result is a stored value, which is shown as it is, whatever its shape. */
export function isStoredValue(reply: Reply): boolean {
  return definitionOf(reply)?.format === 'value';
}

/** True when the command was given up before it had any effect. */
export function isCleanlyCancelled(reply: Reply): boolean {
  const { error } = reply;
  return error?.code === 'CANCELLED' && (error.definite || definitionOf(reply)?.canBlock === true);
}

function definitionOf({ parsed }: Reply): AnyCommandDefinition | undefined {
  return parsed === undefined ? undefined : getCommandDefinition(parsed.word);
}

/** The values to print; none when nothing was found. null: the command has no --raw, or has written its values itself. */
export function rawValuesOf(
  { word, flags }: ParsedCommand,
  { result, found }: Pick<CommandOutcome, 'result' | 'found'>,
): readonly unknown[] | null {
  const definition = getCommandDefinition(word);
  if (flags.raw !== true || definition.rawValues === undefined) return null;
  return found === false ? [] : definition.rawValues(result, flags);
}

/** True when the command took its result out of a queue, so that nobody else has it any more. */
export function isOnlyCopy({ word, flags }: ParsedCommand): boolean {
  return getCommandDefinition(word).isOnlyCopy?.(flags) === true;
}
