/** The steps of an import or export. Each plans before it pauses a queue, and again if jobs can have run since. */
import { onAbort } from '../../protocol/client/session/abort.js';
import { ConcordError } from '../../protocol/errors.js';
import { withTimeout } from '../platform/control-flow.js';
import { checkCancellation, describeCancellation } from './cancellation.js';
import { checkCapacities, describePlan, planCopies } from './copy-plans.js';
import { ImportError, MoveError } from './import-error.js';
import { ACTIVE_WAIT_MS, type CopyOptions } from './options.js';
import { itemOf } from './pairs.js';
import type { StepState } from './pauses.js';
import {
  canCancel,
  cancelMove,
  describeActivity,
  finishMove,
  PATIENCE_MS,
  pauseSources,
  undoPauses,
} from './pauses.js';
import { createFindings, type Findings } from './plan.js';
import type { BySide, Problems, Target, Verb } from './queue-ends.js';
import { keyOf, listJobs, mapInBatches, UNFINISHED_STATES } from './queue-ends.js';
import { type Copy, type Progress, writeCopies } from './queue-writer.js';
import type { RedisKeyIndex } from './redis-keys.js';
import type { RedisServer } from './redis-queues.js';
import { checkOutdated, describeEarlyResume, findRefusal, type Refusal } from './refusals.js';
import { type CopyReport, readActiveQueues, summarize, toReport } from './report.js';
import { TargetQueue } from './target-queue.js';

export interface Move {
  readonly verb: Verb;
  readonly ends: readonly BySide<Target>[];
  readonly options: CopyOptions;
  readonly notes: readonly string[];
  readonly redis: Pick<RedisServer, 'reconnect'>;
  readonly keys: Pick<RedisKeyIndex, 'scan'>;
  /** Interrupts the step if it throws. */
  onProgress(text: string): void;
}

interface Outcome {
  readonly copies: readonly Copy[];
  readonly findings: Findings;
}

const INTERRUPTION_GRACE_MS = 2000;

export const toProgress =
  (onProgress: Move['onProgress']): Progress =>
  (step, { name }) =>
  (count, total) =>
    onProgress(`${step} ${name}: ${count} of ${total} jobs`);

/** @throws MoveError */
export async function copyQueues(move: Move): Promise<CopyReport> {
  const { options, ends } = move;
  const { dryRun = false, prepare = false, cancel = false } = options;
  const state: StepState = { hasEffect: false, hasCopied: false, isWriting: false };
  let queues: TargetQueue[] = [];
  try {
    queues = await mapInBatches(ends, (pair) => TargetQueue.load(pair, prepare));
    const step = cancel ? cancelStep : dryRun ? checkStep : copyStep;
    const { copies: planned, findings } = await step(move, queues, state);
    const copies = cancel ? [] : planned;
    const active = await readActiveQueues(ends);
    const running = active[move.verb === 'import' ? 'concord' : 'redis'];
    const staysPaused = ({ record, target }: TargetQueue) =>
      prepare ? record.wasPaused : !running?.includes(target.name);
    return toReport(
      options,
      copies.map((copy) => summarize(copy, copy.queue.target.label, findings)),
      findings,
      {
        paused: dryRun || cancel ? [] : queues.filter(staysPaused).map(({ target }) => target.label),
        active,
        needs_replace: (dryRun || cancel) && planned.some((copy) => checkOutdated(copy, {})),
        can_cancel: canCancel(queues, active),
        was_moved:
          copies.length > 0 &&
          copies.every(({ queue, ran }) => queue.last?.holder === 'target' && ran.target && !ran.source),
      },
    );
  } catch (error) {
    const cause = error instanceof ConcordError ? error : new ConcordError('INTERNAL', String(error));
    const active = await readActiveQueues(ends, PATIENCE_MS);
    throw new MoveError(cause, { active, canCancel: !cancel && canCancel(queues, active), hasEffect: state.hasEffect });
  }
}

/** An interruption ends `work` at its next progress report. If a server holds that up, this stops waiting for it. */
function unlessInterrupted<T>(work: Promise<T>, { interruption }: CopyOptions): Promise<T> {
  return new Promise((resolve, reject) => {
    const giveUp = () =>
      void withTimeout<unknown>(work, INTERRUPTION_GRACE_MS, () => reject(interruption?.reason)).catch(reject);
    if (interruption?.aborted) giveUp();
    void work.then(resolve, reject).then(onAbort(interruption, giveUp));
  });
}

async function plan({ options, notes, onProgress }: Move, queues: readonly TargetQueue[]): Promise<Outcome> {
  const findings = createFindings(notes);
  return {
    findings,
    copies: await unlessInterrupted(planCopies(queues, options, findings, toProgress(onProgress)), options),
  };
}

function refuse(results: readonly (Refusal | undefined)[], { hasEffect, hasCopied }: StepState): void {
  const refusals = results.flatMap((refusal) => refusal ?? []);
  if (refusals.length === 0) return;
  const effect = hasCopied ? 'the copy is incomplete' : hasEffect ? 'nothing was copied' : 'nothing was changed';
  throw new ImportError(
    refusals[0]?.code ?? 'WRONG_STATE',
    `${effect}: ${refusals.map(({ reason }) => reason).join('; ')}`,
    [...new Set(refusals.map(({ remedy }) => remedy))].join(' '),
    { nextSteps: refusals[0]?.nextSteps ?? [] },
  );
}

