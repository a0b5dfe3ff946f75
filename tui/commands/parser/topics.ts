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

export const HELP_TOPICS: Readonly<Record<string, readonly SubcommandName[]>> = {
  Queues: [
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
  'Dead-letter queue': ['reject', 'dead', 'redrive'],
  'Job results and events': ['result', 'events'],
  Schedules: ['schedule', 'schedules', 'unschedule'],
  Flows: ['flow', 'children'],
  'Job state and limits': ['job-update', 'job-log', 'queue-partition'],
  'Locks and semaphores': [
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
  ],
  'Leader election': ['election', 'observe', 'campaign', 'resign'],
  'Keys and cache': ['read', 'write', 'cas', 'del', 'keys', 'cache', 'lines', 'line', 'evict'],
  'Counters and expiry': ['increment', 'ttl', 'expire'],
  'Watches and transactions': ['watch', 'register', 'transaction'],
  Files: ['put', 'get', 'cat', 'append', 'ls', 'stat', 'rm', 'mv', 'versions', 'revert', 'verify', 'repair', 'scrub'],
  Monitoring: [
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
  Administration: [
    'backup',
    'import',
    'export',
    'gateway',
    'compact',
    'add',
    'invite',
    'remove',
    'replicas',
    'transfer',
    'users',
    'user',
    'session',
    'certs',
    'compare',
    'skip',
  ],
  'Local cluster': ['up', 'down', 'start', 'stop', 'restart', 'kill', 'pause', 'resume'],
  'Fault injection': ['partition', 'slow', 'lose', 'fill', 'throw', 'rot', 'faults', 'heal', 'drill'],
  'Scripts and benchmarks': ['exec', 'run', 'bench'],
  Terminal: ['use', 'focus', 'panel', 'browse', 'rewind', 'clear', 'save', 'replay', 'completion', 'help', 'exit'],
};

/** True if the subcommand is declared in `cli/`, and does not derive from a command's definition. */
export function hasShellForm(name: string): name is ShellFormName {
  return isShellOnly(name) || (COMMANDS_WITH_SHELL_FORM as readonly string[]).includes(name);
}

export function isShellOnly(name: string): name is ShellOnlyName {
  return (SHELL_ONLY_COMMANDS as readonly string[]).includes(name);
}
