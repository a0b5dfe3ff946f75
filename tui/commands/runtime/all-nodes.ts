/** Runs a command whose node is `all`, or that lists several nodes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../protocol/errors.js';
import { type CommandCall, type CommandOutcome, requireNode } from '../../connection/command-call.js';
import { fetchClusterStatus } from '../../health/cluster-status.js';
import type { LocalNode, NodeAction } from '../../supervisor/types.js';
import { AdviceError, advice, errorTextOf, joinText, suggest } from '../../syntax/advice.js';
import { formatList } from '../../syntax/names.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';
import { listSeveralNodes, UNDO_COMMANDS } from './node-resolver.js';
import { type ProcessCondition, selectProcessTargets } from './process-targets.js';

const POLL_INTERVAL_MS = 100;
const CATCH_UP_TIMEOUT_MS = 60_000;

const hasProcess = ({ pid }: LocalNode) => pid !== null;
const APPLIES_TO: Readonly<Partial<Record<string, (node: LocalNode) => boolean>>> = {
  start: (node) => !hasProcess(node),
  stop: hasProcess,
  kill: hasProcess,
  restart: hasProcess,
  pause: (node) => hasProcess(node) && node.state !== 'paused',
  resume: ({ state }) => state === 'paused',
} satisfies Record<NodeAction, (node: LocalNode) => boolean>;

/** A process command returns one row per node, and a fault the list of faults. @throws ConcordError */
export async function runOnSeveralNodes(command: ParsedCommand, call: CommandCall): Promise<CommandOutcome> {
  const { word, flags } = command;
  const definition = getCommandDefinition(word);
  const run = (node?: string) => definition.run({ arguments: { ...command.arguments, node }, flags }, call);
  const listed = listSeveralNodes(command);
  if (listed === undefined && definition.arguments.some(({ kind, optional }) => kind === 'node' && optional))
    return run();
  const ids = await (listed === undefined ? listTargets(command, call) : selectTargets(command, listed, call));
  if (definition.takesNodesTogether)
    return definition.run({ arguments: { node: ids[0], nodes: ids.slice(1) }, flags }, call);
  const outcomes = new Map<string, CommandOutcome>();
  const runOn = async (id: string) => {
    outcomes.set(id, await run(id));
    if (word === 'restart') await awaitCatchUp(id, call);
  };
  try {
    if (word === 'restart' || !(word in APPLIES_TO)) for (const id of ids) await runOn(id);
    else for (const each of await Promise.allSettled(ids.map(runOn))) if (each.status === 'rejected') throw each.reason;
  } catch (error) {
    if (!(error instanceof ConcordError) || outcomes.size === 0) throw error;
    const text = advice`${word} took effect on ${formatList([...outcomes.keys()])}, and then failed: ${errorTextOf(error)}`;
    throw new AdviceError(error.code, text, { details: error.details, definite: false });
  }
  if (
    listed === undefined &&
    word === 'start' &&
    (await call.supervisor())?.nodes.some(({ state }) => state === 'paused')
  )
    call.notes.add('a paused node needs `resume`, not `start`');
  if (ids.length === 0) return { result: [], summary: `there is no node to ${word}` };
  if (listed === undefined) call.notes.add(`\`all\` is ${formatList(ids)}`);
  const ordered = ids.flatMap((id) => outcomes.get(id) ?? []);
  if (!(word in APPLIES_TO)) return ordered.at(-1) as CommandOutcome;
  const result = ordered.map((outcome) => outcome.result as Pick<LocalNode, 'state'>);
  const problems = ordered.flatMap(({ unwell, summary }) => (unwell && summary ? [summary] : []));
  if (problems.length > 0) return { result, unwell: true, summary: joinText(problems, '; ') };
  const undo = listed && UNDO_COMMANDS[word];
  const nextStep = undo === undefined ? '' : advice` until ${suggest(`${undo} ${ids.join(' ')}`)}`;
  return {
    result,
    summary: advice`${formatList(ids)} ${ids.length === 1 ? 'is' : 'are'} ${result[0]?.state ?? ''}${nextStep}`,
  };
}

/**
 * Returns the listed nodes that need the command.
 * @throws ConcordError if the command would fail on one of the nodes, so that it changes none of them
 */
async function selectTargets(
  { word }: ParsedCommand,
  listed: readonly string[],
  call: CommandCall,
): Promise<readonly string[]> {
  const supervisor = await call.supervisor();
  const known = supervisor?.nodes ?? (await call.cluster()).members;
  for (const id of listed) requireNode(id, known);
  if (word === 'restart' || word === 'heal') return listed;
  if (word !== 'start' && word !== 'resume') await call.awaitBootstrap();
  if (!(word in APPLIES_TO)) {
    const { members } = await fetchClusterStatus(call);
    const down = members.find(({ id, state }) => listed.includes(id) && state === null);
    if (down === undefined) return listed;
    const options = { details: { node: down.id }, definite: true };
    throw new ConcordError('UNREACHABLE', `nothing was done, because ${down.id} is ${down.condition}`, options);
  }
  if (supervisor === null) return listed;
  const conditionOf = (id: string): ProcessCondition => {
    const node = supervisor.nodes.find((each) => each.id === id);
    if (node === undefined || !hasProcess(node)) return 'down';
    if (node.state === 'paused') return 'paused';
    // `start` waits for a process that is starting or stopping.
    return word === 'start' && node.state !== 'running' ? 'down' : 'running';
  };
  const { ids, note } = selectProcessTargets(word, listed, conditionOf);
  if (note !== '') call.notes.add(note);
  return ids;
}

/** A fault skips the nodes that are already down, and a repair the nodes that do not need it. */
async function listTargets({ word }: ParsedCommand, call: CommandCall): Promise<string[]> {
  if (word !== 'start' && word !== 'resume') await call.awaitBootstrap();
  const [supervisor, applies] = [await call.supervisor(), APPLIES_TO[word]];
  if (supervisor !== null && applies !== undefined) return supervisor.nodes.filter(applies).map(({ id }) => id);
  const ids = (await fetchClusterStatus(call)).members.flatMap(({ id, state }) => (state === null ? [] : [id]));
  if (ids.length === 0) throw new ConcordError('UNREACHABLE', 'nothing was done: no node responds');
  return ids;
}

/** The next restart would cost the cluster its quorum while this node is still starting. */
async function awaitCatchUp(node: string, call: CommandCall): Promise<void> {
  const deadline = performance.now() + (call.explicit_timeout_ms ?? CATCH_UP_TIMEOUT_MS);
  for (;;) {
    const state = (await fetchClusterStatus(call)).members.find(({ id }) => id === node)?.state;
    const hasCaughtUp = state && !state.starting;
    const isLate = performance.now() >= deadline;
    if (hasCaughtUp && (!state.awaited_clients || isLate)) return;
    if (isLate) throw new ConcordError('TIMEOUT', `${node} has not caught up`);
    call.reportProgress(
      hasCaughtUp ? `waiting for clients to reconnect to ${node}` : `waiting for ${node} to catch up`,
    );
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), false);
  }
}
