/** Repeats a read whose large result the node has discarded, because the client had not read its earlier output. */
import { type Requester, replaceResponse } from './client.js';

/**
 * Calls `serve` once the connection has capacity, with a requester that never defers the response again. `serve` must
 * not share a scope with the discarded result, which its closure would keep in memory.
 */
export function serveAgain(client: Requester, serve: (client: Requester) => void): void {
  client.queueLargeResponse((done) =>
    serve({
      ...replaceResponse(client, (response) => response),
      respond(response) {
        client.respond(response);
        done();
      },
      queueLargeResponse: (produce) => produce(() => {}),
      queueLargeValue: (_value, send) => send(),
    }),
  );
}
