/** The `concord drill` subcommand: runs drill files in sequence, each on its cluster, and reports the results. */
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import { errorReply } from '../commands/runtime/execute.js';
import { renderJson } from '../commands/runtime/render.js';
import type { GlobalOptions } from '../config/global-options.js';
import { EXIT, exitCodeOf } from '../line-mode/exit-code.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { resolveDestination } from '../platform/local-file.js';
import { RECORDING_FILE, savePrivateFile } from '../platform/private-file.js';
import type { Recording } from '../screen/recording/recording.js';
import { encodeRecording } from '../screen/recording/recording-file.js';
import type { BatchConsole } from '../screen/screen-context.js';
import type { Batch } from '../tools/batch/batch.js';
import { readDrill } from '../tools/batch/included-batches.js';
import { formatBatchHeader, formatCountOf, formatStep, type ReportStyle } from '../tools/batch/report-text.js';
import type { StepResult } from '../tools/batch/step-result.js';
import { type BatchSessions, chooseTarget, describeTarget, describeUnusedSettings } from '../tools/batch/target.js';
import type { DrillOptions } from '../tools/drill/options.js';
import { DrillRecorder } from '../tools/drill/recorder.js';
import {
  type DrillResult,
  formatDrillJson,
  formatDrillText,
  hasPassed,
  listFailures,
  toJunitSuite,
} from '../tools/drill/report.js';
import { runDrill } from '../tools/drill/run-drill.js';
import { describeReply } from '../tools/drill/step-text.js';
import type { DrillEnvironment } from '../tools/drill/timeline.js';
import {
  createSessions,
  detectReportStyle,
  formatBatchError,
  listenForInterrupts,
  openSessions,
  realClock,
} from './batch-mode.js';
import { JunitReport } from './junit-report.js';

const RECORDER_CLIENT_NAME = 'drill:witness';

const TIME_COLUMN_WIDTH = 8;

interface RecordedDrill {
  readonly result: DrillResult;
  readonly recording: Recording;
}

/** @throws ConcordError USAGE if the JUnit report cannot be written */
export async function runDrills(files: readonly string[], options: GlobalOptions & DrillOptions): Promise<number> {
  const [out, stderr] = [standardOutput(), standardError()];
  const junit = new JunitReport(options.junit, 'drills', files);
  const reportError = async (error: unknown, file: string, index: number): Promise<number> => {
    const reply = errorReply(`drill ${file}`, error, null, options.place);
    const text = formatBatchError(error, file, options.place);
    await (options.json ? out.writeLine(renderJson(reply)) : stderr.writeLine(text));
    junit.setError(index, text);
    return exitCodeOf(reply);
  };
  // Parse all files first, so that no fault is injected if any file has an error.
  const batches: Batch[] = [];
  let code: number = EXIT.ok;
  for (const [index, file] of files.entries()) {
    try {
      batches.push(readDrill(file, options));
    } catch (error) {
      code = Math.max(code, await reportError(error, file, index));
    }
  }
  if (code !== EXIT.ok) return code;

  let passed = 0;
  const { interrupt, forceStop, stopListening } = listenForInterrupts();
  for (const [index, batch] of batches.entries()) {
    if (interrupt.aborted) break;
    const outcome = await runOneDrill(batch, options, interrupt, forceStop).catch(async (error: unknown) => {
      code = Math.max(code, await reportError(error, batch.file, index));
      return null;
    });
    if (outcome === null) continue;
    const { result, recording } = outcome;
    const file = await saveRecording(recording, batch, options.recordings);
    if (file instanceof Error) await stderr.writeLine(`cannot save the recording of the drill: ${file.message}`);
    await out.writeLine(
      redactSecrets(
        options.json ? formatDrillJson(result) : `${formatDrillText(result, file instanceof Error ? '' : file)}\n`,
      ),
    );
    if (hasPassed(result)) passed++;
    else code = Math.max(code, EXIT.failed);
    junit.setResult(index, toJunitSuite(result), interrupt.aborted ? EXIT.interrupted : EXIT.ok);
  }
  stopListening();
  if (!options.json && batches.length > 1)
    await out.writeLine(`${passed} of ${formatCountOf(batches.length, 'drill')} passed`);
  return interrupt.aborted ? EXIT.interrupted : code;
}

