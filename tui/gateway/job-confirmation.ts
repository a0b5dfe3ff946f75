/** Hands fetched jobs over to their receipts, so that they no longer depend on the gateway's session. */

import type { Client } from '../../protocol/client/cluster.js';
import type { DeliveryKey } from '../../protocol/client/queues/workers/in-flight-messages.js';
import { ACK_POLICY } from '../../protocol/client/session/calls/call.js';
import { errorFromWire } from '../../protocol/client/session/calls/retry-policy.js';
import type { OperationOptions } from '../../protocol/client/types.js';
import { encode } from '../../protocol/encoding/codec.js';
import type { ConcordError } from '../../protocol/errors.js';
import { type ArgumentOf, OPERATIONS } from '../../protocol/schema/operations.js';
import { BATCH_FAILURE, BATCH_RESULT } from '../../protocol/schema/services/queues/queue-batches.js';
import { CONFIRMATION_MS_MAX, EXTEND_PARAMS } from '../../protocol/schema/services/queues/queue-delivery.js';
import { HttpError } from './problems.js';

type Extension = ArgumentOf<'queue.extend'>;
type Options = OperationOptions & { readonly queue: string };

/**
 * Confirms all deliveries in one command, and returns the positions of those that were removed or redelivered. The
 * command needs no fence, because a newer fence ends the fetch before it delivers a job.
 * @throws HttpError 503 if every confirmation came too late, which a retry in the same request would only repeat
 */
export async function confirmDeliveries(
  cluster: Client,
  deliveries: readonly DeliveryKey[],
  visibility_ms: number,
  { fence: _fence, ...options }: Options,
): Promise<ReadonlySet<number>> {
  const extensions = deliveries.map(([id, delivery]) =>
    EXTEND_PARAMS.toTuple({ id, delivery, visibility_ms, sessionless: true }),
  );
  const errorByPosition = await extendAll(cluster, extensions, options);
  const errors = [...errorByPosition.values()];
  const refusal = errors.find(({ code }) => code !== 'STALE_RECEIPT' && code !== 'NOT_FOUND');
  if (refusal !== undefined) throw refusal;
  if (errors.length === deliveries.length && errors.every(({ code }) => code === 'STALE_RECEIPT'))
    throw new HttpError(
      503,
      'RETRY',
      `the jobs of queue ${options.queue} were requeued before the gateway could confirm them: the cluster took more than ${CONFIRMATION_MS_MAX} ms, or the gateway's session expired`,
      'Retry. If the error persists, run `concord doctor` to find a slow disk or link.',
    );
  return new Set(errorByPosition.keys());
}

/** Restarts the time for the confirmation. The jobs still end with the gateway's session. */
export function renewDeliveries(
  cluster: Client,
  deliveries: readonly DeliveryKey[],
  { fence: _fence, ...options }: Options,
): Promise<unknown> {
  const extensions = deliveries.map(([id, delivery]) =>
    EXTEND_PARAMS.toTuple({ id, delivery, visibility_ms: CONFIRMATION_MS_MAX, sessionless: false }),
  );
  return extendAll(cluster, extensions, options);
}

async function extendAll(
  cluster: Client,
  extensions: readonly Extension[],
  options: Options,
): Promise<Map<number, ConcordError>> {
  const [first] = extensions;
  // The library merges a single extension with the commands of other requests.
  if (first !== undefined && extensions.length === 1)
    return await cluster.request('queue.extend', first, options, ACK_POLICY).then(
      () => new Map(),
      (error: ConcordError) => new Map([[0, error]]),
    );
  const commands = extensions.map((argument) => [0, OPERATIONS['queue.extend'].number, encode(argument)] as const);
  const result = await cluster.request('queue.batch', [[options.queue], commands], options, {
    ...ACK_POLICY,
    order: 'independent',
  });
  const failures = BATCH_RESULT.toFields(result).failures.map(BATCH_FAILURE.toFields);
  return new Map(
    failures.map(({ position, code, message, details }) => [position, errorFromWire(code, message, details, true)]),
  );
}
