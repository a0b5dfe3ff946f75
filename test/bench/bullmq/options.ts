/** The command line of the comparison with BullMQ. */
import { parseArgs } from 'node:util';
import { ARRIVAL_LOADS, type Latency } from './arrival-loads.js';
import type { Load } from './load.js';
import { SYSTEM_IDS, SYSTEM_TITLES, type SystemId } from './systems.js';
import { THROUGHPUT_LOADS, type ThroughputLoad } from './throughput-loads.js';

const DEFAULTS = { runs: '5', seconds: '0.8', warmUp: '5000' };
/** With a shorter run, a worker could receive its whole backlog at once. */
const SECONDS_MIN = 0.05;
/** With a longer run, a fast machine could fill a Concord queue, which holds a million messages. */
const SECONDS_MAX = 5;

export const USAGE = `Usage: npm run bench:bullmq -- [options]

Run the same job loads on Concord and on BullMQ, and print the medians as Markdown tables. If Redis or
PostgreSQL is not installed, the systems that need it are skipped.

  --runs <count>      measure each load this many times on each system (default: ${DEFAULTS.runs})
  --seconds <number>  set the duration of one measurement, from ${SECONDS_MIN} to ${SECONDS_MAX} (default: ${DEFAULTS.seconds})
  --warm-up <jobs>    run about this many jobs before measuring a load with one job at a time (default: ${DEFAULTS.warmUp})
  --only <pattern>    run only the loads whose titles match this regular expression, ignoring case (default: all)
  --systems <names>   measure only the systems in this comma-separated list (default: all)
  --help              show this text

Systems:
${SYSTEM_IDS.map((system) => `  ${system.padEnd(25)}${SYSTEM_TITLES[system]}`).join('\n')}`;

export interface ComparisonOptions {
  readonly isHelp: boolean;
  readonly runs: number;
  readonly seconds: number;
  readonly warmUpJobs: number;
  readonly systems: readonly SystemId[];
  readonly throughputLoads: readonly ThroughputLoad[];
  readonly arrivalLoads: readonly Load<Latency>[];
}

/** @throws Error if an option is unknown or has an invalid value */
export function parseOptions(args: readonly string[]): ComparisonOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      runs: { type: 'string', default: DEFAULTS.runs },
      seconds: { type: 'string', default: DEFAULTS.seconds },
      'warm-up': { type: 'string', default: DEFAULTS.warmUp },
      only: { type: 'string', default: '' },
      systems: { type: 'string', default: SYSTEM_IDS.join() },
      help: { type: 'boolean', default: false },
    },
  });
  const runs = Number(values.runs);
  if (!Number.isInteger(runs) || runs < 1) throw new Error(`--runs must be a positive integer, got ${values.runs}`);
  const seconds = Number(values.seconds);
  if (!(seconds >= SECONDS_MIN && seconds <= SECONDS_MAX))
    throw new Error(`--seconds must be a number from ${SECONDS_MIN} to ${SECONDS_MAX}, got ${values.seconds}`);
  if (!/^\d+$/.test(values['warm-up'])) throw new Error(`--warm-up must be a number of jobs, got ${values['warm-up']}`);

  const pattern = new RegExp(values.only, 'i');
  const isSelected = ({ title }: Load<unknown>) => pattern.test(title);
  const allLoads = [...THROUGHPUT_LOADS, ...ARRIVAL_LOADS];
  if (!allLoads.some(isSelected)) {
    const titles = allLoads.map(({ title }) => `\n  ${title}`).join('');
    throw new Error(`--only ${values.only} matches no load. The loads are:${titles}`);
  }
  return {
    isHelp: values.help,
    runs,
    seconds,
    warmUpJobs: Number(values['warm-up']),
    systems: parseSystems(values.systems),
    throughputLoads: THROUGHPUT_LOADS.filter(isSelected),
    arrivalLoads: ARRIVAL_LOADS.filter(isSelected),
  };
}

function parseSystems(list: string): SystemId[] {
  const names = list.split(',');
  if (!names.every((name) => Object.hasOwn(SYSTEM_TITLES, name)))
    throw new Error(`--systems must be a comma-separated list of ${SYSTEM_IDS.join(', ')}, got ${list}`);
  return SYSTEM_IDS.filter((system) => names.includes(system));
}
