/** Serves `line.lookup`, which reads a key's row if no log entry is needed to make it current. */
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { encodeResult, type Instant, type OutcomeOf, result } from '../../engine/service.js';
import type { CoherenceDirectory } from './directory.js';
import { VERSION_MAX } from './key-store.js';
import { holdOf } from './rows.js';

const NO_BYTES = Buffer.alloc(0);
const UNKNOWN = result(NULL_VALUE);

export function lookUpKey(
  { keys, lines, bindings }: CoherenceDirectory,
  key: string,
  { no_value, evicted_grant }: FieldsOf<'line.lookup'>,
  now: Instant,
): OutcomeOf<'line.lookup'> {
  const line = lines.get(key);
  // An orphaned cache line still names its owner.
  if (line !== undefined && line.owner > 0 && holdOf(line, line.owner)?.grantIndex !== evicted_grant) return UNKNOWN;
  const row = keys.find(key);
  if (row === undefined || row.position === 0) return encodeResult([null, keys.versionOf(key), 0]);
  // Such a key must not be reported as absent either, because caches can serve their copies until its deletion.
  if (row.expires > 0 && (row.expires <= now.date || now.mayOmitDowntime)) return UNKNOWN;
  if (bindings.isAbandoned(key)) return UNKNOWN;
  // The next command renumbers this version, so a write that expected it would conflict.
  if (row.version > VERSION_MAX) return UNKNOWN;
  if (!no_value && row.rank !== undefined) keys.evictionOrder.recordRead(key);
  return encodeResult([no_value ? NO_BYTES : keys.valueOf(key, row), row.version, keys.ttlOf(key, now.date, row)]);
}
