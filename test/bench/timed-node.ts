/** Runs a node that appends `[Unix time, CPU ms]` of each log entry to `<data directory>.entries`. Needs Linux. */
import { openSync, readFileSync, writeSync } from 'node:fs';
import { GroupMachine } from '../../node/state-machine/group-machine.js';

const output = openSync(`${process.argv[process.argv.indexOf('--data') + 1]}.entries`, 'w');

function readThreadCpuMs(): number {
  // This call makes the kernel update the thread's time, which otherwise lags by up to one scheduler tick.
  process.cpuUsage();
  return Number.parseInt(readFileSync('/proc/thread-self/schedstat', 'latin1'), 10) / 1e6;
}

const { applyEntry } = GroupMachine.prototype;
GroupMachine.prototype.applyEntry = function (entry, position) {
  const before = readThreadCpuMs();
  const applied = applyEntry.call(this, entry, position);
  writeSync(output, `${JSON.stringify([Date.now(), readThreadCpuMs() - before])}\n`);
  return applied;
};

await import('../../node/program.js');
