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
    ['queue', loadCommand('queue', 'durable enqueues', [sizeOption('queue'), queuesOption()], QUEUE_HELP)],
    ['read', loadCommand('read', 'linearizable reads of the size of a queue', [sizeOption('read')], READ_HELP)],
    ['lock', loadCommand('lock', 'locks acquired and released', [namesOption()], LOCK_HELP)],
    ['cache', stepsCommand('cache', 'hits, writes and misses of the cache', CACHE_HELP)],
    ['work', stepsCommand('work', 'messages taken and acknowledged by workers', WORK_HELP)],
    ['file', fileCommand()],
    ['failover', failoverCommand()],
    ['idle', idleCommand()],
    ['compare', compareCommand()],
  ];
}

/** What `concord bench` says of itself. */
export const BENCH_DESCRIPTION = 'measure a cluster: throughput, latency, failover, rest';

function loadCommand(kind: BenchKind, description: string, own: readonly Option[], help: readonly string[]): Command {
  const command = new Command(kind).description(description);
  for (const option of depthOptions(kind, 'connections, each with its own session')) command.addOption(option);
  command
    .option('--profile', 'processor time of each process beside its budget')
    .addOption(new Option('--slow-disk <time>', 'every sync takes at least so long: 2ms, 10ms').argParser(slowDisk));
  for (const option of own) command.addOption(option);
  return finished(command, [...help, ...LOAD_HELP]);
}

function compareCommand(): Command {
  const command = new Command('compare').description('the same load on Concord and other servers, in turns');
  for (const option of depthOptions('compare', 'connections to each server')) command.addOption(option);
  command
    .addOption(
      new Option('--runs <n>', `turns of each server (default ${BENCH_DEFAULTS.compare.runs})`).argParser(
        between(1, RUNS_MAX),
      ),
    )
    .addOption(sizeOption('compare'));
  return finished(command, COMPARE_HELP);
}

function failoverCommand(): Command {
  const command = new Command('failover')
    .description('leaders killed and paused: how long a client waits')
    .addOption(new Option('--trials <n>', 'of each fault (default 10)').argParser(between(1, TRIALS_MAX)));
  return finished(command, FAILOVER_HELP);
}

function stepsCommand(kind: BenchKind, description: string, help: readonly string[]): Command {
  const command = new Command(kind)
    .description(description)
    .addOption(secondsOption(`measured for each (default ${BENCH_DEFAULTS[kind].seconds})`))
    .addOption(sizeOption(kind));
  return finished(command, help);
}

function fileCommand(): Command {
  const { size, files } = BENCH_DEFAULTS.file;
  const { file_bytes_max, files_max } = FILES.limits;
  const command = new Command('file')
    .description('a large file and small ones, put on all nodes')
    .addOption(
      new Option('--size <bytes>', `of the large one (default ${size})`).argParser(between(1, file_bytes_max.value)),
    )
    .addOption(new Option('--files <n>', `small ones (default ${files})`).argParser(between(1, files_max.value / 2)));
  return finished(command, FILE_HELP);
}

function idleCommand(): Command {
  const command = new Command('idle')
    .description('what a cluster costs that nobody uses')
    .addOption(secondsOption(`measured (default ${BENCH_DEFAULTS.idle.seconds})`))
    .addOption(
      new Option('--rest <n>', `seconds of rest before (default ${BENCH_DEFAULTS.idle.rest})`).argParser(
        between(0, SECONDS_MAX),
      ),
    );
  return finished(command, IDLE_HELP);
}

function depthOptions(kind: BenchKind, connections: string): Option[] {
  const { seconds, clients, inFlight } = BENCH_DEFAULTS[kind];
  const under_way = `commands under way at once, of all clients together (default ${inFlight})`;
  return [
    new Option('--clients <n>', `${connections} (default ${clients})`).argParser(between(1, CLIENTS_MAX)),
    new Option('--in-flight <n,...>', under_way).argParser(depths),
    secondsOption(`measured for each depth (default ${seconds})`),
  ];
}

function sizeOption(kind: BenchKind): Option {
  return new Option('--size <bytes>', `bytes of a message (default ${BENCH_DEFAULTS[kind].size})`).argParser(
    between(0, SIZE_MAX),
  );
}

function namesOption(): Option {
  return new Option('--names <n>', 'locks that all share (default 0: each its own)').argParser(between(0, NAMES_MAX));
}

function queuesOption(): Option {
  const what = 'queues that share the messages: q0, q1, ... (default 1: the queue `default`)';
  return new Option('--queues <n>', what).argParser(between(1, QUEUES_MAX));
}

