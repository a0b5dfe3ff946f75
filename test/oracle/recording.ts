/** Records Redis's answers as one digest per step, so that a machine without Redis can compare Concord with them. */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../mutations/project-files.js';
import type { Server } from '../support/client/bullmq/servers.js';
import { describeRun, RACE_ORDERS, runSeed } from './run.js';
import type { Observation } from './steps.js';

/** Each of these seeds has found a difference. */
export const RECORDED_SEEDS = [4, 13, 14, 30];
/** Each line has a seed and its digests. The last two digests are those of the two orders of the race. */
const FILE = join(projectRoot(), 'test/oracle/redis-answers.txt');

const digestOf = (observation: Observation) =>
  createHash('sha256').update(JSON.stringify(observation)).digest('base64url').slice(0, 6);

export async function recordAnswers(redis: Server): Promise<void> {
  const lines = RECORDED_SEEDS.map(async (seed) => {
    const run = async (order: readonly number[]) => (await runSeed(redis, seed, order)).observations.map(digestOf);
    const [first = [], second = []] = await Promise.all(RACE_ORDERS.map(run));
    return `${seed} ${first.join(' ')} ${second.at(-1)}\n`;
  });
  writeFileSync(FILE, (await Promise.all(lines)).join(''));
}

/** Describes the first step after which the server differs from the recording, or returns undefined. */
export async function compareWithRecording(server: Server, seed: number): Promise<string | undefined> {
  const lines = readFileSync(FILE, 'utf8').split('\n');
  const [, ...digests] = lines.find((line) => line.startsWith(`${seed} `))?.split(/\s/) ?? [];
  const run = await runSeed(server, seed);
  const index = run.observations.findIndex(
    (observation, i) =>
      !digests.slice(i, i + (observation.step.kind === 'race' ? 2 : 1)).includes(digestOf(observation)),
  );
  if (index < 0) return undefined;
  return (
    `seed ${seed}, ${describeRun(run, index)}\nThe last step differs from the recording. With redis-server installed, ` +
    `\`npm run oracle -- --first ${seed} --seeds 1\` shows the difference. If BullMQ or the oracle has changed, ` +
    'run `npm run oracle -- --record`.'
  );
}
