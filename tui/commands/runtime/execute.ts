/** Executes command lines for the TUI, line mode and batch files. Every line yields a reply, even on error. */
import { ConcordError, type ErrorDetails } from '../../../protocol/errors.js';
import { redactSecrets, redactSecretsDeep } from '../../../protocol/secrets/secret-text.js';
import { CommandCall, type CommandContext, type CommandOutcome } from '../../connection/command-call.js';
import { redactAbsentTexts } from '../../syntax/absent-flag.js';
import { AdviceError, advice, DEFAULT_PLACE, errorTextOf } from '../../syntax/advice.js';
import type { CliCommandSpec } from '../../syntax/command-spec.js';
import { withQuorumHint } from '../definitions/cluster/quorum-hint.js';
import {
  type CommandName,
  describeSessionEffect,
  getCommandDefinition,
  type ParsedCommand,
  resolveCommandName,
} from '../parser/command-lookup.js';
import { needsConfirmation } from '../parser/confirm.js';
import { formatOverview, formatUsage, help } from '../parser/help.js';
import { parseCommand } from '../parser/parse.js';
import { runOnSeveralNodes } from './all-nodes.js';
import { runWithBullMQNames } from './bullmq-names.js';
import { isDataCommand, runInGroup } from './command-group.js';
import { cliHint, usageHint } from './error-hints.js';
import { rewordError } from './error-wording.js';
import { listSeveralNodes, resolveNodeWords } from './node-resolver.js';
import type { Reply } from './reply.js';
import { rawValuesOf } from './reply-presentation.js';
import { withStoredUnicodeForms } from './stored-names.js';
import { adaptExample, addressTo } from './suggestions.js';

/** Parses and runs one line. Never rejects: errors are in the reply. Aborting `signal` cancels the command. */
export async function executeLine(
  line: string,
  context: CommandContext,
  signal: AbortSignal,
  execute = executeCommand,
): Promise<Reply> {
  let command: ParsedCommand;
  try {
    command = parseCommand(line);
  } catch (error) {
    return errorReply(line, error, null, context.place);
  }
  return execute(command, context, signal);
}

/** Runs a parsed command. Never rejects: errors are in the reply. */
export async function executeCommand(
  typed: ParsedCommand,
  context: CommandContext,
  signal: AbortSignal,
): Promise<Reply> {
  const started = performance.now();
  const { place } = context;
  const getHelp = (name: string | undefined) => helpResult(name, context);
  let command = typed;
  const elapsed = () => (command.effect === 'none' ? null : roundToMicroseconds(performance.now() - started));
  let call = new CommandCall({ ...command, node: null }, context, signal, getHelp);
  const traceField = () => (call.traceReport === undefined ? {} : { trace: call.traceReport });
  try {
    const rejection = findPreconditionError(command, context);
    const loss = rejection?.code === 'CONFIRM' ? await describeLoss(command, context, signal) : null;
    if (loss !== null) throw new ConcordError('CONFIRM', `the command requires confirmation: ${loss}`);
    if (rejection !== null) throw rejection;
    const resolved = await resolveNodeWords(command, call);
    command = resolved.command;
    if (command.node !== null) call = new CommandCall(command, context, signal, getHelp);
    const definition = getCommandDefinition(command.word);
    call.canBlock = definition.canBlock === true;
    if (!SECTIONS_SKIPPING_BOOTSTRAP.has(definition.section)) await call.awaitBootstrap();
    if (isDataCommand(command) || CLUSTER_COMMANDS_AWAITING_REPLAY.has(command.word)) await call.awaitReplay();
    if (call.node !== undefined && isDataCommand(command)) await call.awaitConnection(call.node);
    const invoke = () =>
      resolved.namesAll || listSeveralNodes(command) !== undefined
        ? runOnSeveralNodes(command, call)
        : runInGroup(command, call, async () => runWithBullMQNames(await withStoredUnicodeForms(command, call), call));
    const { ahead } = command;
    const outcome =
      ahead === undefined
        ? await invoke()
        : await getCommandDefinition(ahead.word).run({ arguments: { command: invoke }, flags: ahead.flags }, call);
    // With `--raw`, a missing value prints nothing, so mark the reply to make the exit code non-zero.
    const hasNoValue = rawValuesOf(command, outcome)?.length === 0;
    const reply = successReply(command.line, hasNoValue ? { ...outcome, unwell: true } : outcome, elapsed(), place);
    return attachCommand(command, { ...reply, ...traceField(), ...(place && { place }) }, call.notes);
  } catch (thrown) {
    const error = await withQuorumHint(thrown, call);
    return attachCommand(command, { ...errorReply(command.line, error, elapsed(), place, command), ...traceField() });
  }
}

