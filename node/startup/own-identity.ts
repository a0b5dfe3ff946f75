/** Finds out the identity of a node: the one in its data folder, or a new one for an empty folder. */
import { dirname } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { clusterName } from '../network/bootstrap.js';
import { type Identity, newIdentity, readIdentity, writeIdentity } from '../storage/identity.js';
import { withNewBootId } from '../storage/starts.js';
import { type AsyncStep, runInParallel } from '../world/done.js';
import { type Callback, type Environment, type FileSystem, isOutOfSpace } from '../world/world.js';

const MISSING_IDENTITY_ADVICE = 'restore that file, or add the node again as a new member';

/** What a node is told about itself when it is started. */
export interface IdentityOptions {
  readonly id: string;
  readonly cluster: string;
  /** Absolute path of the data folder. */
  readonly data: string;
}

/** The identity for the start that begins. It is not saved yet. */
export interface LoadedIdentity {
  /** With the name of this start. */
  readonly identity: Identity;
  /** As it was found in the folder; null when the folder is empty, and the identity is new. */
  readonly stored: Identity | null;
}

/** Reads the identity in a node's data folder, or draws a new one. Fails with ConcordError BAD_CONFIG when the folder belongs to another node. */
export function loadIdentity(env: Environment, options: IdentityOptions, done: Callback<LoadedIdentity | null>): void {
  const { files, random } = env;
  const { id, cluster, data } = options;
  const withBootId = (stored: Identity | null, identity: Identity): LoadedIdentity => ({
    identity: { ...identity, starts: withNewBootId(identity.starts, random) },
    stored,
  });
  readIdentity(files, data, (error, onDisk) => {
    if (error !== null) done(error, null);
    else if (onDisk !== null) done(checkOwnership(onDisk, options), withBootId(onDisk, onDisk));
    else
      files.list(`${data}/log`, (_, names) => {
        if ((names ?? []).length > 0) {
          done(startError(`${data} has a log and no identity.json: ${MISSING_IDENTITY_ADVICE}`), null);
          return;
        }
        const identity = newIdentity(cluster, id, generateIncarnation(random));
        // The name of the log's folder becomes durable together with that of the identity.
        files.makeFolder(`${data}/log`, (makeError) =>
          done(makeError, makeError === null ? withBootId(null, identity) : null),
        );
      });
  });
}

/** A number that no other data folder has. */
export function generateIncarnation(random: Environment['random']): string {
  const randomHex32 = () => random.uint32().toString(16).padStart(8, '0');
  return randomHex32() + randomHex32();
}

/** Saves the identity, before others learn of it. */
export function persistIdentity(
  files: FileSystem,
  data: string,
  { identity, stored }: LoadedIdentity,
  done: Callback<Identity | null>,
): void {
  const onPersisted: Callback = (error) => {
    // A full disk must not keep a node from working: it goes on under the name of its last start.
    if (isOutOfSpace(error) && stored !== null) done(null, stored);
    else done(error, error === null ? identity : null);
  };
  const write: AsyncStep = (next) => writeIdentity(files, data, identity, next);
  if (stored !== null) {
    write(onPersisted);
    return;
  }
  // Another process may have made the data folder and died before its name was durable.
  runInParallel([write, (next) => files.syncFolder(dirname(data), next)], onPersisted);
}

/** The error when a node cannot start. */
export function startError(message: string): ConcordError {
  return new ConcordError('START_FAILED', message);
}

/** An error in the arguments of `concord-node setup`, `reset` or `recover`. */
export function usageError(message: string): ConcordError {
  return new ConcordError('USAGE', message);
}

function checkOwnership(onDisk: Identity, { id, cluster, data }: IdentityOptions): Error | null {
  if (onDisk.node !== id)
    return new ConcordError(
      'BAD_CONFIG',
      `${data} belongs to node ${onDisk.node}, not ${id}: give each node its own data directory`,
    );
  if (clusterName(onDisk.cluster) !== cluster)
    return new ConcordError('BAD_CONFIG', `${data} belongs to cluster ${clusterName(onDisk.cluster)}, not ${cluster}`);
  return null;
}
