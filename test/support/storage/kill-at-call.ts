/**
 * A preloaded module that kills its process at the writer thread's nth opportunity: before or after one of the file
 * system calls that separate the steps of a compaction. The environment variable KILL_AT gives n.
 */
import fs from 'node:fs';
import { isMainThread } from 'node:worker_threads';

let remaining = Number(process.env['KILL_AT']);

function killIfDue(label: string): void {
  if (--remaining !== 0) return;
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
