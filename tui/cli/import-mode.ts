/** The subcommands `concord import` and `concord export`: they copy BullMQ queues, and print the report. */
import { ConcordError } from '../../protocol/errors.js';
import { bullMQTagOf } from '../../protocol/schema/services/queues/bullmq-format.js';
import { exportQueues } from '../bullmq-move/export-queues.js';
import {
  describeNextStep,
  describeStepAfterFailure,
  formatFailure,
  formatReport,
} from '../bullmq-move/format-report.js';
import { ImportError, MoveError } from '../bullmq-move/import-error.js';
import { importQueues } from '../bullmq-move/import-queues.js';
import { lockMove } from '../bullmq-move/move-lock.js';
import { type CopyOptions, formatCopyCommand } from '../bullmq-move/options.js';
import type { Verb } from '../bullmq-move/queue-ends.js';
import { connectRedis } from '../bullmq-move/redis-connection.js';
import type { CopyReport } from '../bullmq-move/report.js';
import { errorReply } from '../commands/runtime/execute.js';
import type { GlobalOptions } from '../config/global-options.js';
import { EXIT, exitCodeOf } from '../line-mode/exit-code.js';
import { createClusterHandle } from '../line-mode/line-mode.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { onSignals } from '../platform/control-flow.js';
import { shouldOutliveTerminal } from '../platform/nohup.js';
import { suggestInShell } from '../syntax/advice.js';
import { escapeHidden } from '../syntax/format-value.js';
import { reportFailure, runAndReport } from './run-and-report.js';

type Options = GlobalOptions & CopyOptions;

const PROGRESS_INTERVAL_MS = 1000;
const SILENCE_MS_MAX = 5000;

export async function runCopy(verb: Verb, url: string, options: Options): Promise<number> {
  const interruption = new AbortController();
  const stopListening = onSignals(['SIGINT', 'SIGTERM', 'SIGHUP'], (signal) => {
    if (signal === 'SIGHUP' && shouldOutliveTerminal()) return;
    void standardError().writeLine('interrupted: ending this step safely');
    const message = `the ${verb} was interrupted`;
    interruption.abort(new ImportError('CANCELLED', message, 'It is safe to repeat the command.', { definite: true }));
  });
  const toCommand = (flags?: readonly string[]) =>
    options.place.render(suggestInShell(formatCopyCommand(verb, url, options, flags)));
  let report: CopyReport;
  try {
    report = await runStep(verb, url, options, interruption.signal).finally(stopListening);
  } catch (error) {
    const next = describeStepAfterFailure(verb, error, toCommand);
    await reportFailure(`${verb} bullmq`, error, options, standardOutput(), { next });
    const lines = [...formatFailure(verb, error), `next: ${next}`];
    if (!options.json) for (const line of lines) await standardError().writeLine(escapeHidden(line));
    // Scripts depend on the exit code of the failure itself, even if the step leaves changes.
    const cause = error instanceof MoveError ? error.cause : error;
    return interruption.signal.aborted ? EXIT.interrupted : exitCodeOf(errorReply(verb, cause, null, options.place));
  }
  const next = describeNextStep(verb, report, toCommand);
  return await runAndReport(
    `${verb} bullmq`,
    options,
    standardOutput(),
    () => Promise.resolve({ ...report, next }),
    () => `${formatReport(verb, report, options.place)}\nnext: ${escapeHidden(next)}`,
    ({ problems }) => (problems.length > 0 ? EXIT.failed : EXIT.ok),
  );
}

async function runStep(verb: Verb, url: string, options: Options, interruption: AbortSignal): Promise<CopyReport> {
  if (options.readonly && !options.dryRun)
    throw new ConcordError('NOT_ALLOWED', `with --readonly, ${verb} needs --dry-run`);
  let lockLoss: AbortSignal | undefined;
  let awaited = 'Redis or Concord';
  const silence = setInterval(
    () => void standardError().writeLine(`still waiting for ${awaited}`),
    SILENCE_MS_MAX,
  ).unref();
  let printedAt_ms = Number.NEGATIVE_INFINITY;
  function onProgress(text: string): void {
    for (const signal of [interruption, lockLoss]) signal?.throwIfAborted();
    silence.refresh();
    if (performance.now() - printedAt_ms < PROGRESS_INTERVAL_MS) return;
    printedAt_ms = performance.now();
    void standardError().writeLine(escapeHidden(text));
  }
  const handle = createClusterHandle(options);
  handle.needsKeepaliveThread = true;
  const redis = await connectRedis(url, process.cwd());
  async function connect() {
    const cluster = await handle.context.cluster();
    awaited = 'the end of another import or export';
    if (!options.dryRun)
      lockLoss = await lockMove(cluster, bullMQTagOf(options.prefix ?? 'bull', redis.db), interruption);
    awaited = 'Redis or Concord';
    return cluster;
  }
  try {
    if (verb === 'export') return await exportQueues(redis, await connect(), { ...options, interruption }, onProgress);
    // A dry run must not start a local cluster.
    const isOffline = options.dryRun && options.connect.length === 0;
    return await importQueues(redis, isOffline ? undefined : connect, { ...options, interruption }, onProgress);
  } finally {
    clearInterval(silence);
    redis.close();
    await handle.close();
  }
}
