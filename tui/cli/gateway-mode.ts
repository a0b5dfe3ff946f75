/** The `concord gateway` subcommand: checks that its address is safe, and serves HTTP until a signal arrives. */
import { hostname } from 'node:os';
import { readClientIdVariable } from '../../protocol/client/client-id.js';
import type { ConnectOptions } from '../../protocol/client/types.js';
import { ConcordError, isUnavailable } from '../../protocol/errors.js';
import { isLoopback } from '../../protocol/platform/address.js';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import type { GlobalOptions } from '../config/global-options.js';
import { AccessLog } from '../gateway/access-log.js';
import { ClientPool, detectUsers } from '../gateway/client-pool.js';
import { checkNodeVersions } from '../gateway/node-versions.js';
import { DEFAULT_LISTEN, type GatewayOptions } from '../gateway/options.js';
import { startGateway } from '../gateway/server.js';
import { ServerCertificate } from '../gateway/server-certificate.js';
import { EXIT } from '../line-mode/exit-code.js';
import { createClusterHandle } from '../line-mode/line-mode.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { onSignals } from '../platform/control-flow.js';
import { escapeHidden } from '../syntax/format-value.js';
import { runAndReport } from './run-and-report.js';

const log = (message: string) =>
  void standardError().writeLine(`${new Date().toISOString()} ${escapeHidden(redactSecrets(message))}`);

export async function runGateway(options: GlobalOptions & GatewayOptions): Promise<number> {
  const { listen = DEFAULT_LISTEN, cert, key, allowHost: allowedHosts = [], timeout: timeout_ms } = options;
  if (options.secretFile !== null)
    throw new ConcordError(
      'USAGE',
      'the gateway takes no --secret-file: each request carries its own secret as a bearer token',
    );
  if (!cert !== !key) throw new ConcordError('USAGE', 'HTTPS needs both --cert and --key');
  const certificate = cert && key ? new ServerCertificate(cert, key) : undefined;
  function checkExposure(risk: string, remedy: string): void {
    if (isLoopback(listen)) return;
    if (!options.insecure)
      throw new ConcordError('BAD_CONFIG', `on ${listen}, ${risk}: ${remedy}, listen on loopback, or pass --insecure`);
    log(`warning: on ${listen}, ${risk}`);
  }
  if (certificate === undefined)
    checkExposure('secrets and data cross the network unencrypted', 'pass --cert and --key');

  // After the first signal, a second one ends the process immediately.
  const stopped = Promise.withResolvers<void>();
  void stopped.promise.then(onSignals(['SIGINT', 'SIGTERM'], () => stopped.resolve()));
  // Only the local cluster gets a handle, because a handle would log in with the credentials of this process.
  const local = options.connect.length === 0 ? createClusterHandle(options) : undefined;
  try {
    await local?.context.cluster();
    const nodes = local?.supervisor?.nodes.map(({ address }) => address) ?? options.connect;
    const clientId = options.clientId || readClientIdVariable() || `gateway-${hostname()}-${process.pid}`;
    const target = { nodes, clientId, timeout_ms, cluster: options.cluster };
    const hasUsers = await Promise.race([waitForCluster(target), stopped.promise]);
    if (hasUsers === undefined) return EXIT.ok;
    if (!hasUsers)
      checkExposure('every caller has full access, because the cluster has no users', 'give the nodes a certificate');
    const pool = new ClientPool(target, hasUsers, log);
    // Connect now, so that `partition --client` finds an idle gateway. After a failure, the first request connects.
    if (!hasUsers) await Promise.race([pool.authenticate().catch(() => {}), stopped.promise]);
    const { url, close } = await startGateway({
      listen,
      accessLog: options.accessLog ? new AccessLog(standardOutput()) : undefined,
      allowedHosts,
      certificate,
      pool,
      timeout_ms,
      isReadonly: options.readonly,
      log,
    });
    await runAndReport(
      'gateway',
      options,
      standardOutput(),
      async () => ({ url }),
      () => `listening on ${url} (API documentation: ${url}/docs)`,
    );
    await stopped.promise;
    await close();
    return EXIT.ok;
  } finally {
    await local?.close();
  }
}

/** A gateway often starts before its nodes. Resolves with true if the cluster has users. */
async function waitForCluster(target: ConnectOptions & { readonly nodes: readonly string[] }): Promise<boolean> {
  for (;;)
    try {
      const hasUsers = await detectUsers(target);
      if (hasUsers) await checkNodeVersions(target.nodes);
      return hasUsers;
    } catch (error) {
      if (!isUnavailable(error)) throw error;
      log(`waiting for the cluster: ${error.message}`);
    }
}
