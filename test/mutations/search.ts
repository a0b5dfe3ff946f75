/** Finds a new seed for a mutation. A change to the source changes what a seed does, so a seed can stop catching it. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { WorkloadName } from '../simulation/seeds/seed-config.js';
import { findSeeds } from '../simulation/seeds/seed-search.js';
import { type DetectingSeed, type Detector, isSeed, type Mutation } from './mutation.js';
import { runSeeds } from './runner.js';

/**
 * Returns `count` seeds to try. The seeds that catch the most mutations of the workload come first, because their
 * faults reach the most code. Cheap seeds follow.
 */
export function listCandidateSeeds(workload: WorkloadName, detectors: readonly Detector[], count: number): number[] {
  const catchesBySeed = new Map([...findSeeds(workload, count)].map((seed) => [seed, 0]));
  for (const detector of detectors)
    if (isSeed(detector) && detector.workload === workload)
      catchesBySeed.set(detector.seed, (catchesBySeed.get(detector.seed) ?? 0) + 1);
  return [...catchesBySeed]
    .sort(([, a], [, b]) => b - a)
    .slice(0, count)
    .map(([seed]) => seed);
}

/** Returns the first of `candidates` that fails with the mutation, and the violated invariant. */
export async function findCatchingSeed(
  { edits }: Mutation,
  workload: WorkloadName,
  candidates: readonly number[],
): Promise<{ readonly detector: DetectingSeed; readonly reason: string } | undefined> {
  for (let remaining = candidates; remaining.length > 0;) {
    const { verdict, passedCount } = await runSeeds(workload, remaining, edits);
    const seed = remaining[passedCount];
    if (verdict.kind === 'failed' && seed !== undefined)
      return { detector: { workload, seed }, reason: verdict.reason };
    remaining = remaining.slice(passedCount + 1);
  }
  return undefined;
}

/** Returns the text of a definitions file with another seed for the mutation `name`. */
export function replaceSeed(text: string, name: string, seed: number): string {
  return text.replace(new RegExp(`(name: '${name}',[^]*?caughtBy: \\{ workload: '[\\w-]+', seed: )\\d+`), `$1${seed}`);
}

export function listDefinitionFiles(root: string): string[] {
  const directory = join(root, 'test', 'mutations', 'definitions');
  return readdirSync(directory, { encoding: 'utf8', recursive: true })
    .filter((file) => file.endsWith('.ts'))
    .map((file) => join(directory, file));
}

export function saveSeed(root: string, name: string, seed: number): void {
  for (const path of listDefinitionFiles(root)) {
    const text = readFileSync(path, 'utf8');
    if (text.includes(`name: '${name}',`)) writeFileSync(path, replaceSeed(text, name, seed));
  }
}
