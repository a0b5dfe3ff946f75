/** The subcommands of `concord bench` and their options. */
import { Command, InvalidArgumentError, Option } from 'commander';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import { SHARDS_DEFAULT } from '../../../../protocol/schema/shards.js';
import { splitList } from '../../../../protocol/util/comma-list.js';
import { addGlobalOptions, type GlobalOptions } from '../../../config/global-options.js';
import { parseDuration } from '../../../syntax/value.js';
import { type LoadParameters, READ_BENCH_QUEUE_LENGTH } from './workloads.js';

export const BENCH_KINDS = ['queue', 'read', 'lock', 'cache', 'work', 'file', 'failover'] as const;
export type BenchKind = (typeof BENCH_KINDS)[number];

/** The options of all benchmarks. Each benchmark uses only those that apply to it. */
export interface BenchOptions extends LoadParameters {
  /** The concurrency levels to measure: numbers of commands in flight across all clients. */
  readonly inFlight: readonly number[];
  /** Duration of each measurement, excluding the warm-up. */
  readonly seconds: number;
  /** Number of connections, each with its own session. */
  readonly clients: number;
  /** The injected minimum duration of a disk sync, in ms; 0 if the disk is not slowed. */
  readonly slowDisk: number;
  readonly trials: number;
  /** Number of small files that `bench file` writes. */
  readonly files: number;
  /** Number of shards of the temporary cluster. */
  readonly shards: number;
}

const LOAD_DEFAULTS: BenchOptions = {
  inFlight: [64],
  size: 256,
  names: 0,
  queues: 1,
  seconds: 10,
  clients: 8,
  slowDisk: 0,
  trials: 10,
  files: 0,
  shards: SHARDS_DEFAULT,
};

export const BENCH_DEFAULTS: Readonly<Record<BenchKind, BenchOptions>> = {
  queue: LOAD_DEFAULTS,
  read: LOAD_DEFAULTS,
  lock: LOAD_DEFAULTS,
  cache: { ...LOAD_DEFAULTS, seconds: 3 },
  work: { ...LOAD_DEFAULTS, seconds: 3 },
  file: { ...LOAD_DEFAULTS, size: 256 << 20, files: 10_000 },
  failover: LOAD_DEFAULTS,
};

export const CLIENTS_MAX = 64;
const SECONDS_MAX = 3600;
const IN_FLIGHT_VALUES_MAX = 16;
const TRIALS_MAX = 1000;
const LOCKS_MAX = 10_000;
const QUEUES_MAX = 1000;
const SLOW_DISK_MS_MAX = 1000;
/** Leaves 64 bytes of a request body for the fields other than the message. */
const MESSAGE_BYTES_MAX = LIMITS.body_bytes_max - 64;

export function createBenchCommands(): [BenchKind, Command][] {
  return BENCH_KINDS.map((kind) => {
    const command = new Command(kind).description(DESCRIPTION_BY_KIND[kind]);
    for (const option of createOptions(kind)) command.addOption(option);
    const shardsHelp = `number of shards of the temporary cluster (default: ${SHARDS_DEFAULT})`;
    command.option('--shards <n>', shardsHelp, integerParser(1, LIMITS.shards_max));
    return [kind, addGlobalOptions(command).addHelpText('after', `\n${HELP_BY_KIND[kind].join('\n')}`)];
  });
}

const DESCRIPTION_BY_KIND: Readonly<Record<BenchKind, string>> = {
  queue: 'measure durable enqueues',
  read: 'measure linearizable reads of the size of a queue',
  lock: 'measure lock acquire and release cycles',
  cache: 'measure cache hits, writes and misses',
  work: 'measure worker throughput and delivery latency',
  file: 'measure writing one large file and many small files to all nodes',
  failover: 'measure how long a client waits after the leader is killed or paused',
};

function createOptions(kind: BenchKind): Option[] {
  const { inFlight, size, seconds, clients, trials, files } = BENCH_DEFAULTS[kind];
  const { file_bytes_max, files_max } = FILE_SERVICE.limits;
  const integer = (flags: string, help: string, fallback: number | string, min: number, max: number) =>
    new Option(flags, `${help} (default: ${fallback})`).argParser(integerParser(min, max));
  const duration = (subject: string) => secondsOption(`duration of ${subject} (default: ${seconds})`);
  const valueSize = integer('--size <bytes>', 'size of each message or value', size, 0, MESSAGE_BYTES_MAX);
  const concurrency = `concurrent commands across all clients; each value is measured separately (default: ${inFlight})`;
  const slowDiskHelp = 'simulate a slow disk: minimum duration of each sync, such as 10ms';
  const load = [
    integer('--clients <n>', 'number of connections, each with its own session', clients, 1, CLIENTS_MAX),
    new Option('--in-flight <n,...>', concurrency).argParser(parseDepths),
    duration('the measurement for each --in-flight value'),
    new Option('--slow-disk <time>', slowDiskHelp).argParser(parseSlowDisk),
  ];
  const queuesHelp = 'number of queues to write to, named q0, q1, ...';
  const namesHelp = 'number of locks that the clients compete for';
  return {
    queue: [...load, valueSize, integer('--queues <n>', queuesHelp, '1, the queue `default`', 1, QUEUES_MAX)],
    read: [...load, valueSize],
    lock: [...load, integer('--names <n>', namesHelp, '0, no contention', 0, LOCKS_MAX)],
    cache: [duration('each measurement'), valueSize],
    work: [duration('each measurement'), valueSize],
    file: [
      integer('--size <bytes>', 'size of the large file', size, 1, file_bytes_max.value),
      integer('--files <n>', 'number of small files', files, 1, files_max.value / 2),
    ],
    failover: [integer('--trials <n>', 'number of trials per kind of fault', trials, 1, TRIALS_MAX)],
  }[kind];
}

