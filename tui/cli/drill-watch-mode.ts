/** `concord drill --watch`: runs one drill in the TUI, which stays on the drill's cluster until the user quits. */
import { ConcordError } from '../../protocol/errors.js';
import { errorReply } from '../commands/runtime/execute.js';
import type { GlobalOptions } from '../config/global-options.js';
import { EXIT, exitCodeOf } from '../line-mode/exit-code.js';
import { standardError } from '../line-mode/standard-streams.js';
import { runScreen } from '../screen/app.js';
import { openHistory } from '../screen/history-file.js';
import type { BatchJob } from '../screen/screen-context.js';
import { hasFullScreenTerminal } from '../terminal/environment.js';
import type { Batch } from '../tools/batch/batch.js';
import { readDrill } from '../tools/batch/included-batches.js';
import { chooseTarget, DEFAULT_TEMP_TARGET, describeTarget } from '../tools/batch/target.js';
import type { DrillOptions } from '../tools/drill/options.js';
import { hasPassed } from '../tools/drill/report.js';
import { createSessions, formatBatchError } from './batch-mode.js';
import { createBatchContext, openSessions, showDrill } from './screen-batches.js';

/** Resolves with the drill's exit code. @throws ConcordError */
export async function watchDrill(files: readonly string[], options: GlobalOptions & DrillOptions): Promise<number> {
  const [file = ''] = files;
  requireWatchable(files, options);
  let batch: Batch;
  try {
    batch = readDrill(file, options);
  } catch (error) {
    await standardError().writeLine(formatBatchError(error, file, options.place));
    return exitCodeOf(errorReply('', error, null));
  }
  const target = chooseTarget(batch.target.kind === 'local' ? DEFAULT_TEMP_TARGET : batch.target, options);
  const sessions = createSessions(batch, target, options);
  const screen = { history: openHistory(null), ascii: options.ascii, readonly: false };
  const context = await createBatchContext('drill', batch, target, sessions, screen);
  let code: number = EXIT.interrupted;
  const job: BatchJob = async (console) => {
    try {
      await openSessions(batch, sessions, target, describeTarget(target), console);
      const { outcome, result } = await showDrill(batch, sessions, options.recordings, console);
      code = hasPassed(result) ? EXIT.ok : EXIT.failed;
      return outcome;
    } catch (error) {
      if (!console.signal.aborted) code = exitCodeOf(errorReply('', error, null));
      throw error;
    }
  };
  const screenCode = await runScreen({ ...context, close: () => sessions.close() }, { line: `drill ${file}`, job });
  return screenCode === EXIT.ok ? code : screenCode;
}

function requireWatchable(
  files: readonly string[],
  { json, plain, junit, readonly }: GlobalOptions & DrillOptions,
): void {
  if (files.length > 1) throw new ConcordError('USAGE', `--watch shows one drill, but ${files.length} were given`);
  if (json || plain || junit !== null)
    throw new ConcordError('USAGE', '--watch opens the TUI, so it cannot be combined with --json, --plain or --junit');
  if (readonly) throw new ConcordError('NOT_ALLOWED', 'drill is not allowed in read-only mode');
  if (!hasFullScreenTerminal())
    throw new ConcordError('USAGE', '--watch requires an interactive terminal; without it, the report is plain text');
}
