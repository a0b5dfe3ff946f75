#!/bin/sh
//bin/sh -c :; export MALLOC_ARENA_MAX=2 UV_THREADPOOL_SIZE="${UV_THREADPOOL_SIZE:-8}"; unset NODE_EXTRA_CA_CERTS; exec node --initial-old-space-size=64 "$0" "$@"
// The shell runs the line above, because not every `env` can pass options and variables to Node.js (-S). A node does
// not use NODE_EXTRA_CA_CERTS, which Node.js would read at every start.
/** The concord-node executable. Runs the main program, from its bundle if one exists. */
import { existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { compile } from './process/runtime/code-cache.js';

// Keeps syncs, zero-filling and file reads from waiting for each other. The thread pool reads this variable on first
// use. Node.js can use the pool to load this file, so the shell line above sets the variable too.
process.env['UV_THREADPOOL_SIZE'] ??= '8';

// An older Node.js cannot parse the bundle, or does not report the free disk space.
const { engines } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'));
const required: string = engines.node.replace('>=', '');
const rankOf = (version: string) => version.split('.', 2).reduce((rank, part) => rank * 1000 + Number(part), 0);
if (rankOf(process.versions.node) < rankOf(required)) {
  process.stderr.write(`concord-node: Node.js ${process.versions.node} is too old: install ${required} or newer\n`);
  process.exit(2);
}

const bundlePath = fileURLToPath(new URL('./program.bundle.js', import.meta.url));
try {
  if (existsSync(bundlePath)) compile(bundlePath).run();
  else await import('./program.js');
} catch (error) {
  const explanation = (await import('./process/runtime/native-error.js')).explainNativeError(error);
  if (explanation === null) throw error;
  process.stderr.write(`concord-node: ${explanation}\n`);
  process.exit(2);
}