export const BENCH_DESCRIPTION = 'measure throughput, latency and failover time';

function secondsOption(help: string): Option {
  return new Option('--seconds <n>', help).argParser((text) => {
    const value = Number(text);
    if (/^\d+(\.\d)?$/.test(text) && value > 0 && value <= SECONDS_MAX) return value;
    throw new InvalidArgumentError(`Expected a number of seconds from 0.1 to ${SECONDS_MAX}.`);
  });
}

const LOAD_HELP = [
  'The benchmark starts a temporary cluster, unless you pass --connect. In that case,',
  'the queues that it uses must be empty, and it leaves them empty. A separate process',
  'generates the load, with a 2 s warm-up. --slow-disk requires nodes started with --faults.',
  'The column "others" is the CPU use of other processes on this machine, in cores.',
];

const HELP_BY_KIND: Readonly<Record<BenchKind, readonly string[]>> = {
  queue: [
    'Only enqueues are counted. Each is acknowledged once it is on disk on a majority.',
    'At the end, the benchmark checks that the queues hold all acknowledged messages.',
    'It empties the queues between --in-flight values, and whenever they grow large.',
    ...LOAD_HELP,
  ],
  read: [`During the measurement, the queue holds ${READ_BENCH_QUEUE_LENGTH} messages of --size bytes.`, ...LOAD_HELP],
  lock: [
    'One acquire and release counts as one command. With --names, "handed over" is',
    'the time from a release until the next holder has the lock.',
    ...LOAD_HELP,
  ],
  cache: [
    'Node cache hits use 64 connections with one read in flight each. Near cache hits are',
    'lookups in the client process. A miss reads a key that another node has just written.',
  ],
  work: [
    'Measures one library worker with 64 messages in flight and batched consumes and acks:',
    'with default settings, with events retained, with results retained, and with limits',
    'that are never reached. "CPU us" is the CPU time per message, summed over all nodes',
    'and the worker. Then measures the latency from a produce to an idle worker, compared',
    'with that of an enqueue. The queue `bench` must be empty, and is left empty.',
  ],
  file: [
    'Small files are 4 KiB each, and 64 are written concurrently. A file counts as written',
    'when every node has all of it on disk.',
  ],
  failover: [
    'Starts a temporary cluster with default settings, and measures the time from',
    'killing (then pausing) the leader until the next acknowledged command. One client',
    'sends one command at a time and retries automatically.',
  ],
};

/** Extracts the benchmark's options and applies its defaults. @throws ConcordError USAGE if options conflict */
export function resolveBenchOptions(kind: BenchKind, options: GlobalOptions & Partial<BenchOptions>): BenchOptions {
  const { inFlight, size, names, queues, seconds, clients, slowDisk, trials, files, shards } = {
    ...BENCH_DEFAULTS[kind],
    ...options,
  };
  const depth_max = clients * LIMITS.window_max;
  const tooHigh = inFlight.find((depth) => depth > depth_max);
  if (tooHigh !== undefined)
    throw new ConcordError(
      'USAGE',
      `--in-flight ${tooHigh} is too high: ${clients} clients can have at most ${depth_max} commands in flight. Increase --clients.`,
    );
  if (kind === 'failover' && options.connect.length > 0)
    throw new ConcordError(
      'USAGE',
      'bench failover does not accept --connect: it kills nodes, so it starts its own temporary cluster.',
    );
  if (options.shards !== undefined && options.connect.length > 0)
    throw new ConcordError(
      'USAGE',
      '--shards cannot be combined with --connect: the shard count of an existing cluster is fixed. Omit one of them.',
    );
  return { inFlight, size, names, queues, seconds, clients, slowDisk, trials, files, shards };
}

export function parseDepths(text: string): number[] {
  const list = splitList(text);
  if (list.length > IN_FLIGHT_VALUES_MAX)
    throw new InvalidArgumentError(`Expected at most ${IN_FLIGHT_VALUES_MAX} values.`);
  return list.map(integerParser(1, CLIENTS_MAX * LIMITS.window_max));
}

function parseSlowDisk(text: string): number {
  const ms = parseDuration(text);
  if (ms !== undefined && ms > 0 && ms <= SLOW_DISK_MS_MAX) return ms;
  throw new InvalidArgumentError(`Expected a duration from 1ms to ${SLOW_DISK_MS_MAX}ms.`);
}

export function integerParser(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected an integer from ${min} to ${max}.`);
  };
}
