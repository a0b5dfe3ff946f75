/** The other servers as the bench sees them: which are installed, and those that another process holds for it. */
import { execFile, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { ConcordError } from '../../../protocol/errors.js';
import type { SpokenError } from '../../cluster/talk.js';
import { heard } from '../../cluster/talk.js';
import { interruptedError } from '../workload.js';
import type { Running } from './processes.js';
import type { OtherServer, ServerKind } from './servers.js';

/** The only order. */
export interface ToServers {
  readonly start: readonly OtherServer[];
}

/** The answer. */
export type FromServers =
  | { readonly type: 'running'; readonly servers: Readonly<Partial<Record<OtherServer, Running>>> }
  | { readonly type: 'failed'; readonly error: SpokenError };

const PROGRAM = fileURLToPath(new URL('./servers-main.js', import.meta.url));

/** Servers that run until they are left. */
export interface HeldServers {
  readonly running: ReadonlyMap<OtherServer, Running>;
  /** Resolves when their processes are gone, and what they wrote. */
  leave(): Promise<void>;
}

/** Starts these servers. An aborted signal ends that early, and does nothing to servers that run. @throws ConcordError START_FAILED, CANCELLED */
export function holdServers(servers: readonly ServerKind[], signal: AbortSignal): Promise<HeldServers> {
  return new Promise((resolve, reject) => {
    const interrupted = interruptedError();
    if (signal.aborted) throw interrupted;
    // Detached: keys pressed in the terminal reach the bench only, which ends them in good order.
    const child = fork(PROGRAM, { detached: true, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    // Not its `close`, which Node does not tell when this end of the channel was closed first.
    const ended = new Promise<void>((gone) => child.once('exit', () => gone()));
    const leave = () => {
      if (child.connected) child.disconnect();
      return ended;
    };
    const order: ToServers = { start: servers.map(({ id }) => id) };
    child.once('error', (error) =>
      reject(
        new ConcordError('START_FAILED', `cannot start the process that runs the comparison servers: ${error.message}`),
      ),
    );
    signal.addEventListener('abort', leave);
    void ended.then(() => {
      const why = new ConcordError('START_FAILED', 'the process that runs the comparison servers exited unexpectedly');
      reject(signal.aborted ? interrupted : why);
    });
    child.once('message', (answer: FromServers) => {
      signal.removeEventListener('abort', leave);
      if (answer.type === 'failed') void leave().then(() => reject(heard(answer.error)));
      else resolve({ running: new Map(Object.entries(answer.servers) as [OtherServer, Running][]), leave });
    });
    child.send(order, () => {});
  });
}

/** The version of an installed server; null when it is not there. */
export function versionOf({ version: [program, ...words] }: Pick<ServerKind, 'version'>): Promise<string | null> {
  return new Promise((resolve) => {
    execFile(program, words, (error, out) => resolve(error === null ? (/\d+(\.\d+)+/.exec(out)?.[0] ?? '') : null));
  });
}
