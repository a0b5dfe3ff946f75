/** Runs a line of a prompt in the session that it names, as in `bob: acquire a`. */
import { ConcordError } from '../../../protocol/errors.js';
import type { ClientSessions, PromptContext } from '../../connection/client-sessions.js';
import type { CommandContext } from '../../connection/command-call.js';
import { TargetSelection } from '../../connection/selection.js';
import { formatList } from '../../syntax/names.js';
import { CLIENT_FAULT_COMMANDS, nodeAsClientError } from '../parser/client-prefix.js';
import type { ParsedCommand } from '../parser/command-lookup.js';
import { executeWithClientFaults, listNamedClients, listNodeIds } from './client-faults.js';
import { errorReply, executeCommand, successReply } from './execute.js';
import { listNamedNodes } from './node-resolver.js';
import type { Reply } from './reply.js';

/** Each client has a connection to every node. */
export const PROMPT_CLIENTS_MAX = 32;

/** Like `executeCommand`, for a command that can have a client, or name clients as its nodes. Never rejects. */
export async function executeAtPrompt(
  command: ParsedCommand,
  context: PromptContext,
  signal: AbortSignal,
): Promise<Reply> {
  const { clients } = context;
  const { client, line } = command;
  if (clients === undefined) return executeCommand(command, context, signal);
  if (client === undefined) {
    const reply = await executeWithClientFaults(command, context, clients, (...step) =>
      executeCommand(...step, signal),
    );
    const { error } = reply;
    if (error?.code !== 'UNKNOWN_NODE' || clients.names.length === 0 || !CLIENT_FAULT_COMMANDS.includes(command.word))
      return reply;
    return { ...reply, error: { ...error, hint: `This prompt's clients: ${formatList(clients.names)}.` } };
  }
  try {
    if ((await listNodeIds(context)).includes(client)) throw nodeAsClientError(client);
    if (command.word !== 'exit') return await executeAsClient(client, command, context, clients, signal);
    await clients.end(client);
    return {
      ...successReply(line, { result: { client }, summary: `closed the session of ${client}` }, null),
      parsed: command,
    };
  } catch (error) {
    return errorReply(line, error, null, context.place);
  }
}

async function executeAsClient(
  client: string,
  command: ParsedCommand,
  prompt: CommandContext,
  clients: ClientSessions,
  signal: AbortSignal,
): Promise<Reply> {
  const open = clients.heldLocksByClient;
  if (!open.has(client) && open.size >= PROMPT_CLIENTS_MAX)
    throw new ConcordError(
      'USAGE',
      `client limit reached (${PROMPT_CLIENTS_MAX} per prompt): end one, as in \`${open.keys().next().value}: exit\``,
    );
  const { cluster, locks, view: ownView } = clients.context(client);
  const ended = clients.endSignal(client);
  // Only `use` belongs to the client. The displayed group and the node words are those of the prompt.
  const view = Object.assign(new TargetSelection(), prompt.view, { use: ownView.use });
  const { lastKey } = view;
  view.onChange(() => {
    ownView.select({ use: view.use });
    prompt.view.select({ focus: view.focus });
  });
  const reply = await executeWithClientFaults(command, { ...prompt, cluster, locks, view }, clients, (...step) =>
    executeCommand(...step, AbortSignal.any([signal, ended])),
  );
  if (view.lastKey !== lastKey) prompt.view.lastKey = view.lastKey;
  return ended.aborted ? explainCancellation(reply, `${client} was killed`) : reply;
}

/** Adds the reason to the error of a cancelled command. */
export function explainCancellation(reply: Reply, reason: string): Reply {
  const { error } = reply;
  if (error?.code !== 'CANCELLED') return reply;
  return { ...reply, error: { ...error, message: `the command was cancelled, because ${reason}` } };
}

/** True for a line such as `kill bob`. It does not wait behind the prompt's own command, which can be waiting for bob. */
export function isClientFault(command: ParsedCommand, clients: readonly string[]): boolean {
  if (command.client !== undefined || !CLIENT_FAULT_COMMANDS.includes(command.word)) return false;
  const named = listNamedClients(command, clients);
  return named.length > 0 && listNamedNodes(command).every((name) => named.includes(name));
}

/** Returns the names that a `kill` has killed. The earlier lines of these clients must not run in their next session. */
export function listKilled({ ok, parsed }: Reply): string[] {
  return ok && parsed?.word === 'kill' ? listNamedNodes(parsed) : [];
}
