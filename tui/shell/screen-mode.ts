/** `concord` with the screen. */
import { join } from 'node:path';
import { resolveConfigFile, resolveDataDirectory } from '../cluster/locate.js';
import type { GlobalOptions } from '../options.js';
import { createClusterHandle } from '../plain/line-mode.js';
import { standardError } from '../plain/standard-streams.js';
import { openHistory } from '../session/history-file.js';
import { createLiveContext } from '../session/screen-context.js';
import { complained } from './answered.js';

/** The file of the history, in the folder of all data. */
const HISTORY_FILE = '.history';

/** Nodes that answer do so sooner, ms. */
const SILENCE_MS = 700;

/** Shows the screen until it is left. Resolves with the exit code. */
export async function runOnScreen(options: GlobalOptions): Promise<number> {
  const terminal = createClusterHandle(options);
  terminal.preconnect();
  let title: string;
  let silence: NodeJS.Timeout | undefined;
  // Ink takes a third of a second to load: the nodes start meanwhile.
  const loading = import('../app.js');
  try {
    const keeper = await terminal.context.supervisor();
    // Local nodes can be watched as they start; others have to be there.
    if (keeper === null) {
      const text = `no response from ${options.connect.join(', ')} yet; press Ctrl-C to cancel`;
      silence = setTimeout(() => void standardError().writeLine(text), SILENCE_MS);
      await terminal.context.cluster();
    }
    title = keeper?.cluster ?? (options.cluster || options.connect.join(', '));
  } catch (error) {
    const code = await complained(error);
    await terminal.close();
    return code;
  } finally {
    clearTimeout(silence);
  }
  const { runScreen } = await loading;
  const history = openHistory(await historyFile(options));
  return runScreen(createLiveContext(terminal, { title, history, ascii: options.ascii, readonly: options.readonly }));
}

/** A temporary cluster leaves nothing behind, its history neither. */
async function historyFile({ temp, config, data }: GlobalOptions): Promise<string | null> {
  return temp ? null : join(await resolveDataDirectory(resolveConfigFile(config), data), HISTORY_FILE);
}
