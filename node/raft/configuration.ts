/** Configurations as entries of the log. A configuration is always the only entry of its run: so the head of a run mostly shows that it has none. */
import { firstEntry, type Run, RunError } from './run.js';
import { CONFIGURATION, type Configuration } from './types.js';

/** Encodes a configuration as the payload of an entry. */
export function encodeConfiguration(configuration: Configuration): Buffer {
  return Buffer.from(JSON.stringify(configuration));
}

/** The configuration in a run, or null. The run has to be in memory. @throws RunError when the entry is a configuration that cannot be read */
export function configurationIn(run: Run): Configuration | null {
  if (run.count !== 1 || run.bytes === null) return null;
  const entry = firstEntry(run.bytes);
  return entry[0] === CONFIGURATION ? decodeConfiguration(entry.subarray(1)) : null;
}

function decodeConfiguration(payload: Buffer): Configuration {
  let value: Partial<Record<keyof Configuration, unknown>>;
  try {
    value = Object(JSON.parse(payload.toString('utf8')));
  } catch {
    throw new RunError('the Raft configuration is not valid JSON');
  }
  const { voters, outgoing, learners } = value;
  if (!isIds(voters) || !isIds(outgoing) || !isIds(learners) || voters.length === 0)
    throw new RunError('the Raft configuration has no voters, or has invalid node IDs');
  return { voters, outgoing, learners };
}

function isIds(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((id) => typeof id === 'string' && id !== '');
}
