/**
 * Undoes an unnecessary quarantine by release 0.2.0, at the first start after the upgrade.
 *
 * That release mistook an undecodable row for disk corruption. It renamed the state store to `base.damaged-N`, and the
 * log too if it no longer began at the first entry, and stopped voting until it had resynced. Because all replicas have
 * the same rows, a whole cluster could end up waiting.
 *
 * A node can vote again only if it has everything that it ever acknowledged. Unless all of the following hold, nothing
 * is changed and the node waits for a resync:
 * - Every checksum in the quarantined store is valid.
 * - At most one log was quarantined. More logs mean that a resync began, and its entries are spread over them.
 * - That log, or the current one if none was quarantined, is intact and continues every checkpoint in the store.
 * - If a log was quarantined, the node has stored no entry and no snapshot since.
 */

import type { Callback, Environment, FileError } from '../../environment/environment.js';
import type { StateStore } from '../../environment/state-store.js';
import { describeEntryBatch, type RecoveredEntryBatch } from '../../replication/groups/create-raft-group.js';
import { versionOfBootId } from '../../storage/boot-ids.js';
import { type CheckpointMetadata, readCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { type LogRecovery, recoverLog } from '../../storage/log-recovery.js';
import { fromCallback, fromCallbackNonNull } from './join.js';
import type { LoadedIdentity } from './load-identity.js';

/** The newest log entry version of the releases that wrongly quarantined undecodable rows. */
const FAULTY_RELEASE_ENTRY_VERSION = 3;
const QUARANTINED_LOG = 'log.damaged-1';

type CheckpointsByGroup = ReadonlyMap<string, CheckpointMetadata>;

/** Moves quarantined data back if that is safe. If it returns true, the caller must clear `repairing`. */
export function undoQuarantine(
  env: Environment,
  data: string,
  { stored }: LoadedIdentity,
  done: Callback<boolean>,
): void {
  const lastBootId = stored?.starts.at(-1) ?? '';
  if (stored === null || stored.repairing.length === 0 || versionOfBootId(lastBootId) > FAULTY_RELEASE_ENTRY_VERSION) {
    done(null, false);
    return;
  }
  new QuarantineUndo(env, data, lastBootId).run().then(
    (wasUndone) => done(null, wasUndone),
    (error) => done(error, false),
  );
}

class QuarantineUndo {
  readonly #env: Environment;
  readonly #dataDirectory: string;
  /** Suffix for the replaced directories. It contains the last boot ID, so it is never used again. */
  readonly #unusedSuffix: string;

  constructor(env: Environment, data: string, lastBootId: string) {
    this.#env = env;
    this.#dataDirectory = data;
    this.#unusedSuffix = `.unused-${lastBootId}`;
  }

  /** Swaps the directories back. The first rename records the decision, so that a start after a crash resumes. */
  async run(): Promise<boolean> {
    const listed = await fromCallback<string[]>((done) => this.#env.files.list(this.#dataDirectory, done));
    const names = new Set(listed);
    const quarantineNumbers = listed.map((name) => Number(/^base\.damaged-(\d+)$/.exec(name)?.[1] ?? 0));
    const store = `base.damaged-${Math.max(0, ...quarantineNumbers)}`;
    const rename = async (from: string, to: string) => {
      await fromCallback<void>((done) => this.#env.files.rename(this.#path(from), this.#path(to), done));
      await fromCallback<void>((done) => this.#env.files.syncDirectory(this.#dataDirectory, done));
      names.delete(from);
      names.add(to);
    };
    if (!names.has(`base${this.#unusedSuffix}`)) {
      if (!names.has(store) || !(await this.#isSafeToUndo(store, listed))) return false;
      await rename('base', `base${this.#unusedSuffix}`);
    }
    if (!names.has('base')) await rename(store, 'base');
    if (names.has(QUARANTINED_LOG)) {
      if (names.has('log')) await rename('log', `log${this.#unusedSuffix}`);
      await rename(QUARANTINED_LOG, 'log');
    }
    return true;
  }

  async #isSafeToUndo(store: string, names: readonly string[]): Promise<boolean> {
    const logs = names.filter((name) => name.startsWith('log.damaged-'));
    if (logs.some((name) => name !== QUARANTINED_LOG)) return false;
    try {
      const current = await this.#readCheckpoints('base');
      const checkpoints = await this.#readCheckpoints(store);
      if (current === null || checkpoints === null || checkpoints.size === 0) return false;
      if (logs.length > 0) {
        const { recoveredGroups } = await this.#readLog('log', new Map());
        if (current.size > 0 || [...recoveredGroups.values()].some(({ batches }) => batches.length > 0)) return false;
      }
      return (await this.#readLog(logs[0] ?? 'log', checkpoints)).startRecords.length === 0;
    } catch (error) {
      if ((error as FileError).code === 'ROT') return false;
      throw error;
    }
  }

  /** Returns null if the state store is corrupt. A missing store is created empty. */
  async #readCheckpoints(name: string): Promise<CheckpointsByGroup | null> {
    const { stores } = this.#env;
    if (!(await fromCallback<boolean>((done) => stores.verify(this.#path(name), done)))) return null;
    const store = await fromCallbackNonNull<StateStore>((done) => stores.open(this.#path(name), done));
    try {
      return readCheckpointMetadata(store);
    } finally {
      await new Promise<void>((resolve) => store.close(resolve));
    }
  }

  /** @throws StorageError ROT if the log is corrupt, or if entries after the checkpoints are missing */
  async #readLog(name: string, checkpoints: CheckpointsByGroup): Promise<LogRecovery<RecoveredEntryBatch>> {
    const { files, scheduler } = this.#env;
    const options = { files, scheduler, directory: this.#path(name), checkpoints, decodeHeader: describeEntryBatch };
    const recovery = await fromCallbackNonNull<LogRecovery<RecoveredEntryBatch>>((done) => recoverLog(options, done));
    for (const segment of [recovery.currentSegment, recovery.preallocated])
      if (segment !== null) await fromCallback<void>((done) => segment.file.close(done));
    return recovery;
  }

  #path(name: string): string {
    return `${this.#dataDirectory}/${name}`;
  }
}
