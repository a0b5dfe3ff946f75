/** Captures the inputs of the differential test's runs, as candidates for a fixture. */
import { readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import Mocha from 'mocha';
import { RULES_V3 } from '../../node/engine/rules.js';
import { ReplicaPair } from '../differential/replica-pair.js';
import type { Run, Step } from './fixture.js';
import { findChangedLimits } from './limits.js';

const DIFFERENTIAL_DIRECTORY = join(import.meta.dirname, '../differential');
/** The recorder runs the seeds of the first two itself, with `captureSeed`. The full tier only adds seeds. */
const SKIPPED_TESTS = /^(differential|job-mix)\.|\.full\./;
/** Larger runs, which come from boundary values and bulk tests, would take too much of the replay's time. */
const RUN_BYTES_MAX = 150_000;

/** Captures the run of one seed, under the name `<mode> <seed>`. Returns no run if it cannot be recorded. */
export function captureSeed(mode: string, runSeed: (seed: number) => unknown, seed: number): Run[] {
  const runs = startCapture(() => `${mode} ${seed}`);
  runSeed(seed);
  return runs.filter(isRecordable);
}

/**
 * Runs the directed differential tests, and captures their runs. Each run is named by its test file and a number.
 * @throws if a test fails
 */
export async function captureDirectedTests(): Promise<Run[]> {
  const mocha = new Mocha({ timeout: 0, reporter: 'dot' });
  for (const file of readdirSync(DIFFERENTIAL_DIRECTORY, { encoding: 'utf8', recursive: true }).sort())
    if (file.endsWith('.test.js') && !SKIPPED_TESTS.test(basename(file)))
      mocha.addFile(join(DIFFERENTIAL_DIRECTORY, file));
  await mocha.loadFilesAsync();
  let topic = '';
  const runs: Run[] = startCapture(() => `${topic} ${runs.filter(({ name }) => name.startsWith(`${topic} `)).length}`);
  const failureCount = await new Promise<number>((resolve) =>
    mocha.run(resolve).on('test', ({ file = '' }) => {
      topic = basename(file).replace(/\..*/, '');
    }),
  );
  if (failureCount > 0) throw new Error(`cannot record: ${failureCount} differential tests failed`);
  if (runs.length === 0) throw new Error(`cannot record: ${DIFFERENTIAL_DIRECTORY} has no directed tests`);
  return runs.filter(isRecordable);
}

/** Returns a list to which each later `ReplicaPair` adds its run, until the next capture starts. */
function startCapture(nameRun: () => string): Run[] {
  const runs: Run[] = [];
  ReplicaPair.createObserver = (group, limits) => {
    const steps: Step[] = [];
    runs.push({ name: nameRun(), group, limits: findChangedLimits(limits), steps });
    return {
      onEntry: (entry, { index, term, time, version = RULES_V3 }) =>
        steps.push({ kind: 'entry', bytes: Buffer.from(entry), index, term, time, version }),
      onRead: (operation, name, body, time) =>
        steps.push({ kind: 'read', operation, name, bytes: Buffer.from(body), time }),
      onRestore: (rows, time) =>
        steps.push({ kind: 'restore', rows: rows.map(([key, value]) => [Buffer.from(key), Buffer.from(value)]), time }),
    };
  };
  return runs;
}

function isRecordable({ limits, steps }: Run): boolean {
  // Under `RULES_V3`, cached error messages count towards these limits, so the results would depend on the wording.
  const dependsOnWording =
    ('lanes.lane_bytes_max' in limits || 'lanes.session_bytes_max' in limits) &&
    steps.some((step) => step.kind === 'entry' && step.version <= RULES_V3);
  const buffers = steps.flatMap((step) => (step.kind === 'restore' ? step.rows.flat() : [step.bytes]));
  return !dependsOnWording && buffers.reduce((sum, { length }) => sum + length, 0) <= RUN_BYTES_MAX;
}
