/** Runs the commands of a drill: resolves their node words, and records and verifies each fault. */
import { ConcordError } from '../../../protocol/errors.js';
import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import { errorReply } from '../../commands/runtime/execute.js';
import { isRepair, listNodeWords, listSeveralNodes } from '../../commands/runtime/node-resolver.js';
import { selectProcessTargets } from '../../commands/runtime/process-targets.js';
import type { CommandContext } from '../../connection/command-call.js';
import { requireNode } from '../../connection/command-call.js';
import { AUTO_SELECTION } from '../../connection/selection.js';
import type { BatchClock, StepExecutor } from '../batch/attempt.js';
import type { StepReply } from '../batch/step-result.js';
import { awaitRecovery, type CleanupEnvironment, type CleanupResult, undoFaults } from './cleanup.js';
import { type ClusterObservation, type DrillCluster, findStepGroup, listNodeIds } from './drill-cluster.js';
import { isFault, listTargets } from './fault-commands.js';
import { FaultLedger } from './fault-ledger.js';
import { type FaultReport, FaultWitness } from './fault-witness.js';
import { describeLostQuorums } from './lost-quorums.js';
import { NodeWords, type ResolvedCommand } from './node-words.js';
import { describeFaultStep } from './step-text.js';

const POLL_INTERVAL_MS = 100;
/** The report lists this many faults, and as many further faults that were not verified. */
const REPORTED_FAULTS_MAX = 100;

export class FaultRunner {
  readonly #cluster: DrillCluster;
  readonly #clock: BatchClock;
  readonly #forceStop: AbortSignal;
  readonly #startedAt: number;
  readonly #words: NodeWords;
  readonly #ledger = new FaultLedger();
  readonly #affectedNodes = new Set<string>();
  readonly #closed = new AbortController();
  #witnesses: FaultWitness[] = [];
  #sharedObservation: Promise<ClusterObservation> | null = null;
  #isWatching = false;

  /** Create the runner when the drill's steps start. */
  constructor(cluster: DrillCluster, clock: BatchClock, forceStop: AbortSignal) {
    this.#cluster = cluster;
    this.#clock = clock;
    this.#forceStop = forceStop;
    this.#startedAt = clock.now();
    this.#words = new NodeWords(cluster, clock);
  }

  get faults(): FaultReport[] {
    return this.#witnesses.map((witness) => witness.toReport());
  }

