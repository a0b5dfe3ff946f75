/** Runs the steps of a seed on one server, and compares a run on Concord with those on Redis. */
import { isDeepStrictEqual } from 'node:util';
import type { Server } from '../support/client/bullmq/servers.js';
import { Application } from './application.js';
import { RandomArguments } from './arguments.js';
import { StepGenerator } from './step-generator.js';
import { describeStep, type Observation } from './steps.js';

const STEP_COUNT = 40;
/** The multiples of this number are the seeds with large values, which make a run slower. */
const LARGE_SEED_INTERVAL = 7;
/** The two orders in which the calls of a race can take effect. */
export const RACE_ORDERS = [
  [0, 1],
  [1, 0],
] as const;

export interface Run {
  readonly workerOptions: readonly object[];
  readonly observations: readonly Observation[];
}

/** The last step is a race, whose calls overlap unless `raceOrder` is given. */
export async function runSeed(server: Server, seed: number, raceOrder?: readonly number[]): Promise<Run> {
  const random = new RandomArguments(seed);
  const generator = new StepGenerator(random);
  const workerOptions = [random.workerOptions(), random.workerOptions()];
  await using application = new Application(server, workerOptions, seed % LARGE_SEED_INTERVAL === 0);
  const observations: Observation[] = [];
  let last = await application.start();
  while (observations.length < STEP_COUNT - 1) {
    last = await application.run(generator.next(last.view));
    observations.push(last);
  }
  observations.push(await application.run(generator.race(last.view), raceOrder));
  return { workerOptions, observations };
}

/** Lists the steps up to the one at `index`, with their results. */
export function describeRun({ workerOptions, observations }: Run, index: number): string {
  const steps = observations
    .slice(0, index + 1)
    .map(({ step, results }) => `${describeStep(step)} -> ${JSON.stringify(results)}`);
  return [`workers: ${JSON.stringify(workerOptions)}`, ...steps].join('\n  ');
}

/** Describes the first step after which Concord differs from Redis, or returns undefined. */
export async function compareSeed(concord: Server, redis: Server, seed: number): Promise<string | undefined> {
  const [actual, expected] = await Promise.all([runSeed(concord, seed), runSeed(redis, seed, RACE_ORDERS[0])]);
  const index = actual.observations.findIndex((step, i) => !isDeepStrictEqual(step, expected.observations[i]));
  if (index < 0) return undefined;
  const accepted = index < STEP_COUNT - 1 ? [expected] : [expected, await runSeed(redis, seed, RACE_ORDERS[1])];
  const differences = accepted.map(({ observations }) =>
    listDifferences(observations[index], actual.observations[index]),
  );
  if (differences.some(({ length }) => length === 0)) return undefined;
  const text = differences.map((lines) => lines.join('\n')).join('\nor, in the other order:\n');
  return `seed ${seed}, ${describeRun(actual, index)}\n${text}`;
}

export function listDifferences(redis: unknown, concord: unknown, path = ''): string[] {
  if (isDeepStrictEqual(redis, concord)) return [];
  if (!isRecord(redis) || !isRecord(concord))
    return [`${path}: Redis ${JSON.stringify(redis)}; Concord ${JSON.stringify(concord)}`];
  return Object.keys({ ...redis, ...concord }).flatMap((key) =>
    listDifferences(redis[key], concord[key], `${path}.${key}`),
  );
}

const isRecord = (value: unknown): value is Record<string, unknown> => value?.constructor === Object;
