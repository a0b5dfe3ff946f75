/** Determines a node's identity at startup: the one in its data directory, or a new one if the directory is empty. */
import { dirname } from 'node:path';
import { ConcordError } from '../../../protocol/errors.js';
import { type AsyncStep, runInParallel } from '../../environment/callbacks.js';
import { type Callback, type Environment, type FileSystem, isOutOfSpace } from '../../environment/environment.js';
import { clusterName } from '../../network/bootstrap.js';
import { withNewBootId } from '../../storage/boot-ids.js';
import { type Identity, newIdentity, readIdentity, writeIdentity } from '../../storage/identity.js';

const MISSING_IDENTITY_ADVICE = 'restore that file, or add the node again as a new member';

export interface IdentityOptions {
  readonly id: string;
  readonly cluster: string;
  /** Absolute path of the data directory. */
  readonly data: string;
}

/** A node's identity for the current start, before it is persisted. */
export interface LoadedIdentity {
  /** The identity to use, including the boot ID of the current start. */
  readonly identity: Identity;
  /** The identity that was on disk, or null if the data directory is empty. */
  readonly stored: Identity | null;
}

/** Reads or generates the identity. Fails with ConcordError BAD_CONFIG if the directory belongs to another node. */
export function loadIdentity(env: Environment, options: IdentityOptions, done: Callback<LoadedIdentity | null>): void {
  const { files, random } = env;
  const { id, cluster, data } = options;
  const withBootId = (stored: Identity | null, identity: Identity): LoadedIdentity => ({
    identity: { ...identity, starts: withNewBootId(identity.starts, random) },
    stored,
  });
  readIdentity(files, data, (error, onDisk) => {
    if (error !== null) done(error, null);
    else if (onDisk !== null) done(checkDirectoryOwner(onDisk, options), withBootId(onDisk, onDisk));
    else
      files.list(`${data}/log`, (_, names) => {
        if ((names ?? []).length > 0) {
          done(startError(`${data} has a log and no identity.json: ${MISSING_IDENTITY_ADVICE}`), null);
          return;
        }
        const identity = newIdentity(cluster, id, generateIncarnation(random));
        // The later sync of the identity file also makes the log directory's name durable.
        files.makeDirectory(`${data}/log`, (makeError) =>
          done(makeError, makeError === null ? withBootId(null, identity) : null),
        );
      });
  });
}

/** Returns a random 64-bit ID for a new data directory. */
export function generateIncarnation(random: Environment['random']): string {
  const randomHex32 = () => random.uint32().toString(16).padStart(8, '0');
  return randomHex32() + randomHex32();
}

/** Makes the identity durable, which must happen before any peer learns it. `done` receives the identity to use. */
export function persistIdentity(
  files: FileSystem,
  data: string,
  { identity, stored }: LoadedIdentity,
  done: Callback<Identity | null>,
): void {
  const onPersisted: Callback = (error) => {
    // A full disk must not keep a node from starting, so it continues with its previous boot ID.
    if (isOutOfSpace(error) && stored !== null) done(null, stored);
    else done(error, error === null ? identity : null);
  };
  const write: AsyncStep = (next) => writeIdentity(files, data, identity, next);
  if (stored !== null) {
    write(onPersisted);
    return;
  }
  // Also sync the parent, because another process may have created the data directory without syncing its name.
  runInParallel([write, (next) => files.syncDirectory(dirname(data), next)], onPersisted);
}

export function startError(message: string): ConcordError {
  return new ConcordError('START_FAILED', message);
}

export function usageError(message: string): ConcordError {
  return new ConcordError('USAGE', message);
}

function checkDirectoryOwner(onDisk: Identity, { id, cluster, data }: IdentityOptions): Error | null {
  if (onDisk.node !== id)
    return new ConcordError(
      'BAD_CONFIG',
      `${data} belongs to node ${onDisk.node}, not ${id}: give each node its own data directory`,
    );
  if (clusterName(onDisk.cluster) !== cluster)
    return new ConcordError('BAD_CONFIG', `${data} belongs to cluster ${clusterName(onDisk.cluster)}, not ${cluster}`);
  return null;
}
