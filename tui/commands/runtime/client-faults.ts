/** Applies `kill`, `partition` and `heal` to the clients of a prompt or a batch, which they name like nodes. */
import { ConcordError } from '../../../protocol/errors.js';
import type { ClientSessions } from '../../connection/client-sessions.js';
import type { CommandContext } from '../../connection/command-call.js';
import { AdviceError } from '../../syntax/advice.js';
import { formatList } from '../../syntax/names.js';
import { CLIENT_FAULT_COMMANDS } from '../parser/client-prefix.js';
import type { ParsedCommand } from '../parser/command-lookup.js';
import { isNodeWord } from '../parser/node-words.js';
import { parseCommand } from '../parser/parse.js';
import { errorReply, executeCommand, requireAllowed, successReply } from './execute.js';
import { listNamedNodes } from './node-resolver.js';
import type { Reply } from './reply.js';
import { summarizeReply } from './reply-presentation.js';

/** Limits how long an unresponsive node can delay the end of a prompt or a batch. */
const FINAL_HEAL_TIMEOUT_MS = 5000;

/** Returns the names in a command that are among `clients`. They can still be the IDs of nodes. */
export function listNamedClients(command: ParsedCommand, clients: readonly string[]): string[] {
  const named = clients.length === 0 ? [] : listNamedNodes({ ...command, node: null });
  return [...new Set(named)].filter((name) => clients.includes(name) && !isNodeWord(name));
}

/**
 * Returns the commands that the cluster must run for a command that names `names`, which have the client IDs `ids`.
 * @throws ConcordError USAGE
 */
export function toClusterCommands(
  command: ParsedCommand,
  { noun, names, ids }: { readonly noun: string; readonly names: readonly string[]; readonly ids: readonly string[] },
): ParsedCommand[] {
  const { word, flags } = command;
  const named = listNamedNodes({ ...command, node: null });
  const [node, ...nodes] = named.filter((name) => !names.includes(name));
  const nodeArguments = { node, ...(nodes.length > 0 && { nodes }) };
  const forNodes = node === undefined ? [] : [{ ...command, arguments: nodeArguments } as ParsedCommand];
  if (word !== 'partition' && word !== 'heal') return forNodes;
  if ('client' in flags || 'one-way' in flags || (word === 'partition' && named.length > 1))
    throw new ConcordError(
      'USAGE',
      `${noun} is cut off from all nodes in both directions: write \`${word} ${names[0]}\``,
    );
  const forClients = ids.map((client) => ({ ...command, arguments: {}, flags: { ...flags, client } }) as ParsedCommand);
  return [...forNodes, ...forClients];
}

export async function listNodeIds(context: CommandContext): Promise<string[]> {
  return ((await context.supervisor())?.nodes ?? (await context.cluster()).members).map(({ id }) => id);
}

/** Runs a command that can name `clients`. `execute` runs its parts for the cluster. Never rejects. */
export async function executeWithClientFaults<R extends Reply>(
  command: ParsedCommand,
  context: CommandContext,
  clients: ClientSessions,
  execute: (command: ParsedCommand, context: CommandContext) => Promise<R>,
): Promise<R | Reply> {
  const { word, line } = command;
  try {
    const candidates = listNamedClients(command, clients.names);
    const nodeIds = candidates.length === 0 ? [] : await listNodeIds(context);
    const names = candidates.filter((name) => !nodeIds.includes(name));
    if (names.length === 0) return await execute(command, context);
    if (!CLIENT_FAULT_COMMANDS.includes(word))
      throw new ConcordError('USAGE', `${names[0]} is a client, but \`${word}\` works only for nodes`);
    requireAllowed(command, context);
    const commands = toClusterCommands(command, {
      noun: 'a client',
      names,
      ids: names.map((name) => clients.idOf(name)),
    });
    const absent = word === 'kill' ? names.find((name) => !clients.heldLocksByClient.has(name)) : undefined;
    if (absent !== undefined)
      throw new AdviceError('NOT_RUNNING', `nothing was done, because client ${absent} has no session`, {
        hint: 'Its next command opens one.',
      });
    // A client that is cut off could not heal itself.
    const shared = { ...context, cluster: clients.sharedCluster };
    if (word === 'partition') {
      const name = names[0] as string;
      await clients.awaitConnection(name);
      // Register first, because a partition that fails can have reached some nodes.
      const heal = { ...parseCommand('heal'), flags: { client: clients.idOf(name) } } as ParsedCommand;
      clients.healAtEnd(name, () => executeCommand(heal, shared, AbortSignal.timeout(FINAL_HEAL_TIMEOUT_MS)));
    }
    const replies: R[] = [];
    for (const each of commands) {
      const reply = await execute(each, shared);
      if (!reply.ok) return reply;
      replies.push(reply);
    }
    const last = replies.at(-1);
    // A recording parses the line again, and would take the client for a node.
    if (word !== 'kill' && last !== undefined) return { ...last, summary: summarizeReply(last) };
    for (const name of names) clients.vanish(name);
    const rows = [
      ...replies.flatMap(({ result }) => result),
      ...names.map((node) => ({ node, state: 'killed', pid: null })),
    ];
    const killed = `killed ${formatList(names)}: a killed client keeps its locks and messages until its session expires`;
    const summary = [...replies.map(summarizeReply), killed].join('; ');
    return {
      ...last,
      ...successReply(line, { result: rows.length === 1 ? rows[0] : rows, summary }, null),
      parsed: command,
      printsSummary: true,
    };
  } catch (error) {
    return errorReply(line, error, null, context.place);
  }
}
