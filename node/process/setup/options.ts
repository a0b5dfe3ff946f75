/** Parses the command line of `concord-node setup`. */
import { Command } from 'commander';
import { usageError } from '../startup/load-identity.js';

export const DEFAULT_PORT = 7101;
export const DEFAULT_DATA = '/var/lib/concord';

/** The setup options that become node settings of the same name. */
export const SETTING_OPTIONS = [
  'id',
  'cluster',
  'listen',
  'advertise',
  'http',
  'zone',
  'replicas',
  'shards',
  'data',
] as const;

export type SetupOptions = { readonly [Name in (typeof SETTING_OPTIONS)[number] | 'from']?: string } & {
  readonly updateService?: true;
};

export function parseSetupOptions(args: readonly string[]): SetupOptions {
  const command = new Command('concord-node setup')
    .description(
      'Set up a node on this machine. With an invitation on standard input it joins that cluster; otherwise it starts a new one.',
    )
    .option('--id <name>', 'name of the node (default: n1, or the next unused number)')
    .option(
      '--advertise <host:port>',
      "address at which other machines reach the node (default: this machine's address, if it has only one)",
    )
    .option('--listen <host:port>', `address to listen on (default: all addresses, port ${DEFAULT_PORT})`)
    .option('--http <host:port>', 'serve /metrics, /healthz and /readyz on this address (default: none)')
    .option('--zone <name>', 'failure domain of the node, such as a rack (default: none)')
    .option('--data <directory>', `data directory, on a local disk (default: ${DEFAULT_DATA})`)
    .option('--cluster <name>', 'name of a new cluster (default: concord)')
    .option('--replicas <n>', 'replication factor of a new cluster (default: 3)')
    .option(
      '--shards <n>',
      "number of shards of a new cluster (default: 4); with --from, a multiple of the backup's (default: the same)",
    )
    .option('--from <file>', 'restore a backup as a new cluster; - reads it from standard input')
    .option('--update-service', 'rewrite the systemd unit of a machine that is set up, and change nothing else');
  return parseCommand<SetupOptions>(command, args);
}

/** Exits the process on `--help`. @throws ConcordError USAGE */
export function parseCommand<Options extends object>(command: Command, args: readonly string[]): Options {
  command.configureOutput({ writeErr: () => {} }).exitOverride((error) => {
    if (error.exitCode === 0) process.exit(0);
    throw usageError(error.message.replace(/^error: /, ''));
  });
  return command.parse([...args], { from: 'user' }).opts() as Options;
}

export function toNodeFlags(options: SetupOptions): string[] {
  return SETTING_OPTIONS.flatMap((name) => (options[name] === undefined ? [] : [`--${name}=${options[name]}`]));
}
