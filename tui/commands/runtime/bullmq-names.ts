/**
 * Points from a name such as `mail` to the BullMQ queue `{bull}mail`. Only `why` switches to that queue, because an idle
 * native queue cannot be distinguished from a missing one, and its commands must never reach another queue's jobs.
 */
import { isBullMQQueue } from '../../../protocol/client/admin/bullmq-detection.js';
import { readQueuePage } from '../../../protocol/client/admin/queue-pages.js';
import { ConcordError } from '../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import type { CommandCall, CommandOutcome } from '../../connection/command-call.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';

/** The search is advisory, so an unavailable shard must not hold up a command for long. */
const SEARCH_TIMEOUT_MS = 1000;
const MATCHES_MAX = 100;
const REMEMBERED_NAMES_MAX = 1000;
/** By client, the names that producing and consuming commands have searched, so that a script pays once per name. */
const searchedNames = new WeakMap<object, Set<string>>();

export async function runWithBullMQNames(command: ParsedCommand, call: CommandCall): Promise<CommandOutcome> {
  const { word, effect } = command;
  const definition = getCommandDefinition(word);
  const { queue, action } = command.arguments as { readonly queue?: string; readonly action?: string };
  if (definition.section !== 'queue' || queue === undefined) return await definition.run(command, call);
  const describe = (names: string[]) =>
    `${queue} names a native queue; for the BullMQ queue, use ${names.map((name) => `'${name}'`).join(' or ')}`;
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
    throw new ConcordError(error.code, `${error.message}. ${describe(names)}`, { details: error.details });
  });
  const { result } = outcome;
  const hasJobs = Array.isArray(result) ? result.length > 0 : typeof result === 'number' && result > 0;
  const names = hasJobs ? [] : await findBullMQNames(queue, canCreate, call);
  if (names.length > 0) call.notes.add(describe(names));
  return outcome;
}

/** Returns no names if the native queue exists. If the command `mayHaveCreated` it, it must also have a worker. */
async function findBullMQNames(queue: string, mayHaveCreated: boolean, call: CommandCall): Promise<string[]> {
  try {
    const cluster = await call.cluster();
    if (mayHaveCreated && !isFirstSearch(cluster, queue)) return [];
    const { fence: _fence, trace: _trace, ...callOptions } = call.callOptions(undefined);
    const options = { ...callOptions, timeout_ms: Math.min(call.timeout_ms, SEARCH_TIMEOUT_MS) };
    const list = (group: string, glob: string) =>
      readQueuePage(cluster, { group, glob, after: '', n: MATCHES_MAX }, options);
    const own = (await list(cluster.groupOf(queue), queue)).find(({ name }) => name === queue);
    if (own !== undefined && (!mayHaveCreated || own.workers > 0)) return [];
    const shards = cluster.groups.filter((group) => group !== COORDINATION_GROUP);
    const pages = await Promise.all(shards.map((group) => list(group, `{*}${queue}`).catch(() => [])));
    const names: string[] = [];
    for (const { name } of pages.flat())
      if (name.endsWith(`}${queue}`) && (await isBullMQQueue(cluster, name, options))) names.push(name);
    return names.sort();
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
