/** With `node --import`, makes a program load the oldest supported versions of the Express libraries. */
import { type ResolveHook, register } from 'node:module';
import { isMainThread } from 'node:worker_threads';

const LIBRARIES = ['express-session', 'express-rate-limit'];

export const resolve: ResolveHook = (specifier, context, next) =>
  next(LIBRARIES.includes(specifier) ? `${specifier}-oldest` : specifier, context);

// Node.js loads this module again in the thread that runs the hook.
if (isMainThread) register(import.meta.url);
