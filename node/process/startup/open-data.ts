/**
 * Opens a node's state store and write-ahead log. Corrupt data is quarantined and recreated empty, and the node then
 * resyncs from its peers without voting. The need for a repair is persisted before anything is quarantined.
 */
import { basename } from 'node:path';
import type { DataCorruption } from '../../../protocol/schema/node-state.js';
import { allGroupNames } from '../../../protocol/schema/routing.js';
import type { Callback, Environment, FileError } from '../../environment/environment.js';
import type { StateStore } from '../../environment/state-store.js';
import {
  describeEntryBatch,
  type RecoveredEntryBatch,
  type RecoveredStorage,
} from '../../replication/groups/create-raft-group.js';
import type { NodeEvent } from '../../stats/node-event.js';
import { readCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { beginOpenAttempt, type StoreOpenAttempt } from '../../storage/crash-guard.js';
import { segmentBytesFor } from '../../storage/disk-reserve.js';
import { quarantineDirectory } from '../../storage/durable-directory.js';
import { StorageError } from '../../storage/errors.js';
import { type Identity, writeIdentity } from '../../storage/identity.js';
import { parseSegmentName } from '../../storage/segment.js';
import { type OpenedLog, openLog } from '../../storage/write-ahead-log.js';
import { type LoadedIdentity, persistIdentity } from './load-identity.js';
import { undoQuarantine } from './undo-quarantine.js';

export interface OpenDataOptions {
  readonly data: string;
  readonly segment_bytes: number;
  readonly event: (event: NodeEvent, fields: Readonly<Record<string, unknown>>) => void;
  readonly fatal: (error: Error) => void;
}

/** The opened data, and the node's identity, whose `repairing` list reflects any quarantine. */
export interface OpenedData extends RecoveredStorage {
  readonly identity: Identity;
  /** The crash guard's attempt to open the state store. The caller must finish it once the rows are loaded. */
  readonly openAttempt: StoreOpenAttempt;
}

/** Persists the identity and opens the state store and log. Corruption is fatal only if the node cannot resync. */
export function openData(
  env: Environment,
  loaded: LoadedIdentity,
  options: OpenDataOptions,
  done: Callback<OpenedData | null>,
): void {
  undoQuarantine(env, options.data, loaded, (error, isReinstated) => {
    if (error !== null) return done(error, null);
    if (!isReinstated) return new DataOpener(env, loaded, options, done).start();
    options.event('quarantined data reinstated', { data: options.data });
    const identity = { ...loaded.identity, repairing: [] };
    const stored = loaded.stored && { ...loaded.stored, repairing: [] };
    return new DataOpener(env, { identity, stored }, options, done).start();
  });
}

/** Maximum number of quarantines in one start: one for the state store and one for the log. */
const QUARANTINES_PER_START_MAX = 2;

class DataOpener {
  readonly #env: Environment;
  readonly #options: OpenDataOptions;
  readonly #done: Callback<OpenedData | null>;
  readonly #quarantinedParts: DataCorruption[] = [];
  #identity: Identity;
  /** Result of persisting the identity and creating a new log while the store opens. Undefined until complete. */
  #persistError: FileError | null | undefined;
  #onIdentityPersisted: (() => void) | null = null;
  #newlyCreatedLog: OpenedLog<RecoveredEntryBatch> | null = null;

  constructor(env: Environment, loaded: LoadedIdentity, options: OpenDataOptions, done: Callback<OpenedData | null>) {
    this.#env = env;
    this.#identity = loaded.identity;
    this.#options = options;
    this.#done = done;
    const onPersisted: Callback = (error) => {
      this.#persistError = error;
      this.#onIdentityPersisted?.();
    };
    persistIdentity(env.files, options.data, loaded, (error, identity) => {
      this.#identity = identity ?? this.#identity;
      // An empty data directory has no checkpoints, so the log can be created without waiting for the state store.
      if (error === null && loaded.stored === null)
        this.#openLogAfterCheckpoints(new Map(), (logError, newLog) => {
          this.#newlyCreatedLog = newLog;
          onPersisted(logError);
        });
      else onPersisted(error);
    });
  }

  /** Calls `next` once the node's identity is durable, because all further steps depend on it. */
  #afterIdentityPersisted(next: () => void, fail: (error: FileError) => void): void {
    if (this.#persistError === undefined) this.#onIdentityPersisted = () => this.#afterIdentityPersisted(next, fail);
    else if (this.#persistError === null) next();
    else fail(this.#persistError);
  }

  start(): void {
    const { files, stores } = this.#env;
    const directory = `${this.#options.data}/base`;
    beginOpenAttempt(files, directory, (guardError, openAttempt) => {
      if (guardError !== null || openAttempt === null) return this.#fail(guardError);
      if (!openAttempt.needsInspection) return this.#openStore(directory, openAttempt);
      // Verify the state store before treating it as corrupt: kills or power failures may have ended earlier attempts.
      stores.verify(directory, (error, isIntact) => {
        if (error !== null) return openAttempt.finish(() => this.#fail(error));
        if (isIntact) return this.#openStore(directory, openAttempt);
        const problem = 'the state store cannot be read to its end';
        this.#startRepair('base', new StorageError('ROT', directory, 0, problem), openAttempt);
      });
    });
  }

  #openStore(directory: string, openAttempt: StoreOpenAttempt): void {
    this.#env.stores.open(directory, (error, store) => {
      if (error === null && store !== null)
        this.#afterIdentityPersisted(
          () => this.#openLog(store, openAttempt),
          (persistError) => store.close(() => openAttempt.finish(() => this.#fail(persistError))),
        );
      else if (isCorruptionError(error)) this.#startRepair('base', error, openAttempt);
      else openAttempt.finish(() => this.#fail(error));
    });
  }

  #openLogAfterCheckpoints(
    checkpoints: OpenedData['checkpointMetadata'],
    done: Callback<OpenedLog<RecoveredEntryBatch> | null>,
  ): void {
    const { files, scheduler } = this.#env;
    const { data, segment_bytes, event, fatal } = this.#options;
    const directory = `${data}/log`;
    const onWaitForSpace = () => event('disk full', { waiting: 'log recovery' });
    files.totalBytes(data, (error, totalBytes) =>
      openLog(
        {
          files,
          scheduler,
          directory,
          segment_bytes: error === null ? segmentBytesFor(totalBytes, segment_bytes) : segment_bytes,
          checkpoints,
          decodeHeader: describeEntryBatch,
          fatal,
          onWaitForSpace,
        },
        done,
      ),
    );
  }

  #openLog(store: StateStore, openAttempt: StoreOpenAttempt): void {
    const { files } = this.#env;
    const directory = `${this.#options.data}/log`;
    const abort = (error: FileError | null) =>
      store.close(() =>
        isCorruptionError(error)
          ? this.#startRepair('log', error, openAttempt)
          : openAttempt.finish(() => this.#fail(error)),
      );
    // Check for a missing log before opening it, because opening would create a new one.
    files.list(directory, (listError, names) => {
      if (listError !== null && listError.code !== 'ENOENT') return abort(listError);
      const isMissing = listError !== null || !names.some((name) => parseSegmentName(name)?.isComplete === true);
      const { bootstrapped, repairing, shards } = this.#identity;
      // A missing log is expected only if it was quarantined, in which case all groups are under repair.
      if (isMissing && bootstrapped && repairing.length < allGroupNames(shards).length)
        return abort(new StorageError('ROT', directory, 0, 'the log is missing or empty'));
      let checkpoints: OpenedData['checkpointMetadata'];
      try {
        checkpoints = readCheckpointMetadata(store);
      } catch (error) {
        return abort(error as FileError);
      }
      const onOpened: Callback<OpenedLog<RecoveredEntryBatch> | null> = (error, openedLog) => {
        if (error !== null || openedLog === null) return abort(error);
        this.#done(null, {
          store,
          checkpointMetadata: checkpoints,
          ...openedLog,
          corruptions: this.#quarantinedParts,
          identity: this.#identity,
          openAttempt,
        });
      };
      if (this.#newlyCreatedLog === null) this.#openLogAfterCheckpoints(checkpoints, onOpened);
      else onOpened(null, this.#newlyCreatedLog);
    });
  }

  #startRepair(part: DataCorruption['part'], error: FileError, openAttempt: StoreOpenAttempt): void {
    this.#afterIdentityPersisted(
      () => this.#quarantine(part, error, openAttempt),
      (persistError) => this.#fail(persistError),
    );
  }

  #quarantine(part: DataCorruption['part'], error: FileError, openAttempt: StoreOpenAttempt): void {
    const { data, event } = this.#options;
    // No repair is possible for a node that has never been a member, or that has no peers to resync from.
    const hasNoPeers = Object.keys(this.#identity.members).length === 0;
    if (!this.#identity.bootstrapped || hasNoPeers || this.#quarantinedParts.length === QUARANTINES_PER_START_MAX) {
      this.#fail(error);
      return;
    }
    this.#identity = { ...this.#identity, repairing: allGroupNames(this.#identity.shards) };
    writeIdentity(this.#env.files, data, this.#identity, (writeError) => {
      if (writeError !== null) return this.#fail(writeError);
      const aside: Callback<string | null> = (quarantineError, path) => {
        if (quarantineError !== null) return this.#fail(quarantineError);
        this.#quarantinedParts.push({ part, aside: path === null ? '' : basename(path) });
        event('damaged', { part, error: error.message, aside: path });
        openAttempt.finish((endError) => (endError === null ? this.start() : this.#fail(endError)));
      };
      const directory = `${data}/${part}`;
      if (part === 'base') this.#env.stores.quarantine(directory, aside);
      else quarantineDirectory(this.#env.files, directory, aside);
    });
  }

  #fail(error: FileError | null): void {
    this.#done(error ?? new Error('the data directory could not be opened'), null);
  }
}

function isCorruptionError(error: FileError | null): error is FileError {
  return error?.code === 'ROT';
}
