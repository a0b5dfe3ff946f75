/** Configurations as entries of the log. A configuration is always the only entry of its run: so the head of a run mostly shows that it has none. */
import { type EntryBatch, EntryBatchError, firstEntry } from './run.js';
import { CONFIGURATION_ENTRY, type Configuration } from './types.js';

/** Encodes a configuration as the payload of an entry. */
export function encodeConfiguration(configuration: Configuration): Buffer {
  return Buffer.from(JSON.stringify(configuration));
}

/** The configuration in a run, or null. The run has to be in memory. @throws RunError when the entry is a configuration that cannot be read */
export function readConfiguration(batch: EntryBatch): Configuration | null {
  if (batch.count !== 1 || batch.bytes === null) return null;
  const entry = firstEntry(batch.bytes);
  return entry[0] === CONFIGURATION_ENTRY ? decodeConfiguration(entry.subarray(1)) : null;
}

function decodeConfiguration(payload: Buffer): Configuration {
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
