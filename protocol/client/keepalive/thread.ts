/** Starts and stops the keepalive thread, a worker thread that all clients of this process share. */

import timers from 'node:timers';
import { URL } from 'node:url';
import { Worker } from 'node:worker_threads';
import { runDetached } from '../../platform/async-context.js';
import { machineUptimeMs } from '../../platform/clock.js';
import type { KeepaliveThread } from './renewer.js';
import type { KeepaliveMessage } from './thread-program.js';
import { THREAD_SOURCE } from './thread-source.js';

const { emitWarning } = process;
// An application's tests may replace the timer functions with fakes.
const { setTimeout, clearTimeout } = timers;

/**
 * The thread stops after this time without a session, because Jest loads the library again for each test file. Clients
 * that follow each other sooner share one thread.
 */
const IDLE_MS_MAX = 2000;

/** The shared keepalive thread: undefined while it is not needed, and null if it could not start or has failed. */
let keepaliveThread: Worker | null | undefined;
let clientCount = 0;
const clientsWithSession = new Set<number>();
let idleTimer: NodeJS.Timeout | undefined;

/** Returns a new client's handle to the keepalive thread. The thread starts when a session first needs renewal. */
export function createKeepaliveHandle(): KeepaliveThread {
  const clientNumber = ++clientCount;
  return {
    now: machineUptimeMs,
    keep(session) {
      if (keepaliveThread === undefined) keepaliveThread = runDetached(startThread);
      keepaliveThread?.postMessage([clientNumber, session] satisfies KeepaliveMessage);
      if (session === null) clientsWithSession.delete(clientNumber);
      else clientsWithSession.add(clientNumber);
      clearTimeout(idleTimer);
      if (clientsWithSession.size === 0) idleTimer = setTimeout(stopThread, IDLE_MS_MAX).unref();
    },
  };
}

function stopThread(): void {
  if (!keepaliveThread) return;
  void keepaliveThread.terminate();
  keepaliveThread = undefined;
}

/** The keepalive thread needs neither the application's Node.js options nor its environment variables. */
function startThread(): Worker | null {
  try {
    const url = new URL(`data:text/javascript,${encodeURIComponent(THREAD_SOURCE)}`);
    const worker = new Worker(url, { name: 'concord', execArgv: [], env: {} });
    worker.on('error', (error: Error) => {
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
