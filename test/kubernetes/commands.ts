/** Runs programs for the scenarios, and waits for conditions. */
import { execFile } from 'node:child_process';
import { mkdirSync, openSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { projectRoot } from '../mutations/project-files.js';
import { print } from '../support/report.js';

/** Time limit of one command or wait. A rollout on a busy machine takes minutes. */
const STEP_TIMEOUT_MS = 420_000;
const POLL_INTERVAL_MS = 1000;

/** Runs a shell command in the project's root, and returns its standard output. @throws Error if it fails */
export function shell(command: string, input = ''): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { cwd: projectRoot(), timeout: STEP_TIMEOUT_MS };
    const child = execFile('sh', ['-c', command], options, (error, stdout, stderr) =>
      error === null ? resolve(stdout) : reject(new Error(`${command} failed: ${stdout}${stderr}`)),
    );
    child.stdin?.on('error', () => {}).end(input);
  });
}

/** Returns the error message of a command, or '' if the command succeeds. */
export function failureOf(command: Promise<unknown>): Promise<string> {
  return command.then(
    () => '',
    (error: Error) => error.message,
  );
}

/** Polls until `condition` returns true. An exception counts as false. @throws Error if the wait times out */
export async function eventually(description: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = performance.now() + STEP_TIMEOUT_MS;
  for (;;) {
    const outcome = await (async () => condition())().catch((error: Error) => error.message);
    if (outcome === true) return print(`✓ ${description}`);
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${description}: ${outcome}`);
    await sleep(POLL_INTERVAL_MS);
  }
}

/** Opens a log file for appending, and returns its file descriptor. */
export function openLog(name: string): number {
  mkdirSync(join(tmpdir(), 'logs'), { recursive: true });
  return openSync(join(tmpdir(), 'logs', `${name}.log`), 'a');
}
