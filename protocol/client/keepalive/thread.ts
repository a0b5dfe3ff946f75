/** Starts the keepalive thread, a worker thread that all clients of this process share. */
import { URL } from 'node:url';
import { Worker } from 'node:worker_threads';
import { machineUptimeMs } from '../../platform/clock.js';
import type { KeepaliveThread } from './renewer.js';
import type { KeepaliveMessage } from './thread-program.js';
import { THREAD_SOURCE } from './thread-source.js';

const { emitWarning } = process;

/** The shared keepalive thread: undefined until it is needed, and null if it could not start or has failed. */
let keepaliveThread: Worker | null | undefined;
let clientCount = 0;

/** Returns a new client's handle to the keepalive thread. The thread starts when a session first needs renewal. */
export function createKeepaliveHandle(): KeepaliveThread {
  const clientNumber = ++clientCount;
  return {
    now: machineUptimeMs,
    keep(session) {
      if (keepaliveThread === undefined) keepaliveThread = startThread();
      keepaliveThread?.postMessage([clientNumber, session] satisfies KeepaliveMessage);
    },
  };
}

/** The keepalive thread needs neither the application's Node.js options nor its environment variables. */
function startThread(): Worker | null {
  try {
    const url = new URL(`data:text/javascript,${encodeURIComponent(THREAD_SOURCE)}`);
    const worker = new Worker(url, { name: 'concord', execArgv: [], env: {} });
    worker.on('error', (error) => {
      keepaliveThread = null;
      warnUnavailable(error);
    });
    worker.unref();
    return worker;
  } catch (error) {
    warnUnavailable(error as Error);
    return null;
  }
}

function warnUnavailable({ message }: Error): void {
  const warning =
    'the keepalive thread is unavailable, so blocking the event loop for longer than `ttl_ms` expires the session';
  emitWarning(`${warning} (${message})`, { type: 'ConcordWarning' });
}
