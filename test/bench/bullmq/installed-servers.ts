/** Detects the optional servers, Redis and PostgreSQL, and leaves out the systems whose server is missing. */

import { readRedisVersion } from '../../support/processes/redis.js';
import { checkMajoritySupport } from '../redis-majority.js';
import { readPostgresVersion } from './postgres-servers.js';
import type { SystemId } from './systems.js';

interface OptionalServer {
  readonly name: string;
  readonly systems: readonly SystemId[];
  /** The package's name in both apt and Homebrew. */
  readonly packageName: string;
  /** Resolves with null if the server is not installed. */
  readVersion(): Promise<string | null>;
}

const OPTIONAL_SERVERS: readonly OptionalServer[] = [
  { name: 'PostgreSQL', systems: ['bullmq-postgres'], packageName: 'postgresql', readVersion: readPostgresVersion },
  {
    name: 'Redis',
    systems: ['bullmq-redis', 'bullmq-redis-majority', 'bullmq-redis-replicated', 'bullmq-redis-memory'],
    packageName: 'redis',
    readVersion: readRedisVersion,
  },
];

/**
 * Returns the selected systems that can run, and the names and versions of the optional servers that they use.
 * @throws Error if no selected system can run, or if Redis is too old for a selected system
 */
export async function findRunnableSystems(selected: readonly SystemId[], onMissing: (text: string) => void) {
  let systems = selected;
  const versions: string[] = [];
  for (const server of OPTIONAL_SERVERS) {
    const dependents = systems.filter((system) => server.systems.includes(system));
    if (dependents.length === 0) continue;
    const version = await server.readVersion();
    if (version !== null) {
      if (dependents.includes('bullmq-redis-majority')) checkMajoritySupport(version);
      versions.push(`${server.name} ${version}`);
      continue;
    }
    systems = systems.filter((system) => !dependents.includes(system));
    onMissing(
      `Skipping ${dependents.join(' and ')}: ${server.name} was not found through PATH. Install it with ` +
        `\`sudo apt install ${server.packageName}\` (Debian, Ubuntu) or \`brew install ${server.packageName}\` (macOS).`,
    );
  }
  if (systems.length === 0) throw new Error('none of the selected systems is installed');
  return { systems, versions };
}
