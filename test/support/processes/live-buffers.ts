/** Measures the buffers that survive a garbage collection, in the test's process or in a node. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { until } from '../until.js';
import type { RealNode } from './real-node.js';

/** The second collection waits until the first has freed its buffers, which it does in the background. */
const MEASURE_SOURCE = '(gc(), gc(), process.memoryUsage().arrayBuffers)';
const reportPathOf = (directory: string) => join(directory, 'live-buffers');

/** Returns the runtime flags with which a node writes its measurement into `directory` when it is asked to. */
export function liveBufferFlags(directory: string): string[] {
  const source = `
    import { writeFileSync } from 'node:fs';
    process.on('SIGUSR2', () => writeFileSync(${JSON.stringify(reportPathOf(directory))}, ${MEASURE_SOURCE} + '\\n'));`;
  return ['--expose-gc', '--import', `data:text/javascript,${encodeURIComponent(source)}`];
}

export async function liveBufferBytesOf(node: RealNode, directory: string): Promise<number> {
  const path = reportPathOf(directory);
  const read = () => readFileSync(path, { encoding: 'utf8', flag: 'a+' });
  rmSync(path, { force: true });
  process.kill(node.pid, 'SIGUSR2');
  await until('the node has measured its buffers', () => read().endsWith('\n'));
  return Number(read());
}

export function ownLiveBufferBytes(): number {
  setFlagsFromString('--expose-gc');
  return runInNewContext(MEASURE_SOURCE, { process });
}
