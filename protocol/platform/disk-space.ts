import type { StatsFs } from 'node:fs';

/**
 * Returns the bytes of a file system that this user can still write, and its total bytes. statfs(2) counts in units of
 * `frsize`. On Linux, `bsize` is the preferred transfer size, which is 256 times larger on virtiofs.
 */
export function toDiskSpace({ bavail, blocks, frsize }: StatsFs): { readonly free: number; readonly size: number } {
  return { free: bavail * frsize, size: blocks * frsize };
}
