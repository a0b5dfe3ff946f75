/** Chooses the next step after an error, in the terms of the command that the user typed. */
import { CODES, type ConcordError, type ErrorCode } from '../../../protocol/errors.js';
import { AdviceError, advice, DEFAULT_PLACE, suggest, suggestInShell, type Text } from '../../syntax/advice.js';
import type { ArgumentKind } from '../../syntax/command-spec.js';
import { formatName } from '../../syntax/format-value.js';
import { lex } from '../../syntax/lexer.js';
import { blankOutClient } from '../parser/client-prefix.js';
import { getCommandDefinition, type ParsedCommand, resolveCommandName } from '../parser/command-lookup.js';
import { blankOutPrefixCommand } from '../parser/prefix-commands.js';

const LIST_COMMANDS_HINT = advice`Run ${suggest('help')} to list the commands.`;

/** The next step after an error, for a user of the CLI. The library's own hints name options and methods instead. */
const CLI_HINTS: Partial<Record<ErrorCode, Text | ((names: ReturnType<typeof findNames>) => Text)>> = {
  NOT_ALLOWED: 'To make changes, run concord without --readonly.',
  UNKNOWN_WORD: LIST_COMMANDS_HINT,
  TLS_NEEDED:
    'CONCORD_SECRET is unset or empty: set it or CONCORD_SECRET_FILE, or start concord with --secret-file. An operator creates a secret with `user`. A node needs the cert, key and ca of its cluster.',
  LOGIN_FAILED: advice`Start concord with the complete secret in --secret-file, CONCORD_SECRET_FILE or CONCORD_SECRET. An operator can create a new secret with ${suggest('user NAME secret')}.`,
  FORBIDDEN:
    'Ask an operator to grant the permission with `user`. Permissions apply to queues, locks, semaphores, keys and files by name.',
  NO_SUCH_USER: advice`Run ${suggest('users')} to list the users. To create a user, grant a permission, as in ${suggest('user NAME read all')}.`,
  USER_LIMIT: advice`Remove unused users with ${suggest('user NAME remove')}.`,
  NO_LEADER: advice`Retry shortly. If the error persists, run ${suggest('health')}.`,
  NO_SUCH_GROUP: advice`Run ${suggest('groups')} to list the Raft groups.`,
  DEADLINE: advice`Increase --timeout, or run ${suggest('health')} to check the cluster.`,
  INVALID: ({ command }) => advice`Run ${suggest(`help ${command}`)} for the valid arguments.`,
  QUEUE_FULL: advice`Run ${suggest('health')} to see the limit and the command that changes it.`,
  NO_SPACE: advice`Purge finished or waiting jobs, delete keys, remove files and run ${suggest('compact --purge')}, or enlarge the disks. Writes then resume automatically.`,
  NOT_FOUND: ({ queue }) => advice`Run ${suggest(`peek ${queue}`)} to list the remaining messages.`,
  WOULD_BLOCK: ({ lock, canWait, waitingCommand }) =>
    advice`${canWait ? 'Use --wait to wait for it.' : advice`To wait for it, run ${suggest(waitingCommand)}.`} To see its holders, run ${suggest(`lock ${lock}`)}.`,
  LOCK_TIMEOUT: ({ lock, canWait }) =>
    advice`${canWait ? 'Increase --wait. ' : ''}${suggest(`lock ${lock}`)} shows the holders of the lock, and ${suggest(`revoke ${lock}`)} revokes it.`,
  NOT_HOLDER: ({ lock }) =>
    advice`Your lock may have expired. To see the current holders, run ${suggest(`lock ${lock}`)}.`,
  NO_SUCH_SEMAPHORE: ({ semaphore }) =>
    advice`Create the semaphore with ${suggest(`sem ${semaphore} set 3`)}, where 3 is the number of permits, or run ${suggest(`sem ${semaphore} acquire --limit 3`)}. Without a stored limit, a semaphore exists only while permits are held.`,
  NO_SUCH_FILE: ({ path }) =>
    advice`Run ${suggest('ls')} to list files, or ${suggest(`versions ${path}`)} for earlier versions. To read a cache key, use ${suggest(`read ${path}`)}.`,
  FILE_LIMIT: advice`Erase files with ${suggest('rm PATH --purge')}, or all removed files with ${suggest('compact --purge')}.`,
  NO_COPY: advice`Start the nodes that are down, then retry. If all are up, run ${suggest('lost')} to list lost files.`,
  TOO_FEW_COPIES: advice`Run ${suggest('nodes')}: a majority of the nodes must be up and have free disk space, or every node if the upload requires a copy on all of them.`,
  TRANSFER_FAILED: advice`Run ${suggest('nodes')}: the target node must be up and caught up.`,
  FAULTS_OFF: advice`In a shell, restart the local cluster with ${suggestInShell('down')} and then ${suggestInShell('up --faults')}, or use \`concord --temp\`.`,
  NOT_TEMPORARY: 'Start a temporary cluster in a shell with `concord --temp`, or set `temp: true` in the batch.',
  // In BullMQ, `drain` empties a queue.
  UNKNOWN_NODE: ({ command }) =>
    advice`Run ${suggest('nodes')} to list the nodes.${command === 'drain' ? advice` To empty a queue instead, see ${suggest('help purge')}.` : ''}`,
  REMOVAL_BLOCKED: advice`For details, run ${suggestInShell('doctor')} in a shell.`,
  NOT_RUNNING: ({ node }) => advice`Start the node with ${suggest(`start ${node}`)}.`,
};

