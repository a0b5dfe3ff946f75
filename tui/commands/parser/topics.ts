/** The topics under which `help`, `concord --help` and the command reference list the commands. */
import type { CommandName } from './command-lookup.js';

/** Subcommands of `concord` that cannot be typed at its interactive prompt. */
export const SHELL_ONLY_COMMANDS = [
  'with-lock',
  'doctor',
  'dashboard',
  'import',
  'export',
  'gateway',
  'invite',
  'certs',
  'up',
  'down',
  'exec',
  'bench',
  'completion',
] as const;

export type ShellOnlyName = (typeof SHELL_ONLY_COMMANDS)[number];

/** Commands of the prompt whose subcommands in a shell have their own arguments and options. */
const COMMANDS_WITH_SHELL_FORM = ['drill', 'run', 'replay'] as const;

export type ShellFormName = ShellOnlyName | (typeof COMMANDS_WITH_SHELL_FORM)[number];
export type SubcommandName = CommandName | ShellOnlyName;

export interface HelpTopic {
  /** The argument of `help`. It must not be the name of a command. */
  readonly name: string;
  readonly title: string;
  readonly commands: readonly SubcommandName[];
}

export const HELP_TOPICS: readonly HelpTopic[] = [
  {
    name: 'jobs',
    title: 'Queues',
    commands: [
      'produce',
      'consume',
      'ack',
      'nack',
      'extend',
      'throttle',
      'peek',
      'job',
      'why',
      'completed',
      'size',
      'queues',
      'queue',
      'purge',
      'enqueue',
      'dequeue',
    ],
  },
  { name: 'dead-letters', title: 'Dead-letter queue', commands: ['reject', 'dead', 'redrive'] },
  { name: 'results', title: 'Job results and events', commands: ['result', 'events'] },
  { name: 'scheduling', title: 'Schedules', commands: ['schedule', 'schedules', 'unschedule'] },
  { name: 'flows', title: 'Flows', commands: ['flow', 'children'] },
  { name: 'limits', title: 'Job state and limits', commands: ['job-update', 'job-log', 'queue-partition'] },
  {
    name: 'locking',
    title: 'Locks and semaphores',
    commands: [
      'acquire',
      'try',
      'release',
      'with-lock',
      'convert',
      'holds',
      'locks',
      'lock',
      'waits',
      'revoke',
      'fence',
      'sem',
      'sems',
    ],
  },
  { name: 'elections', title: 'Leader election', commands: ['election', 'observe', 'campaign', 'resign'] },
  {
    name: 'caching',
    title: 'Keys and cache',
    commands: ['read', 'write', 'cas', 'del', 'keys', 'cache', 'lines', 'line', 'evict'],
  },
  { name: 'counters', title: 'Counters and expiry', commands: ['increment', 'ttl', 'expire'] },
  { name: 'watches', title: 'Watches and transactions', commands: ['watch', 'register', 'transaction'] },
  {
    name: 'files',
    title: 'Files',
    commands: [
      'put',
      'get',
      'cat',
      'append',
      'ls',
      'stat',
      'rm',
      'mv',
      'versions',
      'revert',
      'verify',
      'repair',
      'scrub',
      'lost',
    ],
  },
  {
    name: 'monitoring',
    title: 'Monitoring',
    commands: [
      'status',
      'health',
      'doctor',
      'dashboard',
      'nodes',
      'node',
      'groups',
      'ring',
      'log',
      'tail',
      'metrics',
      'sessions',
      'trace',
      'slowest',
    ],
  },
  {
    name: 'admin',
    title: 'Administration',
    commands: [
      'backup',
      'restore',
      'import',
      'export',
      'gateway',
      'compact',
      'add',
      'invite',
      'remove',
      'replicas',
      'transfer',
      'drain',
      'undrain',
      'users',
      'user',
      'session',
      'certs',
      'compare',
      'skip',
    ],
  },
  {
    name: 'local',
    title: 'Local cluster',
    commands: ['up', 'down', 'start', 'stop', 'restart', 'kill', 'pause', 'resume', 'advance'],
  },
  {
    name: 'failures',
    title: 'Fault injection',
    commands: ['partition', 'slow', 'lose', 'fill', 'throw', 'timeout', 'rot', 'faults', 'heal', 'drill'],
  },
  { name: 'scripts', title: 'Scripts and benchmarks', commands: ['exec', 'run', 'bench'] },
  {
    name: 'terminal',
    title: 'Terminal',
    commands: ['use', 'focus', 'panel', 'browse', 'rewind', 'clear', 'save', 'replay', 'completion', 'help', 'exit'],
  },
];

/** True if the subcommand is declared in `cli/`, and does not derive from a command's definition. */
export function hasShellForm(name: string): name is ShellFormName {
  return isShellOnly(name) || (COMMANDS_WITH_SHELL_FORM as readonly string[]).includes(name);
}

export function isShellOnly(name: string): name is ShellOnlyName {
  return (SHELL_ONLY_COMMANDS as readonly string[]).includes(name);
}
