/** The client library of Concord: `const cluster = await connect({ nodes: ['127.0.0.1:7101'] })`. */

import { LIMITS } from '../limits.js';
import { bindContext, detachEnv } from '../platform/async-context.js';
import { realEnv } from '../platform/real-env.js';
import { SecretStore } from '../secrets/secret-store.js';
import { SecretNetwork } from '../tls/secret-network.js';
import { UTF8_ADVICE } from '../util/text-decoding.js';
import { checkClientId, readClientIdVariable } from './client-id.js';
import { Client } from './cluster.js';
import { createKeepaliveHandle } from './keepalive/thread.js';
import { CLUSTER_OPTIONS, checkNodes } from './options.js';
import {
  checkDuration,
  checkName,
  checkTimeout,
  describeValue,
  TIMEOUT_MS_MAX,
  throwInvalid,
} from './session/arguments.js';
import type { ClientSettings } from './session/connection.js';
import { checkTelemetry } from './session/telemetry.js';
import type { Cluster, ConnectOptions, Defined } from './types.js';

export { CODES, ConcordError, type ErrorCode, type ErrorDetails } from '../errors.js';
export type * from '../schema/node-state.js';
export type { ArgumentOf, OperationName } from '../schema/operations.js';
export type { QuorumLoss } from '../schema/quorum.js';
export { WAIT_MS } from './locks/defaults.js';
export { defineQueue } from './queues/queue-definition.js';
export type * from './types.js';

const DEFAULT_TTL_MS = 10_000;
const DEFAULT_TIMEOUT_MS = 5000;

/**
 * Connects to a cluster. Resolves when the first node has accepted the client and returned the list of members. The
 * client then connects to the other nodes in the background. If the client rejects a node's certificate, UNREACHABLE
 * has `details.certificate`: `foreign_ca` or `foreign_name` if the secret is for another CA or cluster, and otherwise
 * `invalid`.
 * @throws ConcordError UNREACHABLE if no node responds within `timeout_ms`; INVALID for an invalid option; or the error
 * with which all nodes reject the client, such as WRONG_CLUSTER, VERSION or LOGIN_FAILED
 */
export function connect<Given = unknown>(options: Defined<ConnectOptions, Given>): Promise<Cluster>;
export async function connect(options: ConnectOptions, ...surplus: unknown[]): Promise<Cluster> {
  if (typeof options !== 'object' || options === null)
    throwInvalid(
      `connect() requires an options object such as { nodes: ['127.0.0.1:7101'] }, got ${describeValue(options)}`,
    );
  const { secret, ca, env: ownEnv } = CLUSTER_OPTIONS.connect.check(options, surplus);
  let env = ownEnv ?? { ...realEnv(), deputy: createKeepaliveHandle };
  const settings: ClientSettings = {
    nodes: checkNodes(options.nodes),
    cluster: options.cluster ?? '',
    clientId:
      options.clientId ?? readClientIdVariable() ?? `client-${env.random.uint32().toString(16).padStart(8, '0')}`,
    follow: options.follow ?? true,
    ttl_ms: options.ttl_ms ?? DEFAULT_TTL_MS,
    max_blocked_ms: checkMaxBlocked(options.max_blocked_ms),
    timeout_ms: checkTimeout(options.timeout_ms, DEFAULT_TIMEOUT_MS),
    telemetry: checkTelemetry(options.telemetry),
  };
  checkSettings(settings);
  if (ownEnv === undefined && secret !== undefined) {
    const caPem = parseCa(ca);
    const source = typeof secret === 'function' ? bindContext(secret) : secret;
    env = { ...env, network: new SecretNetwork(await SecretStore.open(source, settings.timeout_ms), caPem) };
  }
  const client = new Client(settings, ownEnv ?? detachEnv(env), env.deputy?.());
  await client.connect();
  return client;
}

function checkMaxBlocked(ms: number | null | undefined): number | undefined {
  if (ms === undefined || ms === null || ms === Number.POSITIVE_INFINITY) return undefined;
  return checkDuration('max_blocked_ms', ms, TIMEOUT_MS_MAX);
}

function parseCa(ca: unknown): string | undefined {
  if (ca === undefined) return undefined;
  // The type does not allow an array, but `tls.connect()` accepts one, so applications may rely on it.
  if (Array.isArray(ca)) return ca.map(parseCa).join('\n');
  if (typeof ca !== 'string' && !ArrayBuffer.isView(ca))
    return throwInvalid(`\`ca\` must be PEM text as a string or a Buffer, got ${describeValue(ca)}`);
  const text = typeof ca === 'string' ? ca : new TextDecoder().decode(ca as Uint8Array);
  return text.includes('\0')
    ? throwInvalid(`\`ca\` is not PEM text in UTF-8; ${UTF8_ADVICE}`)
    : text.replace(/^\uFEFF/, '');
}

function checkSettings({ cluster, clientId, follow, ttl_ms }: ClientSettings): void {
  if (cluster !== '') checkName('`cluster`', cluster);
  checkClientId('`clientId`', clientId);
  if (typeof follow !== 'boolean') throwInvalid(`\`follow\` must be a boolean, got ${describeValue(follow)}`);
  const { ttl_ms_min, ttl_ms_max } = LIMITS;
  if (!Number.isInteger(ttl_ms) || ttl_ms < ttl_ms_min || ttl_ms > ttl_ms_max)
    throwInvalid(`\`ttl_ms\` must be an integer from ${ttl_ms_min} to ${ttl_ms_max}, got ${describeValue(ttl_ms)}`);
}
