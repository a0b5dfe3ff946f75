/**
 * Points from a name such as `mail` to the BullMQ queue `{bull}mail`. Only `why` switches to that queue, because an idle
 * native queue cannot be distinguished from a missing one, and its commands must never reach another queue's jobs.
 */
import { describeBullMQNames, searchBullMQNames } from '../../../protocol/client/admin/bullmq-detection.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { CommandCall, CommandOutcome } from '../../connection/command-call.js';
import { AdviceError, advice, errorTextOf } from '../../syntax/advice.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';

const REMEMBERED_NAMES_MAX = 1000;
/** By client, the names that producing and consuming commands have searched, so that a script pays once per name. */
const searchedNames = new WeakMap<object, Set<string>>();

export async function runWithBullMQNames(command: ParsedCommand, call: CommandCall): Promise<CommandOutcome> {
  const { word, effect } = command;
  const definition = getCommandDefinition(word);
  const { queue, action } = command.arguments as { readonly queue?: string; readonly action?: string };
  if (definition.section !== 'queue' || queue === undefined) return await definition.run(command, call);
  const describe = (names: string[]) => describeBullMQNames(queue, names);
  const canCreate = word === 'produce' || word === 'consume' || word === 'schedule' || action === 'set';
  if (word === 'why' || (effect !== 'reads' && !canCreate)) {
    const names = await findBullMQNames(queue, false, call);
    if (names.length === 0) return await definition.run(command, call);
    if (word !== 'why' || names.length > 1)
      throw new ConcordError('INVALID', `nothing was done: ${describe(names)}`, { details: { queue } });
    call.notes.add(`showing the BullMQ queue ${names[0]}`);
    return await definition.run({ ...command, arguments: { ...command.arguments, queue: names[0] } }, call);
  }
  const outcome = await definition.run(command, call).catch(async (error: unknown) => {
    if (!(error instanceof ConcordError && ['NOT_FOUND', 'INVALID', 'FORBIDDEN'].includes(error.code))) throw error;
    const names = await findBullMQNames(queue, false, call);
    if (names.length === 0) throw error;
    throw new AdviceError(error.code, advice`${errorTextOf(error)}. ${describe(names)}`, { details: error.details });
  });
  const { result } = outcome;
  const hasJobs = Array.isArray(result) ? result.length > 0 : typeof result === 'number' && result > 0;
  const names = hasJobs ? [] : await findBullMQNames(queue, canCreate, call);
  if (names.length > 0) call.notes.add(describe(names));
  return outcome;
}

async function findBullMQNames(queue: string, mayHaveCreated: boolean, call: CommandCall): Promise<string[]> {
  try {
    const cluster = await call.cluster();
    if (mayHaveCreated && !isFirstSearch(cluster, queue)) return [];
    const options = { ...call.callOptions(undefined), timeout_ms: call.timeout_ms };
    return await searchBullMQNames(cluster, queue, options, mayHaveCreated);
  } catch (error) {
    if (error instanceof ConcordError) return [];
    throw error;
  }
}

function isFirstSearch(client: object, queue: string): boolean {
  const names = searchedNames.get(client) ?? new Set();
  if (names.has(queue) || names.size === REMEMBERED_NAMES_MAX) return false;
  searchedNames.set(client, names.add(queue));
  return true;
}
