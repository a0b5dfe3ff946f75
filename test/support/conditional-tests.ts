/**
 * Leaves out tests that need another operating system, root or an optional program. They cannot call `this.skip()`,
 * because mocha is configured to fail every pending test.
 */
import { spawnSync } from 'node:child_process';

/** Defines the test only if `condition` is true. */
export function itIf(condition: boolean, title: string, test: () => unknown): void {
  if (condition) it(title, test);
}

/** True if the command exists and exits with code 0. */
export function canRun(program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { stdio: 'ignore' }).status === 0;
}
