/** A connection for testing the client library's request builders without a cluster. */
import type { DecodingPolicy, PlainPolicy } from '../../../protocol/client/session/calls/call.js';
import { responseValue } from '../../../protocol/client/session/calls/results.js';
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
  const request = async (...[destination, name, argument, options, policy]: [...Parameters<Responder>, Policy?]) =>
    (policy?.toResult ?? responseValue)(await respond(destination, name, argument, options));
  return stub({
    request: request as ClusterConnection['request'],
    downloads: stub({}),
    timers: stub({ now: () => 0 }),
    settings: stub({ timeout_ms: 5000, telemetry: undefined }),
    ...members,
  });
}

type Policy = PlainPolicy | DecodingPolicy;
