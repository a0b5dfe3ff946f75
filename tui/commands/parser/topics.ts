/** The topics under which `help`, `concord --help` and the command reference list the commands. */
import type { CommandName } from './command-lookup.js';

/** Subcommands of `concord` that cannot be typed at its interactive prompt. */
export const SHELL_ONLY_COMMANDS = [
  'with-lock',
  'doctor',
  'dashboard',
  'invite',
  'certs',
  'up',
  'down',
  'drill',
  'exec',
  'run',
  'bench',
  'replay',
  'completion',
] as const;

export type ShellOnlyName = (typeof SHELL_ONLY_COMMANDS)[number];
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
    'metrics',
    'sessions',
    'trace',
    'slowest',
  ],
  Administration: [
    'backup',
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
  Terminal: ['use', 'focus', 'save', 'replay', 'completion', 'help', 'exit'],
};

export function isShellOnly(name: string): name is ShellOnlyName {
  return (SHELL_ONLY_COMMANDS as readonly string[]).includes(name);
}
