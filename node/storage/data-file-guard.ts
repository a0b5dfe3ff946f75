/**
 * Detects that a running node's identity, log segments or state store were deleted or replaced. Writes to an open file
 * keep succeeding after its deletion, but the next start would not find them. Works only on the real file system.
 */
import fs from 'node:fs';
import type { FileError, FileSystem } from '../environment/environment.js';
import { DataLostError } from './errors.js';
import { type Identity, identityPath, readIdentity } from './identity.js';
import { LMDB_DATA_FILE } from './lmdb.js';
import { parseSegmentName } from './segment.js';

/** The state store can replace its own file, and then has this many checks to open the new file. */
const STORE_REOPEN_CHECKS_MAX = 4;

export class DataFileGuard {
  /** The file system that the node must use, so that its own deletions do not count as a loss. */
  readonly files: FileSystem;
  readonly #directory: string;
  readonly #segmentInodes = new Map<string, string>();
  #storeInode: string | null = null;
  #storeMismatches = 0;
  /** The inode and modification time of the identity file when it was last verified. */
  #verifiedIdentity = '';
  #removalsBegun = 0;
  #removalsEnded = 0;
  #isChecking = false;

  constructor(files: FileSystem, directory: string) {
    this.#directory = directory;
    const remove: FileSystem['remove'] = (path, done) => {
      if (!this.#isSegment(path)) return files.remove(path, done);
      this.#segmentInodes.delete(path);
      this.#removalsBegun++;
      files.remove(path, (error) => {
        this.#removalsEnded++;
        done(error);
      });
    };
    this.files = { ...files, remove };
  }

  /** Calls `onLost` if a file is gone. Skips the check while the previous one is waiting for the disk. */
  check(identity: Identity, onLost: (error: DataLostError) => void): void {
    if (this.#isChecking) return;
    this.#isChecking = true;
    void this.#findLoss(identity)
      // Other errors, such as a lack of file descriptors, prove no loss.
      .catch(() => null)
      .then((error) => {
        this.#isChecking = false;
        if (error !== null) onLost(error);
      });
  }

  /**
   * Returns the loss that a fatal error reveals, or else the error itself. The node can miss a file before `check`
   * does, for example while it creates its next log segment.
   */
  explain(error: FileError & { readonly path?: string }): Error {
    const { code, path = '' } = error;
    const isStoreLost = error instanceof DataLostError && error.part === 'base';
    if (!isStoreLost && (code !== 'ENOENT' || !path.startsWith(this.#directory))) return error;
    const identityFile = identityPath(this.#directory);
    if (!fs.existsSync(identityFile)) return new DataLostError('identity', identityFile);
    // A lost log takes precedence, because it makes the node resync before it votes.
    for (const [segment, inode] of this.#segmentInodes) {
      const stats = fs.statSync(segment, { bigint: true, throwIfNoEntry: false });
      if (stats === undefined || inodeOf(stats) !== inode) return new DataLostError('log', segment);
    }
    if (isStoreLost) return error;
    return new DataLostError(path.startsWith(`${this.#directory}/log`) ? 'log' : 'base', path);
  }

  async #findLoss(identity: Identity): Promise<DataLostError | null> {
    const identityFile = identityPath(this.#directory);
    if (!(await this.#hasIdentity(identityFile, identity))) return new DataLostError('identity', identityFile);
    const segment = await this.#findLostSegment();
    if (segment !== null) return new DataLostError('log', segment);
    const storeFile = `${this.#directory}/base/${LMDB_DATA_FILE}`;
    return (await this.#hasStore(storeFile)) ? null : new DataLostError('base', storeFile);
  }

  /** Compares the contents, because the node itself replaces the identity file whenever the members change. */
  async #hasIdentity(path: string, { incarnation, starts }: Identity): Promise<boolean> {
    const stats = await statIfPresent(path);
    if (stats === null) return false;
    const version = `${inodeOf(stats)}:${stats.mtimeNs}`;
    if (version === this.#verifiedIdentity) return true;
    const stored = await new Promise<Identity | null>((resolve) =>
      readIdentity(this.files, this.#directory, (_, found) => resolve(found)),
    );
    // An unreadable identity is not another node's. The node's next start reports the corruption.
    if (stored === null) return true;
    this.#verifiedIdentity = version;
    return stored.incarnation === incarnation && stored.starts.at(-1) === starts.at(-1);
  }

  async #findLostSegment(): Promise<string | null> {
    const log = `${this.#directory}/log`;
    const removalsEnded = this.#removalsEnded;
    const names = await new Promise<string[]>((resolve) =>
      this.files.list(log, (error, listed) => resolve(error ? [] : listed)),
    );
    const listed = names.map((name) => `${log}/${name}`).filter((path) => this.#isSegment(path));
    for (const path of new Set([...this.#segmentInodes.keys(), ...listed])) {
      const stats = await statIfPresent(path);
      const known = this.#segmentInodes.get(path);
      if (known !== undefined && (stats === null || inodeOf(stats) !== known)) return path;
      // A segment that the node is deleting must not be recorded again.
      if (stats !== null && this.#removalsBegun === removalsEnded) this.#segmentInodes.set(path, inodeOf(stats));
    }
    return null;
  }

  async #hasStore(path: string): Promise<boolean> {
    const stats = await statIfPresent(path);
    const inode = stats && inodeOf(stats);
    if (inode === null || (this.#storeInode !== null && inode !== this.#storeInode && !isOpen(inode)))
      return ++this.#storeMismatches <= STORE_REOPEN_CHECKS_MAX;
    this.#storeInode = inode;
    this.#storeMismatches = 0;
    return true;
  }

  #isSegment(path: string): boolean {
    const prefix = `${this.#directory}/log/`;
    return path.startsWith(prefix) && parseSegmentName(path.slice(prefix.length))?.isComplete === true;
  }
}

function statIfPresent(path: string): Promise<fs.BigIntStats | null> {
  return fs.promises.stat(path, { bigint: true }).catch((error: FileError) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return null;
    throw error;
  });
}

function inodeOf({ dev, ino }: fs.BigIntStats): string {
  return `${dev}:${ino}`;
}

/** True if this process has the file open. Reads only the kernel's table of file descriptors. */
function isOpen(inode: string): boolean {
  return fs.readdirSync('/dev/fd').some((fd) => {
    try {
      return inodeOf(fs.fstatSync(Number(fd), { bigint: true })) === inode;
    } catch {
      // The descriptor was closed after it was listed.
      return false;
    }
  });
}
