/** Executes command lines for the TUI, line mode and batch files. Every line yields a reply, even on error. */
import { CODES, ConcordError, type ErrorCode, type ErrorDetails } from '../../../protocol/errors.js';
import { redactSecrets, redactSecretsDeep } from '../../../protocol/secrets/secret-text.js';
import { CommandCall, type CommandContext, type CommandOutcome } from '../../connection/command-call.js';
import type { CliCommandSpec } from '../../syntax/command-spec.js';
import { lex } from '../../syntax/lexer.js';
import { commandPlace } from '../../syntax/shell-command.js';
import { getCommandDefinition, type ParsedCommand, resolveCommandName } from '../parser/command-lookup.js';
import { needsConfirmation } from '../parser/confirm.js';
import { formatUsage, help } from '../parser/help.js';
import { parseCommand } from '../parser/parse.js';
import { runWithBullMQNames } from './bullmq-names.js';
import { isDataCommand, runInGroup } from './command-group.js';
import { rewordError } from './error-wording.js';
import { namesLeader, withLeaderId } from './leader-alias.js';
import type { Reply } from './reply.js';
import { rawValuesOf } from './reply-presentation.js';
import { withStoredUnicodeForms } from './stored-names.js';
import { adaptExample, adaptSuggestions } from './suggestions.js';

/** Parses and runs one line. Never rejects: errors are in the reply. Aborting `signal` cancels the command. */
export async function executeLine(line: string, context: CommandContext, signal: AbortSignal): Promise<Reply> {
  let command: ParsedCommand;
  try {
    command = parseCommand(line);
  } catch (error) {
    return errorReply(line, error, null);
  }
  return executeCommand(command, context, signal);
}

/** Runs a parsed command. Never rejects: errors are in the reply. */
export async function executeCommand(
  typed: ParsedCommand,
  context: CommandContext,
  signal: AbortSignal,
): Promise<Reply> {
  const started = performance.now();
  let command = typed;
  const elapsed = () => (command.effect === 'none' ? null : roundToMicroseconds(performance.now() - started));
  let call = new CommandCall({ ...command, node: null }, context, signal, helpResult);
  const traceField = () => (call.traceReport === undefined ? {} : { trace: call.traceReport });
  try {
    const rejection = findPreconditionError(command, context);
    if (rejection !== null) throw rejection;
    if (namesLeader(command)) command = await withLeaderId(command, call);
    if (command.node !== null) call = new CommandCall(command, context, signal, helpResult);
    const definition = getCommandDefinition(command.word);
    if (!SECTIONS_SKIPPING_BOOTSTRAP.has(definition.section)) await call.awaitBootstrap();
    if (call.node !== undefined && isDataCommand(command)) await call.awaitConnection(call.node);
    const invoke = () =>
      runInGroup(command, call, async () => runWithBullMQNames(await withStoredUnicodeForms(command, call), call));
    const { ahead } = command;
    const outcome =
      ahead === undefined
        ? await invoke()
        : await getCommandDefinition(ahead.word).run({ arguments: { command: invoke }, flags: ahead.flags }, call);
    // With `--raw`, a missing value prints nothing, so mark the reply to make the exit code non-zero.
    const hasNoValue = rawValuesOf(command, outcome)?.length === 0;
    const reply = successReply(command.line, hasNoValue ? { ...outcome, unwell: true } : outcome, elapsed());
    return attachCommand(command, { ...reply, ...traceField() }, call.notes);
  } catch (error) {
    return attachCommand(command, { ...errorReply(command.line, error, elapsed(), command), ...traceField() });
  }
}

/** Attaches the parsed command to the reply, and puts the parser's warnings before the reply's own notes. */
function attachCommand(command: ParsedCommand, reply: Reply, callNotes: Iterable<string> = []): Reply {
  const notes = [...command.notes, ...callNotes, ...(reply.notes ?? [])].map((note) => adaptSuggestions(note));
  return { ...reply, parsed: command, ...(notes.length === 0 ? {} : { notes }) };
}

