/** Reads a stopped node's data directory without modifying it. Replay writes to a scratch copy of the state store. */
import { constants } from 'node:fs';
import { chmod, copyFile, mkdir, readdir, rm } from 'node:fs/promises';
import { allGroupNames } from '../../../protocol/schema/routing.js';
import { ROWS_VERSION } from '../../engine/tables/row-store.js';
import type { Environment, FileError } from '../../environment/environment.js';
import type { StateStore } from '../../environment/state-store.js';
import type { Configuration } from '../../raft/types.js';
import { describeEntryBatch, type RecoveredEntryBatch } from '../../replication/groups/create-raft-group.js';
import { type CheckpointMetadata, readCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { StorageError } from '../../storage/errors.js';
import type { Identity } from '../../storage/identity.js';
import { LMDB_DATA_FILE } from '../../storage/lmdb.js';
import { inspectStore } from '../../storage/lmdb-store.js';
import { decodeRecord, type LogLocation, RECORD_KIND } from '../../storage/log-format.js';
import { type LogRecovery, recoverLog } from '../../storage/log-recovery.js';
import type { RecoveredBatch, RecoveredGroups } from '../../storage/log-replay.js';
import { parseSegmentName, segmentPath } from '../../storage/segment.js';
import { SegmentFiles } from '../../storage/segment-files.js';
import { fromCallback, fromCallbackNonNull } from '../startup/join.js';
import { readOnlyFiles } from './read-only-files.js';

/** No checkpoint uses this key space, so inspecting it only tests whether the state store opens. */
const UNUSED_KEY_SPACE = 0;

export interface SurvivingReplica {
  readonly survivor: SurvivingNode;
  readonly group: string;
  /** The replica's newest checkpoint, with index 0 if it has none. */
  readonly checkpoint: CheckpointMetadata;
  /** The log after the checkpoint, including uncommitted entries. */
  readonly batches: readonly RecoveredBatch<RecoveredEntryBatch>[];
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly configuration: Configuration;
}

export class SurvivingNode {
  readonly directory: string;
  readonly identity: Identity;
  /** The intact replicas that have at least one entry, by Raft group. */
  readonly replicas = new Map<string, SurvivingReplica>();
  /** Messages that state which data is unusable, and why. */
  readonly problems: string[] = [];
  readonly #env: Environment;
  readonly #scratch: string;
  readonly #segments: SegmentFiles;
  #scratchStore: StateStore | null = null;

  /** `scratch` is the path of a directory that does not exist yet. */
  constructor(env: Environment, directory: string, identity: Identity, scratch: string) {
    this.directory = directory;
    this.identity = identity;
    this.#env = env;
    this.#scratch = scratch;
    this.#segments = new SegmentFiles(readOnlyFiles, `${directory}/log`);
  }

  get scratchStore(): StateStore {
    if (this.#scratchStore === null) throw new Error(`the state store of ${this.directory} is not open`);
    return this.#scratchStore;
  }

  /** Finds the replicas, and lists corruption in `problems`. @throws on an unknown format or a permission error */
  async open(): Promise<void> {
    const { shards, repairing } = this.identity;
    const groups = allGroupNames(shards).filter((group) => !repairing.includes(group));
    if (repairing.length > 0) this.problems.push(`${describeGroups(repairing)} under repair, and not used`);
    if (groups.length === 0) return;
    const corrupt = await this.#openStore();
    const checkpoints = readCheckpointMetadata(this.scratchStore);
    const recovered = await this.#readLog(checkpoints);
    if (recovered === null) return;
    // Allocate above all existing key spaces, because one without metadata can hold a partly received snapshot.
    let space = Math.max(
      UNUSED_KEY_SPACE,
      ...this.scratchStore.spaces(),
      ...[...checkpoints.values()].map((metadata) => metadata.space),
    );
    const discarded = groups.filter((name) => checkpoints.get(name)?.isDiscarded);
    if (discarded.length > 0) this.problems.push(`${describeGroups(discarded)} waiting for a snapshot, and not used`);
    for (const group of groups.filter((name) => !corrupt.includes(name) && !discarded.includes(name))) {
      const checkpoint = checkpoints.get(group) ?? this.#emptyCheckpoint(++space);
      const batches = recovered.get(group)?.batches ?? [];
      const last = batches.at(-1);
      const lastIndex = last === undefined ? checkpoint.index : last.first + last.count - 1;
      if (lastIndex === 0) continue;
      const configuration = batches.findLast((batch) => batch.configuration)?.configuration ?? checkpoint.configuration;
      const lastTerm = (last ?? checkpoint).term;
      this.replicas.set(group, { survivor: this, group, checkpoint, batches, lastTerm, lastIndex, configuration });
    }
  }

  async readEntryBatch({ segment, offset, length }: LogLocation): Promise<Buffer> {
    const bytes = await fromCallback<Buffer>((done) => this.#segments.read(segment, offset, length, done));
    const record = decodeRecord(bytes, segment, offset);
    if (record?.kind === RECORD_KIND.entryBatch) return record.body;
    throw new StorageError('ROT', segmentPath(`${this.directory}/log`, segment), offset, 'an entry batch is corrupt');
  }

  async close(): Promise<void> {
    await new Promise<void>((resolve) => this.#segments.close(resolve));
    await this.#closeStore();
  }

  /** Opens a copy of the state store, or an empty store if it is unreadable. Returns the groups with corrupt rows. */
  async #openStore(): Promise<string[]> {
    await mkdir(this.#scratch);
    const isCopied = await this.#copyStore();
    // A corrupt page can crash the process that reads it, so a child process reads all rows first.
    const isIntact = (space?: number) => fromCallback<boolean>((done) => inspectStore(this.#scratch, done, space));
    const open = async () => {
      this.#scratchStore = await fromCallback<StateStore | null>((done) => this.#env.stores.open(this.#scratch, done));
    };
    const corrupt: string[] = [];
    if (!isCopied || !(await isIntact())) {
      if (isCopied && (await isIntact(UNUSED_KEY_SPACE))) {
        await open();
        const checkpoints = readCheckpointMetadata(this.scratchStore);
        await this.#closeStore();
        for (const [group, { space }] of checkpoints) if (!(await isIntact(space))) corrupt.push(group);
        if (corrupt.length > 0) this.problems.push(`${describeGroups(corrupt)} corrupt, and not used`);
      } else {
        this.problems.push('the state store is missing or corrupt; the log is used only if it begins at entry 1');
        await rm(this.#scratch, { recursive: true });
      }
    }
    await open();
    return corrupt;
  }

  async #copyStore(): Promise<boolean> {
    const copy = `${this.#scratch}/${LMDB_DATA_FILE}`;
    try {
      await copyFile(`${this.directory}/base/${LMDB_DATA_FILE}`, copy, constants.COPYFILE_FICLONE);
    } catch (error) {
      if (isDataLossError(error)) return false;
      throw error;
    }
    await chmod(copy, 0o600);
    return true;
  }

  async #closeStore(): Promise<void> {
    const store = this.#scratchStore;
    this.#scratchStore = null;
    if (store !== null) await new Promise<void>((resolve) => store.close(resolve));
  }

  /** Returns null if the log is missing or corrupt. Drops a torn last write batch, which was never acknowledged. */
  async #readLog(
    checkpoints: ReadonlyMap<string, CheckpointMetadata>,
  ): Promise<RecoveredGroups<RecoveredEntryBatch> | null> {
    const directory = `${this.directory}/log`;
    const { scheduler } = this.#env;
    try {
      if (!(await readdir(directory)).some((name) => parseSegmentName(name)?.isComplete))
        throw new StorageError('ROT', directory, 0, 'the log is empty');
      const options = { files: readOnlyFiles, scheduler, directory, checkpoints, decodeHeader: describeEntryBatch };
      const log = await fromCallbackNonNull<LogRecovery<RecoveredEntryBatch>>((done) => recoverLog(options, done));
      for (const segment of [log.currentSegment, log.preallocated])
        if (segment !== null) await fromCallback<void>((done) => segment.file.close(done));
      return log.recoveredGroups;
    } catch (error) {
      if (!isDataLossError(error)) throw error;
      this.problems.push(`the log is corrupt, so no replica is used: ${(error as Error).message}`);
      return null;
    }
  }

  #emptyCheckpoint(space: number): CheckpointMetadata {
    const configuration = { voters: this.identity.firstMembers, outgoing: [], learners: [] };
    return { space, index: 0, term: 0, time: 0, configuration, rows: ROWS_VERSION.oldest };
  }
}

/** True if the error means lost or corrupt data. Other errors are fixable, so recovery must keep the replica. */
export function isDataLossError(error: unknown): boolean {
  return ['ROT', 'ENOENT', 'EIO'].includes((error as FileError).code ?? '');
}

function describeGroups(groups: readonly string[]): string {
  return groups.length === 1 ? `the replica of ${groups[0]} is` : `the replicas of ${groups.join(', ')} are`;
}
