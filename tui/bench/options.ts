/** The options of `concord bench`, kind by kind. */
import { Command, InvalidArgumentError, Option } from 'commander';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { FILES } from '../../protocol/services/files.js';
import { durationOf } from '../grammar/value.js';
import { addOptions, type ShellOptions } from '../options.js';
import { MESSAGES_READ_OVER } from './loads.js';

/** The kinds of bench. */
export const BENCHES = ['queue', 'read', 'lock', 'cache', 'work', 'file', 'failover', 'idle', 'compare'] as const;
export type BenchKind = (typeof BENCHES)[number];

/** What to measure. A kind takes those that mean something to it. */
export interface BenchOptions {
  /** Commands under way at once, of all clients together; measured one after the other. */
  readonly inFlight: readonly number[];
  /** Bytes of a message. */
  readonly size: number;
  /** Locks that all places of a pipeline share; 0: each has its own. */
  readonly names: number;
  /** Queues that share the enqueues. */
  readonly queues: number;
  /** Time measured for each depth, after the warm-up, s. */
  readonly seconds: number;
  /** Time that nothing is asked of a cluster before it is measured, s. */
  readonly rest: number;
  /** Connections, each with a session of its own. */
  readonly clients: number;
  /** Processor time beside its budget. */
  readonly profile: boolean;
  /** What a sync takes at least, ms; 0 for the disk as it is. */
  readonly slowDisk: number;
  /** Of each fault. */
  readonly trials: number;
  /** Small files. */
  readonly files: number;
  /** Turns of each server. */
  readonly runs: number;
}

const LOAD_DEFAULTS: BenchOptions = {
  inFlight: [64],
  size: 256,
  names: 0,
  queues: 1,
  seconds: 10,
  rest: 120,
  clients: 8,
  profile: false,
  slowDisk: 0,
  trials: 10,
  files: 0,
  runs: 0,
};

/** The options of each kind when none is given. */
export const BENCH_DEFAULTS: Readonly<Record<BenchKind, BenchOptions>> = {
  queue: LOAD_DEFAULTS,
  read: LOAD_DEFAULTS,
  lock: LOAD_DEFAULTS,
  cache: { ...LOAD_DEFAULTS, seconds: 3 },
  work: { ...LOAD_DEFAULTS, seconds: 3 },
  file: { ...LOAD_DEFAULTS, size: 256 << 20, files: 10_000 },
  failover: LOAD_DEFAULTS,
  idle: { ...LOAD_DEFAULTS, seconds: 20 },
  compare: { ...LOAD_DEFAULTS, inFlight: [1, 64, 512], seconds: 3, runs: 3 },
};

const CLIENTS_MAX = 64;
const SECONDS_MAX = 3600;
const DEPTHS_MAX = 16;
const TRIALS_MAX = 1000;
const RUNS_MAX = 100;
const NAMES_MAX = 10_000;
const QUEUES_MAX = 1000;
const SLOW_DISK_MS_MAX = 1000;
/** A body carries some bytes besides the message. */
const SIZE_MAX = LIMITS.body_bytes_max - 64;

/** The subcommands: `concord bench queue`, and so on. */
export function benchCommands(): [BenchKind, Command][] {
  return [
    ['queue', loadCommand('queue', 'measure durable enqueues', [sizeOption('queue'), queuesOption()], QUEUE_HELP)],
    ['read', loadCommand('read', 'measure linearizable reads of the size of a queue', [sizeOption('read')], READ_HELP)],
    ['lock', loadCommand('lock', 'measure lock acquire and release cycles', [namesOption()], LOCK_HELP)],
    ['cache', stepsCommand('cache', 'measure cache hits, writes and misses', CACHE_HELP)],
    ['work', stepsCommand('work', 'measure worker throughput and delivery latency', WORK_HELP)],
    ['file', fileCommand()],
    ['failover', failoverCommand()],
    ['idle', idleCommand()],
    ['compare', compareCommand()],
  ];
}

/** What `concord bench` says of itself. */
export const BENCH_DESCRIPTION = 'measure throughput, latency, failover time and idle cost';

function loadCommand(kind: BenchKind, description: string, own: readonly Option[], help: readonly string[]): Command {
  const command = new Command(kind).description(description);
  for (const option of depthOptions(kind, 'number of connections, each with its own session'))
    command.addOption(option);
  command
    .option('--profile', 'compare the CPU time of each process with its budget')
    .addOption(
      new Option('--slow-disk <time>', 'simulate a slow disk: minimum duration of each sync, such as 10ms').argParser(
        slowDisk,
      ),
    );
  for (const option of own) command.addOption(option);
  return finished(command, [...help, ...LOAD_HELP]);
}

