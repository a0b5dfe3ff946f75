/** `concord` with the screen. */
import { join } from 'node:path';
import { resolveConfigFile, resolveDataDirectory } from '../cluster/locate.js';
import type { GlobalOptions } from '../options.js';
import { createClusterHandle } from '../plain/line-mode.js';
import { standardError } from '../plain/standard-streams.js';
import { openHistory } from '../session/history-file.js';
import { createLiveContext } from '../session/screen-context.js';
import { reportFailureAsText } from './answered.js';

/** The file of the history, in the folder of all data. */
const HISTORY_FILE = '.history';

/** Nodes that answer do so sooner, ms. */
const WAITING_NOTICE_MS = 700;

/** Shows the screen until it is left. Resolves with the exit code. */
export async function runTui(options: GlobalOptions): Promise<number> {
  const handle = createClusterHandle(options);
  handle.preconnect();
  let title: string;
  let noticeTimer: NodeJS.Timeout | undefined;
  // Ink takes a third of a second to load: the nodes start meanwhile.
  const appModule = import('../app.js');
  try {
    const supervisor = await handle.context.supervisor();
    // Local nodes can be watched as they start; others have to be there.
    if (supervisor === null) {
      const text = `no response from ${options.connect.join(', ')} yet; press Ctrl-C to cancel`;
      noticeTimer = setTimeout(() => void standardError().writeLine(text), WAITING_NOTICE_MS);
      await handle.context.cluster();
    }
    title = supervisor?.cluster ?? (options.cluster || options.connect.join(', '));
  } catch (error) {
    const code = await reportFailureAsText(error);
    await handle.close();
    return code;
  } finally {
    clearTimeout(noticeTimer);
  }
  const { runScreen } = await appModule;
  const history = openHistory(await getHistoryPath(options));
  return runScreen(createLiveContext(handle, { title, history, ascii: options.ascii, readonly: options.readonly }));
}

/** A temporary cluster leaves nothing behind, its history neither. */
async function getHistoryPath({ temp, config, data }: GlobalOptions): Promise<string | null> {
  return temp ? null : join(await resolveDataDirectory(resolveConfigFile(config), data), HISTORY_FILE);
}
