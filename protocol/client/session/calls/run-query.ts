/** Runs an application's read or admin request as a query that returns a promise and can be cancelled. */
import { ConcordError } from '../../../errors.js';
import type { MessageOf } from '../../../wire/messages.js';
import type { Link } from '../../links/link.js';
import { cancelledError, onAbort } from '../abort.js';
import type { ResolvedOptions } from '../arguments.js';
import { KIND_FRACTION_MIN, QUEUED_CALLS_MAX } from '../lanes/send-queue.js';
import type { CallResponse } from '../types.js';
import { createRejecter } from './async-stack.js';
import { rejectAsOverloaded } from './call-errors.js';
import { flowOf, type Queries, Query, type QuerySpec } from './query.js';
import { decodeReply } from './retry-policy.js';

/** A query's properties, and the kind of response message that it expects. */
export type QueryKind = Pick<
  QuerySpec,
  'hasEffect' | 'group' | 'atMostOnce' | 'prefersLeader' | 'route' | 'isFinalError' | 'hasOtherNode' | 'supervisor'
> & {
  readonly responseKind: 'reply' | 'answer';
};

/** @throws ConcordError OVERLOADED if too many queries are in flight, or the error with which the query fails */
export function runQuery(
  queries: Queries,
  { node, signal, timeout_ms, tracer }: ResolvedOptions,
  kind: QueryKind,
  followsRedirects: boolean,
  buildMessage: QuerySpec['buildMessage'],
): Promise<CallResponse> {
  if (signal?.aborted === true) return Promise.reject(cancelledError('the call was cancelled before it was sent'));
  if (
    queries.inFlight.size >= QUEUED_CALLS_MAX &&
    (queries.countByFlow.get(flowOf(buildMessage(0, 0))) ?? 0) >= KIND_FRACTION_MIN * QUEUED_CALLS_MAX
  )
    return rejectAsOverloaded(
      queries.timers,
      `this client has reached its limit of ${QUEUED_CALLS_MAX} reads and node requests in flight`,
    );
  const started_ms = queries.timers.now();
  let abort = () => {};
  const promise = new Promise<CallResponse>((resolve) => {
    const reject = createRejecter(resolve);
    const query = new Query(
      queries,
      {
        node,
        group: kind.group,
        needsLeader: false,
        prefersLeader: kind.prefersLeader,
        route: kind.route,
        supervisor: kind.supervisor,
        followsRedirects,
        hasEffect: kind.hasEffect,
        atMostOnce: kind.atMostOnce === true,
        isFinalError: kind.isFinalError,
        hasOtherNode: kind.hasOtherNode,
        buildMessage,
        onResponse: (response, link) => {
          if (response.kind === kind.responseKind)
            settleQuery(response, link, queries.timers.now() - started_ms, resolve, reject);
          else
            reject(
              new ConcordError('INTERNAL', `node ${link.node} sent an unexpected response of kind ${response.kind}`),
            );
        },
        onFailure: reject,
        tracer,
      },
      timeout_ms,
    );
    abort = () => query.abandon('CANCELLED');
  });
  if (signal === undefined) return promise;
  return promise.finally(onAbort(signal, abort));
}

function settleQuery(
  response: MessageOf<'reply'> | MessageOf<'answer'>,
  { node }: Link,
  ms: number,
  resolve: (result: CallResponse) => void,
  reject: (error: ConcordError) => void,
): void {
  if (response.kind === 'answer') {
    resolve({ value: response.value, node, group: '', term: 0, index: 0, ms });
    return;
  }
  const value = decodeReply(response, node);
  const { group, term, index } = response;
  if (value instanceof ConcordError) reject(value);
  else resolve({ value, node, group, term, index, ms });
}
