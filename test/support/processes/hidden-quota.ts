/** A preload that makes a node's disk look like a user quota: `statfs` reports much more free space than there is. */
import fs, { type StatsFs } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

const HIDDEN_BYTES = 100e9;

function addHiddenSpace(stats: StatsFs): StatsFs {
  const extra = Math.round(HIDDEN_BYTES / stats.bsize);
  return Object.assign(stats, {
    blocks: stats.blocks + extra,
    bfree: stats.bfree + extra,
    bavail: stats.bavail + extra,
  });
}

const { statfs, statfsSync } = fs;
Object.assign(fs, {
  statfsSync: (path: string) => addHiddenSpace(statfsSync(path)),
  statfs: (path: string, done: (error: Error | null, stats?: StatsFs) => void) =>
    statfs(path, (error, stats) => (error ? done(error) : done(null, addHiddenSpace(stats)))),
});
syncBuiltinESMExports();