/** Runs one drill on its cluster. Returns null if it was interrupted. @throws ConcordError */
async function runOneDrill(
  batch: Batch,
  options: GlobalOptions,
  interrupt: AbortSignal,
  forceStop: AbortSignal,
): Promise<RecordedDrill | null> {
  const out = standardOutput();
  const target = chooseTarget(batch.target, options);
  const style = detectReportStyle(process.stdout, options.ascii);
  const sessions = createSessions(batch, target, options);
  if (!options.json) await out.writeLine(formatBatchHeader(batch, describeTarget(target)));
  const unusedSettings = describeUnusedSettings(batch, target);
  if (unusedSettings !== null) await standardError().writeLine(unusedSettings);
  try {
    await openSessions(sessions, target, interrupt);
    if (interrupt.aborted) return null;
    return await recordDrill(batch, sessions, {
      interrupt,
      forceStop,
      report: (stepResult, at_ms) => {
        if (!options.json) void out.writeLine(formatDrillStep(stepResult, at_ms, batch, style));
      },
    });
  } finally {
    await sessions
      .close()
      .catch((error: unknown) =>
        standardError().writeLine(`cleanup after the drill failed: ${(error as Error).message}`),
      );
  }
}

/** Runs and records a drill on open sessions. Returns null if it was interrupted. @throws ConcordError */
export async function recordDrill(
  batch: Batch,
  sessions: BatchSessions,
  env: Omit<DrillEnvironment, 'sessions' | 'clock' | 'onStepsStart'>,
  screen?: Pick<BatchConsole, 'watchRaftMessages'>,
): Promise<RecordedDrill | null> {
  const recorder = new DrillRecorder();
  const unwatch = screen?.watchRaftMessages(recorder.recordRaftMessages);
  try {
    await recorder.start(sessions.context(RECORDER_CLIENT_NAME));
    const result = await runDrill(batch, {
      ...env,
      sessions,
      clock: realClock,
      onStepsStart: recorder.markStepsStart,
      report: (stepResult, at_ms) => {
        if (stepResult.step.kind === 'sleep' && stepResult.outcome === 'held') return;
        recorder.recordStep(stepResult.reply.resolvedLine ?? stepResult.reply.command, stepResult.outcome === 'missed');
        env.report(stepResult, at_ms);
      },
    });
    return result && { result, recording: recorder.finish(batch.name, listFailures(result)) };
  } finally {
    unwatch?.();
    recorder.close();
    // After an error, `--watch` keeps the sessions open until the user quits.
    await sessions.apps.close();
  }
}

export function formatDrillStep(stepResult: StepResult, at_ms: number, batch: Batch, style: ReportStyle): string {
  const time = `${(at_ms / 1000).toFixed(1)} s`.padStart(TIME_COLUMN_WIDTH);
  const columns = style.columns - TIME_COLUMN_WIDTH - 1;
  const text = formatStep(stepResult, batch, { ...style, columns }, describeReply(stepResult.reply));
  // The details of a failed step have their own indentation, and need the full width.
  return `${time} ${stepResult.outcome === 'missed' ? text : text.replaceAll('\n', `\n${' '.repeat(time.length + 1)}`)}`;
}

/** Returns the file's path. Returns an error instead of throwing it, because a drill can pass without a recording. */
export async function saveRecording(recording: Recording, batch: Batch, directory: string): Promise<string | Error> {
  const file = join(directory, `${toFileName(batch.name)}.recording`);
  try {
    const advice = 'remove it, or choose another directory with --recordings';
    const options = { kind: RECORDING_FILE, force: false, advice };
    const destination = await resolveDestination(file, file);
    await savePrivateFile(() => Readable.from([encodeRecording(recording)]), destination, options);
    return file;
  } catch (error) {
    return error as Error;
  }
}

function toFileName(name: string): string {
  return name.replace(/[^\w.-]+/g, '-');
}
