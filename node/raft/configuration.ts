/** Raft configurations as log entries. Each is alone in its entry batch, so larger batches need no inspection. */
import { type EntryBatch, EntryBatchError, findSolePayload } from './entry-batch.js';
import { CONFIGURATION_ENTRY, type Configuration } from './types.js';

export function encodeConfiguration(configuration: Configuration): Buffer {
  return Buffer.from(JSON.stringify(configuration));
}

/** Null if the entry batch has no configuration or is not in memory. @throws EntryBatchError if it is malformed */
export function readConfiguration(batch: EntryBatch): Configuration | null {
  const payload = findSolePayload(batch, CONFIGURATION_ENTRY);
  return payload === undefined ? null : decodeConfiguration(payload);
}

/** @throws EntryBatchError if the payload is malformed */
export function decodeConfiguration(payload: Buffer): Configuration {
  let value: Partial<Record<keyof Configuration, unknown>>;
  try {
    value = Object(JSON.parse(payload.toString('utf8')));
  } catch {
    throw new EntryBatchError('the Raft configuration is not valid JSON');
  }
  const { voters, outgoing, learners } = value;
  if (!isNodeIdList(voters) || !isNodeIdList(outgoing) || !isNodeIdList(learners) || voters.length === 0)
    throw new EntryBatchError('the Raft configuration has no voters, or has invalid node IDs');
  return { voters, outgoing, learners };
}

function isNodeIdList(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((id) => typeof id === 'string' && id !== '');
}
