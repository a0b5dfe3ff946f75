/** With `node --import <URL>?oldest` or `?newest`, makes a program import that supported version of some libraries. */
import { type ResolveHook, register } from 'node:module';
import { isMainThread } from 'node:worker_threads';

const VERSION = new URL(import.meta.url).search.slice(1);
/** The other libraries are installed in their newest version. Bull Board's Express package needs an older one. */
const LIBRARY =
  VERSION === 'oldest' ? /^(express-session|express-rate-limit|@bull-board\/api)(?=\/|$)/ : /^@bull-board\/api(?=\/|$)/;

export const resolve: ResolveHook = (specifier, context, next) =>
  next(specifier.replace(LIBRARY, `$&-${VERSION}`), context);

// Node.js loads this module again in the thread that runs the hook.
if (isMainThread) register(import.meta.url);
