/** The `concord run` subcommand: reads batch files, runs them on a cluster, prints reports and handles interrupts. */
import { once } from 'node:events';
import type { FileMistake } from '../../protocol/config/yaml-file.js';
import { ConcordError } from '../../protocol/errors.js';
import { errorReply } from '../commands/runtime/execute.js';
import { renderJson, renderText } from '../commands/runtime/render.js';
import { createPlace } from '../commands/runtime/suggestions.js';
import { type GlobalOptions, resolveAddresses } from '../config/global-options.js';
import type { ClusterHandle } from '../connection/cluster-handle.js';
import { executeWithDeferredAck } from '../line-mode/deferred-acks.js';
import { EXIT, exitCodeOf } from '../line-mode/exit-code.js';
import { onInterrupt } from '../line-mode/line-mode.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { delay } from '../platform/control-flow.js';
import type { CommandPlace } from '../syntax/advice.js';
import { supportsColour, supportsUnicode } from '../terminal/environment.js';
import type { BatchClock, StepExecutor } from '../tools/batch/attempt.js';
import { type Batch, type BatchTarget, countSteps } from '../tools/batch/batch.js';
import { readBatchOrScene } from '../tools/batch/included-batches.js';
import type { JunitSuite } from '../tools/batch/junit.js';
import { BATCH_DEFAULTS, type BatchOptions } from '../tools/batch/options.js';
import { formatStepJson, formatSummaryJson } from '../tools/batch/report-json.js';
import { StepCases, toAppCase } from '../tools/batch/report-junit.js';
import {
  formatBatchErrors,
  formatBatchHeader,
  formatBatchSummary,
  formatCountOf,
  formatStep,
  formatStepNotes,
  type ReportStyle,
} from '../tools/batch/report-text.js';
import { runBatchWithApps } from '../tools/batch/run-batch.js';
import { type BatchTotals, createSyntheticReply } from '../tools/batch/step-result.js';
import type { StepPause } from '../tools/batch/stepper.js';
import { BatchSessions, chooseTarget, describeTarget, describeUnusedSettings } from '../tools/batch/target.js';
import { errorCase, JunitReport } from './junit-report.js';
import { createEnterPause, formatSteppedResult } from './stepped-run.js';

const NON_TTY_COLUMNS = 100;

export const realClock: BatchClock = { now: () => performance.now(), sleep: delay };

interface BatchVerdict {
  readonly code: number;
  readonly suite: JunitSuite;
}

/** @throws ConcordError USAGE if the JUnit report cannot be written */
export async function runBatchFiles(
  files: readonly string[],
  options: GlobalOptions & Partial<BatchOptions>,
): Promise<number> {
  const { set, check, step, junit: junitPath } = { ...BATCH_DEFAULTS, ...options };
  const [out, stderr] = [standardOutput(), standardError()];
  const junit = new JunitReport(junitPath, 'batches', files);
  let code: number = EXIT.ok;
  const withErrorReport = async <T>(index: number, file: string, action: () => T | Promise<T>): Promise<T | null> => {
    const started = performance.now();
    try {
      return await action();
    } catch (error) {
      const reply = errorReply(`run ${file}`, error, Math.round(performance.now() - started), options.place);
      const text = formatBatchError(error, file, options.place);
      await (options.json ? out.writeLine(formatSummaryJson(reply, null)) : stderr.writeLine(text));
      junit.setError(index, text);
      code = Math.max(code, exitCodeOf(reply));
      return null;
    }
  };
  const batches: (Batch | null)[] = [];
  for (const [index, file] of files.entries())
    batches.push(await withErrorReport(index, file, () => readBatchOrScene(file, { set })));
  // Run nothing if any batch file has an error.
  if (code !== EXIT.ok && !check) return code;
  using stepping = step && !check ? createEnterPause() : undefined;
  for (const [index, batch] of batches.entries()) {
    if (batch === null) continue;
    const verdict = await withErrorReport(index, batch.file, () =>
      check ? reportValidBatch(batch, options) : runOneBatch(batch, options, stepping?.pause),
    );
    if (verdict !== null) {
      junit.setResult(index, verdict.suite, verdict.code);
      code = Math.max(code, verdict.code);
    }
    if (code === EXIT.interrupted || out.closed || (options.stopOnError && code !== EXIT.ok)) break;
  }
  return code;
}

async function reportValidBatch(batch: Batch, options: GlobalOptions): Promise<BatchVerdict> {
  const out = standardOutput();
  const clients = batch.clients.length;
  const steps = countSteps(batch);
  const reply = { ...createSyntheticReply(`run ${batch.file} --check`, 0), result: { clients, steps }, ms: null };
  const clientsSuffix = clients === 1 ? '' : ` in ${clients} clients`;
  await out.writeLine(
    options.json
      ? formatSummaryJson(reply, null)
      : `${batch.file}: ${formatCountOf(steps, 'step')}${clientsSuffix}, no errors`,
  );
  return { code: EXIT.ok, suite: { name: batch.name, ms: 0, cases: new StepCases(batch).list() } };
}

