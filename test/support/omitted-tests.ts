/** Collects the tests that a run leaves out in a file, because parallel mode defines tests in worker processes. */
import { appendFileSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { chooseTempRoot } from './temp-root.js';

const IS_WORKER = process.env['MOCHA_WORKER_ID'] !== undefined;
const LIST_PATH = join(chooseTempRoot(), `concord-omitted-tests-${IS_WORKER ? process.ppid : process.pid}`);

// A killed run with the same process ID can have left its list.
if (!IS_WORKER) rmSync(LIST_PATH, { force: true });

export function recordOmission(requirement: string, title: string): void {
  appendFileSync(LIST_PATH, `    needs ${requirement}: ${title}\n`);
}

export function printOmissions(): void {
  if (!existsSync(LIST_PATH)) return;
  const lines = readFileSync(LIST_PATH, 'utf8').trimEnd().split('\n');
  rmSync(LIST_PATH);
  console.log([`  ${lines.length} left out`, ...lines.sort(), ''].join('\n'));
}
