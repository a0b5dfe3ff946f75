/** The other servers as the bench sees them: which are installed, and those that another process holds for it. */
import { execFile, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { ConcordError } from '../../../protocol/errors.js';
import type { SerializedError } from '../../cluster/talk.js';
import { deserializeError } from '../../cluster/talk.js';
import { createInterruptedError } from '../workload.js';
import type { RunningServer } from './processes.js';
import type { ComparedServer, OtherServerId } from './servers.js';

/** The only order. */
export interface ServerHostRequest {
  readonly start: readonly OtherServerId[];
}

/** The answer. */
export type ServerHostResponse =
  | { readonly type: 'running'; readonly servers: Readonly<Partial<Record<OtherServerId, RunningServer>>> }
  | { readonly type: 'failed'; readonly error: SerializedError };

const HOST_PROGRAM = fileURLToPath(new URL('./servers-main.js', import.meta.url));

/** Servers that run until they are left. */
export interface HostedServers {
  readonly running: ReadonlyMap<OtherServerId, RunningServer>;
  /** Resolves when their processes are gone, and what they wrote. */
  stop(): Promise<void>;
}

/** Starts these servers. An aborted signal ends that early, and does nothing to servers that run. @throws ConcordError START_FAILED, CANCELLED */
export function startServers(servers: readonly ComparedServer[], signal: AbortSignal): Promise<HostedServers> {
  return new Promise((resolve, reject) => {
    const interrupted = createInterruptedError();
    if (signal.aborted) throw interrupted;
    // Detached: keys pressed in the terminal reach the bench only, which ends them in good order.
    const child = fork(HOST_PROGRAM, { detached: true, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    // Not its `close`, which Node does not tell when this end of the channel was closed first.
    const exited = new Promise<void>((onExit) => child.once('exit', () => onExit()));
    const stop = () => {
      if (child.connected) child.disconnect();
      return exited;
    };
    const request: ServerHostRequest = { start: servers.map(({ id }) => id) };
    child.once('error', (error) =>
      reject(
        new ConcordError('START_FAILED', `cannot start the process that runs the comparison servers: ${error.message}`),
      ),
    );
    signal.addEventListener('abort', stop);
    void exited.then(() => {
      const error = new ConcordError(
        'START_FAILED',
        'the process that runs the comparison servers exited unexpectedly',
      );
      reject(signal.aborted ? interrupted : error);
    });
    child.once('message', (response: ServerHostResponse) => {
      signal.removeEventListener('abort', stop);
      if (response.type === 'failed') void stop().then(() => reject(deserializeError(response.error)));
      else resolve({ running: new Map(Object.entries(response.servers) as [OtherServerId, RunningServer][]), stop });
    });
    child.send(request, () => {});
  });
}

/** The version of an installed server; null when it is not there. */
export function detectServerVersion({
  versionCommand: [program, ...args],
}: Pick<ComparedServer, 'versionCommand'>): Promise<string | null> {
  return new Promise((resolve) => {
    execFile(program, args, (error, stdout) =>
      resolve(error === null ? (/\d+(\.\d+)+/.exec(stdout)?.[0] ?? '') : null),
    );
  });
}
