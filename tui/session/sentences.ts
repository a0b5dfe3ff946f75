/** How a reply is presented, as declared in the row of its command. */
import { getCommandDefinition, type ParsedCommand } from '../grammar/words.js';
import type { AnyRow } from '../words/rows.js';
import type { Answer } from './call.js';
import type { Reply } from './reply.js';

/** The sentence for a command that went well; '' where the result speaks for itself. */
export function sentenceOf(reply: Reply): string {
  const { parsed, found, result, node } = reply;
  if (parsed === undefined) return '';
  const word = getCommandDefinition(parsed.word);
  if (found === false) return word.nothing?.(parsed) ?? 'not found';
  return result == null ? '' : (word.said?.(result, parsed, node) ?? '');
}

/** The result as the screen shows it. */
export function pictureOf(reply: Reply): unknown {
  const { result } = reply;
  return result == null ? result : (rowOf(reply)?.screen?.(result) ?? result);
}

/** True when the rows of the result are worth their room below the sentence. */
export function hasRows(reply: Reply): boolean {
  return rowOf(reply)?.listed === true;
}

/** True when the result is a stored value, which is shown as it is, whatever its shape. */
export function isBare(reply: Reply): boolean {
  return rowOf(reply)?.shown === 'value';
}

/** True when the command was given up before it had any effect. */
export function isGivenUp(reply: Reply): boolean {
  const { error } = reply;
  return error?.code === 'CANCELLED' && (error.definite || rowOf(reply)?.waits === true);
}

function rowOf({ parsed }: Reply): AnyRow | undefined {
  return parsed === undefined ? undefined : getCommandDefinition(parsed.word);
}

/** The values to print; none when nothing was found. null: the command has no --raw, or has written its values itself. */
export function valuesOf(
  { word, flags }: ParsedCommand,
  { result, found }: Pick<Answer, 'result' | 'found'>,
): readonly unknown[] | null {
  const row = getCommandDefinition(word);
  if (flags.raw !== true || row.rawValues === undefined) return null;
  return found === false ? [] : row.rawValues(result, flags);
}

/** True when the command took its result out of a queue, so that nobody else has it any more. */
export function isOnlyCopy({ word, flags }: ParsedCommand): boolean {
  return getCommandDefinition(word).isOnlyCopy?.(flags) === true;
}
