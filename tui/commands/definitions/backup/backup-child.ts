/** Reads a backup in a `concord-node` child process, which has the restore code, and restores it into a scratch directory. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { ArchiveError, type RestoreFailure } from '../../../../protocol/backup/backup-format.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { isStandardInput } from '../../../../protocol/platform/standard-paths.js';
import { describeSystemError } from '../../../../protocol/platform/system-error.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { NODE_PROGRAM } from '../../../supervisor/attach.js';
import { AdviceError, advice, suggestInShell } from '../../../syntax/advice.js';

/** The child inherits the opened backup, because a path such as /dev/fd/63 is invalid in another process. */
const INHERITED_FD_PATH = '/dev/fd/3';

const TASKS = {
  'verify-backup': { command: 'backup --verify -', failed: 'could not be verified', retry: 'Verify it again' },
  'export-backup': { command: 'restore - --queue NAME', failed: 'could not be read', retry: 'Repeat the command' },
} as const;

export interface BackupChild {
  readonly output: Readable;
  /** Resolves when the child has exited. `reported` is the failure that it has printed, if any. @throws if it has failed */
  checkExit(reported: RestoreFailure): Promise<void>;
}

/** @throws ConcordError LOCAL_FILE if the backup does not restore */
export async function withBackupChild<T>(
  [task, ...args]: readonly [keyof typeof TASKS, ...string[]],
  file: string,
  call: CommandCall,
  run: (child: BackupChild) => Promise<T>,
): Promise<T> {
  const rethrowAs = (context: string) => (error: unknown) => {
    throw new ConcordError('LOCAL_FILE', `${context}: ${describeSystemError(error)}`);
  };
  const input = isStandardInput(file) ? takeStdin(call, TASKS[task].command) : null;
  const handle = input === null ? await open(file).catch(rethrowAs(`${file} cannot be read`)) : null;
  try {
    const stats = await handle?.stat();
    if (stats?.isDirectory()) throw new ConcordError('LOCAL_FILE', `${file} is a directory: name a backup file in it`);
    const scratchDir = await mkdtemp(join(resolve(tmpdir()), 'concord-verify-')).catch(
      rethrowAs(`the trial restore cannot write to ${tmpdir()} (set TMPDIR to change it)`),
    );
    try {
      // Reopening a FIFO would wait for a writer that may have exited, so pipe its bytes to the child instead.
      const source =
        handle === null || stats?.isFile() ? (input ?? handle) : handle.createReadStream({ autoClose: false });
      return await runChild(task, [scratchDir, ...args], file, source as Readable | FileHandle, run);
    } finally {
      await rm(scratchDir, { recursive: true, force: true });
    }
  } finally {
    // Not awaited, because `close` blocks on a pending read from a pipe whose writer is idle.
    void handle?.close().catch(() => {});
  }
}

function takeStdin(call: CommandCall, command: string): Readable {
  const input = call.takeInput();
  if (input !== null && !('isTTY' in input && input.isTTY)) return input;
  throw new AdviceError(
    'USAGE',
    advice`cannot read a backup from standard input here: name a file, or pipe one into ${suggestInShell(command)} in a shell`,
  );
}

async function runChild<T>(
  task: keyof typeof TASKS,
  args: readonly string[],
  file: string,
  source: Readable | FileHandle,
  run: (child: BackupChild) => Promise<T>,
): Promise<T> {
  const isStream = 'pipe' in source;
  const child = spawn(process.execPath, [NODE_PROGRAM, task, isStream ? '-' : INHERITED_FD_PATH, ...args], {
    stdio: isStream ? ['pipe', 'pipe', 'pipe'] : ['ignore', 'pipe', 'pipe', source.fd],
  });
  const childClosed = once(child, 'close');
  const errors = text(child.stderr as Readable);
  const { stdin } = child;
  const output = child.stdout as Readable;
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
  async function checkExit(reported: RestoreFailure): Promise<void> {
    const [code, signal] = await childClosed;
    if (readError !== undefined)
      throw new ConcordError('LOCAL_FILE', `${file} cannot be read: ${describeSystemError(readError)}`);
    if (code === 0) return;
    // A child that has crashed reports nothing.
    const { cause, problem = (await errors).trim() || `the trial ended with ${signal ?? code}` } = reported;
    const name = isStandardInput(file) ? 'standard input' : file;
    if (cause === 'archive') throw new ArchiveError(`${name} does not restore: ${problem}`);
    // An operator who reads that a backup does not restore may delete it.
    if (signal === 'SIGKILL' || cause === 'space')
      throw new ArchiveError(
        `${name} ${TASKS[task].failed}: ${problem}`,
        `The backup may be intact. ${TASKS[task].retry} with enough memory, and more space in ${tmpdir()} (set TMPDIR to change it).`,
      );
    throw new ConcordError('LOCAL_FILE', `${name} does not restore: ${problem}`);
  }
  try {
    return await run({ output, checkExit });
  } finally {
    if (isStream) source.destroy();
    // The scratch directory can be removed only once the child has stopped writing to it.
    child.kill('SIGKILL');
    output.destroy();
    await childClosed;
  }
}
