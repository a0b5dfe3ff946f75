/** `concord run` from the shell: the file, the cluster, the reports, and what becomes of interruptions. */
import { once } from 'node:events';
import { ConcordError } from '../../protocol/errors.js';
import type { BatchClock } from '../batch/attempt.js';
import { type Batch, type BatchTarget, countSteps } from '../batch/batch.js';
import { type BatchTotals, createSyntheticReply } from '../batch/ended.js';
import { BATCH_DEFAULTS, type BatchOptions } from '../batch/options.js';
import { readBatch } from '../batch/read.js';
import { formatStepJson, formatSummaryJson } from '../batch/report-json.js';
import {
  formatBatchErrors,
  formatBatchHeader,
  formatBatchSummary,
  formatCountOf,
  formatStep,
  formatStepNotes,
  type ReportStyle,
} from '../batch/report-text.js';
import { runBatch } from '../batch/run-batch.js';
import type { BatchError } from '../batch/source.js';
import { BatchSessions, chooseTarget, describeTarget } from '../batch/target.js';
import { delay } from '../control-flow.js';
import { type GlobalOptions, resolveAddresses } from '../options.js';
import { EXIT, exitCodeOf } from '../plain/exit-code.js';
import { onInterrupt } from '../plain/line-mode.js';
import { renderText } from '../plain/render.js';
import { standardError, standardOutput } from '../plain/standard-streams.js';
import { errorReply } from '../session/execute.js';
import { hasColour, hasUnicode } from '../terminal/environment.js';

/** Letters of a line where nobody says how many there are. */
const COLUMNS = 100;

/** Time as it passes. */
export const clock: BatchClock = { now: () => performance.now(), sleep: delay };

/** Reads batches and runs them one after the other. Resolves with the exit code. */
export async function runFiles(
  files: readonly string[],
  options: GlobalOptions & Partial<BatchOptions>,
): Promise<number> {
  const { set, check } = { ...BATCH_DEFAULTS, ...options };
  const [out, notes] = [standardOutput(), standardError()];
  const told = async <T>(file: string, act: () => T | Promise<T>): Promise<T | number> => {
    const started = performance.now();
    try {
      return await act();
    } catch (error) {
      const reply = errorReply(`run ${file}`, error, Math.round(performance.now() - started));
      await (options.json ? out.writeLine(formatSummaryJson(reply, null)) : notes.writeLine(errorText(error, file)));
      return exitCodeOf(reply);
    }
  };
  const batches: Batch[] = [];
  let code: number = EXIT.ok;
  for (const file of files) {
    const read = await told(file, () => readBatch(file, { set }));
    if (typeof read === 'number') code = Math.max(code, read);
    else batches.push(read);
  }
  // Nothing is run when one of them has a mistake.
  if (code !== EXIT.ok && !check) return code;
  for (const batch of batches) {
    const act = () => (check ? tellChecked(batch, options) : run(batch, options));
    code = Math.max(code, await told(batch.file, act));
    if (code === EXIT.interrupted || out.closed || (options.stopOnError && code !== EXIT.ok)) break;
  }
  return code;
}

async function tellChecked(batch: Batch, options: GlobalOptions): Promise<number> {
  const [out, notes] = [standardOutput(), standardError()];
  const clients = batch.clients.length;
  const steps = countSteps(batch);
  const reply = { ...createSyntheticReply(`run ${batch.file} --check`, 0), result: { clients, steps }, ms: null };
  const who = clients === 1 ? '' : ` in ${clients} clients`;
  await out.writeLine(
    options.json ? formatSummaryJson(reply, null) : `${batch.file}: ${formatCountOf(steps, 'step')}${who}, no errors`,
  );
  for (const note of batch.notes ?? []) await notes.writeLine(note);
  return EXIT.ok;
}

async function run(batch: Batch, options: GlobalOptions): Promise<number> {
  const [out, notes] = [standardOutput(), standardError()];
  const target = chooseTarget(batch.target, await resolveAddresses(options, batch.target.kind === 'local'));
  const style = styleOf(process.stdout, options.ascii);
  const { interrupt, hurry: forceStop, stopListening } = interruptions();
  const sessions = sessionsOf(batch, target, options);
  if (!options.json) await out.writeLine(formatBatchHeader(batch, describeTarget(target)));
  for (const note of batch.notes ?? []) await notes.writeLine(note);
  let code: number;
  try {
    await opened(sessions, target, interrupt);
    const totals = await runBatch(batch, {
      context: (client) => sessions.context(client),
      vanish: (client) => sessions.vanish(client),
      report: (ended) => {
        void out.writeLine(options.json ? formatStepJson(ended, batch) : formatStep(ended, batch, style));
        for (const note of formatStepNotes(ended, batch)) void notes.writeLine(note);
        // Where nobody reads any more, nobody would see the rest.
        return !out.closed && !(options.stopOnError && ended.outcome === 'missed');
      },
      clock,
      interrupt,
      forceStop,
    });
    await out.writeLine(
      options.json
        ? formatSummaryJson(createSyntheticReply(`run ${batch.file}`, totals.ms), rounded(totals))
        : formatBatchSummary(batch, totals, style),
    );
    code = totals.code;
  } finally {
    await sessions
      .close()
      .catch((error: unknown) => notes.writeLine(`cleanup after the batch failed: ${(error as Error).message}`));
    stopListening();
  }
  return code;
}

/** Signals for who interrupts: the first time what stands in `finally` is still run, the second not even that, the third does not wait for the nodes. */
export function interruptions(): { interrupt: AbortSignal; hurry: AbortSignal; stopListening: () => void } {
  const [interrupt, hurry] = [new AbortController(), new AbortController()];
  const stopListening = onInterrupt(() => {
    if (hurry.signal.aborted) process.exit(EXIT.interrupted);
    if (interrupt.signal.aborted) hurry.abort();
    interrupt.abort();
  });
  return { interrupt: interrupt.signal, hurry: hurry.signal, stopListening };
}

/** Sessions for the clients of a batch, and for others. */
export function sessionsOf(batch: Batch, target: BatchTarget, options: GlobalOptions): BatchSessions {
  const ttls = new Map(batch.clients.map(({ name, ttl_ms }) => [name, ttl_ms]));
  return new BatchSessions(target, options, (client) => ttls.get(client) ?? null);
}

/** Opens the sessions' cluster, or leaves it when interrupted meanwhile. @throws ConcordError */
export async function opened(sessions: BatchSessions, target: BatchTarget, signal: AbortSignal): Promise<void> {
  await Promise.race([sessions.open(target, signal), once(signal, 'abort')]);
}

function rounded(totals: BatchTotals): BatchTotals {
  return { ...totals, ms: Math.round(totals.ms) };
}

/** What is wrong, for people: all mistakes of a file, or the error. */
export function errorText(error: unknown, file: string): string {
  if (error instanceof ConcordError && error.code === 'BAD_CONFIG' && Array.isArray(error.details['mistakes']))
    return formatBatchErrors(file, error.details['mistakes'] as BatchError[], Number(error.details['count']));
  return renderText(errorReply('', error, null), null);
}

export function styleOf(stream: NodeJS.WriteStream, ascii: boolean): ReportStyle {
  const isTerminal = stream.isTTY === true;
  return {
    colour: isTerminal && hasColour(process.env),
    glyphs: isTerminal && !ascii && hasUnicode(process.env),
    columns: isTerminal ? stream.columns : COLUMNS,
  };
}