/** These errors also occur for a semaphore, which has other commands than a lock. */
const SEMAPHORE_HINTS: typeof CLI_HINTS = {
  LOCK_LIMIT: advice`Run ${suggest('sems')} to find unused semaphores and permits. With --limit, the action acquire needs no stored limit.`,
  WOULD_BLOCK: ({ semaphore }) =>
    advice`Use --wait to wait for permits. To see their holders, run ${suggest(`sem ${semaphore}`)}.`,
  LOCK_TIMEOUT: ({ semaphore }) =>
    advice`Increase --wait. ${suggest(`sem ${semaphore}`)} shows the holders of the permits.`,
  NOT_HOLDER: ({ semaphore }) =>
    advice`Your permits may have expired. To see the current holders, run ${suggest(`sem ${semaphore}`)}.`,
};

/** For a cluster that is reached by its address, whose nodes `concord` cannot start. */
const REMOTE_HINTS: typeof CLI_HINTS = {
  FAULTS_OFF: 'Restart the nodes with the setting `faults: true`, or try faults in a shell with `concord --temp`.',
  NOT_RUNNING: 'Start the node on its machine.',
};

export function cliHint(
  error: Pick<ConcordError, 'code' | 'hint'> & Partial<Pick<ConcordError, 'details'>>,
  place = DEFAULT_PLACE,
  command?: ParsedCommand,
): string {
  const { code, hint } = error;
  // A hint that differs from the default of its error code is more specific, so it takes precedence.
  if (hint !== CODES[code].hint) return place.render((error instanceof AdviceError && error.hintText) || hint);
  const separatorHint = code === 'UNKNOWN_NODE' ? explainCommas(error.details?.['node'], command) : undefined;
  if (separatorHint !== undefined) return place.render(separatorHint);
  const hints = { ...CLI_HINTS, ...(place.isRemote && REMOTE_HINTS), ...(command?.word === 'sem' && SEMAPHORE_HINTS) };
  const selected = hints[code] ?? hint;
  // Of several requested locks, the error names the one that is unavailable.
  const { lock, node } = error.details ?? {};
  const names = { ...findNames(command), ...(typeof lock === 'string' && { lock: formatName(lock) }) };
  // Of several listed nodes too.
  if (typeof node === 'string') names.node = formatName(node);
  return place.render(typeof selected === 'function' ? selected(names) : selected);
}

/** Returns undefined unless the unknown node is a list such as `n1,n2`. */
function explainCommas(unknown: unknown, command: ParsedCommand | undefined): Text | undefined {
  if (typeof unknown !== 'string' || !unknown.includes(',') || command === undefined) return undefined;
  const takes = (kind: ArgumentKind) => getCommandDefinition(command.word).arguments.some((each) => each.kind === kind);
  if (command.node === unknown || !(takes('nodes') || takes('sides')))
    return 'Name one node, and run the command once for each.';
  const { node = '', nodes = [] } = command.arguments as { readonly node?: string; readonly nodes?: readonly string[] };
  const ids = [...new Set([node, ...nodes].flatMap((each) => each.split(',')))]
    .filter(Boolean)
    .map((id) => formatName(id));
  return advice`Separate the nodes with spaces${ids.length === 0 ? '' : advice`: ${suggest(`${command.word} ${ids.join(' ')}`)}`}.`;
}

export function usageHint(line: string): Text {
  const name = resolveCommandName(lex(blankOutClient(line)).nameToken?.text ?? '');
  return name === undefined ? LIST_COMMANDS_HINT : advice`Run ${suggest(`help ${name}`)} for usage.`;
}

/** Turns `try` into the `acquire` with the same locks and flags. */
function formatWaitingCommand(command: ParsedCommand | undefined): string {
  if (command?.word !== 'try') return 'acquire LOCK';
  const line = blankOutPrefixCommand(command.line);
  return `acquire${line.slice(lex(line).nameToken?.end).trimEnd()}`;
}

/** Returns the quoted names in a command, with a placeholder for each name that it lacks. */
function findNames(command: ParsedCommand | undefined) {
  type Named = { readonly queue?: string };
  const args: Readonly<Record<string, unknown>> = command?.arguments ?? {};
  const { receipt, receipts } = args as { receipt?: Named; receipts?: readonly Named[] };
  const nameOf = (...kinds: ArgumentKind[]) => {
    const argument = command && getCommandDefinition(command.word).arguments.find(({ kind }) => kinds.includes(kind));
    const [name] = [args[argument?.name ?? '']].flat();
    return typeof name === 'string' ? name : undefined;
  };
  return {
    command: command?.word ?? 'COMMAND',
    queue: formatName(nameOf('queue') ?? (receipt ?? receipts?.[0])?.queue ?? 'QUEUE'),
    lock: formatName(nameOf('lock', 'locks') ?? 'LOCK'),
    semaphore: formatName(nameOf('semaphore') ?? 'SEMAPHORE'),
    path: formatName(nameOf('file') ?? 'PATH'),
    node: formatName(command?.node ?? nameOf('node') ?? 'NODE'),
    canWait: command === undefined || getCommandDefinition(command.word).flags.some(({ name }) => name === 'wait'),
    waitingCommand: formatWaitingCommand(command),
  };
}
