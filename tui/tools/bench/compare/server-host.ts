/** Detects which comparison servers are installed, and starts them through a separate host process. */
import { execFile, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { ConcordError } from '../../../../protocol/errors.js';
import { deserializeError, type SerializedError } from '../../../supervisor/ipc.js';
import type { ComparedServer, OtherServerId } from '../drivers/servers.js';
import { createInterruptedError } from '../measurement/workload.js';
import type { RunningServer } from './server-processes.js';

export interface ServerHostRequest {
  readonly start: readonly OtherServerId[];
}

export type ServerHostResponse =
  | { readonly type: 'running'; readonly servers: Readonly<Partial<Record<OtherServerId, RunningServer>>> }
  | { readonly type: 'failed'; readonly error: SerializedError };

const HOST_PROGRAM = fileURLToPath(new URL('./servers-main.js', import.meta.url));

export interface HostedServers {
  readonly running: ReadonlyMap<OtherServerId, RunningServer>;
  /** Stops the servers. Resolves when their processes have exited and their data is deleted. */
  stop(): Promise<void>;
}

/** Aborting the signal cancels the startup, but not running servers. @throws ConcordError START_FAILED, CANCELLED */
export function startServers(servers: readonly ComparedServer[], signal: AbortSignal): Promise<HostedServers> {
  return new Promise((resolve, reject) => {
    const interrupted = createInterruptedError();
    if (signal.aborted) throw interrupted;
    // Detached, so that Ctrl-C reaches only the benchmark, which then stops the servers gracefully.
    const child = fork(HOST_PROGRAM, { detached: true, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    // Wait for `exit`, because Node.js does not emit `close` if the parent disconnected the IPC channel first.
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

/** Returns the version of a server, or null if it is not installed. */
export function detectServerVersion({
  versionCommand: [program, ...args],
}: Pick<ComparedServer, 'versionCommand'>): Promise<string | null> {
  return new Promise((resolve) => {
    execFile(program, args, (error, stdout) =>
      resolve(error === null ? (/\d+(\.\d+)+/.exec(stdout)?.[0] ?? '') : null),
    );
  });
}
