/**
 * Converts the block counts of statfs(2) to bytes. Linux counts in units of `frsize`. Its `bsize` is the preferred
 * transfer size, which is 256 times larger on virtiofs. On macOS, `bsize` is the unit.
 */
import { spawnSync } from 'node:child_process';
import type { StatsFs } from 'node:fs';

/** The bytes of a file system that this user can still write, and its total bytes. */
interface DiskSpace {
  readonly free: number;
  readonly size: number;
}

/** Node.js exposes `frsize` only in releases with libuv 1.52 or newer. */
type BlockCounts = Pick<StatsFs, 'type' | 'bavail' | 'blocks' | 'bsize'> & { readonly frsize?: number };

const USUAL_BLOCK_BYTES = 4096;
const FUSE_TYPE = 0x65735546;
const STAT_TIMEOUT_MS = 2000;

const blockBytesByDirectory = new Map<string, number>();

/** `stats` is the result of statfs for `directory`. The first call for a directory can block to run stat(1). */
export function toDiskSpace(directory: string, stats: BlockCounts, platform = process.platform): DiskSpace {
  const { bavail, blocks, bsize, frsize } = stats;
  const isAmbiguous = platform === 'linux' && bsize > USUAL_BLOCK_BYTES;
  const unit = frsize || (isAmbiguous ? (blockBytesByDirectory.get(directory) ?? findUnit(directory, stats)) : bsize);
  return { free: bavail * unit, size: blocks * unit };
}

/** A large `bsize` can be the true unit, as on ZFS and NFS, so this asks stat(1) of coreutils or BusyBox. */
function findUnit(directory: string, { type, bsize }: BlockCounts): number {
  const { stdout } = spawnSync('stat', ['-f', '-c', '%S', '--', directory], {
    encoding: 'utf8',
    timeout: STAT_TIMEOUT_MS,
  });
  // An image can lack the program. The two sizes differ on FUSE file systems, which include virtiofs.
  const unit = Number(stdout) || (type === FUSE_TYPE ? USUAL_BLOCK_BYTES : bsize);
  blockBytesByDirectory.set(directory, unit);
  return unit;
}
