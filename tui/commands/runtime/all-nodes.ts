/** Runs a command whose node is `all`, or that lists several nodes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError, type ErrorCode } from '../../../protocol/errors.js';
import { type CommandCall, type CommandOutcome, requireNode } from '../../connection/command-call.js';
import { fetchClusterStatus } from '../../health/cluster-status.js';
import type { LocalNode, NodeAction } from '../../supervisor/types.js';
import { AdviceError, advice, errorTextOf, joinText, suggest } from '../../syntax/advice.js';
import { formatList } from '../../syntax/names.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';
import { listSeveralNodes, UNDO_COMMANDS } from './node-resolver.js';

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
  if (listed !== undefined) await checkTargets(command, listed, call);
  const ids = listed ?? (await listTargets(command, call));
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

/** @throws ConcordError if the command would fail on one of the nodes, so that it changes none of them */
async function checkTargets({ word }: ParsedCommand, ids: readonly string[], call: CommandCall): Promise<void> {
  const [supervisor, applies] = [await call.supervisor(), APPLIES_TO[word]];
  const known = supervisor?.nodes ?? (await call.cluster()).members;
  for (const id of ids) requireNode(id, known);
  if (word === 'restart' || word === 'heal') return;
  if (word !== 'start' && word !== 'resume') await call.awaitBootstrap();
  const refuse = (code: ErrorCode, node: string, state: string) =>
    new ConcordError(code, `nothing was done, because ${node} is ${state}`, { details: { node }, definite: true });
  if (applies === undefined) {
    const down = (await fetchClusterStatus(call)).members.find(({ id, state }) => ids.includes(id) && state === null);
    if (down !== undefined) throw refuse('UNREACHABLE', down.id, down.condition);
    return;
  }
  const unfit = supervisor?.nodes.find((node) => ids.includes(node.id) && !applies(node));
  if (unfit !== undefined) throw refuse(hasProcess(unfit) ? 'ALREADY' : 'NOT_RUNNING', unfit.id, unfit.state);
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
    if (state && !state.starting) return;
    if (performance.now() >= deadline) throw new ConcordError('TIMEOUT', `${node} has not caught up`);
    call.reportProgress(`waiting for ${node} to catch up`);
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), false);
  }
}
