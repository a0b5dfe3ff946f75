/**
 * Keeps a node with an empty data directory from bootstrapping its cluster a second time. The peer handshake protects a
 * cluster with several initial members. A node that bootstraps alone needs no consent, so the evidence of its first
 * start must be outside the data directory.
 */
import {
  appendFileSync,
  closeSync,
  existsSync,
  fstatSync,
  openSync,
  readFileSync,
  readSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { END_RECORD_BYTES, HEADER_READ_BYTES, readClusterName } from '../../../protocol/backup/backup-format.js';
import { ConcordError } from '../../../protocol/errors.js';
import { shellQuotePath } from '../../../protocol/util/shell-quote.js';
import { realFileSystem } from '../../environment/real-file-system.js';
import { hasMembersDigest } from '../../network/bootstrap.js';
import { StorageError } from '../../storage/errors.js';
import { decodeIdentity, type Identity, identityPath, readIdentity } from '../../storage/identity.js';
import { FINGERPRINT_FILE, ORIGIN_FILE } from '../../storage/node-files.js';
import type { NodeConfig, ResolvedConfig } from '../config/config.js';
import { MissingDataError } from '../config/exit-codes.js';
import { findClusterRecord, mayHaveRunWith } from './cluster-record.js';
import { fromCallback } from './join.js';

/** The header of a settings file from `concord-node setup`. Release 0.2.0 wrote it without `bootstrap: false`. */
export const SETUP_HEADER = '# Written by `concord-node setup`.';

type NodeIdAndDirectory = Pick<NodeConfig, 'id' | 'data'>;

export function wouldBootstrap(config: NodeConfig): boolean {
  return (config.peers.has(config.id) || config.from !== '') && !hasIdentity(config);
}

/** A refused join leaves an identity without a cluster, with which a node that has no other peers would bootstrap. */
function hasIdentity({ data, peers, from, bootstrap }: NodeConfig): boolean {
  const path = identityPath(data);
  // `setup` writes such an identity on purpose, so that its node bootstraps once although `bootstrap` is false.
  if (peers.size !== 1 || from !== '' || !bootstrap) return existsSync(path);
  // The start itself reports a file that cannot be read.
  const identity = decodeIdentity(Buffer.from(readIfPossible(path)), path);
  return identity instanceof StorageError ? existsSync(path) : hasMembersDigest(identity);
}

/** @throws ConcordError BAD_CONFIG if the node would bootstrap a cluster that was bootstrapped before */
export function checkBootstrap({ config, origins }: Pick<ResolvedConfig, 'config' | 'origins'>): void {
  if (hasIdentity(config)) return;
  if (isFromSetup(origins.data) && !existsSync(config.data))
    throw lostDataError(config, 'that directory, which `concord-node setup` created, is missing');
  if (!wouldBootstrap(config)) return;
  if ([origins.peers, origins.from].some(isFromSetup) && (origins.bootstrap === 'default' || !config.bootstrap))
    throw lostDataError(config, 'its cluster was already bootstrapped by `concord-node setup`');
  if (!config.bootstrap) throw lostDataError(config, 'the setting `bootstrap` is false');
  const restoreLogs = config.from !== '' && wasRestored(config) ? [restoreLogPath(config.from)] : [];
  const record = findBlockingRecord(config);
  if (record !== null) {
    const goal = config.from === '' ? 'start afresh with a new, empty cluster' : 'restore the backup as a new cluster';
    const paths = [record, ...restoreLogs].map((path) => shellQuotePath(path)).join(' ');
    const advice = `To ${goal}, run this command and start the node again:\n  rm ${paths}`;
    throw lostDataError(config, 'that path has belonged to a cluster of several nodes', advice);
  }
  if (restoreLogs.length > 0) {
    const advice = `To restore the backup as a new cluster, delete ${restoreLogPath(config.from)}.`;
    throw lostDataError(config, `it was started there with ${config.from} before`, advice);
  }
}

/** Returns the record that forbids the node to bootstrap alone, or null. */
function findBlockingRecord(config: NodeConfig): string | null {
  const record = usesClusterRecord(config) ? findClusterRecord(config.data) : null;
  if (record === null) return null;
  // A new value of `from` is a deliberate restore, which replaces the recorded cluster. The old value is a restart.
  const isBlocked = config.from === '' ? config.peers.size === 1 : mayHaveRunWith(record, config.from);
  return isBlocked ? record : null;
}

/** False in a local, temporary or test cluster, whose supervisor keeps track of the nodes' data itself. */
export function usesClusterRecord({ supervisor_fd }: NodeConfig): boolean {
  return supervisor_fd === null;
}

/** True if a setting's origin is a file that `concord-node setup` wrote. */
export function isFromSetup(origin: string): boolean {
  return readIfPossible(origin).startsWith(SETUP_HEADER);
}

/** Creates the error for a node that has lost its data. `evidence` states why the node cannot be new. */
export function lostDataError({ id, data }: NodeIdAndDirectory, evidence: string, advice?: string): ConcordError {
  const lines = [
    `${id} has no data in ${data}, and ${evidence}. If its disk is not mounted, mount it. If the data is lost:`,
    describeReplacement(id),
  ];
  return new MissingDataError([...lines, ...(advice === undefined ? [] : [advice])].join('\n'));
}

/** Returns the steps that replace a node whose data directory is empty. */
function describeReplacement(id: string): string {
  return [
    `  1. On another node, run \`concord remove ${id} --force --yes\`.`,
    '  2. On a machine from `concord-node setup`, run `concord-node reset --yes`, and then the line that `concord invite`',
    '     prints on another node. In a container, restart the node. Otherwise, start it with an empty data directory,',
    '     a new --id, and --join instead of --peers or --from.',
    'If no majority is left, see `concord-node recover --help`, or restore a backup.',
  ].join('\n');
}

/** Adds the replacement procedure to the error of a node that lost its data or its identity, or was removed. */
export function explainLostData(error: Error, location: NodeIdAndDirectory & Pick<NodeConfig, 'rejoin'>): Error {
  if (error instanceof StorageError && error.code === 'ROT' && error.path === identityPath(location.data)) {
    // Both `reset` and a restart would fail on the corrupt file.
    const advice = `A node cannot repair this file. To replace ${location.id}, move the contents of ${location.data} to another directory, and then:`;
    const procedure = `${advice}\n${describeReplacement(location.id)}`;
    return new StorageError(error.code, error.path, error.offset, error.problem, procedure);
  }
  if (!(error instanceof ConcordError)) return error;
  if (error.code === 'REMOVED' && location.rejoin) {
    const advice = `${location.data} belongs to the removed node: to join again under a new ID, start with an empty volume (in Kubernetes, delete the pod's PersistentVolumeClaim and then the pod)`;
    return new ConcordError('REMOVED', `${error.message}. ${advice}`, { details: error.details });
  }
  const isLost = error.code === 'NAME_TAKEN' || error.details['data_lost'] === true;
  return isLost ? lostDataError(location, `the cluster rejects it (${error.message})`) : error;
}

/** Records in the data directory which backup it came from, because the backup's own folder can be read-only. */
export function recordOrigin({ data, from }: Pick<NodeConfig, 'data' | 'from'>, fingerprint: string): void {
  writeFileSync(join(data, FINGERPRINT_FILE), fingerprint, { flush: true });
  // The next start with a pipe brings new data, so it is no restart.
  if (isRegularFile(from)) writeFileSync(join(data, ORIGIN_FILE), from, { flush: true });
}

/** True if a start would call `checkOrigin`. With `rejoin`, that depends on the other members. */
export function isRestoreOnUsedDirectory({ data, from, rejoin }: NodeConfig): boolean {
  return from !== '' && !rejoin && existsSync(identityPath(data));
}

/** @throws ConcordError BAD_CONFIG unless the existing node was restored from `from`, which makes this a restart */
export async function checkOrigin(config: NodeIdAndDirectory & Pick<NodeConfig, 'from'>): Promise<void> {
  const { data, from } = config;
  const isSamePath = readIfPossible(join(data, ORIGIN_FILE)) === from || wasRestored(config);
  if (isSamePath && !(await isArchiveReplaced(data, from))) return;
  const origin = isSamePath ? ', which was restored from another backup at that path' : '';
  throw new ConcordError(
    'BAD_CONFIG',
    `${from} was not restored, because ${data} already holds a node${origin}. To restore it, stop all nodes, and start this one with a new, empty data directory. To start the existing node, replace --from with --join and the address of any member`,
  );
}

/** True if `from` is known to be neither the backup that was restored, nor a later backup of the restored cluster. */
async function isArchiveReplaced(data: string, from: string): Promise<boolean> {
  const fingerprint = readIfPossible(join(data, FINGERPRINT_FILE));
  const ends = fingerprint === '' ? null : readFileEnds(from);
  if (ends === null || ends.tail.toString('hex') === fingerprint) return false;
  const identity = await fromCallback<Identity | null>((done) => readIdentity(realFileSystem, data, done));
  return readClusterName(ends.header) !== identity?.cluster;
}

/** Reads only the ends, because a backup can be very large. Returns null unless the path is a readable regular file. */
function readFileEnds(path: string): { readonly header: Buffer; readonly tail: Buffer } | null {
  try {
    if (!isRegularFile(path)) return null;
    const fd = openSync(path, 'r');
    const read = (length: number, position: number) => {
      const buffer = Buffer.alloc(length);
      return buffer.subarray(0, readSync(fd, buffer, 0, length, Math.max(0, position)));
    };
    try {
      const tail = read(END_RECORD_BYTES, fstatSync(fd).size - END_RECORD_BYTES);
      return { header: read(HEADER_READ_BYTES, 0), tail };
    } finally {
      closeSync(fd);
    }
  } catch {
    return null;
  }
}

/** Records next to the backup that a node has started with it, so a lost disk cannot restore it. False if that fails. */
export function recordRestore(config: NodeIdAndDirectory & Pick<NodeConfig, 'from'>): boolean {
  try {
    // A pipe cannot be restored twice by accident, and a deleted backup cannot be restored at all.
    if (!isRegularFile(config.from) || wasRestored(config)) return true;
    appendFileSync(restoreLogPath(config.from), restoreLogLine(config), { flush: true });
    return true;
  } catch {
    return false;
  }
}

function isRegularFile(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isFile() === true && !/^\/(dev\/(stdin|fd\/)|proc\/)/.test(path);
}

function wasRestored(config: NodeIdAndDirectory & Pick<NodeConfig, 'from'>): boolean {
  return readIfPossible(restoreLogPath(config.from)).includes(restoreLogLine(config));
}

function restoreLogPath(backup: string): string {
  return `${backup}.restored`;
}

function restoreLogLine({ id, data }: NodeIdAndDirectory): string {
  return `${JSON.stringify({ id, data })}\n`;
}

/** Returns '' unless the path is a readable regular file, because reading a pipe could block. */
function readIfPossible(path: string): string {
  try {
    return statSync(path).isFile() ? readFileSync(path, 'utf8') : '';
  } catch {
    return '';
  }
}
