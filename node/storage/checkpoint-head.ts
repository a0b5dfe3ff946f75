/** The head of a checkpoint: what the state store knows of a group besides its rows. It is committed together with the last rows. */
import { decode, encode } from '../../protocol/codec.js';
import { list, text, tuple, u32, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Configuration } from '../raft/types.js';
import { ROWS_VERSION } from '../services/part.js';
import type { StateStore } from '../world/state-store.js';
import { StorageError, unsupportedFormatError } from './errors.js';

/** What describes a checkpoint besides its rows. */
export interface CheckpointMetadata {
  /** The space of the state store that holds the rows of this checkpoint. Rows of the group in other spaces are left over. */
  readonly space: number;
  /** The last entry that was applied, and its term. */
  readonly index: number;
  readonly term: number;
  /** Cluster time of that entry, ms. */
  readonly time: number;
  /** The configuration in force at that entry. */
  readonly configuration: Configuration;
  /** The version in which the rows are written. */
  readonly rows: number;
}

const FORMAT_VERSION = 1;

const nodeIds = list(text(LIMITS.id_length_max), LIMITS.members_max);
const METADATA_SCHEMA = tuple(u32, u53, u53, u53, u53, tuple(nodeIds, nodeIds, nodeIds), u32);

export function encodeCheckpointMetadata({
  space,
  index,
  term,
  time,
  configuration,
  rows,
}: CheckpointMetadata): Buffer {
  const { voters, outgoing, learners } = configuration;
  return encode([FORMAT_VERSION, space, index, term, time, [voters, outgoing, learners], rows]);
}

/** @throws StorageError FORMAT for a head of another version, ROT for bytes that are no head */
export function decodeCheckpointMetadata(bytes: Buffer): CheckpointMetadata {
  const value: unknown = decode(bytes);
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

/** All heads in a state store, by group. @throws StorageError FORMAT when one cannot be read */
export function readCheckpointMetadata(store: StateStore): Map<string, CheckpointMetadata> {
  return new Map([...store.allMetadata()].map(([group, bytes]) => [group, decodeCheckpointMetadata(bytes)]));
}