async function planOrRefuse(move: Move, queues: readonly TargetQueue[], state: StepState): Promise<Outcome> {
  const { copies, findings } = await plan(move, queues);
  refuse(
    copies.map((copy) => findRefusal(copy, move.options) ?? checkOutdated(copy, move.options)),
    state,
  );
  const tooLarge = await checkCapacities(copies, findings, move.options.place);
  if (tooLarge.length > 0)
    throw new ImportError('QUEUE_FULL', `nothing was copied: ${tooLarge.join('; ')}`, `Then repeat the ${move.verb}.`);
  return { copies, findings };
}

async function checkStep(move: Move, queues: readonly TargetQueue[]): Promise<Outcome> {
  const { copies, findings } = await plan(move, queues);
  await checkCapacities(copies, findings, move.options.place);
  for (const copy of copies) {
    const refusal = findRefusal(copy, move.options);
    if (refusal) findings.problems.set(keyOf(copy.source, '*'), `${refusal.reason}. ${refusal.remedy}`);
    else findings.notes.push(...describePlan(copy, false), ...[checkOutdated(copy, {})?.reason ?? []].flat());
  }
  return { copies, findings };
}

async function cancelStep(move: Move, queues: readonly TargetQueue[], state: StepState): Promise<Outcome> {
  const { copies } = await plan(move, queues);
  refuse(copies.map(checkCancellation), state);
  state.hasEffect = true;
  for (const queue of queues)
    if (queue.last?.holder === 'target' && !queue.last.record.isCancelled) await cancelMove(queue);
  return { copies, findings: createFindings(copies.flatMap(describeCancellation)) };
}

async function copyStep(move: Move, queues: readonly TargetQueue[], state: StepState): Promise<Outcome> {
  const { prepare = false } = move.options;
  const activities = await mapInBatches(queues, ({ source }) => describeActivity(source));
  const remedy = 'Run the step --prepare first, or select other queues with --queue.';
  if (!prepare)
    refuse(
      activities.map((reason) => (reason === undefined ? undefined : { reason, remedy, nextSteps: [['--prepare']] })),
      state,
    );
  const first = await planOrRefuse(move, queues, state);
  if (prepare && first.findings.problems.size > 0) return first;
  state.hasEffect = true;
  state.isWriting = true;
  const copying = pauseAndCopy(move, first, activities.some(Boolean), state).finally(() => {
    state.isWriting = false;
  });
  const outcome = await unlessInterrupted(copying, move.options).catch(async (error: unknown) => {
    await move.redis.reconnect?.();
    state.hasEffect = !(await undoPauses(first.copies, prepare, state));
    throw error;
  });
  if (outcome.findings.problems.size > 0) await undoPauses(first.copies, prepare, state);
  else if (!prepare) await mapInBatches(queues, finishMove);
  return outcome;
}

async function pauseAndCopy(move: Move, first: Outcome, wasSourceRunning: boolean, state: StepState): Promise<Outcome> {
  const { prepare = false, wait = ACTIVE_WAIT_MS } = move.options;
  const queues = first.copies.map(({ queue }) => queue);
  const issuedIds = queues.map(({ issuedId }) => issuedId);
  // The records distinguish the user's pauses from the move's, so all of them precede the first pause.
  for (const { queue, pairs, ran } of first.copies) {
    const needed = pairs.filter((pair) => queue.last?.holder === 'target' || pair.winner === undefined || itemOf(pair));
    await queue.begin(
      needed.flatMap(({ entry }) => entry ?? []),
      ran,
      prepare,
    );
  }
  move.options.interruption?.throwIfAborted();
  if (prepare) await pauseSources(queues, wait, move.onProgress);
  await mapInBatches(queues, ({ target }) => target.setPaused(true));
  const isOutdated =
    wasSourceRunning ||
    queues.some(({ issuedId }, i) => issuedId !== issuedIds[i]) ||
    first.copies.some(({ queue, contents }) => !queue.states.target.isPaused && contents.target.items.size > 0);
  if (isOutdated) await move.keys.scan();
  const outcome = isOutdated ? await planOrRefuse(move, queues, state) : first;
  const { copies, findings } = outcome;
  if (prepare && findings.problems.size > 0) return outcome;
  move.options.interruption?.throwIfAborted();
  state.hasCopied = true;
  await writeCopies(copies, findings, toProgress(move.onProgress), async (copy) => {
    if (!(await copy.queue.target.readStatus()).isPaused) refuse([describeEarlyResume(copy, 'target')], state);
  });
  for (const copy of copies) {
    findings.notes.push(...describePlan(copy, true));
    const activity = await describeActivity(copy.source);
    if (activity !== undefined)
      findings.problems.set(keyOf(copy.source, 'meta'), `${activity}: repeat the step --prepare`);
    if (!prepare) await findChanges(move.verb, copy, findings.problems);
  }
  if (prepare && findings.problems.size === 0) for (const queue of queues) await queue.mark({ isPreparing: false });
  return outcome;
}

/** A pause does not stop producers. Retention can remove completed jobs at any time. */
async function findChanges(verb: Verb, { source, contents, pairs }: Copy, problems: Problems): Promise<void> {
  const report = (id: string, change: string) => {
    const key = keyOf(source, id);
    if (!problems.has(key))
      problems.set(key, `${change} during the ${verb}: stop the processes that use ${source.system}`);
  };
  const gone = new Set(contents.source.listed.flatMap(({ id, state }) => (state === 'completed' ? [] : [id])));
  for (const { id } of await listJobs(source, UNFINISHED_STATES)) if (!gone.delete(id)) report(id, 'it was added');
  for (const id of gone) report(id, 'it was removed');
  for (const { source: item, winner, targetId } of pairs)
    if (item && winner === undefined && !contents.target.busyIds.has(targetId))
      report(item.id, 'it or its flow changed');
}
