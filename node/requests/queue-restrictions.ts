/**
 * The limits of `produce` and `consume` that depend on the state of a queue, and so are not in a request's
 * requirements.
 */
import { decode, encode } from '../../protocol/encoding/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { findOperation } from '../../protocol/schema/operations.js';
import { type Permission, writeAccess } from '../../protocol/schema/primitives/permissions.js';
import { parseBullMQQueue } from '../../protocol/schema/services/queues/bullmq-format.js';
import { QUEUE_DEFAULTS } from '../../protocol/schema/services/queues/queue-settings.js';
import type { Operation } from '../../protocol/schema/services/service.js';
import { decodeEnvelope, type Envelope, encodeEnvelope } from '../../protocol/wire/envelope.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import { isForbiddenBy } from '../engine/claims.js';
import type { RequestDescription } from '../network/client.js';
import type { Groups } from '../replication/groups/groups.js';
import { ShardQueueService } from '../services/queues/queues.js';
import { isDeclaredQueue } from './bullmq-keys.js';

const ADOPTING_OPERATIONS: ReadonlySet<string> = new Set([
  'bullmq.add',
  'bullmq.stage',
  'bullmq.work',
  'bullmq.manage',
]);

/** Returns an authorized request as it must run for a user with these permissions. */
export function restrictRequest(
  message: WireMessage,
  { needs }: RequestDescription,
  rights: readonly Permission[],
): WireMessage {
  const isRestricted = needs.some(
    (need) => 'restrictedBelow' in need && isForbiddenBy(rights, { ...need, level: need.restrictedBelow, or: [] }),
  );
  if (!isRestricted) return message;
  if (message.kind === 'read') return withRestriction(message);
  if (message.kind !== 'command') return message;
  return { ...message, envelope: encodeEnvelope(withRestriction(decodeEnvelope(message.envelope))) };
}

function withRestriction<R extends Pick<Envelope, 'operation' | 'body'>>(request: R): R {
  const operation = findOperation(request.operation)?.operation as Operation<unknown, unknown>;
  const { argument, restrict } = operation;
  let value: unknown;
  try {
    value = argument.check(decode(request.body));
  } catch {
    // The request's handler rejects the argument.
    return request;
  }
  const restricted = restrict?.(value) ?? argument.toTuple({ ...Object(argument.toFields(value)), restricted: true });
  return { ...request, body: encode(restricted) };
}

/**
 * BullMQ's commands give their queue BullMQ's retry settings. A native queue can have a name of the same form, so only
 * `write` may do that to a queue that has native jobs, native workers or its own retry settings.
 */
export function checkAdoption(
  groups: Groups,
  message: WireMessage,
  { description: operation, needs }: RequestDescription,
  user: string,
  rights: readonly Permission[],
): ConcordError | null {
  if (message.kind !== 'command' || !ADOPTING_OPERATIONS.has(operation)) return null;
  for (const need of needs) {
    if (!('name' in need) || need.name === null || need.kind !== 'queue') continue;
    const { name } = need;
    if (parseBullMQQueue(name)?.hasDefaultPrefix || !isForbiddenBy(rights, writeAccess('queue', name))) continue;
    const replica = groups.replica(decodeEnvelope(message.envelope).group);
    if (replica?.suspended) return new ConcordError('RETRY', 'this node has not loaded the queue yet: retry shortly');
    const queues = replica?.machine.service(ShardQueueService);
    if (replica === undefined || queues === undefined || isDeclaredQueue(replica.machine, name)) continue;
    const { lifecycle, consumers } = queues;
    const { max_deliver, quarantine } = lifecycle.settings.get(name);
    const hasOwnSettings = max_deliver !== QUEUE_DEFAULTS.max_deliver || quarantine !== QUEUE_DEFAULTS.quarantine;
    if (!hasOwnSettings && !lifecycle.messages.find(name)?.size && consumers.waiterCountOf(name) === 0) continue;
    const details = { user, operation, needs: `write queue=${name}` };
    const text = `${operation}: ${name} is a native queue, and user ${user} lacks the permission \`${details.needs}\` to make it a BullMQ queue`;
    return new ConcordError('FORBIDDEN', text, { details });
  }
  return null;
}