async function runOneBatch(batch: Batch, given: GlobalOptions, pause: StepPause | undefined): Promise<BatchVerdict> {
  const [out, stderr] = [standardOutput(), standardError()];
  // `--connect` is already resolved, with its login. The default cluster applies only if the file selects none.
  const options = given.connect.length > 0 ? given : await resolveAddresses(given, batch.target.kind === 'local');
  const target = chooseTarget(batch.target, options);
  const place = createPlace({ ...options.place, ...placeOf(target, batch, options.place) });
  const style = detectReportStyle(process.stdout, options.ascii);
  const sessions = createSessions(batch, target, { ...options, place });
  const { interrupt, forceStop, stopListening } = listenForInterrupts();
  if (!options.json) await out.writeLine(formatBatchHeader(batch, describeTarget(target)));
  const unusedSettings = describeUnusedSettings(batch, target);
  if (unusedSettings !== null) await stderr.writeLine(unusedSettings);
  let code: number = EXIT.ok;
  const execute: StepExecutor = async (command, context, signal) => {
    const { reply, finish } = await executeWithDeferredAck(command, context, signal);
    if (finish === undefined) return reply;
    let settling: Promise<void> | undefined;
    const settle = async (isReported: boolean) => {
      // The report has only the last run of a repeated or retried step, but a program needs every message.
      const isOmitted = !isReported && options.json && !out.closed;
      if (isOmitted) void stderr.writeLine(renderJson(reply));
      const removalCode = await finish(isOmitted ? stderr : out, stderr);
      code = Math.max(code, removalCode);
    };
    return { ...reply, settle: (isReported) => (settling ??= settle(isReported)) };
  };
  const cases = new StepCases(batch);
  let totals: BatchTotals;
  try {
    await openSessions(sessions, target, interrupt);
    totals = await runBatchWithApps(batch, sessions.apps, {
      context: (client) => sessions.context(client),
      vanish: (client) => sessions.vanish(client),
      clients: sessions.clients,
      report: (stepResult) => {
        cases.add(stepResult);
        const format = options.json ? formatStepJson : pause ? formatSteppedResult : formatStep;
        const text = format(stepResult, batch, style);
        if (text !== '') void out.writeLine(text);
        for (const note of formatStepNotes(stepResult, batch)) void stderr.writeLine(note);
        // Stop the batch if standard output is closed, because its remaining reports would be lost.
        return !out.closed && !(options.stopOnError && stepResult.outcome === 'missed');
      },
      execute,
      pause,
      clock: realClock,
      interrupt,
      forceStop,
    });
    await out.writeLine(
      options.json
        ? formatSummaryJson(createSyntheticReply(`run ${batch.file}`, totals.ms), roundTotals(totals))
        : formatBatchSummary(batch, totals, style),
    );
  } finally {
    await sessions
      .close()
      .catch((error: unknown) => stderr.writeLine(`cleanup after the batch failed: ${(error as Error).message}`));
    stopListening();
  }
  // A closed pipe stops the batch with exit code 0.
  const cutShort = out.closed && totals.held < totals.steps ? [errorCase('standard output was closed')] : [];
  return {
    // A signal during the cleanup must also keep the next file from running.
    code: interrupt.aborted ? EXIT.interrupted : Math.max(code, totals.code),
    suite: {
      name: batch.name,
      ms: totals.ms,
      cases: [...cases.list(), ...(totals.apps ?? []).map(toAppCase), ...cutShort],
    },
  };
}

/** A command that the report suggests must select the cluster that the file selects. */
function placeOf(target: BatchTarget, batch: Batch, { clusterOptions }: CommandPlace): Partial<CommandPlace> {
  const isRemote = target.kind === 'connect';
  // Only a step can reach a temporary cluster: `--temp` in a shell would start another one.
  const place = { isRemote, ...(target.kind === 'temp' && ({ kind: 'prompt' } as const)) };
  if (target.kind === 'local' || batch.target.kind === 'local' || clusterOptions.includes(`--${target.kind}`))
    return place;
  return {
    ...place,
    clusterOptions: [...clusterOptions, `--${target.kind}`, ...(isRemote ? [target.addresses.join(',')] : [])],
  };
}

/** The first interrupt still runs the `finally` steps, the second skips them, and the third exits immediately. */
export function listenForInterrupts(): { interrupt: AbortSignal; forceStop: AbortSignal; stopListening: () => void } {
  const [interrupt, forceStop] = [new AbortController(), new AbortController()];
  const stopListening = onInterrupt(() => {
    if (forceStop.signal.aborted) process.exit(EXIT.interrupted);
    if (interrupt.signal.aborted) forceStop.abort();
    interrupt.abort();
  });
  return { interrupt: interrupt.signal, forceStop: forceStop.signal, stopListening };
}

/** @throws ConcordError NOT_ALLOWED */
export function createSessions(
  batch: Batch,
  target: BatchTarget,
  options: GlobalOptions,
  borrowed?: ClusterHandle,
): BatchSessions {
  return new BatchSessions(batch, target, options, borrowed);
}

/** Connects to the target cluster, or returns early if `signal` aborts. @throws ConcordError */
export async function openSessions(sessions: BatchSessions, target: BatchTarget, signal: AbortSignal): Promise<void> {
  const settled = new AbortController();
  const interrupted = once(signal, 'abort', { signal: settled.signal });
  await Promise.race([sessions.open(target, signal), interrupted]).finally(() => settled.abort());
}

function roundTotals(totals: BatchTotals): BatchTotals {
  return { ...totals, ms: Math.round(totals.ms) };
}

export function formatBatchError(error: unknown, file: string, place?: CommandPlace): string {
  if (error instanceof ConcordError && error.code === 'BAD_CONFIG' && Array.isArray(error.details['mistakes']))
    return formatBatchErrors(file, error.details['mistakes'] as FileMistake[], Number(error.details['count']));
  return renderText(errorReply('', error, null, place), null);
}

export function detectReportStyle(stream: NodeJS.WriteStream, ascii: boolean): ReportStyle {
  const isTty = stream.isTTY === true;
  return {
    colour: isTty && supportsColour(process.env),
    usesGlyphs: isTty && !ascii && supportsUnicode(process.env),
    columns: isTty ? stream.columns : NON_TTY_COLUMNS,
  };
}
