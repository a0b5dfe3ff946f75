/** Builds the request of a lookup: a linearizable read of a key's shard that takes no cache line. */
import { encode } from '../encoding/codec.js';
import { type FieldsOf, OPERATIONS } from '../schema/operations.js';
import type { MessageOf } from '../wire/messages.js';

export function createLookup(
  { correlation, deadline_ms, key }: Pick<MessageOf<'cache_read'>, 'correlation' | 'deadline_ms' | 'key'>,
  group: string,
  { no_value, evicted_grant }: FieldsOf<'line.lookup'>,
): MessageOf<'read'> {
  const operation = OPERATIONS['line.lookup'].number;
  const body = encode([no_value, evicted_grant]);
  return { kind: 'read', correlation, deadline_ms, group, name: key, fence: '', operation, body };
}
