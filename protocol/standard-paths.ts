/** File arguments that stand for the standard input or output of this process. */
import { fstatSync, statSync } from 'node:fs';

const INPUT: ReadonlySet<string> = new Set(['-', '/dev/stdin', '/dev/fd/0']);

export function isStandardInput(path: string): boolean {
  return INPUT.has(path);
}

/** True for `-`, and for any path that leads to the same file, pipe or device as standard output. */
export function isStandardOutput(path: string): boolean {
  if (path === '-' || path === '/dev/stdout' || path === '/dev/fd/1') return true;
  try {
    const [named, own] = [statSync(path, { bigint: true }), fstatSync(1, { bigint: true })];
    return named.dev === own.dev && named.ino === own.ino;
  } catch {
    return false;
  }
}
