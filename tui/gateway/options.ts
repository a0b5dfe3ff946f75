/** The command line of `concord gateway`. Every start of the CLI loads this file, so it must not import the server. */
import { Command, InvalidArgumentError } from 'commander';
import { isAddress } from '../../protocol/platform/address.js';
import { addGlobalOptions } from '../config/global-options.js';

export interface GatewayOptions {
  readonly listen?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly insecure?: boolean;
  readonly allowHost?: readonly string[];
  readonly accessLog?: boolean;
}

export const DEFAULT_LISTEN = '127.0.0.1:7180';

const UNUSED_OPTIONS = ['secret-file', 'plain', 'ascii', 'no-follow', 'stop-on-error'];

const DETAILS = `
The API is under /v1, its description at /openapi.json, and Swagger UI at /docs.
Prometheus metrics are at /metrics.
The gateway has no secret of its own. On a cluster with users, each request
carries a user's secret as a bearer token. An address other than loopback needs
such a cluster, --cert and --key.`;

export function createGatewayCommand(): Command {
  const command = new Command('gateway')
    .description('serve jobs, locks, keys and files over HTTP')
    .option('--listen <host:port>', `listen on this address (default: ${DEFAULT_LISTEN})`, parseListen)
    .option('--cert <file>', 'serve HTTPS with this PEM certificate chain')
    .option('--key <file>', 'read the private key of --cert from this PEM file')
    .option('--allow-host <name>', 'accept this name in the Host header; can be repeated', addHost)
    .option('--insecure', 'listen beyond loopback even without HTTPS or without users')
    .option('--access-log', 'print one JSON line for each request to standard output')
    .addHelpText('after', DETAILS);
  for (const option of addGlobalOptions(command).options) option.hideHelp(UNUSED_OPTIONS.includes(option.name()));
  return command;
}

function parseListen(text: string): string {
  if (isAddress(text)) return text;
  throw new InvalidArgumentError(`Expected host:port, such as ${DEFAULT_LISTEN}.`);
}

function addHost(name: string, names: readonly string[] = []): string[] {
  if (/^[\w.-]+$/.test(name)) return [...names, name.toLowerCase()];
  throw new InvalidArgumentError('Expected one host name without a port, such as concord.example.com.');
}
