/** Encodes the metadata of a checkpoint, which the state store commits together with the checkpoint's last rows. */
import { decode, encode } from '../../protocol/encoding/codec.js';
import { list, text, tuple, u32, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { ROWS_VERSION } from '../engine/tables/row-store.js';
import type { StateStore } from '../environment/state-store.js';
import type { Configuration } from '../raft/types.js';
import { StorageError, unsupportedFormatError } from './errors.js';

export interface CheckpointMetadata {
  /** The state store's key space that holds this checkpoint's rows. The group's rows in other spaces are obsolete. */
  readonly space: number;
  readonly index: number;
  readonly term: number;
  /** Cluster time of the last applied entry, in ms. */
  readonly time: number;
  readonly configuration: Configuration;
  readonly rows: number;
  /** Set if the replica has discarded the rows to make space for a snapshot. Only the log position remains. */
  readonly isDiscarded?: true;
}

export const FORMAT_VERSION = 1;
/** A discarded checkpoint has its own version, so that no earlier release mistakes it for an empty state. */
const DISCARDED_FORMAT_VERSION = 2;

const NODE_IDS_FIELD = list(text(LIMITS.id_length_max), LIMITS.members_max);
const METADATA_SCHEMA = tuple(u32, u53, u53, u53, u53, tuple(NODE_IDS_FIELD, NODE_IDS_FIELD, NODE_IDS_FIELD), u32);

export function encodeCheckpointMetadata(checkpoint: CheckpointMetadata): Buffer {
  const { space, index, term, time, configuration, rows } = checkpoint;
  const { voters, outgoing, learners } = configuration;
  return encode([
    checkpoint.isDiscarded ? DISCARDED_FORMAT_VERSION : FORMAT_VERSION,
    space,
    index,
    term,
    time,
    [voters, outgoing, learners],
    rows,
  ]);
}

/** Like `decodeCheckpointMetadata`, for a node's own state store, where a checkpoint can also be discarded. */
export function decodeStoredMetadata(bytes: Buffer): CheckpointMetadata {
  const value: unknown = decode(bytes);
  if (!Array.isArray(value) || value[0] !== DISCARDED_FORMAT_VERSION) return toMetadata(value);
  return { ...toMetadata([FORMAT_VERSION, ...value.slice(1)]), isDiscarded: true };
}

/** @throws StorageError with code FORMAT if the version is unsupported, or ROT if the bytes are malformed */
export function decodeCheckpointMetadata(bytes: Buffer): CheckpointMetadata {
  return toMetadata(decode(bytes));
}

function toMetadata(value: unknown): CheckpointMetadata {
  const [format] = Array.isArray(value) ? value : [FORMAT_VERSION];
  if (format !== FORMAT_VERSION) throw unsupportedFormatError('checkpoint', 0, 'checkpoint', format, FORMAT_VERSION);
  const [, space, index, term, time, [voters, outgoing, learners], rows] = METADATA_SCHEMA.check(value);
  const { oldest, newest } = ROWS_VERSION;
  if (rows < oldest || rows > newest)
    throw new StorageError(
      'FORMAT',
      'checkpoint',
      0,
      `the checkpoint has rows of version ${rows}, but this release reads versions ${oldest} to ${newest}`,
    );
  return { space, index, term, time, configuration: { voters, outgoing, learners }, rows };
}

/** @throws StorageError FORMAT if any group's metadata cannot be read */
export function readCheckpointMetadata(store: StateStore): Map<string, CheckpointMetadata> {
  return new Map([...store.allMetadata()].map(([group, bytes]) => [group, decodeStoredMetadata(bytes)]));
}
