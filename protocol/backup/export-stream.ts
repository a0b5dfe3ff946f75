/**
 * The messages with which `concord-node export-backup` passes the selected data of a backup to `concord restore`. Each
 * is one frame. Both programs have the same release, so the format can change freely.
 */

import type { ArgumentOf } from '../schema/operations.js';
import type { RestoreRecord } from '../schema/services/queues/queue-restore.js';
import type { RestoreFailure } from './backup-format.js';

export interface QueueOutline {
  readonly queue: string;
  /** The settings that differ from their defaults. */
  readonly settings: ArgumentOf<'queue.restore_begin'>[1];
  readonly last_id: number;
  /** The other queues that have a parent or a child of this queue's jobs. */
  readonly linked_queues: readonly string[];
  readonly jobs: number;
  readonly schedules: number;
  /** This field and the following ones describe what the restore leaves out. */
  readonly expired_jobs: number;
  readonly events: number;
  readonly quarantines: number;
  /** The number of schedules that skip a run which was due since the backup. */
  readonly missed_runs: number;
  readonly has_dedup_ids: boolean;
}

/** An upload has the position of the record that needs it. */
export type RestoreStep =
  | readonly [kind: 'record', position: number, record: RestoreRecord]
  | readonly [kind: 'upload', position: number, queue: string, argument: ArgumentOf<'queue.upload'>];

/** The patterns that select the names of each kind. */
export type Selection = Readonly<Record<'queue' | 'key' | 'file', readonly string[]>>;

export type ExportRequest = Selection & { readonly merge: boolean };

export interface ExportedKey {
  readonly key: string;
  readonly value: Buffer;
  /** Unix time in ms, or 0 for never. */
  readonly expires_at: number;
  readonly is_evictable: boolean;
  /** True for the keys that a running BullMQ backend creates again. The target's value then stays. */
  readonly is_optional: boolean;
  /** The selected BullMQ queue that owns the key, or null. Such a key is written before its queue's `end`. */
  readonly queue: string | null;
}

export interface ExportedFile {
  readonly path: string;
  readonly size: number;
  readonly sha256: string;
  readonly type: string;
  readonly metadata: readonly (readonly [name: string, value: string])[];
  readonly expires_at: number;
}

export interface ExportSummary {
  readonly archive: string;
  /** The identity of the cluster that the backup is of. */
  readonly cluster: string;
  readonly date: number | null;
  /** The shards that the backup lacks, if they can have selected names. */
  readonly missing_shards: readonly string[];
  /** The selected queues that were being restored when the backup was taken. They are not exported. */
  readonly partial_queues: readonly string[];
  /** The patterns that match nothing, as flags, unless a missing shard can explain that. */
  readonly unmatched: readonly string[];
  readonly expired_keys: number;
  readonly ephemeral_keys: number;
  readonly expired_files: number;
  readonly earlier_versions: number;
  /** The number of selected files whose contents the backup lacks. */
  readonly unreadable_files: number;
  /** The paths of the first unreadable files. All paths might not fit into one frame. */
  readonly unreadable_paths: readonly string[];
}

/**
 * The messages up to `summary` list the selection, so that the receiver can check it before it writes anything. The
 * later ones carry the data. A `barrier` requires that all earlier names have been checked, or that all
 * earlier data has been written.
 */
export type ExportMessage =
  | readonly ['queue', QueueOutline, archive: string]
  /** Only for a merge: a part of the queue's jobs, in the order of their steps. The jobs of flows have no steps. */
  | readonly ['jobs', queue: string, ids: readonly number[], idsInFlows: readonly number[]]
  | readonly ['key', ExportedKey]
  | readonly ['file', ExportedFile]
  | readonly ['summary', ExportSummary]
  /** The `RestoreStep` messages up to the next message of another kind belong to this queue. */
  | readonly ['steps', queue: string]
  | RestoreStep
  | readonly ['end', queue: string]
  /** After `summary`, each file is followed by its contents. */
  | readonly ['chunk', Buffer]
  | readonly ['barrier']
  | readonly ['done']
  | readonly ['failure', RestoreFailure];
