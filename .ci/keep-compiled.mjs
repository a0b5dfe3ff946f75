// Writes the V8 code cache of the node's bundle. V8 compiles a function on its first call, so this script starts a node
// and runs common operations on it. It must run with the same Node.js options as a node (line 2 of node/main.ts).
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { compile } from '../dist/node/process/runtime/code-cache.js';
import { connect } from '../dist/protocol/client/index.js';
import { findFreeAddresses } from '../dist/tui/supervisor/ports.js';

const TIMEOUT_MS = 10_000;

const [, , path] = process.argv;
const directory = mkdtempSync(join(tmpdir(), 'concord-build-'));
const [address] = await findFreeAddresses(1);
process.argv = [
  process.execPath,
  path,
  '--id',
  'n1',
  '--listen',
  address,
  '--peers',
  `n1=${address}`,
  '--data',
  directory,
];
const program = compile(path);
process.on('exit', () => {
  program.saveCache();
  rmSync(directory, { recursive: true, force: true });
});
program.run();
// If the workload hangs, the exit handler still saves the code compiled so far.
setTimeout(() => process.exit(), TIMEOUT_MS).unref();
await runWorkload().finally(() => process.kill(process.pid, 'SIGTERM'));

async function runWorkload() {
  const cluster = await connect({ nodes: [address], timeout_ms: TIMEOUT_MS });
  const queue = cluster.queue();
  await queue.enqueue('a message');
  await queue.dequeue();
  await (await cluster.lock('a lock').acquire()).release();
  await cluster.cache().set('a key', 1);
  await cluster.cache().get('a key');
  await cluster.files.put('a file', Buffer.from('its bytes'));
  await cluster.admin('status', {});
  await cluster.close();
}
