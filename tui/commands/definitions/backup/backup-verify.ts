/** Implements `backup --verify` as a trial restore in a `concord-node` child process, which has the restore code. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { ArchiveError, type BackupContents, type RestoreFailure } from '../../../../protocol/backup/backup-format.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { isStandardInput } from '../../../../protocol/platform/standard-paths.js';
import { describeSystemError } from '../../../../protocol/platform/system-error.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { NODE_PROGRAM } from '../../../supervisor/attach.js';
import { AdviceError, advice, suggestInShell } from '../../../syntax/advice.js';

/** The child inherits the opened backup, because a path such as /dev/fd/63 is invalid in another process. */
const INHERITED_FD_PATH = '/dev/fd/3';

/** @throws ConcordError LOCAL_FILE if the backup does not restore */
export async function verifyBackup(file: string, call: CommandCall): Promise<BackupContents> {
  const rethrowAs = (context: string) => (error: unknown) => {
    throw new ConcordError('LOCAL_FILE', `${context}: ${describeSystemError(error)}`);
  };
  const input = isStandardInput(file) ? takeStdin(call) : null;
  const handle = input === null ? await open(file).catch(rethrowAs(`${file} cannot be read`)) : null;
  try {
    const scratchDir = await mkdtemp(join(resolve(tmpdir()), 'concord-verify-')).catch(
      rethrowAs(`the trial restore cannot write to ${tmpdir()} (set TMPDIR to change it)`),
    );
    try {
      // Reopening a FIFO would wait for a writer that may have exited, so pipe its bytes to the child instead.
      const isFile = (await handle?.stat())?.isFile() === true;
      const source = handle === null || isFile ? (input ?? handle) : handle.createReadStream({ autoClose: false });
      return await restoreInChild(file, source as Readable | FileHandle, scratchDir, call);
    } finally {
      await rm(scratchDir, { recursive: true, force: true });
    }
  } finally {
    // Not awaited, because `close` blocks on a pending read from a pipe whose writer is idle.
    void handle?.close().catch(() => {});
  }
}

function takeStdin(call: CommandCall): Readable {
  const input = call.takeInput();
  if (input !== null && !('isTTY' in input && input.isTTY)) return input;
  throw new AdviceError(
    'USAGE',
    advice`cannot read a backup from standard input here: name a file, or pipe one into ${suggestInShell('backup --verify -')} in a shell`,
  );
}

async function restoreInChild(
  file: string,
  source: Readable | FileHandle,
  scratchDir: string,
  call: CommandCall,
): Promise<BackupContents> {
  const isStream = 'pipe' in source;
  const child = spawn(
    process.execPath,
    [NODE_PROGRAM, 'verify-backup', isStream ? '-' : INHERITED_FD_PATH, scratchDir],
    {
      stdio: isStream ? ['pipe', 'pipe', 'pipe'] : ['ignore', 'pipe', 'pipe', source.fd],
    },
  );
  const childClosed = once(child, 'close');
  const { stdin } = child;
  let readError: Error | undefined;
  if (isStream && stdin !== null) {
    // Ignore write errors: the child stops reading at the first corrupt record and reports the corruption.
    stdin.on('error', () => {});
    source.pipe(stdin);
    source.on('error', (error) => {
      readError = error;
      stdin.end();
    });
  }
  try {
    const output = Promise.all([text(child.stdout as Readable), text(child.stderr as Readable), childClosed]);
    const [json, errors, [code, signal]] = await call.awaitOrCancel(output, true);
    if (readError !== undefined)
      throw new ConcordError('LOCAL_FILE', `${file} cannot be read: ${describeSystemError(readError)}`);
    if (code === 0) return JSON.parse(json) as BackupContents;
    // A child that has crashed prints no JSON.
    const { cause, problem = errors.trim() || `the trial ended with ${signal ?? code}` }: RestoreFailure = JSON.parse(
      json || '{}',
    );
    const name = isStandardInput(file) ? 'standard input' : file;
    if (cause === 'archive') throw new ArchiveError(`${name} does not restore: ${problem}`);
    // An operator who reads that a backup does not restore may delete it.
    if (signal === 'SIGKILL' || cause === 'space')
      throw new ArchiveError(
        `${name} could not be verified: ${problem}`,
        `The backup may be intact. Verify it again with enough memory, and more space in ${tmpdir()} (set TMPDIR to change it).`,
      );
    throw new ConcordError('LOCAL_FILE', `${name} does not restore: ${problem}`);
  } finally {
    if (isStream) source.destroy();
    // The scratch directory can be removed only once the child has stopped writing to it.
    child.kill('SIGKILL');
    await childClosed;
  }
}