  readonly execute: StepExecutor = async (typed, context, signal) => {
    if (context.view.focus === AUTO_SELECTION) context.view.select({ focus: this.#cluster.group });
    const changesFaults = isFault(typed) || isRepair(typed);
    if (!changesFaults && listNodeWords(typed, []).length === 0) return this.#cluster.execute(typed, context, signal);
    try {
      const before = await this.#observeTogether();
      const resolved = await this.#words.resolve(typed, listNodeIds(before), context, signal);
      const [command = typed] = resolved.commands;
      if (!changesFaults) return await this.#cluster.execute(command, context, signal);
      // Resolving a word can wait for an election.
      const latest = resolved.idsByWord.size === 0 ? before : await this.#observe();
      return await this.#executeFaultStep(typed, resolved, latest, context, signal);
    } catch (error) {
      return errorReply(typed.line, error, null, context.place);
    }
  };

  /** Waits until each active fault has had its effect, or has failed to. */
  async awaitEffects(signal: AbortSignal): Promise<void> {
    if (this.#witnesses.length > 0) await this.#observeWhile(() => this.#witnesses.some((w) => w.awaitsEffect), signal);
  }

  /** Undoes the remaining faults, and stops observing. A drill `isUnfinished` if not all of its steps have passed. */
  async cleanUp(isUnfinished: boolean, onUndone: CleanupEnvironment['onUndone']): Promise<CleanupResult> {
    try {
      if (this.#affectedNodes.size === 0) return { undone: [], not_undone: [] };
      const cluster = { ...this.#cluster, observe: () => this.#observe() };
      const env = { cluster, clock: this.#clock, forceStop: this.#forceStop, onUndone };
      const result = await undoFaults(this.#ledger, isUnfinished, env);
      if (result.not_undone.length > 0) return result;
      const problem = await awaitRecovery(this.#affectedNodes, env, this.#forceStop);
      return problem === null ? result : { ...result, not_undone: [{ problem, command: 'health' }] };
    } finally {
      this.#closed.abort();
    }
  }

  async #executeFaultStep(
    typed: ParsedCommand,
    resolved: ResolvedCommand,
    before: ClusterObservation,
    context: CommandContext,
    signal: AbortSignal,
  ): Promise<StepReply> {
    const { idsByWord } = resolved;
    const { commands, note } = selectNeededCommands(typed, resolved.commands, before);
    const replies =
      typed.word === 'restart' && commands.length > 1
        ? await this.#restartInTurn(commands, context, signal)
        : await Promise.all(commands.map((command) => this.#executeOnNode(command, before, context, signal)));
    const failed = replies.find((reply) => !hasSucceeded(reply));
    if (failed !== undefined) return failed;
    this.#words.remember(typed, resolved);
    const reply = replies.at(-1) as StepReply;
    const resolvedLine = typed.line.replace(/[\w-]+/g, (word) => idsByWord.get(word)?.join(' ') ?? word);
    const group = await findStepGroup(typed, context, signal);
    const losses = this.#witnesses.flatMap((witness) =>
      commands.includes(witness.command) ? witness.lostQuorums : [],
    );
    const clauses = [
      describeFaultStep({ commands, idsByWord }, reply, before, group),
      note,
      describeLostQuorums(losses, group),
    ];
    return { ...reply, resolvedLine, sentence: clauses.filter(Boolean).join('; ') };
  }

  /** Lets each node catch up before the next one restarts, as a rolling upgrade does. */
  async #restartInTurn(
    commands: readonly ParsedCommand[],
    context: CommandContext,
    signal: AbortSignal,
  ): Promise<StepReply[]> {
    const env = { cluster: this.#cluster, clock: this.#clock };
    const replies: StepReply[] = [];
    for (const command of commands) {
      const reply = await this.#executeOnNode(command, await this.#observe(), context, signal);
      if (!hasSucceeded(reply)) return [reply];
      const problem = await awaitRecovery(new Set(listTargets(command)), env, signal);
      if (problem !== null) return [{ ...reply, contradiction: problem }];
      replies.push(reply);
    }
    return replies;
  }

  async #executeOnNode(
    command: ParsedCommand,
    before: ClusterObservation,
    context: CommandContext,
    signal: AbortSignal,
  ): Promise<StepReply> {
    if (signal.aborted)
      return errorReply(
        command.line,
        new ConcordError('CANCELLED', 'the command was cancelled', { definite: true }),
        null,
      );
    if (isFault(command)) {
      const targets = listTargets(command);
      for (const node of targets.length > 0 ? targets : listNodeIds(before)) this.#affectedNodes.add(node);
    }
    const group = await findStepGroup(command, context, signal);
    this.#ledger.begin(command, before);
    // One interrupt lets the command finish. Otherwise it could take effect after the cleanup has looked for it.
    const reply = await this.#cluster.execute(command, context, this.#forceStop);
    this.#ledger.end(command, reply);
    if (!reply.ok || !isFault(command)) return reply;
    const witness = new FaultWitness(command, before, group, this.#elapsed_ms());
    this.#addWitness(witness);
    await this.#observeWhile(() => witness.awaitsInjection, signal);
    void this.#watch();
    return witness.failure === null ? reply : { ...reply, contradiction: witness.failure };
  }

  #addWitness(witness: FaultWitness): void {
    const extra = this.#witnesses.slice(REPORTED_FAULTS_MAX).filter((w) => !w.isFinished || w.failure !== null);
    const kept = [...this.#witnesses.slice(0, REPORTED_FAULTS_MAX), ...extra.slice(0, REPORTED_FAULTS_MAX - 1)];
    this.#witnesses = [...kept, witness];
  }

  /** Observes the active faults while the next steps run, so that the timeline keeps the timing of its file. */
  async #watch(): Promise<void> {
    if (this.#isWatching) return;
    this.#isWatching = true;
    await this.#observeWhile(() => this.#witnesses.some(({ isFinished }) => !isFinished), this.#closed.signal);
    this.#isWatching = false;
  }

  /** Observes at least once. */
  async #observeWhile(isWaiting: () => boolean, signal: AbortSignal): Promise<void> {
    for (await this.#observe(); isWaiting() && !signal.aborted; await this.#observe())
      await this.#clock.sleep(POLL_INTERVAL_MS, signal);
  }

  /** Clients that a barrier releases share one observation, so that their faults stay simultaneous. */
  #observeTogether(): Promise<ClusterObservation> {
    this.#sharedObservation ??= this.#observe().finally(() => {
      this.#sharedObservation = null;
    });
    return this.#sharedObservation;
  }

  async #observe(): Promise<ClusterObservation> {
    const at_ms = this.#elapsed_ms();
    const observation = await this.#cluster.observe();
    for (const witness of this.#witnesses) witness.update(observation, at_ms);
    return observation;
  }

  #elapsed_ms(): number {
    return this.#clock.now() - this.#startedAt;
  }
}

/** Of several listed nodes, a step skips those that are already in the requested condition, as the prompt does. */
function selectNeededCommands(
  typed: ParsedCommand,
  commands: readonly ParsedCommand[],
  before: ClusterObservation,
): { readonly commands: readonly ParsedCommand[]; readonly note: string } {
  const { processes } = before;
  if (!processes || listSeveralNodes(typed) === undefined) return { commands, note: '' };
  const listed = commands.flatMap(listTargets);
  const known = listNodeIds(before).map((id) => ({ id }));
  for (const id of listed) requireNode(id, known);
  const { ids, note } = selectProcessTargets(typed.word, listed, (id) =>
    processes.get(id)?.isPaused ? 'paused' : processes.has(id) ? 'running' : 'down',
  );
  return { commands: commands.filter((command) => listTargets(command).some((id) => ids.includes(id))), note };
}

function hasSucceeded({ ok, contradiction }: StepReply): boolean {
  return ok && contradiction === undefined;
}
