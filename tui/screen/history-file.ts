/** Persists the command history in a file that only its owner can read. It omits secrets and the texts of `--absent`. */
import { mkdir, open, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import { redactAbsentTexts } from '../syntax/absent-flag.js';
import { HISTORY_LINES_MAX } from './editor/history.js';
import { WrappedSecretDetector } from './recording/wrapped-secrets.js';
import type { HistoryFile } from './screen-context.js';

/** The history file omits longer lines. */
const LINE_LENGTH_MAX = 65_536;

/** Opens the command history file; null disables persistence. Read and write errors are ignored. */
export function openHistory(file: string | null): HistoryFile {
  if (file === null) return { load: async () => [], add: () => {} };
  const wrappedSecrets = new WrappedSecretDetector();
  let lineCount = 0;
  let lastAppend = Promise.resolve();

  const load = async (): Promise<readonly string[]> => {
    try {
      const lines = (await readFile(file, 'utf8')).split('\n').filter((line) => line !== '');
      const kept = lines.filter((line) => !hasSecret(line));
      // Earlier releases stored lines with secrets. If there are any, force the next append to rewrite the file.
      lineCount = kept.length < lines.length ? 2 * HISTORY_LINES_MAX : lines.length;
      return kept.slice(-HISTORY_LINES_MAX);
    } catch {
      return [];
    }
  };

  const append = async (line: string): Promise<void> => {
    try {
      await mkdir(dirname(file), { recursive: true, mode: 0o700 });
      await appendPrivate(file, `${line}\n`);
      // The file is trimmed only when it has twice as many lines as are kept.
      if (++lineCount < 2 * HISTORY_LINES_MAX) return;
      // Reload the file, because another process may have appended lines.
      const kept = await load();
      await rm(`${file}.draft`, { force: true });
      await writeFile(`${file}.draft`, `${kept.join('\n')}\n`, { mode: 0o600, flag: 'wx' });
      await rename(`${file}.draft`, file);
      lineCount = kept.length;
    } catch {
      lineCount = 0;
    }
  };

  return {
    load,
    add(line) {
      if (wrappedSecrets.add(line) || hasSecret(line)) return;
      if (line === '' || line.includes('\n') || line.length > LINE_LENGTH_MAX) return;
      // Serialize the appends, so that the file has the lines in the order in which they were typed.
      lastAppend = lastAppend.then(() => append(line));
    },
  };
}

function hasSecret(line: string): boolean {
  return redactSecrets(redactAbsentTexts(line)) !== line;
}

async function appendPrivate(file: string, text: string): Promise<void> {
  await using handle = await open(file, 'a', 0o600);
  const stats = await handle.stat();
  // Change the mode only of a regular file, not /dev/null. Ignore failures: some file systems have no modes.
  if (stats.isFile() && (stats.mode & 0o077) !== 0) await handle.chmod(0o600).catch(() => {});
  await handle.appendFile(text);
}
