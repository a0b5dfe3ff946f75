/** A connection for testing the client library's request builders without a cluster. */
import { Compatibility } from '../../../protocol/client/session/compatibility.js';
import type { ClusterConnection } from '../../../protocol/client/session/connection.js';
import type { CallOptions, CallResponse } from '../../../protocol/client/session/types.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import type { RequestDestination } from '../../../protocol/schema/routing.js';
import { stub } from '../stub.js';

export type Responder = (
  destination: RequestDestination,
  name: OperationName,
  argument: ArgumentOf<OperationName>,
  options: CallOptions | undefined,
) => CallResponse | Promise<CallResponse>;

/** Returns a connection that passes both commands and reads to `respond`. */
export function stubConnection(respond: Responder, members: Partial<ClusterConnection> = {}): ClusterConnection {
  const send: ClusterConnection['readAt'] = async (destination, name, argument, options, toResult) =>
    toResult(await respond(destination, name, argument, options));
  const compatibility = new Compatibility({
    runAt: send,
    readAt: send,
    downloads: members.downloads ?? stub({}),
    links: { all: [] },
    timers: { now: () => 0 },
    settings: { timeout_ms: 5000 },
  });
  return stub({ runAt: send, readAt: send, compatibility, ...members });
}
