import { promisify } from 'node:util';
import type { SessionData } from 'express-session';
import type { ConcordSessionStore } from '../../../protocol/client/adapters/express-session.js';

/** Returns the callback methods of a session store as functions that return promises. */
export function promisifySessions(store: ConcordSessionStore) {
  return {
    get: promisify(store.get.bind(store)),
    set: promisify<string, SessionData, void>(store.set.bind(store)),
    touch: promisify<string, SessionData, void>(store.touch.bind(store)),
    destroy: promisify<string, void>(store.destroy.bind(store)),
    all: promisify(store.all.bind(store)),
    length: promisify(store.length.bind(store)),
    clear: promisify<void>(store.clear.bind(store)),
  };
}
