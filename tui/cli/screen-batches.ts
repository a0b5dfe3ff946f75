/** Runs drills and batch files in the TUI: from its prompt, and for `concord drill --watch`. */
import { basename } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import { findCommandGroup } from '../commands/runtime/command-group.js';
import { executeCommand } from '../commands/runtime/execute.js';
import type { GlobalOptions } from '../config/global-options.js';
import type { ClusterHandle } from '../connection/cluster-handle.js';
import type { CommandOutcome } from '../connection/command-call.js';
import { EXIT } from '../line-mode/exit-code.js';
import { createLiveContext, type ScreenOptions } from '../screen/live-context.js';
import type { BatchCommand, BatchConsole, ScreenContext } from '../screen/screen-context.js';
import { createEvent } from '../screen/state/screen-state.js';
import type { Batch, BatchTarget } from '../tools/batch/batch.js';
import { readBatchOrScene, readDrill } from '../tools/batch/included-batches.js';
import { formatBatchSummary, formatStep, formatStepNotes, type ReportStyle } from '../tools/batch/report-text.js';
import { runBatchWithApps } from '../tools/batch/run-batch.js';
import type { StepResult } from '../tools/batch/step-result.js';
import type { StepPause } from '../tools/batch/stepper.js';
import {
  type BatchSessions,
  DEFAULT_TEMP_TARGET,
  describeTarget,
  describeUnusedSettings,
} from '../tools/batch/target.js';
import { parseTypedValue } from '../tools/batch/template.js';
import { RESOURCE_NAME } from '../tools/drill/load.js';
import { DRILL_DEFAULTS } from '../tools/drill/options.js';
import { type DrillResult, formatDrillText, hasPassed } from '../tools/drill/report.js';
import { createSessions, formatBatchError, realClock } from './batch-mode.js';
import { formatDrillStep, recordDrill, saveRecording } from './drill-mode.js';
import { formatSteppedResult } from './stepped-run.js';

/** The TUI indents the lines of a reply by this many cells more than printed lines. */
const REPLY_INDENT = 2;

/** The TUI at whose prompt the command was typed. */
export interface PromptSetting {
  readonly handle: ClusterHandle;
  readonly options: GlobalOptions;
  readonly screen: ScreenOptions;
}

/** @throws ConcordError */
export async function runAtPrompt(
  command: BatchCommand,
  console: BatchConsole,
  { handle, options, screen }: PromptSetting,
): Promise<CommandOutcome> {
  const batch = readForPrompt(command, console);
  const isTemp = command.word === 'drill' ? command.flags.here !== true : batch.target.kind === 'temp';
  if (!isTemp) {
    await confirmCluster(batch, { handle, options, screen }, console);
    console.acceptLines();
  }
  const tempTarget = batch.target.kind === 'temp' ? batch.target : DEFAULT_TEMP_TARGET;
  // The options that describe the TUI's own cluster must not apply to a temporary one.
  const tempOptions = { ...options, config: null, data: null, cluster: '', faults: false, faultsHoldWrites: false };
  const target: BatchTarget = isTemp ? tempTarget : { kind: 'local' };
  const sessions = isTemp ? createSessions(batch, target, tempOptions) : createSessions(batch, target, options, handle);
  let hasMovedFocus = command.word === 'drill';
  const pin = (focus: string) => {
    hasMovedFocus = true;
    sessions.handle.context.view.select({ focus });
  };
  const job = async (jobConsole: BatchConsole) => {
    await openSessions(batch, sessions, target, isTemp ? describeTarget(target) : console.clusterName(), jobConsole);
    if (isTemp && batch.target.kind === 'connect')
      jobConsole.print(`\`connect: ${describeTarget(batch.target)}\` does not apply to a drill at the prompt`, 'warn');
    if (command.word === 'run') {
      const isStepped = command.flags.step === true;
      const outcome = await showBatch(batch, sessions, jobConsole, isStepped, pin);
      // The screen leaves a temporary cluster when its batch ends, which would hide the effect of the last step.
      if (isStepped && isTemp) await jobConsole.awaitEnter('Enter closes the temporary cluster', jobConsole.signal);
      return outcome;
    }
    return (await showDrill(batch, sessions, DRILL_DEFAULTS.recordings, jobConsole)).outcome;
  };
  const { view } = handle.context;
  const { focus } = view;
  try {
    if (!isTemp) return await job(console);
    return await console.showCluster(await createBatchContext(command.word, batch, target, sessions, screen), job);
  } finally {
    if (hasMovedFocus && !isTemp) view.select({ focus });
    console.onProgress('cleaning up');
    await sessions
      .close()
      .catch((error: unknown) => console.print(`cleanup failed: ${(error as Error).message}`, 'warn'));
  }
}

