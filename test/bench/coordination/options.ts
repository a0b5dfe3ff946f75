/** The command line of the comparison with Redis, etcd and NATS. */
import { Option } from 'commander';
import { createComparisonCommand } from '../comparisons.js';

/** The servers and the optional client package that each load needs. */
export const REQUIREMENTS = {
  increments: ['redis'],
  'watch-1': ['etcd', 'etcd3'],
  'watch-1000': ['etcd', 'etcd3'],
  election: ['etcd', 'etcd3'],
  'http-puts': ['etcd'],
  locks: ['etcd'],
  files: [],
  objects: ['nats'],
  tls: [],
} as const;
export type LoadId = keyof typeof REQUIREMENTS;
const LOAD_IDS = Object.keys(REQUIREMENTS) as LoadId[];

export interface ComparisonOptions {
  readonly runs: number;
  readonly seconds: number;
  readonly loads: readonly LoadId[];
}

/** @throws Error if an option is unknown or has an invalid value */
export function parseOptions(args: readonly string[]): ComparisonOptions {
  const {
    runs,
    seconds,
    only = LOAD_IDS,
  } = createComparisonCommand('bench:coordination', { default: 1, max: 10 })
    .description(
      'Compare counters with Redis, and watches, elections, HTTP puts and locks with etcd, and objects with NATS, ' +
        'and measure files and the cost of TLS. Needs redis-server, etcd and nats-server in PATH, and the package etcd3.',
    )
    .addOption(new Option('--only <load...>', 'run only these loads').choices(LOAD_IDS))
    .parse(args, { from: 'user' })
    .opts<{ runs: number; seconds: number; only?: readonly LoadId[] }>();
  return { runs, seconds, loads: LOAD_IDS.filter((id) => only.includes(id)) };
}
