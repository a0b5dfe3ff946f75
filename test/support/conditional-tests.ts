/**
 * Leaves out tests that need another operating system, root or an optional program, and lists them at the end of the
 * run. They cannot call `this.skip()`, because mocha is configured to fail every pending test.
 */
import { spawnSync } from 'node:child_process';
import { recordOmission } from './omitted-tests.js';

/** Whether this machine meets each requirement, by the name under which a run reports it as missing. */
type Requirements = Readonly<Record<string, boolean>>;

export const LINUX: Requirements = { Linux: process.platform === 'linux' };

export function itIf(requirements: Requirements, title: string, test: () => unknown): void {
  if (canRunTests(requirements, title)) it(title, test);
}

export function describeIf(requirements: Requirements, title: string, define: (this: Mocha.Suite) => void): void {
  if (canRunTests(requirements, title)) describe(title, define);
}

/** If a requirement is missing, reports `title` as left out. */
function canRunTests(requirements: Requirements, title: string): boolean {
  const missing = Object.keys(requirements).filter((name) => !requirements[name]);
  // An empty suite runs and prints nothing, but knows the titles around it.
  if (missing.length > 0) recordOmission(missing.join(' and '), describe(title, () => {}).fullTitle());
  return missing.length === 0;
}

/** True if the command exists and exits with code 0. */
export function canRun(program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { stdio: 'ignore' }).status === 0;
}