/** Asks before a file runs on the TUI's cluster although its `connect` names another. @throws ConcordError CANCELLED */
async function confirmCluster(
  { file, target }: Batch,
  { handle, options }: PromptSetting,
  console: BatchConsole,
): Promise<void> {
  if (target.kind !== 'connect') return;
  const nodes = [...(handle.cluster?.members ?? []), ...(handle.supervisor?.nodes ?? [])];
  const known = [...options.connect, ...nodes.map(({ address }) => address)];
  if (target.addresses.every((address) => known.includes(address))) return;
  const question = `Run ${basename(file)} on ${console.clusterName()}? The file is for ${describeTarget(target)}.`;
  if (!(await console.confirm(question))) throw cancelledError();
}

function readForPrompt(command: BatchCommand, console: BatchConsole): Batch {
  const { file } = command.arguments;
  try {
    const set = new Map((command.flags.set ?? []).map(([name, text]) => [name, parseTypedValue(text)]));
    return (command.word === 'drill' ? readDrill : readBatchOrScene)(file, { set });
  } catch (error) {
    // The reply has room for only the first error of the file.
    if (error instanceof ConcordError && Number(error.details['count']) > 1)
      printLines(console, formatBatchError(error, file), 'warn');
    throw error;
  }
}

/** Returns the TUI's view of the cluster of `sessions`, whose title names the drill or batch. @throws ConcordError */
export async function createBatchContext(
  word: BatchCommand['word'],
  batch: Batch,
  target: BatchTarget,
  { handle }: BatchSessions,
  screen: Omit<ScreenOptions, 'title'>,
): Promise<ScreenContext> {
  await handle.context.supervisor();
  const title = `${word} ${batch.name}`;
  const context = createLiveContext(handle, { ...screen, title, keepsTitle: true });
  return {
    ...context,
    outputTitle: `${title} on ${describeTarget(target)}`,
    // The batch's own clients are no reason to ask before quitting.
    nodesStoppedOnExit: () => (target.kind === 'temp' ? [] : context.nodesStoppedOnExit()),
  };
}

/** Does not return early if it is cancelled, because a cluster that is still starting could not be closed. */
export async function openSessions(
  batch: Batch,
  sessions: BatchSessions,
  target: BatchTarget,
  clusterName: string,
  console: BatchConsole,
): Promise<void> {
  console.print(`${batch.name} on ${clusterName}`, 'plain');
  const unusedSettings = describeUnusedSettings(batch, target);
  if (unusedSettings !== null) console.print(unusedSettings, 'warn');
  console.onProgress(target.kind === 'temp' ? 'starting the cluster' : 'connecting');
  sessions.apps.watchOutput(console.showAppOutput);
  await sessions.open(target, console.signal);
  if (console.signal.aborted) throw cancelledError();
}

