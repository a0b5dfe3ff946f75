/** A program that prints whether V8 accepts the code cache of the node's bundle with this process's flags. */
import { fileURLToPath } from 'node:url';
import { compile } from '../../../node/process/runtime/code-cache.js';

console.log(compile(fileURLToPath(new URL('../../../node/program.bundle.js', import.meta.url))).isCacheAccepted);