/** With `command`, the error is worded in the terms of that command. */
export function errorReply(line: string, error: unknown, ms: number | null, command?: ParsedCommand): Reply {
  const failure = error instanceof ConcordError ? error : new ConcordError('INTERNAL', String(error));
  const { code, message, definite, details } = failure;
  const hint =
    code === 'NOT_ALLOWED' ? READONLY_HINT : code === 'USAGE' ? usageHint(line) : selectHint(failure, command);
  const plain = { code, message: redactSecrets(message), definite, hint, details: redactSecretsDeep(details) };
  const worded = command === undefined ? plain : rewordError(plain, command);
  // The correction for an invalid file belongs in that file.
  const adaptedMessage = code === 'BAD_CONFIG' ? worded.message : adaptSuggestions(worded.message);
  return {
    command: redactSecrets(line),
    ok: false,
    result: null,
    error: { ...worded, message: adaptedMessage, hint: adaptSuggestions(worded.hint) },
    node: stringDetail(details, 'node'),
    group: stringDetail(details, 'group'),
    term: numberDetail(details, 'term'),
    index: numberDetail(details, 'index'),
    ms,
  };
}

function usageHint(line: string): string {
  const name = resolveCommandName(lex(line).nameToken?.text ?? '');
  return name === undefined ? 'Run `help` to list the commands.' : `Run \`help ${name}\` for usage.`;
}

const READONLY_HINT = 'To make changes, run concord without --readonly.';

/** Commands in these help sections use no stored data, so they need not wait for a new cluster to bootstrap. */
const SECTIONS_SKIPPING_BOOTSTRAP: ReadonlySet<string> = new Set<CliCommandSpec['section']>([
  'nodes',
  'cluster',
  'terminal',
]);

function helpResult(commandName: string | undefined): object {
  const name = commandName === undefined ? undefined : resolveCommandName(commandName);
  return { word: name ?? null, usage: formatUsage(name ?? 'help'), text: help(commandName, adaptExample) };
}

function findPreconditionError(command: ParsedCommand, context: CommandContext): ConcordError | null {
  const { effect } = command;
  if (context.options.readonly && (effect === 'changes' || effect === 'destroys'))
    return new ConcordError('NOT_ALLOWED', `${describeChange(command)} is not allowed in read-only mode`);
  if (needsConfirmation(command)) return new ConcordError('CONFIRM');
  return null;
}

/** Names only the action if the command itself is allowed in read-only mode. */
function describeChange({ word, arguments: args }: ParsedCommand): string {
  const { action } = args as { readonly action?: string };
  return action !== undefined && getCommandDefinition(word).effect === 'reads'
    ? `the action \`${action}\` of ${word}`
    : word;
}

export function successReply(line: string, outcome: CommandOutcome, elapsed_ms: number | null): Reply {
  const { result, node, group, term, index, ms, found, unwell, unavailable, notes, summary } = outcome;
  const reply: Reply = {
    command: line,
    ok: true,
    result,
    error: null,
    node: node ?? null,
    group: group ?? null,
    term: term ?? null,
    index: index ?? null,
    ms: ms === undefined ? elapsed_ms : roundToMicroseconds(ms),
  };
  return {
    ...reply,
    ...(found === undefined ? {} : { found }),
    ...(unwell === undefined ? {} : { unwell }),
    ...(unavailable === undefined ? {} : { unavailable }),
    ...(notes === undefined ? {} : { notes }),
    ...(summary === undefined ? {} : { summary }),
  };
}

function roundToMicroseconds(ms: number): number {
  return Math.round(ms * 1000) / 1000;
}

function stringDetail(details: ErrorDetails, name: string): string | null {
  const value = details[name];
  return typeof value === 'string' ? value : null;
}

function numberDetail(details: ErrorDetails, name: string): number | null {
  const value = details[name];
  return typeof value === 'number' ? value : null;
}

