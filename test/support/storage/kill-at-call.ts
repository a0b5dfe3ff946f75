/**
 * A preloaded module that kills its process before or after one of the writer thread's file system calls that separate
 * the steps of a compaction. The environment variable KILL_AT names the point and its count: `after fsyncSync,2`.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { isMainThread } from 'node:worker_threads';

const [point, count] = (process.env['KILL_AT'] ?? '').split(',');
let remaining = Number(count);

function killIfDue(label: string): void {
  if (label !== point || --remaining !== 0) return;
  fs.writeSync(2, label);
  process.kill(process.pid, 'SIGKILL');
}

if (!isMainThread)
  for (const name of ['mkdirSync', 'statfsSync', 'renameSync', 'fsyncSync'] as const) {
    const original = fs[name];
    Reflect.set(fs, name, (...args: unknown[]) => {
      killIfDue(`before ${name}`);
      const result = Reflect.apply(original, fs, args);
      if (name !== 'statfsSync') killIfDue(`after ${name}`);
      return result;
    });
  }
syncBuiltinESMExports();
