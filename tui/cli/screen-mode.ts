/** Starts the TUI, which `concord` opens if no command is given. */
import { join } from 'node:path';
import type { GlobalOptions } from '../config/global-options.js';
import { createClusterHandle, INTERACTIVE_FAULT_MODE } from '../line-mode/line-mode.js';
import { standardError } from '../line-mode/standard-streams.js';
import { openHistory } from '../screen/history-file.js';
import { createLiveContext } from '../screen/live-context.js';
import { resolveConfigFile, resolveDataDirectory } from '../supervisor/locate.js';
import { reportFailureAsText } from './run-and-report.js';

const HISTORY_FILE = '.history';

const WAIT_NOTICE_DELAY_MS = 700;

export async function runTui(options: GlobalOptions): Promise<number> {
  const handle = createClusterHandle(options, INTERACTIVE_FAULT_MODE);
  handle.preconnect();
  let title: string;
  let noticeTimer: NodeJS.Timeout | undefined;
  // Ink takes about 300 ms to load, so load it while the nodes start.
  const appModule = import('../screen/app.js');
  try {
    const supervisor = await handle.context.supervisor();
    // The TUI can show local nodes as they start, but a remote cluster must be connected first.
    if (supervisor === null) {
      const text = `no response from ${options.connect.join(', ')} yet; press Ctrl-C to cancel`;
      noticeTimer = setTimeout(() => void standardError().writeLine(text), WAIT_NOTICE_DELAY_MS);
      await handle.context.cluster();
    }
    title = options.connectName ?? supervisor?.cluster ?? (options.cluster || options.connect.join(', '));
  } catch (error) {
    const code = await reportFailureAsText(error, options.place);
    await handle.close();
    return code;
  } finally {
    clearTimeout(noticeTimer);
  }
  const { runScreen } = await appModule;
  const history = openHistory(await getHistoryPath(options));
  const keepsTitle = options.connectName !== undefined;
  const screen = { title, keepsTitle, history, ascii: options.ascii, readonly: options.readonly };
  return runScreen({
    ...createLiveContext(handle, screen),
    async runBatch(command, console) {
      // Imported lazily, because yaml and zod would delay the start of the TUI.
      const { runAtPrompt } = await import('./screen-batches.js');
      return runAtPrompt(command, console, { handle, options, screen });
    },
  });
}

/** Returns null for a temporary cluster, which must not leave any files behind. */
async function getHistoryPath({ temp, config, data }: GlobalOptions): Promise<string | null> {
  return temp ? null : join(await resolveDataDirectory(resolveConfigFile(config), data), HISTORY_FILE);
}
