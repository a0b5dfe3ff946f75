/** The command line of the comparison with Redis and etcd. */
import { Option } from 'commander';
import { createComparisonCommand } from '../comparisons.js';

const LOAD_IDS = ['increments', 'watch-1', 'watch-1000', 'election', 'http-puts'] as const;
export type LoadId = (typeof LOAD_IDS)[number];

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
      'Compare counters with Redis, and watches, elections and HTTP puts with etcd. Needs redis-server and etcd in ' +
        'PATH, and the package etcd3.',
    )
    .addOption(new Option('--only <load...>', 'run only these loads').choices(LOAD_IDS))
    .parse(args, { from: 'user' })
    .opts<{ runs: number; seconds: number; only?: readonly LoadId[] }>();
  return { runs, seconds, loads: LOAD_IDS.filter((id) => only.includes(id)) };
}