function compareCommand(): Command {
  const command = new Command('compare').description('run the same write load against Concord and other servers');
  for (const option of depthOptions('compare', 'number of connections to each server')) command.addOption(option);
  command
    .addOption(
      new Option('--runs <n>', `number of runs per server (default: ${BENCH_DEFAULTS.compare.runs})`).argParser(
        between(1, RUNS_MAX),
      ),
    )
    .addOption(sizeOption('compare'));
  return finished(command, COMPARE_HELP);
}

function failoverCommand(): Command {
  const command = new Command('failover')
    .description('measure how long a client waits after the leader is killed or paused')
    .addOption(
      new Option('--trials <n>', 'number of trials per kind of fault (default: 10)').argParser(between(1, TRIALS_MAX)),
    );
  return finished(command, FAILOVER_HELP);
}

function stepsCommand(kind: BenchKind, description: string, help: readonly string[]): Command {
  const command = new Command(kind)
    .description(description)
    .addOption(secondsOption(`duration of each measurement (default: ${BENCH_DEFAULTS[kind].seconds})`))
    .addOption(sizeOption(kind));
  return finished(command, help);
}

function fileCommand(): Command {
  const { size, files } = BENCH_DEFAULTS.file;
  const { file_bytes_max, files_max } = FILES.limits;
  const command = new Command('file')
    .description('measure writing one large file and many small files to all nodes')
    .addOption(
      new Option('--size <bytes>', `size of the large file (default: ${size})`).argParser(
        between(1, file_bytes_max.value),
      ),
    )
    .addOption(
      new Option('--files <n>', `number of small files (default: ${files})`).argParser(between(1, files_max.value / 2)),
    );
  return finished(command, FILE_HELP);
}

function idleCommand(): Command {
  const command = new Command('idle')
    .description('measure the CPU and memory use of an idle cluster')
    .addOption(secondsOption(`duration of the measurement (default: ${BENCH_DEFAULTS.idle.seconds})`))
    .addOption(
      new Option('--rest <n>', `seconds to wait before measuring (default: ${BENCH_DEFAULTS.idle.rest})`).argParser(
        between(0, SECONDS_MAX),
      ),
    );
  return finished(command, IDLE_HELP);
}

function depthOptions(kind: BenchKind, connections: string): Option[] {
  const { seconds, clients, inFlight } = BENCH_DEFAULTS[kind];
  const under_way = `concurrent commands across all clients; each value is measured separately (default: ${inFlight})`;
  return [
    new Option('--clients <n>', `${connections} (default: ${clients})`).argParser(between(1, CLIENTS_MAX)),
    new Option('--in-flight <n,...>', under_way).argParser(depths),
    secondsOption(`duration of the measurement for each --in-flight value (default: ${seconds})`),
  ];
}

function sizeOption(kind: BenchKind): Option {
  return new Option(
    '--size <bytes>',
    `size of each message or value (default: ${BENCH_DEFAULTS[kind].size})`,
  ).argParser(between(0, SIZE_MAX));
}

function namesOption(): Option {
  return new Option(
    '--names <n>',
    'number of locks that the clients compete for (default: 0, no contention)',
  ).argParser(between(0, NAMES_MAX));
}

function queuesOption(): Option {
  const what = 'number of queues to write to, named q0, q1, ... (default: 1, the queue `default`)';
  return new Option('--queues <n>', what).argParser(between(1, QUEUES_MAX));
}

function secondsOption(what: string): Option {
  return new Option('--seconds <n>', what).argParser((text) => {
    const value = Number(text);
    if (/^\d+(\.\d)?$/.test(text) && value > 0 && value <= SECONDS_MAX) return value;
    throw new InvalidArgumentError(`Expected a number of seconds from 0.1 to ${SECONDS_MAX}.`);
  });
}

function finished(command: Command, help: readonly string[]): Command {
  return addOptions(command).addHelpText('after', `\n${help.join('\n')}`);
}