/** Describes the data that a command would destroy. Returns null if there is none, or if that cannot be determined. */
export async function describeLoss(
  typed: ParsedCommand,
  context: CommandContext,
  signal: AbortSignal,
): Promise<string | null> {
  const definition = getCommandDefinition(typed.word);
  if (definition.describeLoss === undefined) return null;
  const call = new CommandCall({ ...typed, node: null }, context, signal, Object);
  try {
    return await definition.describeLoss((await resolveNodeWords(typed, call)).command, call);
  } catch (error) {
    if (error instanceof ConcordError) return null;
    throw error;
  }
}

/** Attaches the parsed command to the reply, and puts the parser's warnings before the reply's own notes. */
function attachCommand(command: ParsedCommand, reply: Reply, callNotes: Iterable<string> = []): Reply {
  const notes = [...command.notes, ...callNotes, ...(reply.notes ?? [])];
  return { ...reply, parsed: command, ...(notes.length === 0 ? {} : { notes }) };
}

/** With `command`, the error is worded in the terms of that command. */
export function errorReply(
  line: string,
  error: unknown,
  ms: number | null,
  place = DEFAULT_PLACE,
  command?: ParsedCommand,
): Reply {
  const failure = error instanceof ConcordError ? error : new ConcordError('INTERNAL', String(error));
  const { code, definite, details } = failure;
  const message = redactSecrets(place.render(errorTextOf(failure)));
  const hint =
    code === 'USAGE' ? place.render(usageHint(line)) : cliHint(failure, addressTo(command?.client, place), command);
  const plain = { code, message, definite, hint, details: redactSecretsDeep(details) };
  return {
    command: redactSecrets(redactAbsentTexts(line)),
    ok: false,
    result: null,
    error: command === undefined ? plain : rewordError(plain, command),
    node: stringDetail(details, 'node'),
    group: stringDetail(details, 'group'),
    term: numberDetail(details, 'term'),
    index: numberDetail(details, 'index'),
    ms,
    ...(failure instanceof AdviceError && failure.notes && { notes: failure.notes.map((note) => redactSecrets(note)) }),
  };
}

/** Commands in these help sections use no stored data, so they need not wait for a new cluster to bootstrap. */
const SECTIONS_SKIPPING_BOOTSTRAP: ReadonlySet<string> = new Set<CliCommandSpec['section']>([
  'nodes',
  'cluster',
  'terminal',
]);

/**
 * These need the replicated state. `backup` waits by itself, because `--verify` needs no cluster. The other cluster
 * commands report on the nodes, also during a replay.
 */
const CLUSTER_COMMANDS_AWAITING_REPLAY: ReadonlySet<CommandName> = new Set<CommandName>([
  ...(['sessions', 'session', 'users', 'user', 'compare', 'compact'] as const),
  ...(['transfer', 'add', 'remove', 'drain', 'undrain', 'replicas'] as const),
]);

function helpResult(commandName: string | undefined, { place = DEFAULT_PLACE, view }: CommandContext): object {
  const name = commandName === undefined ? undefined : resolveCommandName(commandName);
  const text =
    commandName === undefined && view.display !== undefined
      ? formatOverview()
      : help(commandName, (example, word) => adaptExample(example, word, place.kind));
  return { word: name ?? null, usage: formatUsage(name ?? 'help'), text };
}

/** @throws ConcordError if `executeCommand` would refuse the command, as in read-only mode */
export function requireAllowed(command: ParsedCommand, context: CommandContext): void {
  const error = findPreconditionError(command, context);
  if (error !== null) throw error;
}

function findPreconditionError(command: ParsedCommand, context: CommandContext): ConcordError | null {
  const { effect } = command;
  if (context.options.readonly && (effect === 'changes' || effect === 'destroys'))
    return new ConcordError('NOT_ALLOWED', `${describeChange(command)} is not allowed in read-only mode`);
  const sessionEffect = context.isSingleCommand && describeSessionEffect(command);
  if (sessionEffect)
    return new AdviceError(
      'USAGE',
      advice`\`${command.word}\` was not run, because it would be the only command of its session: ${sessionEffect}. For several commands in one session, use the prompt or \`exec\``,
    );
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

export function successReply(
  line: string,
  outcome: CommandOutcome,
  elapsed_ms: number | null,
  place = DEFAULT_PLACE,
): Reply {
  const { result, node, group, term, index, ms, found, unwell, unavailable, truncated, notes, summary } = outcome;
  const reply: Reply = {
    command: redactAbsentTexts(line),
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
    ...(truncated === undefined ? {} : { truncated }),
    ...(notes === undefined ? {} : { notes: notes.map((note) => place.render(note)) }),
    ...(summary === undefined ? {} : { summary: place.render(summary) }),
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
