/**
 * Records in the user's state directory that a data path has belonged to a cluster of several nodes. The record outlives
 * the data disk, so a node that would bootstrap alone can tell a lost disk from its first start.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join } from 'node:path';
import { createDirectory, syncDirectoryIfSupported } from '../../../protocol/platform/durable-directory.js';
import type { Identity } from '../../storage/identity.js';
import type { NodeConfig } from '../config/config.js';

const NAME_LENGTH = 32;

/** Returns the state directory that a user with this home directory has without `XDG_STATE_HOME`. */
export function defaultStateHome(home: string): string {
  return join(home, '.local', 'state');
}

/** As XDG requires, a relative `XDG_STATE_HOME` is ignored. @throws if the user has no home directory */
function findStateHome(): string {
  const configured = process.env['XDG_STATE_HOME'] ?? '';
  if (isAbsolute(configured)) return configured;
  const home = homedir();
  if (!isAbsolute(home)) throw new Error('the user has no home directory');
  return defaultStateHome(home);
}

/** Symbolic links in `data` are not resolved, because their target can be on the missing disk. */
function recordPath(data: string, stateHome = findStateHome()): string {
  const name = createHash('sha256').update(data).digest('hex').slice(0, NAME_LENGTH);
  return join(stateHome, 'concord', 'data-paths', `${name}.json`);
}

/** Returns the path of the record for the absolute path `data`, or null if there is none. */
export function findClusterRecord(data: string, stateHome?: string): string | null {
  try {
    const path = recordPath(data, stateHome);
    return existsSync(path) ? path : null;
  } catch {
    return null;
  }
}

export function removeClusterRecord(data: string, stateHome?: string): void {
  const path = findClusterRecord(data, stateHome);
  if (path !== null) rmSync(path);
}

/** True if the node last ran with this value of the setting `from`, or if the record is too damaged to rule that out. */
export function mayHaveRunWith(record: string, from: string): boolean {
  try {
    return JSON.parse(readFileSync(record, 'utf8')).from === from;
  } catch {
    return true;
  }
}

/** Returns a listener for the node's identities, which tries once to write the record when another member appears. */
export function createClusterRecorder(
  { data, from }: Pick<NodeConfig, 'data' | 'from'>,
  onError: (error: Error) => void,
): (identity: Identity) => void {
  let hasTried = false;
  return ({ bootstrapped, members, node, cluster }) => {
    if (hasTried || !bootstrapped || Object.keys(members).length === 0) return;
    hasTried = true;
    try {
      const path = recordPath(data);
      // The contents other than `from` are for an operator.
      const text = `${JSON.stringify({ data, node, cluster, from })}\n`;
      if (existsSync(path) && readFileSync(path, 'utf8') === text) return;
      createDirectory(dirname(path));
      writeFileSync(path, text, { flush: true });
      syncDirectoryIfSupported(dirname(path));
    } catch (error) {
      onError(error as Error);
    }
  };
}
