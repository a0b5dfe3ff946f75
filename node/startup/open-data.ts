/**
 * Opens the state store and the log of a node. Damaged data is set aside and begun anew; then the node has no vote and refills from the others (repair.ts).
 * That a repair is needed is recorded before anything is set aside.
 */
import { basename } from 'node:path';
import { allGroupNames } from '../../protocol/groups.js';
import type { Damage } from '../../protocol/node-state.js';
import { describeEntryBatch, type RecoveredEntryBatch, type RecoveredStorage } from '../groups/group-core.js';
import { headsOf } from '../storage/checkpoint-head.js';
import { StorageError } from '../storage/errors.js';
import { setAside } from '../storage/folder.js';
import { type Identity, writeIdentity } from '../storage/identity.js';
import { type OpenedLog, openLog } from '../storage/log.js';
import { guardOpening, type Opening } from '../storage/opening-guard.js';
import { parseSegmentName } from '../storage/segment.js';
import type { StateStore } from '../world/state-store.js';
import type { Done, FileError, World } from '../world/world.js';
import { keepIdentity, type Own } from './own-identity.js';
import { reinstate } from './reinstate.js';

/** How the data is opened. */
export interface OpenOptions {
  /** The data folder of the node. */
  readonly data: string;
  readonly segment_bytes: number;
  readonly event: (event: string, facts: Readonly<Record<string, unknown>>) => void;
  readonly fatal: (error: Error) => void;
}

/** The opened data, and the identity of the node after a possible repair. */
export interface Opened extends RecoveredStorage {
  readonly identity: Identity;
  /** Has to be ended once the rows of the state store have been read. */
  readonly opening: Opening;
}

/** Saves the identity, and opens the state store and the log. Fails when they are damaged and there are no others to refill from, or for any other reason. */
export function openData(world: World, own: Own, options: OpenOptions, done: Done<Opened | null>): void {
  reinstate(world, options.data, own, (error, isReinstated) => {
    if (error !== null) return done(error, null);
    if (!isReinstated) return new Opener(world, own, options, done).start();
    options.event('quarantined data reinstated', { data: options.data });
    const identity = { ...own.identity, repairing: [] };
    const stored = own.stored && { ...own.stored, repairing: [] };
    return new Opener(world, { identity, stored }, options, done).start();
  });
}

/** Most parts that are set aside in one start: afterwards there is nothing left that could be damaged. */
const ASIDE_MAX = 2;

class Opener {
  readonly #world: World;
  readonly #options: OpenOptions;
  readonly #done: Done<Opened | null>;
  readonly #damaged: Damage[] = [];
  #identity: Identity;
  /** The result of saving the identity and making a new log, which runs while the state store is opened; undefined until then. */
  #keepError: FileError | null | undefined;
  #whenKept: (() => void) | null = null;
  /** The log of a new folder. */
  #begun: OpenedLog<RecoveredEntryBatch> | null = null;

