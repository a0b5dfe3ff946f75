/**
 * Makes a process collect its garbage several times per second: start it with `--expose-gc --import <this file>`. V8
 * otherwise lets tens of megabytes of dead buffers accumulate, by an amount that depends on timing.
 */
const INTERVAL_MS = 200;

const { gc } = globalThis;
if (gc === undefined) throw new Error('start the process with --expose-gc');
// The interval starts after a collection, which on a busy machine would otherwise leave no time for any other work.
const timer = setTimeout(() => {
  gc();
  setImmediate(() => timer.refresh());
}, INTERVAL_MS).unref();
