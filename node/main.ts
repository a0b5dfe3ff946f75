#!/bin/sh
//bin/sh -c :; export MALLOC_ARENA_MAX=2 UV_THREADPOOL_SIZE="${UV_THREADPOOL_SIZE:-8}"; unset NODE_EXTRA_CA_CERTS; exec node --initial-old-space-size=64 "$0" "$@"
// The line above is one of the shell, to which a path may begin with //: not every `env` can give Node options and variables (-S).
// Certificates, which Node would read at every start, are of no use to a node.
/** The concord-node executable: starts the program (program.ts), as a bundle where there is one. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { compile } from './compiled.js';

// Read by the thread pool at its first use: syncs, zero-filling and reads of several files must not wait for each other. Node 20 uses it
// for reading this file, and has to be told before.
process.env['UV_THREADPOOL_SIZE'] ??= '8';

const bundle = fileURLToPath(new URL('./program.bundle.js', import.meta.url));
try {
  if (existsSync(bundle)) compile(bundle).run();
  else await import('./program.js');
} catch (error) {
  const explanation = (await import('./native-error.js')).explainNativeError(error);
  if (explanation === null) throw error;
  process.stderr.write(`concord-node: ${explanation}\n`);
  process.exit(2);
}
