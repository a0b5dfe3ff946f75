import type { Server } from 'node:http';
import type { Socket } from 'node:net';

/**
 * Returns a function that closes the connections whose requests have all been answered. `closeIdleConnections()` would
 * also close a new connection, before its first request is read.
 */
export function trackIdleConnections(server: Server): () => void {
  const openRequests = new Map<Socket, number>();
  server.prependListener('request', ({ socket }, response) => {
    const count = openRequests.get(socket);
    if (count === undefined) socket.once('close', () => openRequests.delete(socket));
    openRequests.set(socket, (count ?? 0) + 1);
    response.once('finish', () => {
      const remaining = openRequests.get(socket);
      if (remaining !== undefined) openRequests.set(socket, remaining - 1);
    });
  });
  return () => {
    for (const [socket, count] of openRequests) if (count === 0) socket.destroy();
  };
}
