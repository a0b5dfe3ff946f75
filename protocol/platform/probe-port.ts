import { createServer } from 'node:net';
import { listenOptionsFor } from './address.js';

/** Resolves to null if the port is free, otherwise to the error from listening on it. */
export function probePort(address: string): Promise<NodeJS.ErrnoException | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', resolve);
    server.listen(listenOptionsFor(address), () => server.close(() => resolve(null)));
  });
}
