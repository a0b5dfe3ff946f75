/** Recognizes file arguments that refer to this process's standard input or output. */
import { fstatSync, statSync } from 'node:fs';

const STDIN_PATHS: ReadonlySet<string> = new Set(['-', '/dev/stdin', '/dev/fd/0']);

export function isStandardInput(path: string): boolean {
  return STDIN_PATHS.has(path);
}

/** True for standard input and for a pipe such as `<(pg_dump)`. Such an input is empty if its writer has failed. */
export function isPipedInput(path: string): boolean {
  try {
    return isStandardInput(path) || statSync(path).isFIFO();
  } catch {
    return false;
  }
}

/** True for `-`, and for any path that leads to the same file, pipe or device as standard output. */
export function isStandardOutput(path: string): boolean {
  if (path === '-' || path === '/dev/stdout' || path === '/dev/fd/1') return true;
  try {
    const [file, stdout] = [statSync(path, { bigint: true }), fstatSync(1, { bigint: true })];
    return file.dev === stdout.dev && file.ino === stdout.ino;
  } catch {
    return false;
  }
}
