/** Starts and controls the load generator. It is a separate process so that printing cannot slow it down. */
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { ConcordError } from '../../../../protocol/errors.js';
import { deserializeError, type SerializedError } from '../../../supervisor/ipc.js';
import type { LoadResult } from '../measurement/results.js';
import type { LoadKind } from '../measurement/workload.js';
import type { LoadParameters } from './workloads.js';

/** What to measure. This is the first message that the load generator process receives. */
export interface LoadRequest extends LoadParameters {
  readonly kind: LoadKind;
  readonly nodes: readonly string[];
  readonly secret: string | undefined;
  readonly timeout_ms: number;
  /** Process IDs of the nodes that run on this machine, by node name. */
  readonly pids: Readonly<Record<string, number>>;
  /** The concurrency levels (commands in flight) to measure, in this order. */
  readonly depths: readonly number[];
  readonly clients: number;
  readonly seconds: number;
  /** The injected minimum duration of a disk sync; null if the disk is not slowed. */
  readonly slow_disk_ms: number | null;
  /** If true, the load generator deletes its data afterwards, because the cluster stays in use. */
  readonly tidy: boolean;
}

/** A message to the load generator process, which also exits when the IPC channel closes. */
export type ToLoadProcess =
  | { readonly type: 'begin'; readonly order: LoadRequest }
  /** Makes the load generator stop early and report what it has measured. */
  | { readonly type: 'stop' };

/** A message from the load generator process, which exits after `done` or `failed`. */
export type FromLoadProcess =
  | { readonly type: 'begun'; readonly depth: number }
  | { readonly type: 'measured'; readonly figures: LoadResult }
  | { readonly type: 'failed'; readonly error: SerializedError }
  | { readonly type: 'done' };

const LOAD_PROGRAM = fileURLToPath(new URL('./load-main.js', import.meta.url));

/** The load generator is killed if it takes longer than this to stop. It suffices to drain a half-full queue. */
const STOP_TIMEOUT_MS = 60_000;

/** Runs a load in a child process and forwards its events. Aborting the signal ends it early. @throws ConcordError */
export function runLoadProcess(
  request: LoadRequest,
  signal: AbortSignal,
  onEvent: (event: Extract<FromLoadProcess, { readonly type: 'begun' | 'measured' }>) => void,
): Promise<void> {
  return new Promise((resolve, reject) => {
    // Detached, so that Ctrl-C reaches only this process, which then stops the load generator gracefully.
    const child = fork(LOAD_PROGRAM, { detached: true, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    let killTimer: NodeJS.Timeout | undefined;
    // Ignore send errors: if the child has exited, its `close` event reports that.
    const send = (message: ToLoadProcess) => child.connected && child.send(message, () => {});
    const stop = () => {
      send({ type: 'stop' });
      killTimer = setTimeout(() => child.kill('SIGKILL'), STOP_TIMEOUT_MS);
    };
    let outcome: ConcordError | null = new ConcordError('INTERNAL', 'the load generator process exited unexpectedly');
    child.on('message', (message: FromLoadProcess) => {
      if (message.type === 'done') outcome = null;
      else if (message.type === 'failed') outcome = deserializeError(message.error);
      else onEvent(message);
    });
    child.on('error', (error) => {
      outcome = new ConcordError('INTERNAL', `the load generator process failed to start: ${error.message}`);
      if (child.pid === undefined) reject(outcome);
    });
    child.on('close', () => {
      clearTimeout(killTimer);
      signal.removeEventListener('abort', stop);
      if (outcome === null) resolve();
      else reject(outcome);
    });
    signal.addEventListener('abort', stop);
    send({ type: 'begin', order: request });
    if (signal.aborted) stop();
  });
}
