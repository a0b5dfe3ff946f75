/** The option names that `connect()` and the methods of `Cluster` accept. */

import { LIMITS } from '../limits.js';
import { isAddress } from '../platform/address.js';
import { describeValue, throwInvalid } from './session/arguments.js';
import {
  CALL_KEYS,
  callOptionNames,
  type KeysOf,
  noOptions,
  OptionNames,
  valueOrOmit,
} from './session/option-names.js';
import type { ConnectOptions, OperationOptions, PingOptions } from './types.js';

const CONNECT_KEYS: KeysOf<ConnectOptions> = {
  nodes: true,
  cluster: valueOrOmit("the cluster's name", 'to accept any cluster'),
  clientId: true,
  follow: true,
  secret: true,
  ca: true,
  ttl_ms: true,
  max_blocked_ms: true,
  timeout_ms: true,
  telemetry: true,
  env: true,
};
const CONNECT_ALIASES = {
  host: 'nodes',
  hosts: 'nodes',
  port: 'nodes',
  url: 'nodes',
  connection: 'nodes',
  node: 'nodes',
  password: 'secret',
  keyPrefix: 'a prefix in each key and name, or a separate cluster',
  connectionName: 'clientId',
  connectTimeout: 'timeout_ms',
  tracer: 'telemetry',
  tracing: 'telemetry',
  otel: 'telemetry',
  opentelemetry: 'telemetry',
};
const PING_KEYS: KeysOf<PingOptions> = { timeout_ms: true, signal: true };
const TARGET = valueOrOmit('a name', 'for the default queue');
const COMMAND_KEYS = { queue: TARGET, key: TARGET, onError: true, ...CALL_KEYS } as const;
const READ_KEYS: KeysOf<OperationOptions> = { group: TARGET, ...COMMAND_KEYS };

export const CLUSTER_OPTIONS = {
  connect: new OptionNames('connect', CONNECT_KEYS, CONNECT_ALIASES),
  command: new OptionNames('cluster.command', COMMAND_KEYS, { group: 'queue or key, which selects the Raft group' }),
  read: new OptionNames('cluster.read', READ_KEYS),
  admin: callOptionNames('cluster.admin'),
  ping: new OptionNames('cluster.ping', PING_KEYS),
  leaderOf: noOptions('cluster.leaderOf'),
  groupOf: noOptions('cluster.groupOf'),
  queue: noOptions('cluster.queue'),
  lock: noOptions('cluster.lock'),
  semaphore: noOptions('cluster.semaphore'),
  lockContext: noOptions('cluster.lockContext'),
  trace: noOptions('cluster.trace'),
  onLockNews: noOptions('cluster.onLockNews'),
  onConnectionChange: noOptions('cluster.onConnectionChange'),
  close: noOptions('cluster.close'),
  observe: new OptionNames('cluster.observe', { interval_ms: true }),
};

export function checkNodes(nodes: readonly string[]): readonly string[] {
  if (!Array.isArray(nodes))
    throwInvalid(`\`nodes\` must be an array of addresses such as ['127.0.0.1:7101'], got ${describeValue(nodes)}`);
  if (nodes.length === 0 || nodes.length > LIMITS.members_max)
    throwInvalid(`\`nodes\` must contain 1 to ${LIMITS.members_max} addresses, got ${nodes.length}`);
  for (const address of nodes as readonly unknown[])
    if (typeof address !== 'string' || address.length > LIMITS.address_length_max || !isAddress(address))
      throwInvalid(`invalid node address ${describeValue(address)}: expected host:port, without a scheme or path`);
  return [...nodes];
}