const QUEUE_HELP = [
  'Only enqueues are counted. Each is acknowledged once it is on disk on a majority.',
  'At the end, the benchmark checks that the queues hold all acknowledged messages.',
  'It empties the queues between --in-flight values, and whenever they grow large.',
];
const READ_HELP = [`During the measurement, the queue holds ${MESSAGES_READ_OVER} messages of --size bytes.`];
const LOCK_HELP = [
  'One acquire and release counts as one command. With --names, "handed over" is',
  'the time from a release until the next holder has the lock.',
];
const LOAD_HELP = [
  'The benchmark starts a temporary cluster, unless you pass --connect. In that case,',
  'the queues that it uses must be empty, and it leaves them empty. A separate process',
  'generates the load, with a 2 s warm-up. --slow-disk requires nodes started with --faults.',
  'The column "others" is the CPU use of other processes on this machine, in cores.',
];
const FAILOVER_HELP = [
  'Starts a temporary cluster with default settings, and measures the time from',
  'killing (then pausing) the leader until the next acknowledged command. One client',
  'sends one command at a time and retries automatically.',
];
const CACHE_HELP = [
  'Node cache hits use 64 connections with one read in flight each. Near cache hits are',
  'lookups in the client process. A miss reads a key that another node has just written.',
];
const WORK_HELP = [
  'Measures one library worker with 64 messages in flight and batched consumes and acks:',
  'with default settings, with events retained, with results retained, and with limits',
  'that are never reached. "CPU us" is the CPU time per message, summed over all nodes',
  'and the worker. Then measures the latency from a produce to an idle worker, compared',
  'with that of an enqueue. The queue `bench` must be empty, and is left empty.',
];
const FILE_HELP = [
  'Small files are 4 KiB each, and 64 are written concurrently. A file counts as written',
  'when every node has all of it on disk.',
];
const IDLE_HELP = [
  'The benchmark starts a temporary cluster, unless you pass --connect. For up to two',
  'minutes after a node starts, JIT compilation doubles its CPU use.',
];
const COMPARE_HELP = [
  'Sends writes of --size bytes to Concord and to whichever of etcd, ZooKeeper, RabbitMQ',
  'and Redis are installed, over the same number of connections. All servers are started',
  'on free ports of this machine, with data in a temporary directory, which takes up to a',
  'minute. They are measured one at a time and removed at the end. Redis runs as a single',
  'in-memory server. The others have three nodes each, and acknowledge a write once it is',
  'on disk on a majority.',
  'Concord and RabbitMQ append messages to a queue, which is emptied between --in-flight',
  'values and whenever it grows large. The others repeatedly overwrite up to 1000 keys.',
  'A separate process generates the load, with a 2 s warm-up. "load core" is its CPU use',
  'in cores: if that is close to 1, the load generator is the bottleneck.',
];

/** The bench's own among all options. @throws ConcordError USAGE when they do not go together */
export function benchOptions(kind: BenchKind, options: ShellOptions & Partial<BenchOptions>): BenchOptions {
  const { inFlight, size, names, queues, seconds, rest, clients, profile, slowDisk, trials, files, runs } = {
    ...BENCH_DEFAULTS[kind],
    ...options,
  };
  const depth_max = clients * LIMITS.window_max;
  const wrong = inFlight.find((depth) => depth > depth_max);
  if (wrong !== undefined)
    throw new ConcordError(
      'USAGE',
      `--in-flight ${wrong} is too high: ${clients} clients can have at most ${depth_max} commands in flight. Increase --clients.`,
    );
  if (kind === 'failover' && options.connect.length > 0)
    throw new ConcordError(
      'USAGE',
      'bench failover does not accept --connect: it kills nodes, so it starts its own temporary cluster.',
    );
  if (kind === 'compare' && options.connect.length > 0)
    throw new ConcordError(
      'USAGE',
      'bench compare does not accept --connect: it starts every server itself, on this machine.',
    );
  return { inFlight, size, names, queues, seconds, rest, clients, profile, slowDisk, trials, files, runs };
}

function depths(text: string): number[] {
  const list = text.split(',');
  if (list.length > DEPTHS_MAX) throw new InvalidArgumentError(`Expected at most ${DEPTHS_MAX} values.`);
  return list.map(between(1, CLIENTS_MAX * LIMITS.window_max));
}

function slowDisk(text: string): number {
  const ms = durationOf(text);
  if (ms !== undefined && ms > 0 && ms <= SLOW_DISK_MS_MAX) return ms;
  throw new InvalidArgumentError(`Expected a duration from 1ms to ${SLOW_DISK_MS_MAX}ms.`);
}

function between(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected an integer from ${min} to ${max}.`);
  };
}
