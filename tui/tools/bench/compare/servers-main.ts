/**
 * Entry point of the process that hosts the servers of `bench compare`; not meant to be run by hand. As a separate
 * process, it can stop them and delete their data even if the benchmark is killed, which closes the IPC channel.
 */
import { serializeError } from '../../../supervisor/ipc.js';
import { OTHER_SERVERS } from '../drivers/servers.js';
import type { ServerHostRequest, ServerHostResponse } from './server-host.js';
import { ServerProcesses } from './server-processes.js';

const processes = new ServerProcesses();

process.on('message', ({ start }: ServerHostRequest) => {
  startRequested(start).then(send, (error: unknown) => send({ type: 'failed', error: serializeError(error) }));
});
const shutDown = () => void processes.stopAndDeleteData().then(() => process.exit(0));
for (const event of ['disconnect', 'SIGTERM', 'SIGINT', 'SIGHUP']) process.once(event, shutDown);

async function startRequested(ids: ServerHostRequest['start']): Promise<ServerHostResponse> {
  const requested = OTHER_SERVERS.filter(({ id }) => ids.includes(id));
  const running = await Promise.all(
    requested.map(async (server) => [server.id, await processes.start(server)] as const),
  );
  return { type: 'running', servers: Object.fromEntries(running) };
}

function send(message: ServerHostResponse): void {
  // Ignore send errors, because the benchmark may already have exited.
  if (process.connected) process.send?.(message, undefined, {}, () => {});
}