function secondsOption(what: string): Option {
  return new Option('--seconds <n>', what).argParser((text) => {
    const value = Number(text);
    if (/^\d+(\.\d)?$/.test(text) && value > 0 && value <= SECONDS_MAX) return value;
    throw new InvalidArgumentError(`Expected seconds from 0.1 to ${SECONDS_MAX}.`);
  });
}

function finished(command: Command, help: readonly string[]): Command {
  return addOptions(command).addHelpText('after', `\n${help.join('\n')}`);
}

const QUEUE_HELP = [
  'Only enqueues count: each is answered when it is durable on a majority. What',
  'was acknowledged has to be there at the end, in every queue. Between depths, and',
  'when the queues hold many, their messages are dequeued again.',
];
const READ_HELP = [`The queue holds ${MESSAGES_READ_OVER} messages of --size bytes meanwhile.`];
const LOCK_HELP = [
  'A cycle of acquire and release counts as one command. Where locks are shared,',
  'handed over is the time from the release to the next holder.',
];
const LOAD_HELP = [
  'The cluster is one made for it, or that of --connect: there the queues that are',
  'used have to be empty, and are left so. The load comes from a process of its',
  'own, after 2 s that do not count. --slow-disk needs nodes that were started with --faults.',
  'Figures of other programs on this machine are in "others", in cores.',
];
const FAILOVER_HELP = [
  'In a cluster made for it, with default settings: from the order to kill (then',
  'to pause) the leader to the next command that is acknowledged. One client sends',
  'one command after the other and retries by itself.',
];
const CACHE_HELP = [
  'Hits of a node: 64 connections with one read in flight each. Hits in the program:',
  'looks into a near cache. A miss is a read of what another node has just written.',
];
const WORK_HELP = [
  'One worker of the library with 64 messages in hand, which takes and acknowledges',
  'several by one command; the same where the queue keeps events, results, or has',
  'limits, which it never reaches. "CPU us" is the processor time of a message, of all',
  'nodes and the worker. Then the time from a produce to a worker that waits, beside',
  'that of an enqueue. The queue `bench` has to be empty, and is left so.',
];
const FILE_HELP = [
  'Small files have 4 KiB, and 64 are put at once. Each file counts when every node',
  'has all of it on its disk.',
];
const IDLE_HELP = [
  'The cluster is one made for it, or that of --connect. A node that has just been',
  'started goes on compiling for up to two minutes, at twice the cost.',
];
const COMPARE_HELP = [
  'Writes of --size bytes, over as many connections, to Concord and to those of etcd,',
  'ZooKeeper, RabbitMQ and Redis that are installed. All are started here, on free ports',
  'of this machine with data in a temporary folder, which takes up to a minute; they rest',
  'between their turns, and are gone at the end. Redis is one server that keeps values in',
  'memory only. The others have three nodes each, and answer when a write is on the disks',
  'of a majority.',
  'Concord and RabbitMQ put messages into a queue, which is emptied between depths and',
  'when it holds many; the others set the values of up to 1000 keys, again and again.',
  'The load comes from a process of its own, after 2 s that do not count. "load core"',
  'is the part of a core that it takes: near 1 it is what is measured.',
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
      `--in-flight ${wrong}: ${clients} clients can have ${depth_max} commands under way.`,
    );
  if (kind === 'failover' && options.connect.length > 0)
    throw new ConcordError('USAGE', 'bench failover kills nodes: it takes no --connect, only a cluster made for it.');
  if (kind === 'compare' && options.connect.length > 0)
    throw new ConcordError('USAGE', 'bench compare takes no --connect: it starts each server itself, on this machine.');
  return { inFlight, size, names, queues, seconds, rest, clients, profile, slowDisk, trials, files, runs };
}

function depths(text: string): number[] {
  const list = text.split(',');
  if (list.length > DEPTHS_MAX) throw new InvalidArgumentError(`At most ${DEPTHS_MAX} depths.`);
  return list.map(between(1, CLIENTS_MAX * LIMITS.window_max));
}

function slowDisk(text: string): number {
  const ms = durationOf(text);
  if (ms !== undefined && ms > 0 && ms <= SLOW_DISK_MS_MAX) return ms;
  throw new InvalidArgumentError(`Expected a time of 1ms to ${SLOW_DISK_MS_MAX}ms.`);
}

function between(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected a whole number from ${min} to ${max}.`);
  };
}
