/** The command line of the comparison with Redis and etcd. */
import { parseArgs } from 'node:util';

const DEFAULTS = { runs: '5', seconds: '1' };
const SECONDS_MAX = 10;
const LOAD_IDS = ['increments', 'watch-1', 'watch-1000', 'election', 'http-puts'] as const;
export type LoadId = (typeof LOAD_IDS)[number];

export const USAGE = `Usage: npm run bench:coordination -- [options]

Compare counters with Redis, and watches, elections and HTTP puts with etcd, and print the results as Markdown tables.
Needs redis-server and etcd in PATH, and the package etcd3.

  --runs <count>      measure each load this many times on each system (default: ${DEFAULTS.runs})
  --seconds <number>  set the duration of one measurement, up to ${SECONDS_MAX} (default: ${DEFAULTS.seconds})
  --only <load>       run only this load, and repeat the option for several: ${LOAD_IDS.join(', ')} (default: all)
  --help              show this text`;

export interface ComparisonOptions {
  readonly isHelp: boolean;
  readonly runs: number;
  readonly seconds: number;
  readonly loads: readonly LoadId[];
}

/** @throws Error if an option is unknown or has an invalid value */
export function parseOptions(args: readonly string[]): ComparisonOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      runs: { type: 'string', default: DEFAULTS.runs },
      seconds: { type: 'string', default: DEFAULTS.seconds },
      only: { type: 'string', multiple: true, default: [...LOAD_IDS] },
      help: { type: 'boolean', default: false },
    },
  });
  const runs = Number(values.runs);
  if (!Number.isInteger(runs) || runs < 1) throw new Error(`--runs must be a positive integer, got ${values.runs}`);
  const seconds = Number(values.seconds);
  if (!(seconds > 0 && seconds <= SECONDS_MAX))
    throw new Error(`--seconds must be a positive number up to ${SECONDS_MAX}, got ${values.seconds}`);
  const unknown = values.only.find((name) => !LOAD_IDS.some((id) => id === name));
  if (unknown !== undefined) throw new Error(`--only must be one of ${LOAD_IDS.join(', ')}, got ${unknown}`);
  return { isHelp: values.help, runs, seconds, loads: LOAD_IDS.filter((id) => values.only.includes(id)) };
}
