/**
 * The names that Concord creates in a node's data directory. The directory can be a mount point that also holds other
 * files, so `setup`, `reset` and a restore touch only these. A name that is missing here survives a reset, and then
 * makes `setup` refuse the directory.
 */
import { TLS_NAME_FILE } from '../../protocol/tls/certificate-files.js';

/** The directories that hold the node's replicas: the state store, the file chunks and the Raft log. */
export const REPLICA_DIRECTORIES = ['base', 'files', 'log'] as const;
/** Holds the copies of replicas that differed from their peers. */
export const REPLACED_DIRECTORY = 'replaced';
export const IDENTITY_FILE = 'identity.json';
export const DISK_PROBE_FILE = 'disk-probe';
/** Marks the data of a second cluster that was bootstrapped by mistake. The node does not start while it exists. */
export const SECOND_CLUSTER_FILE = 'second-cluster';
/** Holds the path of the backup from which the node was restored. */
export const ORIGIN_FILE = 'restored-from';
/** Holds the fingerprint of the backup from which the node was restored. Release 0.10.0 did not write it. */
export const FINGERPRINT_FILE = 'restored-fingerprint';

/** A `state` entry is a directory of user data, and an `auxiliary` entry holds none. */
export type NodeFileKind = 'state' | 'auxiliary';

/** `*` stands for a number or a random suffix. */
const NODE_FILES: Readonly<Record<NodeFileKind, readonly string[]>> = {
  state: [
    ...REPLICA_DIRECTORIES,
    // Quarantined data, and data that was set aside when a quarantine was undone.
    ...REPLICA_DIRECTORIES.flatMap((name) => [`${name}.damaged-*`, `${name}.unused-*`, `${name}.damaged-*.unused-*`]),
    REPLACED_DIRECTORY,
  ],
  auxiliary: [
    IDENTITY_FILE,
    `${IDENTITY_FILE}.tmp`,
    `${IDENTITY_FILE}.deleted`,
    TLS_NAME_FILE,
    `${TLS_NAME_FILE}.*`,
    DISK_PROBE_FILE,
    SECOND_CLUSTER_FILE,
    ORIGIN_FILE,
    FINGERPRINT_FILE,
    'node.log',
    'node.log.old',
    // The directory lock.
    'node.*.lock',
    'node.*.lock.draft',
    'node.*.draft',
    // The test for free space.
    'room',
    // A backup that is being restored from a pipe.
    '.backup-*',
    // Unsynced files, while power failures are simulated.
    '.unnamed',
    // The sync test of `concord doctor`.
    '.doctor-*',
  ],
};

const toPattern = (names: readonly string[]) =>
  new RegExp(`^(${names.join('|').replaceAll('.', '\\.').replaceAll('*', '[\\w-]+')})$`);
const STATE_PATTERN = toPattern(NODE_FILES.state);
const AUXILIARY_PATTERN = toPattern(NODE_FILES.auxiliary);

/** Returns the kind of an entry of a data directory, or null if Concord creates no entry of that name. */
export function classifyNodeFile(name: string): NodeFileKind | null {
  if (STATE_PATTERN.test(name)) return 'state';
  return AUXILIARY_PATTERN.test(name) ? 'auxiliary' : null;
}
