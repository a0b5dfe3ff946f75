/**
 * Points from a name such as `mail` to the BullMQ queue `{bull}mail`. Only `why` switches to that queue, because an idle
 * native queue cannot be distinguished from a missing one, and its commands must never reach another queue's jobs.
 */
import { describeBullMQNames } from '../../../protocol/client/admin/bullmq-detection.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { CommandCall, CommandOutcome } from '../../connection/command-call.js';
import { AdviceError, advice, errorTextOf } from '../../syntax/advice.js';
import { checkNativeNames, findBullMQNames, wrongQueueName } from '../definitions/queues/bullmq-queues.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';

export async function runWithBullMQNames(command: ParsedCommand, call: CommandCall): Promise<CommandOutcome> {
  const { word, effect } = command;
  const definition = getCommandDefinition(word);
  const { queue, action } = command.arguments as { readonly queue?: string; readonly action?: string };
  if (definition.section !== 'queue' || queue === undefined) return await definition.run(command, call);
  const describe = (names: string[]) => describeBullMQNames(queue, names);
  if (word === 'produce' || word === 'consume' || word === 'schedule' || action === 'set') {
    await checkNativeNames([queue], call);
    return await definition.run(command, call);
  }
  if (word === 'why' || effect !== 'reads') {
    const names = await findBullMQNames(queue, false, call);
    if (names.length === 0) return await definition.run(command, call);
    if (word !== 'why' || names.length > 1) throw wrongQueueName(queue, names);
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
  const names = hasJobs ? [] : await findBullMQNames(queue, false, call);
  if (names.length > 0) call.notes.add(describe(names));
  return outcome;
}