/** The next step after an error, for a user of the CLI. The library's own hints name options and methods instead. */
const CLI_HINTS: Partial<Record<ErrorCode, string>> = {
  TLS_NEEDED:
    'CONCORD_SECRET is unset or empty: set it, or start concord with --secret-file. An operator creates a secret with `user`. A node needs the cert, key and ca of its cluster.',
  LOGIN_FAILED:
    'Start concord with the complete secret in --secret-file or CONCORD_SECRET. An operator can create a new secret with `user NAME secret`.',
  FORBIDDEN:
    'Ask an operator to grant the permission with `user`. Permissions apply to queues, locks, semaphores, keys and files by name.',
  NO_SUCH_USER: 'Run `users` to list the users. To create a user, grant a permission, as in `user NAME read all`.',
  USER_LIMIT: 'Remove unused users with `user NAME remove`.',
  NO_LEADER: 'Retry shortly. If the error persists, run `health`.',
  NO_SUCH_GROUP: 'Run `groups` to list the Raft groups.',
  DEADLINE: 'Increase --timeout, or run `health` to check the cluster.',
  INVALID: 'Run `help COMMAND` for the valid arguments.',
  QUEUE_FULL: 'Run `health` to see the limit and the command that changes it.',
  NO_SPACE:
    'Purge finished or waiting jobs, delete keys, remove files and run `compact --purge`, or enlarge the disks. Writes then resume automatically.',
  NOT_FOUND: 'Run `peek QUEUE` to list the remaining messages.',
  WOULD_BLOCK: 'Use --wait to wait for it. To see its holders, run `lock LOCK`.',
  LOCK_TIMEOUT: 'Increase --wait. `lock LOCK` shows the holders of the lock, and `revoke LOCK` revokes it.',
  NOT_HOLDER: 'Your lock may have expired. To see the current holders, run `lock LOCK`.',
  NO_SUCH_SEMAPHORE: 'Create the semaphore with `sem SEMAPHORE set 3`, where 3 is the number of permits.',
  NO_SUCH_FILE:
    'Run `ls` to list files, or `versions PATH` for earlier versions. To read a cache key, use `read PATH`.',
  TOO_FEW_COPIES: 'Run `nodes`: a majority of the nodes must be up and have free disk space.',
  TRANSFER_FAILED: 'Run `nodes`: the target node must be up and caught up.',
  FAULTS_OFF:
    'In a shell, restart the local cluster with `concord down` and then `concord up --faults`, or use `concord --temp`.',
  UNKNOWN_NODE: 'Run `nodes` to list the nodes.',
  REMOVAL_BLOCKED: 'For details, run `concord doctor`.',
  NOT_RUNNING: 'Start the node with `start NODE`.',
};

/** These errors also occur for a semaphore, which has other commands than a lock. */
const SEMAPHORE_HINTS: typeof CLI_HINTS = {
  WOULD_BLOCK: 'Use --wait to wait for permits. To see their holders, run `sem SEMAPHORE`.',
  LOCK_TIMEOUT: 'Increase --wait. `sem SEMAPHORE` shows the holders of the permits.',
  NOT_HOLDER: 'Your permits may have expired. To see the current holders, run `sem SEMAPHORE`.',
};

/** For a cluster that is reached by its address, whose nodes `concord` cannot start. */
const REMOTE_HINTS: typeof CLI_HINTS = {
  FAULTS_OFF: 'Restart the nodes with the setting `faults: true`, or try faults in a shell with `concord --temp`.',
  NOT_RUNNING: 'Start the node on its machine.',
};

export function cliHint(error: Pick<ConcordError, 'code' | 'hint'>): string {
  return adaptSuggestions(selectHint(error));
}

function selectHint({ code, hint }: Pick<ConcordError, 'code' | 'hint'>, command?: ParsedCommand): string {
  // A hint that differs from the default of its error code is more specific, so it takes precedence.
  if (hint !== CODES[code].hint) return hint;
  const hints = {
    ...CLI_HINTS,
    ...(commandPlace().isRemote && REMOTE_HINTS),
    ...(command?.word === 'sem' && SEMAPHORE_HINTS),
  };
  return hints[code] ?? hint;
}
