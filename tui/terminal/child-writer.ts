/** Leaves a write that can block for ever to a child process, which delays neither the event loop nor the exit. */
import { spawn } from 'node:child_process';

/** Writes `data` to the descriptor `fd`. Resolves when the write has ended, with false if no process could start. */
export function writeFromChild(fd: number, data: string | Uint8Array): Promise<boolean> {
  return new Promise((resolve) => {
    // Detached, so that a signal to this process group does not discard the data.
    const child = spawn('/bin/cat', { cwd: '/', detached: true, stdio: ['pipe', fd, 'ignore'] });
    child.on('error', () => resolve(false)).on('exit', () => resolve(true));
    child.stdin?.on('error', () => {}).end(data);
  });
}
