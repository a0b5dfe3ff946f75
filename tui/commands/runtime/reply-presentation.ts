/** Determines how a reply is presented, according to the definition of its command. */

import type { CommandOutcome } from '../../connection/command-call.js';
import { DEFAULT_PLACE } from '../../syntax/advice.js';
import type { AnyCommandDefinition } from '../definitions/all-commands.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';
import type { Reply } from './reply.js';
import { addressTo } from './suggestions.js';

/** Returns the summary sentence of a successful command; '' if the result needs none. */
export function summarizeReply(reply: Reply): string {
  const { parsed, found, result, node } = reply;
  if (parsed === undefined) return '';
  const place = addressTo(parsed.client, reply.place ?? DEFAULT_PLACE);
  const definition = getCommandDefinition(parsed.word);
  if (found === false) return place.render(definition.notFoundText?.(parsed) ?? 'not found');
  return result == null ? '' : place.render(reply.summary ?? definition.successText?.(result, parsed, node) ?? '');
}

export function displayedResult(reply: Reply): unknown {
  const { result } = reply;
  return result == null ? result : (definitionOf(reply)?.screenResult?.(result) ?? result);
}

export function showsResultRows(reply: Reply): boolean {
  return definitionOf(reply)?.showsResultRows === true;
}

export function cacheStatePatternOf(reply: Reply): RegExp | undefined {
  return definitionOf(reply)?.cacheStatePattern;
}

/** True if the result is a stored value, which is displayed unformatted whatever its shape. */
export function isStoredValue(reply: Reply): boolean {
  return definitionOf(reply)?.format === 'value';
}

export function isCleanlyCancelled(reply: Reply): boolean {
  const { error } = reply;
  return error?.code === 'CANCELLED' && (error.definite || definitionOf(reply)?.canBlock === true);
}

function definitionOf({ parsed }: Reply): AnyCommandDefinition | undefined {
  return parsed === undefined ? undefined : getCommandDefinition(parsed.word);
}

/** Returns the values for `--raw`; null without `--raw`, or if the command has written its values itself. */
export function rawValuesOf(
  { word, flags }: ParsedCommand,
  { result, found }: Pick<CommandOutcome, 'result' | 'found'>,
): readonly unknown[] | null {
  const definition = getCommandDefinition(word);
  if (flags.raw !== true || definition.rawValues === undefined) return null;
  return found === false ? [] : definition.rawValues(result, flags);
}

/** True if the command only reports on the cluster: it changes nothing, and neither returns nor saves stored data. */
export function isMonitoring({ word, effect }: ParsedCommand): boolean {
  const { rawValues, returnsStoredData, isScreenOnly, arguments: parameters } = getCommandDefinition(word);
  const handlesData = rawValues || returnsStoredData || parameters.some(({ kind }) => kind === 'path');
  return effect === 'reads' && !isScreenOnly && !handlesData;
}

/** True if the command removed its result from a queue, so that no other copy exists. */
export function isReplyOnlyCopy({ word, flags }: ParsedCommand): boolean {
  return getCommandDefinition(word).isReplyOnlyCopy?.(flags) === true;
}
