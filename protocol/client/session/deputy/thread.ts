/** The thread of this process in which the deputies of its clients run. */
import { URL } from 'node:url';
import { Worker } from 'node:worker_threads';
import { machineUptimeMs } from '../../../clock.js';
import type { Deputy } from './deputy.js';
import type { Told } from './in-thread.js';
import { PROGRAM } from './text.js';

const { emitWarning } = process;

/** One thread for all clients; null when it could not be started, or has failed. */
let thread: Worker | null | undefined;
let clients = 0;

/** A deputy for one more client. The thread starts when the first session has to be renewed. */
export function deputyOfProcess(): Deputy {
  const number = ++clients;
  return {
    now: machineUptimeMs,
    keep(kept) {
      if (thread === undefined) thread = begin();
      thread?.postMessage([number, kept] satisfies Told);
    },
  };
}

/** The thread needs neither the options of Node with which this program was started nor its environment. */
function begin(): Worker | null {
  try {
    const address = new URL(`data:text/javascript,${encodeURIComponent(PROGRAM)}`);
    const worker = new Worker(address, { name: 'concord', execArgv: [], env: {} });
    worker.on('error', (error) => {
      thread = null;
      warn(error);
    });
    // The thread alone does not keep the program from ending.
    worker.unref();
    return worker;
  } catch (error) {
    warn(error as Error);
    return null;
  }
}

function warn({ message }: Error): void {
  const what =
    'the keepalive thread is unavailable, so blocking the event loop for longer than `ttl_ms` expires the session';
  emitWarning(`${what} (${message})`, { type: 'ConcordWarning' });
}
