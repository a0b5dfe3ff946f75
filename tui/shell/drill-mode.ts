/** `concord drill` from the shell: the files, their clusters one after the other, and the verdicts. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { ConcordError } from '../../protocol/errors.js';
import { redactSecrets } from '../../protocol/secret-text.js';
import { describeSystemError } from '../../protocol/system-message.js';
import type { Batch } from '../batch/batch.js';
import { readBatch } from '../batch/read.js';
import { formatBatchHeader, formatCountOf, formatStep } from '../batch/report-text.js';
import { chooseTarget, describeTarget } from '../batch/target.js';
import type { DrillOptions } from '../drill/options.js';
import {
  type DrillError,
  type DrillResult,
  formatDrillJson,
  formatDrillText,
  formatJunit,
  hasPassed,
  listFailures,
} from '../drill/report.js';
import { runDrill } from '../drill/run-drill.js';
import { DrillRecorder } from '../drill/witness.js';
import type { GlobalOptions } from '../options.js';
import { EXIT, exitCodeOf } from '../plain/exit-code.js';
import { renderJson } from '../plain/render.js';
import { standardError, standardOutput } from '../plain/standard-streams.js';
import { errorReply } from '../session/execute.js';
import type { Recording } from '../session/recording.js';
import { encodeRecording } from '../session/recording-file.js';
import { destinationOf } from '../words/local-file.js';
import { RECORDING_FILE, savePrivate } from '../words/private-file.js';
import { clock, errorText, interruptions, opened, sessionsOf, styleOf } from './batch-mode.js';

/** The name under which the cluster knows who makes the recording. */
const WITNESS = 'witness';

/** Letters before a step: when it ended. */
const TIME_WIDTH = 8;

/** Plays drills one after the other. Resolves with the exit code. */
export async function runDrills(files: readonly string[], options: GlobalOptions & DrillOptions): Promise<number> {
  const [out, notes] = [standardOutput(), standardError()];
  const tell = async (error: unknown, file: string): Promise<number> => {
    const reply = errorReply(`drill ${file}`, error, null);
    await (options.json ? out.writeLine(renderJson(reply)) : notes.writeLine(errorText(error, file)));
    return exitCodeOf(reply);
  };
  // All files first: nothing is broken when one of them has a mistake.
  const batches: Batch[] = [];
  let code: number = EXIT.ok;
  for (const file of files) {
    try {
      batches.push(readBatch(file, { set: new Map() }));
    } catch (error) {
      code = Math.max(code, await tell(error, file));
    }
  }
  // Nor when the verdicts could not be kept.
  if (code === EXIT.ok && options.junit !== null) code = await written(options.junit, formatJunit([]), tell);
  if (code !== EXIT.ok) return code;

  const results: (DrillResult | DrillError)[] = [];
  const { interrupt, hurry, stopListening } = interruptions();
  for (const batch of batches) {
    if (interrupt.aborted) break;
    try {
      const played = await play(batch, options, interrupt, hurry);
      if (played === null) break;
      const { result, recording } = played;
      results.push(result);
      const file = await kept(recording, join(options.recordings, `${fileNameOf(batch.name)}.recording`));
      if (file instanceof Error) await notes.writeLine(`cannot save the recording of the drill: ${file.message}`);
      await out.writeLine(
        redactSecrets(
          options.json ? formatDrillJson(result) : `${formatDrillText(result, file instanceof Error ? '' : file)}\n`,
        ),
      );
      if (!hasPassed(result)) code = Math.max(code, EXIT.failed);
    } catch (error) {
      code = Math.max(code, await tell(error, batch.file));
      results.push({ drill: batch.name, file: batch.file, error: (error as Error).message });
    }
  }
  stopListening();
  if (options.junit !== null) code = Math.max(code, await written(options.junit, formatJunit(results), tell));
  if (!options.json && batches.length > 1) {
    const passed = results.filter((one) => !('error' in one) && hasPassed(one)).length;
    await out.writeLine(`${passed} of ${formatCountOf(batches.length, 'drill')} passed`);
  }
  return interrupt.aborted ? EXIT.interrupted : code;
}

/** Plays a drill on its cluster; null when it was interrupted. @throws ConcordError */
async function play(
  batch: Batch,
  options: GlobalOptions,
  interrupt: AbortSignal,
  forceStop: AbortSignal,
): Promise<{ readonly result: DrillResult; readonly recording: Recording } | null> {
  const out = standardOutput();
  const target = chooseTarget(batch.target, options);
  const style = styleOf(process.stdout, options.ascii);
  const narrow = { ...style, columns: style.columns - TIME_WIDTH - 1 };
  const sessions = sessionsOf(batch, target, options);
  const witness = new DrillRecorder();
  if (!options.json) await out.writeLine(formatBatchHeader(batch, describeTarget(target)));
  try {
    await opened(sessions, target, interrupt);
    if (interrupt.aborted) return null;
    await witness.start(sessions.context(WITNESS));
    const result = await runDrill(batch, {
      sessions,
      clock,
      interrupt,
      forceStop,
      onStepsStart: witness.markStepsStart,
      report: (ended, at_ms) => {
        if (ended.step.kind === 'sleep' && ended.outcome === 'held') return;
        witness.recordStep(ended.reply.command, ended.outcome === 'missed');
        if (options.json) return;
        void out.writeLine(
          `${`${(at_ms / 1000).toFixed(1)} s`.padStart(TIME_WIDTH)} ${formatStep(ended, batch, narrow)}`,
        );
      },
    });
    return result && { result, recording: witness.finish(batch.name, listFailures(result)) };
  } finally {
    witness.close();
    await sessions
      .close()
      .catch((error: unknown) =>
        standardError().writeLine(`cleanup after the drill failed: ${(error as Error).message}`),
      );
  }
}

/** The file that a recording was written to, or why it was not: a verdict is one without it, too. */
async function kept(recording: Recording, file: string): Promise<string | Error> {
  try {
    const options = {
      kind: RECORDING_FILE,
      force: false,
      advice: 'remove it, or choose another directory with --recordings',
    };
    await savePrivate(() => Readable.from([encodeRecording(recording)]), await destinationOf(file, file), options);
    return file;
  } catch (error) {
    return error as Error;
  }
}

function fileNameOf(name: string): string {
  return name.replace(/[^\w.-]+/g, '-');
}

async function written(
  file: string,
  text: string,
  tell: (error: unknown, file: string) => Promise<number>,
): Promise<number> {
  try {
    writeFileSync(file, redactSecrets(text));
    return EXIT.ok;
  } catch (error) {
    return tell(new ConcordError('USAGE', `cannot write ${file}: ${describeSystemError(error)}`), file);
  }
}