  constructor(world: World, own: Own, options: OpenOptions, done: Done<Opened | null>) {
    this.#world = world;
    this.#identity = own.identity;
    this.#options = options;
    this.#done = done;
    const kept: Done = (error) => {
      this.#keepError = error;
      this.#whenKept?.();
    };
    keepIdentity(world.files, options.data, own, (error, identity) => {
      this.#identity = identity ?? this.#identity;
      // In an empty folder there is no checkpoint for which the log would have to wait.
      if (error === null && own.stored === null)
        this.#logOf(new Map(), (logError, begun) => {
          this.#begun = begun;
          kept(logError);
        });
      else kept(error);
    });
  }

  /** Waits until the identity is saved, because all further steps depend on it. */
  #kept(next: () => void, fail: (error: FileError) => void): void {
    if (this.#keepError === undefined) this.#whenKept = () => this.#kept(next, fail);
    else if (this.#keepError === null) next();
    else fail(this.#keepError);
  }

  start(): void {
    const { files, stores } = this.#world;
    const folder = `${this.#options.data}/base`;
    guardOpening(files, folder, (guardError, opening) => {
      if (guardError !== null || opening === null) return this.#fail(guardError);
      if (!opening.suspect) return this.#openStore(folder, opening);
      // The last attempts may have been ended from outside: power cuts and kills say nothing about the state store.
      stores.inspect(folder, (error, sound) => {
        if (error !== null) return opening.ended(() => this.#fail(error));
        if (sound) return this.#openStore(folder, opening);
        const what = 'the state store cannot be read to its end';
        this.#refill('base', new StorageError('ROT', folder, 0, what), opening);
      });
    });
  }

  #openStore(folder: string, opening: Opening): void {
    this.#world.stores.open(folder, (error, store) => {
      if (error === null && store !== null)
        this.#kept(
          () => this.#openLog(store, opening),
          (keepError) => store.close(() => opening.ended(() => this.#fail(keepError))),
        );
      else if (isRot(error)) this.#refill('base', error, opening);
      else opening.ended(() => this.#fail(error));
    });
  }

  #logOf(checkpoints: Opened['checkpointMetadata'], done: Done<OpenedLog<RecoveredEntryBatch> | null>): void {
    const { files, scheduler } = this.#world;
    const { data, segment_bytes, event, fatal } = this.#options;
    const folder = `${data}/log`;
    const onWaitForSpace = () => event('disk full', { waiting: 'log recovery' });
    openLog(
      { files, scheduler, folder, segment_bytes, checkpoints, describe: describeEntryBatch, fatal, onWaitForSpace },
      done,
    );
  }

  #openLog(store: StateStore, opening: Opening): void {
    const { files } = this.#world;
    const folder = `${this.#options.data}/log`;
    const giveUp = (error: FileError | null) =>
      store.close(() => (isRot(error) ? this.#refill('log', error, opening) : opening.ended(() => this.#fail(error))));
    // Check before opening the log, because opening would begin a new one.
    files.list(folder, (listError, names) => {
      if (listError !== null && listError.code !== 'ENOENT') return giveUp(listError);
      const missing = listError !== null || !names.some((name) => parseSegmentName(name)?.finished === true);
      const { bootstrapped, repairing, shards } = this.#identity;
      // A log that was set aside is missing too.
      if (missing && bootstrapped && repairing.length < allGroupNames(shards).length)
        return giveUp(new StorageError('ROT', folder, 0, 'the log is missing or empty'));
      let heads: Opened['checkpointMetadata'];
      try {
        heads = headsOf(store);
      } catch (error) {
        return giveUp(error as FileError);
      }
      const opened: Done<OpenedLog<RecoveredEntryBatch> | null> = (error, found) => {
        if (error !== null || found === null) return giveUp(error);
        this.#done(null, {
          store,
          checkpointMetadata: heads,
          ...found,
          corruptions: this.#damaged,
          identity: this.#identity,
          opening,
        });
      };
      if (this.#begun === null) this.#logOf(heads, opened);
      else opened(null, this.#begun);
    });
  }

  #refill(part: Damage['part'], error: FileError, opening: Opening): void {
    this.#kept(
      () => this.#putAside(part, error, opening),
      (keepError) => this.#fail(keepError),
    );
  }

  #putAside(part: Damage['part'], error: FileError, opening: Opening): void {
    const { data, event } = this.#options;
    // A node that was never a member has promised nothing, so it needs no repair. And a node without others has nobody to refill from: its data is lost.
    const alone = Object.keys(this.#identity.members).length === 0;
    if (!this.#identity.bootstrapped || alone || this.#damaged.length === ASIDE_MAX) {
      this.#fail(error);
      return;
    }
    this.#identity = { ...this.#identity, repairing: allGroupNames(this.#identity.shards) };
    writeIdentity(this.#world.files, data, this.#identity, (writeError) => {
      if (writeError !== null) return this.#fail(writeError);
      const aside: Done<string | null> = (asideError, path) => {
        if (asideError !== null) return this.#fail(asideError);
        this.#damaged.push({ part, aside: path === null ? '' : basename(path) });
        event('damaged', { part, error: error.message, aside: path });
        opening.ended((endError) => (endError === null ? this.start() : this.#fail(endError)));
      };
      const folder = `${data}/${part}`;
      if (part === 'base') this.#world.stores.setAside(folder, aside);
      else setAside(this.#world.files, folder, aside);
    });
  }

  #fail(error: FileError | null): void {
    this.#done(error ?? new Error('the data directory could not be opened'), null);
  }
}

function isRot(error: FileError | null): error is FileError {
  return error?.code === 'ROT';
}
