/** Makes a node read a memory limit that nothing enforces. `memoryLimitFlags` imports this file into its process. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

const FILES = new Map<unknown, string | null>([
  ['/proc/self/cgroup', '0::/\n'],
  ['/sys/fs/cgroup/memory.max', new URL(import.meta.url).searchParams.get('bytes')],
]);

const { readFileSync } = fs;
Object.assign(fs, {
  readFileSync: (...args: Parameters<typeof readFileSync>) => FILES.get(args[0]) ?? readFileSync(...args),
});
syncBuiltinESMExports();
