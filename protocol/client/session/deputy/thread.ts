/** The thread of this process in which the deputies of its clients run. */
import { URL } from 'node:url';
import { Worker } from 'node:worker_threads';
import { machineUptimeMs } from '../../../clock.js';
import type { KeepaliveThread } from './deputy.js';
import type { KeepaliveMessage } from './in-thread.js';
import { PROGRAM } from './text.js';

const { emitWarning } = process;

/** One thread for all clients; null when it could not be started, or has failed. */
let thread: Worker | null | undefined;
let clientCount = 0;

/** A deputy for one more client. The thread starts when the first session has to be renewed. */
export function createKeepaliveHandle(): KeepaliveThread {
  const clientNumber = ++clientCount;
  return {
    now: machineUptimeMs,
    keep(session) {
      if (thread === undefined) thread = startThread();
      thread?.postMessage([clientNumber, session] satisfies KeepaliveMessage);
    },
  };
}

/** The thread needs neither the options of Node with which this program was started nor its environment. */
function startThread(): Worker | null {
  try {
    const url = new URL(`data:text/javascript,${encodeURIComponent(PROGRAM)}`);
    const worker = new Worker(url, { name: 'concord', execArgv: [], env: {} });
    worker.on('error', (error) => {
      thread = null;
      warnUnavailable(error);
    });
    // The thread alone does not keep the program from ending.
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
