/** Reads and atomically replaces a node's identity file, which is in its data directory. */

import { crc32 } from 'node:zlib';
import { type Field, FieldError, flag, list, text, tuple, u32, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { SKIPPED_ENTRIES_MAX } from '../../protocol/wire/messages.js';
import { runInSeries } from '../environment/callbacks.js';
import type { Callback, FileSystem } from '../environment/environment.js';
import { BOOT_IDS_MAX } from './boot-ids.js';
import { StorageError, unsupportedFormatError } from './errors.js';
import { IDENTITY_FILE } from './node-files.js';

export interface Identity {
  readonly cluster: string;
  readonly node: string;
  /** Random ID of the data directory. It keeps a node that lost its data from passing as the node that voted. */
  readonly incarnation: string;
  /** True once the cluster is bootstrapped. From then on, members are recognized by their incarnations. */
  readonly bootstrapped: boolean;
  /** The initial members, which form every Raft group's first configuration. Empty until all are known. */
  readonly firstMembers: readonly string[];
  /** The cluster's fixed number of shards, or 0 until all initial members are known. */
  readonly shards: number;
  /** The incarnation of each other member, by node ID. */
  readonly members: Readonly<Record<string, string>>;
  /** The last known address of each member, including this node. */
  readonly addresses: Readonly<Record<string, string>>;
  /** The log index in group `c` as of which `members` and `addresses` are current. 0 for the initial members. */
  readonly asOf: number;
  /** The Raft groups in which this node has lost data. It does not vote in them until it has resynced. */
  readonly repairing: readonly string[];
  /** This node's most recent boot IDs, with the current one last. */
  readonly starts: readonly string[];
  /** The newest boot ID that this node has seen from each other member. */
  readonly met: Readonly<Record<string, string>>;
  readonly skipped?: readonly SkippedEntry[];
  /** The last known IP address and port of each other member that advertises a host name. */
  readonly direct?: Readonly<Record<string, string>>;
}

export type SkippedEntry = readonly [group: string, index: number, term: number];

export const FORMAT_VERSION = 4;
const IDENTITY_BYTES_MAX = 128 << 10;
const BOOT_ID_LENGTH_MAX = 32;

const CORRUPT_IDENTITY_ADVICE =
  'A node cannot repair this file. Run `concord remove ID --force` on another node, and add this node again as a new ' +
  'member with an empty data directory. A single node must be restored from a backup.';

const NODE_ID_FIELD = text(LIMITS.id_length_max);
const INITIAL_MEMBERS_FIELD = list(NODE_ID_FIELD, LIMITS.members_max);
const GROUPS_FIELD = list(text(LIMITS.group_length_max), LIMITS.shards_max + 1);
const MEMBERS_FIELD = list(tuple(NODE_ID_FIELD, text(LIMITS.incarnation_length_max)), LIMITS.members_max);
const ADDRESSES_FIELD = list(tuple(NODE_ID_FIELD, text(LIMITS.address_length_max)), LIMITS.members_max);

const BOOT_IDS_FIELD = list(text(BOOT_ID_LENGTH_MAX), BOOT_IDS_MAX);
const PEER_BOOT_IDS_FIELD = list(tuple(NODE_ID_FIELD, text(BOOT_ID_LENGTH_MAX)), LIMITS.members_max);

const SKIPPED_ENTRIES_FIELD = list(tuple(text(LIMITS.group_length_max), u53, u53), SKIPPED_ENTRIES_MAX);

/** The identity in its file format, in which two fields keep their names from the first release. */
type StoredIdentity = Omit<Identity, 'bootstrapped' | 'firstMembers'> & {
  readonly born: boolean;
  readonly founders: readonly string[];
};

/** An identity file before validation. Release b0681a1 reads only the fields that `crc` covers, not the boot IDs. */
type RawIdentity = Partial<Record<keyof StoredIdentity | 'version' | ChecksumName, unknown>>;
type ChecksumName = 'crc' | 'starts_crc' | 'skipped_crc' | 'direct_crc';

export function newIdentity(cluster: string, node: string, incarnation: string): Identity {
  const noMembers = { firstMembers: [], shards: 0, members: {}, addresses: {}, asOf: 0 };
  return { cluster, node, incarnation, bootstrapped: false, ...noMembers, repairing: [], starts: [], met: {} };
}

export function identityPath(directory: string): string {
  return `${directory}/${IDENTITY_FILE}`;
}

/** Reads the identity file, or returns null if missing. Fails with StorageError if corrupt or of unknown format. */
export function readIdentity(files: FileSystem, directory: string, done: Callback<Identity | null>): void {
  const path = identityPath(directory);
  files.open(path, {}, (openError, file) => {
    if (openError) return done(openError.code === 'ENOENT' ? null : openError, null);
    file.read(0, IDENTITY_BYTES_MAX + 1, (readError, bytes) => {
      file.close(() => {
        if (readError) return done(readError, null);
        const identity = decodeIdentity(bytes, path);
        if (identity instanceof StorageError) return done(identity, null);
        // The node may have crashed right after renaming the file. Make the rename durable before acting on the file.
        files.syncDirectory(directory, (error) => done(error, error ? null : identity));
      });
    });
  });
}

/** Replaces the identity file and syncs the data directory, with all names in it. Calls must not overlap. */
export function writeIdentity(files: FileSystem, directory: string, identity: Identity, done: Callback): void {
  const path = identityPath(directory);
  const temporary = `${path}.tmp`;
  const checksums = {
    crc: identityCrcOf(identity),
    starts_crc: bootIdsCrcOf(identity),
    skipped_crc: skippedCrcOf(identity),
    direct_crc: directCrcOf(identity),
  };
  const { bootstrapped: born, firstMembers: founders, ...rest } = identity;
  const stored: StoredIdentity = { ...rest, born, founders };
  const bytes = Buffer.from(`${JSON.stringify({ version: FORMAT_VERSION, ...stored, ...checksums }, null, 2)}\n`);
  runInSeries(
    [
      // An earlier attempt may have left a longer temporary file.
      (next) => files.remove(temporary, () => next(null)),
      (next) => writeNewFile(files, temporary, bytes, next),
      (next) => files.rename(temporary, path, next),
      (next) => files.syncDirectory(directory, next),
    ],
    done,
  );
}

function writeNewFile(files: FileSystem, path: string, bytes: Buffer, done: Callback): void {
  files.open(path, { exclusive: true }, (openError, file) => {
    if (openError) return done(openError);
    const close: Callback = (error) => file.close((closeError) => done(error ?? closeError));
    runInSeries([(next) => file.write(0, bytes, next), (next) => file.sync(next)], close);
  });
}

export function decodeIdentity(bytes: Buffer, path: string): Identity | StorageError {
  const corrupt = (problem: string) => new StorageError('ROT', path, 0, problem, CORRUPT_IDENTITY_ADVICE);
  if (bytes.length > IDENTITY_BYTES_MAX) return corrupt('the identity file is too large');
  let value: RawIdentity;
  try {
    value = Object(JSON.parse(bytes.toString('utf8')));
  } catch {
    return corrupt('the file is not JSON');
  }
  const { version } = value;
  if (typeof version !== 'number') return corrupt('the file is not a node identity');
  const identity = parseIdentity(value);
  // If the checksums are valid for this format, a different version number can only be corruption of that field.
  if (!(identity instanceof FieldError) && hasValidChecksums(value, identity))
    return version === FORMAT_VERSION
      ? identity
      : corrupt(
          `the identity's version field is ${version}, but its contents and checksum are those of format ${FORMAT_VERSION}`,
        );
  if (version !== FORMAT_VERSION) return unsupportedFormatError(path, 0, 'identity', version, FORMAT_VERSION);
  return corrupt(identity instanceof FieldError ? identity.message : 'the identity fails its checksum');
}

function parseIdentity(value: RawIdentity): Identity | FieldError {
  try {
    return {
      cluster: checkField('cluster', text(LIMITS.name_length_max), value.cluster),
      node: checkField('node', text(LIMITS.id_length_max), value.node),
      incarnation: checkField('incarnation', text(LIMITS.incarnation_length_max), value.incarnation),
      bootstrapped: checkField('born', flag, value.born),
      firstMembers: checkField('founders', INITIAL_MEMBERS_FIELD, value.founders),
      shards: checkField('shards', u32, value.shards),
      members: Object.fromEntries(checkField('members', MEMBERS_FIELD, Object.entries(Object(value.members)))),
      addresses: Object.fromEntries(checkField('addresses', ADDRESSES_FIELD, Object.entries(Object(value.addresses)))),
      asOf: checkField('asOf', u53, value.asOf),
      repairing: checkField('repairing', GROUPS_FIELD, value.repairing),
      starts: checkField('starts', BOOT_IDS_FIELD, value.starts ?? []),
      met: Object.fromEntries(checkField('met', PEER_BOOT_IDS_FIELD, Object.entries(Object(value.met)))),
      ...(value.skipped !== undefined && { skipped: checkField('skipped', SKIPPED_ENTRIES_FIELD, value.skipped) }),
      ...(value.direct !== undefined && {
        direct: Object.fromEntries(checkField('direct', ADDRESSES_FIELD, Object.entries(Object(value.direct)))),
      }),
    };
  } catch (error) {
    if (error instanceof FieldError) return error;
    throw error;
  }
}

// The checksum covers the values, not the JSON layout, because an operator's editor may reformat the file.
function identityCrcOf(identity: Identity): number {
  const { cluster, node, incarnation, bootstrapped, firstMembers, shards, members, addresses, asOf, repairing } =
    identity;
  const memberEntries = [Object.entries(members), Object.entries(addresses)];
  return crc32(
    JSON.stringify([cluster, node, incarnation, bootstrapped, firstMembers, shards, memberEntries, asOf, repairing]),
  );
}

function bootIdsCrcOf({ starts, met }: Identity): number {
  return crc32(JSON.stringify([starts, Object.entries(met)]));
}

function skippedCrcOf({ skipped }: Identity): number | undefined {
  return skipped && crc32(JSON.stringify(skipped));
}

function directCrcOf({ direct }: Identity): number | undefined {
  return direct && crc32(JSON.stringify(Object.entries(direct)));
}

// Fields that were added later have their own checksums, so that earlier releases can still verify `crc`.
function hasValidChecksums(value: RawIdentity, identity: Identity): boolean {
  const { crc, starts, met, starts_crc, skipped_crc, direct_crc } = value;
  const hasNoBootIds = starts === undefined && met === undefined && starts_crc === undefined;
  const hasValidBootIds = hasNoBootIds || starts_crc === bootIdsCrcOf(identity);
  return (
    crc === identityCrcOf(identity) &&
    hasValidBootIds &&
    skipped_crc === skippedCrcOf(identity) &&
    direct_crc === directCrcOf(identity)
  );
}

function checkField<T>(name: keyof StoredIdentity, field: Field<T>, value: unknown): T {
  try {
    return field.check(value);
  } catch (error) {
    throw new FieldError(`${name}: ${(error as Error).message}`);
  }
}
