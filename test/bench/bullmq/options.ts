/** The command line of the comparison with BullMQ. */
import { InvalidArgumentError } from 'commander';
import { parseInteger, parsePositiveInteger } from '../../support/command-line.js';
import { createComparisonCommand } from '../comparisons.js';
import { ARRIVAL_LOADS, CALL_LOADS, type Latency } from './arrival-loads.js';
import { FLEET_TITLE, type FleetSettings } from './fleet.js';
import type { Load } from './load.js';
import { SYSTEM_IDS, SYSTEM_TITLES, type SystemId } from './systems.js';
import { THROUGHPUT_LOADS, type ThroughputLoad } from './throughput-loads.js';

/** With a longer run, a fast machine could fill a Concord queue, which holds a million messages. */
const SECONDS_MAX = 5;

export interface ComparisonOptions {
  readonly runs: number;
  readonly seconds: number;
  /** 0 skips every warm-up. */
  readonly warmUpJobs: number;
  readonly systems: readonly SystemId[];
  readonly throughputLoads: readonly ThroughputLoad[];
  readonly arrivalLoads: readonly Load<Latency>[];
  readonly callLoads: readonly Load<Latency>[];
  /** Undefined if the fleet is not selected. */
  readonly fleet: FleetSettings | undefined;
}

interface Flags extends Pick<ComparisonOptions, 'runs' | 'seconds' | 'systems'>, Omit<FleetSettings, 'seconds'> {
  readonly warmUp: number;
  readonly only: string;
  readonly fleetSeconds: number;
}

/** @throws Error if an option is unknown or has an invalid value */
export function parseOptions(args: readonly string[]): ComparisonOptions {
  const { runs, seconds, warmUp, only, systems, instances, queues, rates, fleetSeconds } = createComparisonCommand(
    'bench:bullmq',
    {
      default: 0.8,
      max: SECONDS_MAX,
    },
  )
    .description('Run the same job loads on Concord and on BullMQ. Systems whose server is not installed are skipped.')
    .option(
      '--warm-up <jobs>',
      'run about this many jobs before measuring the fleet or a load with one job at a time; 0 skips every warm-up',
      (text) => parseInteger(text, 0),
      5000,
    )
    .option('--only <pattern>', 'run only the loads whose titles match this regular expression, ignoring case', '.')
    .option('--systems <names>', 'measure only the systems in this comma-separated list', parseSystems, SYSTEM_IDS)
    .option('--instances <count>', 'run this many application instances in the fleet', parsePositiveInteger, 20)
    .option(
      '--queues <count>',
      'give each instance a worker and a listener on this many queues',
      parsePositiveInteger,
      20,
    )
    .option(
      '--rates <list>',
      'measure the fleet at these comma-separated rates, in jobs/s; 0 is idle',
      (list) => list.split(',').map((text) => parseInteger(text, 0)),
      [0, 20],
    )
    // The default covers one of each worker's stalled checks.
    .option(
      '--fleet-seconds <count>',
      'measure the idle fleet for this long, and each other rate for half as long',
      parsePositiveInteger,
      30,
    )
    .parse(args, { from: 'user' })
    .opts<Flags>();

  const pattern = new RegExp(only, 'i');
  const isSelected = ({ title }: Pick<Load<unknown>, 'title'>) => pattern.test(title);
  const allLoads = [{ title: FLEET_TITLE }, ...CALL_LOADS, ...THROUGHPUT_LOADS, ...ARRIVAL_LOADS];
  if (!allLoads.some(isSelected)) {
    const titles = allLoads.map(({ title }) => `\n  ${title}`).join('');
    throw new Error(`--only ${only} matches no load. The loads are:${titles}`);
  }
  return {
    runs,
    seconds,
    warmUpJobs: warmUp,
    systems,
    throughputLoads: THROUGHPUT_LOADS.filter(isSelected),
    arrivalLoads: ARRIVAL_LOADS.filter(isSelected),
    callLoads: CALL_LOADS.filter(isSelected),
    fleet: pattern.test(FLEET_TITLE) ? { instances, queues, rates, seconds: fleetSeconds } : undefined,
  };
}

function parseSystems(list: string): readonly SystemId[] {
  const names = list.split(',');
  if (!names.every((name) => Object.hasOwn(SYSTEM_TITLES, name)))
    throw new InvalidArgumentError(`Expected a comma-separated list of ${SYSTEM_IDS.join(', ')}.`);
  return SYSTEM_IDS.filter((system) => names.includes(system));
}