/** Runs a drill on open sessions, with the Raft group of its queue selected. @throws ConcordError */
export async function showDrill(
  batch: Batch,
  sessions: BatchSessions,
  recordings: string,
  console: BatchConsole,
): Promise<{ readonly outcome: CommandOutcome; readonly result: DrillResult }> {
  const { context } = sessions.handle;
  context.view.select({ focus: (await context.cluster()).groupOf(RESOURCE_NAME) });
  console.onProgress('starting the background load');
  const drill = await recordDrill(
    batch,
    sessions,
    {
      interrupt: console.signal,
      forceStop: console.forceStop,
      onStepStart: (line) => startStep(console, line),
      onStepsEnd: () => console.onProgress('checking the guarantees'),
      report: (step, at_ms) => {
        printStep(console, step, batch, formatDrillStep(step, at_ms, batch, reportStyle(console)));
        const line = step.reply.resolvedLine ?? step.reply.command;
        console.addEvent(createEvent(step.outcome === 'missed' ? 'warn' : 'process', `drill step: ${line}`));
      },
    },
    console,
  );
  if (drill === null) throw cancelledError('the drill was cancelled, and none of its faults remain');
  const { result, recording } = drill;
  console.keepRecording(recording);
  const file = await saveRecording(recording, batch, recordings);
  if (file instanceof Error) console.print(`cannot save the recording of the drill: ${file.message}`, 'warn');
  const text = formatDrillText(result, file instanceof Error ? '' : file, console.columns() - REPLY_INDENT, 'replay');
  return { outcome: toOutcome(text, hasPassed(result)), result };
}

async function showBatch(
  batch: Batch,
  sessions: BatchSessions,
  console: BatchConsole,
  isStepped: boolean,
  pin: (focus: string) => void,
): Promise<CommandOutcome> {
  let isPaused = false;
  const pause: StepPause = async (label, signal) => {
    isPaused = true;
    console.print(redactSecrets(label), 'plain');
    console.acceptLines();
    await console.awaitEnter('Enter runs this step', signal);
    isPaused = false;
  };
  const totals = await runBatchWithApps(batch, sessions.apps, {
    context: (client) => sessions.context(client),
    vanish: (client) => sessions.vanish(client),
    clients: sessions.clients,
    // The steps move the screen, but get no display: their replies and node words must be those of a shell.
    execute: async (command, context, signal) => {
      const { cluster, context: screen } = sessions.handle;
      const followed = cluster && findCommandGroup(command, cluster);
      if (followed !== undefined) screen.view.display?.follow(followed);
      const reply = await executeCommand(command, context, signal);
      if (reply.ok && command.word === 'focus') pin(context.view.focus);
      return reply;
    },
    // The step of another client must not replace the instruction to press Enter.
    onStepStart: (line) => !isPaused && startStep(console, line),
    report: (step) => {
      const text = (isStepped ? formatSteppedResult : formatStep)(step, batch, reportStyle(console));
      if (text !== '') printStep(console, step, batch, text);
      return true;
    },
    pause: isStepped ? pause : undefined,
    clock: realClock,
    interrupt: console.signal,
    forceStop: console.forceStop,
  });
  return toOutcome(formatBatchSummary(batch, totals, reportStyle(console)), totals.code === EXIT.ok);
}

function startStep(console: BatchConsole, line: string): void {
  console.onProgress(redactSecrets(line));
  // Typed lines wait for the first step, because an earlier `kill` would keep the cluster or the load from starting.
  console.acceptLines();
}

function printStep(console: BatchConsole, step: StepResult, batch: Batch, text: string): void {
  printLines(console, text, step.outcome === 'held' ? 'good' : 'warn');
  for (const note of formatStepNotes(step, batch)) console.print(note, 'warn');
}

function printLines(console: BatchConsole, text: string, tone: 'good' | 'warn'): void {
  const shown = console.isAscii ? text.replaceAll('→', '>').replaceAll('×', 'x').replaceAll('…', '~') : text;
  for (const line of shown.split('\n')) console.print(line, tone);
}

function reportStyle(console: BatchConsole): ReportStyle {
  return { colour: false, usesGlyphs: !console.isAscii, columns: console.columns() };
}

function toOutcome(text: string, isPassed: boolean): CommandOutcome {
  return { result: { text: redactSecrets(text) }, ...(isPassed ? {} : { unwell: true }) };
}

function cancelledError(message = 'the command was cancelled'): ConcordError {
  return new ConcordError('CANCELLED', message, { definite: true });
}
