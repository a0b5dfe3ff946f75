/** Searches the data directories of real nodes. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestCluster } from './cluster.js';

/** Lists the files of all nodes that hold `bytes`. */
export function findInData({ nodes }: TestCluster, bytes: Buffer): string[] {
  return [...nodes.values()].flatMap(({ plan }) =>
    readdirSync(plan.data, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => join(parentPath, name))
      .filter((path) => readIfPresent(path)?.includes(bytes)),
  );
}

/** A running node can delete a file after it was listed. */
export function readIfPresent(path: string): Buffer | undefined {
  try {
    return readFileSync(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
