/** The load process as the bench sees it. It has a processor to itself as far as there is one: nothing is drawn or printed in it. */
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { ConcordError } from '../../protocol/errors.js';
import type { SerializedError } from '../cluster/talk.js';
import { deserializeError } from '../cluster/talk.js';
import type { OtherServerId } from './compare/servers.js';
import type { LoadResult } from './figures.js';
import type { LoadParameters } from './loads.js';
import type { LoadKind } from './workload.js';

/** What to measure: the first thing that the load process is told. */
export interface LoadRequest extends LoadParameters {
  /** A load on a cluster of Concord, or the server that takes the writes of `bench compare`. */
  readonly kind: LoadKind | OtherServerId;
  /** Addresses of the nodes. */
  readonly nodes: readonly string[];
  readonly secret: string | undefined;
  /** Time allowed for a command. */
  readonly timeout_ms: number;
  /** Processes of the nodes on this machine, by node. */
  readonly pids: Readonly<Record<string, number>>;
  /** Commands under way at once; measured one after the other. */
  readonly depths: readonly number[];
  readonly clients: number;
  readonly seconds: number;
  /** What a sync takes at least; null for the disk as it is. */
  readonly slow_disk_ms: number | null;
  /** Leave the cluster as it was found: it is somebody's. */
  readonly tidy: boolean;
}

/** What the load process is told. It also ends when the channel closes. */
export type ToLoadProcess =
  | { readonly type: 'begin'; readonly order: LoadRequest }
  /** End early, with what there is. */
  | { readonly type: 'stop' };

/** What the load process tells; after `done` or `failed` it ends. */
export type FromLoadProcess =
  | { readonly type: 'begun'; readonly depth: number }
  | { readonly type: 'measured'; readonly figures: LoadResult }
  | { readonly type: 'failed'; readonly error: SerializedError }
  | { readonly type: 'done' };

const LOAD_PROGRAM = fileURLToPath(new URL('./load-main.js', import.meta.url));

/** Longer than it takes to empty a queue that is half full; then the load process is killed. */
const STOP_TIMEOUT_MS = 60_000;

/** Runs a load in a process of its own and passes on what it tells. An aborted signal ends it early. @throws ConcordError */
export function runLoadProcess(
  order: LoadRequest,
  signal: AbortSignal,
  onEvent: (event: Extract<FromLoadProcess, { readonly type: 'begun' | 'measured' }>) => void,
): Promise<void> {
  return new Promise((resolve, reject) => {
    // Detached: keys pressed in the terminal reach this process only, which ends the load in good order.
    const child = fork(LOAD_PROGRAM, { detached: true, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    let killTimer: NodeJS.Timeout | undefined;
    // What goes wrong with a process that has ended is told by its end.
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
    send({ type: 'begin', order });
    if (signal.aborted) stop();
  });
}
