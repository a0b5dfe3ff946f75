/** The main program of a node process. Modules that only some nodes need are imported lazily, for a fast start. */
import { readFileSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { fitBufferLimits } from '../protocol/config/buffer-limits.js';
import { logCacheBytesFor, memoryNeededFor } from '../protocol/config/memory-settings.js';
import { ConcordError } from '../protocol/errors.js';
import { lockDirectory } from '../protocol/platform/directory-lock.js';
import type { Network } from '../protocol/platform/env.js';
import { probePort } from '../protocol/platform/probe-port.js';
import { realEnv } from '../protocol/platform/real-env.js';
import type { NodeState } from '../protocol/schema/node-state.js';
import { describeExpiring } from '../protocol/tls/chain.js';
import type { Credentials } from '../protocol/tls/credentials.js';
import { DEFAULT_CACHE_SETTINGS } from './cache/node-cache.js';
import { createFaultyEnvironment } from './faults/injection.js';
import { formatConfig, type ResolvedConfig, readHostEnvironment, resolveConfig } from './process/config/config.js';
import { exitCodeOf, NODE_EXIT, TransientConfigError } from './process/config/exit-codes.js';
import { type NodeLog, openNodeLog } from './process/monitoring/log.js';
import { isSystemdService, validateLogDestination } from './process/monitoring/log-destination.js';
import { attachTerminal } from './process/monitoring/terminal-report.js';
import { transferDummyBuffer } from './process/runtime/buffer-transfer.js';
import { FAST_GROWTH_GARBAGE_BYTES, watchHeap } from './process/runtime/heap.js';
import {
  checkBootstrap,
  checkOrigin,
  explainLostData,
  isFromSetup,
  isRestoreOnUsedDirectory,
  recordOrigin,
  recordRestore,
  usesClusterRecord,
  wouldBootstrap,
} from './process/startup/bootstrap-guard.js';
import { CertificateReloader, describeLockout, readCertificates } from './process/startup/certificate-reloader.js';
import { createClusterRecorder } from './process/startup/cluster-record.js';
import { MemberAddressWriter } from './process/startup/member-addresses.js';
import { NodeRunner, type NodeRunnerHandlers } from './process/startup/node-runner.js';
import { createRealEnvironment } from './process/startup/real-environment.js';
import {
  type BootstrappedIdentity,
  checkSecondCluster,
  watchForFormerCluster,
} from './process/startup/second-cluster.js';
import { SkippedTimeFile } from './process/startup/skipped-time-file.js';
import { DEFAULT_RAFT_SETTINGS } from './raft/types.js';

/** Time limit of a graceful shutdown. The process then exits anyway, before the supervisor would kill it. */
const SHUTDOWN_TIMEOUT_MS = 4500;

const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')) as {
  version: string;
};

async function main(args: readonly string[]): Promise<void> {
  let resolved: ResolvedConfig;
  let credentials: Credentials | null;
  try {
    resolved = resolveConfig(args, version, readHostEnvironment());
    credentials = await readCertificates(resolved.config);
    // Check the bootstrap before the log file creates the data directory. With `rejoin`, the check runs later.
    if (!resolved.isCheckOnly && !resolved.config.rejoin) checkBootstrap(resolved);
    if (resolved.isCheckOnly && isRestoreOnUsedDirectory(resolved.config)) await checkOrigin(resolved.config);
    if (resolved.isCheckOnly) validateLogDestination(resolved.config.log_file, resolved.config.data);
    else checkSecondCluster(resolved.config);
  } catch (error) {
    process.stderr.write(`concord-node: ${(error as Error).message}\n`);
    const isStart = error instanceof ConcordError && !args.includes('--check');
    process.exitCode = isStart ? exitCodeOf(error, isSystemdService()) : NODE_EXIT.badConfig;
    return;
  }
  const { unknownVariables, memoryLimit } = resolved;
  let { config } = resolved;
  if (unknownVariables.length > 0)
    process.stderr.write(
      `concord-node: ignoring environment variables that match no setting: ${unknownVariables.join(', ')}\n`,
    );
  for (const warning of resolved.warnings) process.stderr.write(`concord-node: ${warning}\n`);
  if (resolved.isCheckOnly) {
    process.stdout.write(formatConfig(resolved) + (credentials === null ? '' : describeCertificate(credentials)));
    return;
  }
  let log: NodeLog;
  try {
    log = openNodeLog(config.data, config.id, config);
  } catch (error) {
    process.stderr.write(`concord-node: ${(error as Error).message}\n`);
    process.exitCode = exitCodeOf(error as Error);
    return;
  }
  process.on('SIGHUP', () => log.reopen());
  const supervisor = config.supervisor_fd === null ? null : new SupervisorPipe(config.supervisor_fd);
  let node: NodeRunner | null = null;
  const terminal = attachTerminal(log, realEnv().scheduler, () => readState(node));
  log = terminal ?? log;
  const printError = terminal?.printError ?? ((line: string) => process.stderr.write(`${line}\n`));

  const fail = (cause: Error): void => {
    // The supervisor of a local cluster has its own procedure for a node that lost its data.
    const error = supervisor === null ? explainLostData(cause, config) : cause;
    // An operator removed the node deliberately, so the removal is not logged as an error.
    if (error instanceof ConcordError && error.code === 'REMOVED') log.event('removed', { reason: error.message });
    else log.error(error, 'fatal error');
    log.flush();
    printError(`concord-node ${config.id}: ${error.message}`);
    terminal?.flush();
    supervisor?.send({
      error: { code: error instanceof ConcordError ? error.code : errorCodeOf(error), message: error.message },
    });
    process.exit(exitCodeOf(error, isSystemdService()));
  };
  process.on('uncaughtException', fail);
  // Ignore write errors on stderr: it may be a file on a full disk, which must not stop the node.
  process.stderr.on('error', () => {});

  const stop = (reason: string): void => {
    log.event('stopping', { reason });
    const exit = () => {
      log.event('stopped', {});
      log.flush();
      process.exit(NODE_EXIT.stopped);
    };
    setTimeout(exit, SHUTDOWN_TIMEOUT_MS).unref();
    if (node === null) exit();
    else node.stop(() => void log.whenIdle().then(exit));
  };
  let isStopping = false;
  const stopOnce = (reason: string) => {
    if (!isStopping) stop(reason);
    isStopping = true;
  };
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGQUIT'] as const) process.on(signal, () => stopOnce(signal));
  // Closed terminals and log rotation tools send these signals. They must not stop the node.
  for (const signal of ['SIGHUP', 'SIGUSR2', 'SIGALRM'] as const) process.on(signal, () => {});
  supervisor?.onClose(() => stopOnce('the supervisor exited'));

  const { election_ms, heartbeat_ms, memory_budget, log_budget, faults, faults_hold_writes, ...rest } = config;
  const { cache_flush_ms: flush_ms, cache_lines: lines_max, cache_bytes: bytes_max, evictable_bytes } = config;
  // Spare memory serves the heap first, because fewer garbage collections save more time than larger buffers.
  const buffers = fitBufferLimits(config, memoryLimit - FAST_GROWTH_GARBAGE_BYTES);
  const options = {
    ...rest,
    isConnectionsDefault: resolved.origins.connections.startsWith('default'),
    copies: config.replicas,
    isShardCountDefault: resolved.origins.shards === 'default',
    raft: {
      ...DEFAULT_RAFT_SETTINGS,
      election_ms,
      heartbeat_ms,
      log_cache_bytes_max: logCacheBytesFor(memory_budget),
      uncommitted_bytes_max: buffers.uncommitted_bytes_max,
    },
    buffers,
    budgets: { memory_budget, log_budget },
    cache: { ...DEFAULT_CACHE_SETTINGS, flush_ms, lines_max, bytes_max, evictable_bytes },
    version,
    pid: process.pid,
    skippedTime: config.skipped_time_file ? new SkippedTimeFile(config.skipped_time_file) : undefined,
  };
  transferDummyBuffer();
  watchHeap(memory_budget, memoryLimit - memoryNeededFor(config));
  const faultFields = faults ? { faults, faults_hold_writes } : {};
  const memoryFields = Number.isFinite(memoryLimit)
    ? { memory_limit: memoryLimit, memory_budget, cache_bytes: bytes_max }
    : {};
  log.event('starting', {
    version,
    pid: process.pid,
    listen: config.listen,
    data: config.data,
    ...memoryFields,
    ...faultFields,
  });
  const setUpTls = async (credentials: Credentials) => {
    const network = new (await import('../protocol/tls/network.js')).TlsNetwork(credentials);
    const certificate = new CertificateReloader(config, network, {
      onChanged(renewed, previous) {
        log.event('certificate renewed', certificateFields(renewed));
        const lockout = describeLockout(renewed, previous, node?.node?.groups.users.all() ?? []);
        if (lockout !== null) log.event('certificate locks users out', lockout);
      },
      onExpiring: (current, hasExpired) =>
        log.event(hasExpired ? 'certificate expired' : 'certificate expires soon', certificateFields(current)),
      onInvalid: (error) => log.event('certificate not taken', { error: error.message }),
      onNameNotStored: (error) => log.event('certificate name not stored', { error: error.message }),
    });
    process.on('SIGHUP', () => void certificate.reload());
    const { askForTlsName } = await import('./process/startup/tls-name.js');
    let clusterName = '';
    const learnName = async () => {
      clusterName ||= await askForTlsName(config, network.credentials);
      await certificate.preferName(clusterName);
    };
    await learnName();
    return { network, certificate, learnName };
  };
  const onLockResult = async (isAcquired: boolean) => {
    if (!isAcquired) {
      fail(directoryInUseError(config.data));
      return;
    }
    // Start the HTTP server first, so it can report while the node loads its data. If it fails, the node still runs.
    if (config.http !== '') {
      const { serveHttp } = await import('./process/monitoring/http.js');
      serveHttp(config.http, () => (isStopping ? null : (node?.node ?? null))).once('error', (error) => {
        log.event('http server failed', { address: config.http, error: error.message });
        printError(`concord-node ${config.id}: cannot serve /metrics, /healthz and /readyz yet: ${error.message}`);
      });
    }
    const tls = credentials && (await setUpTls(credentials));
    let env = createRealEnvironment(tls);
    if (config.owner_only) env = { ...env, network: (await restrictToOwner(config.listen, log)) ?? env.network };
    if (config.rejoin) {
      config = await (await import('./process/startup/rejoin.js')).resolveRejoin(env, config);
      if (config.id !== resolved.config.id) log.event('replacement id', { id: config.id });
      checkBootstrap({ ...resolved, config });
    }
    let membership: BootstrappedIdentity | undefined;
    // A restore skips the check for a former cluster, because it deliberately replaces one that may still be running.
    if (supervisor === null && config.from === '' && wouldBootstrap(config))
      env = watchForFormerCluster(env, config, () => membership, fail);
    const nodeOptions = { ...options, id: config.id, members: config.peers, join: config.join };
    const addresses = new MemberAddressWriter(
      config.cert,
      () => node?.node?.state().members.map(({ address }) => address) ?? [],
    );
    const onRecordError = ({ message }: Error) => {
      // The service from `setup` has no home directory, and its settings already forbid a second bootstrap.
      if (isFromSetup(resolved.origins.data)) return;
      log.event('cluster record not stored', { error: message });
      printError(
        `concord-node ${config.id}: cannot record that ${config.data} belongs to a cluster of several nodes (${message}). ` +
          'Without its data, a first node would start a second cluster unless `bootstrap` is false. ' +
          'Set XDG_STATE_HOME to a writable directory on another disk',
      );
    };
    let isNameProved = false;
    const handlers: NodeRunnerHandlers = {
      event: (event, fields) => {
        log.event(event, fields);
        addresses.onEvent(event);
        // `tls_name` can be a mistake. It has proved to work only once this node knows a leader.
        const provesName = config.tls_name === '' ? event === 'member' : event === 'role' && fields['leader'] !== '';
        if (provesName && !isNameProved) void tls?.certificate.storeName();
        isNameProved ||= provesName;
        if (event === 'member')
          membership = {
            node: config.id,
            cluster: String(fields['cluster']),
            incarnation: String(fields['incarnation']),
          };
      },
      onIdentity: usesClusterRecord(config) ? createClusterRecorder(config, onRecordError) : undefined,
      onListening: (address) => supervisor?.send({ ready: address, pid: process.pid }),
      onListenError: (listenError) => fail(portError(config.listen, listenError)),
      fatal: fail,
    };
    const start = () => {
      if (isStopping) return;
      if (faults) {
        const faulty = createFaultyEnvironment(env, { ...nodeOptions, buffersUnsyncedWrites: faults_hold_writes });
        node = new NodeRunner(faulty.env, { ...nodeOptions, faults: faulty.faults }, handlers);
      } else node = new NodeRunner(env, nodeOptions, handlers);
      node.start();
    };
    if (config.from !== '') {
      const { id, cluster, data, from } = config;
      const { restoreBackup, describeRestore } = await import('./process/startup/restore-backup.js');
      const advertisedAddress = config.advertise || config.listen;
      const shards = options.isShardCountDefault ? undefined : config.shards;
      const restored = await restoreBackup(env, { id, cluster, data, from, advertisedAddress, shards });
      if (restored === null) await checkOrigin(config);
      else {
        recordOrigin(config, restored.fingerprint);
        await tls?.certificate.preferName(restored.tlsName);
        log.event('backup restored', {
          from,
          ...(restored.missingFiles ? { missing_files: restored.missingFiles } : {}),
        });
        printError(`concord-node ${id}: ${describeRestore(restored)}`);
      }
      if (!recordRestore(config)) {
        const risk = `otherwise, if ${data} is lost, ${from} will be restored again as a second cluster`;
        printError(`concord-node ${id}: replace the setting \`from\` with \`join\` now: ${risk}`);
      }
      start();
    } else if (config.join.length === 0) start();
    else {
      // Check the port before joining, because the cluster will connect to it even if another process listens there.
      const listenError = await probePort(config.listen);
      if (listenError !== null) throw portError(config.listen, listenError);
      const { join } = await import('./process/startup/join.js');
      const onRequest = () => terminal?.print(`waiting to join the cluster through ${config.join.join(', ')}`);
      // The members can have been unreachable when this node first asked for the name.
      if (await join(env, config, onRequest)) await tls?.learnName();
      start();
    }
  };
  lockDirectory(config.data, 'node').then(onLockResult).catch(fail);
}

/** Returns null if this system cannot identify accounts. Refusing them all would also lock out the owner. */
async function restrictToOwner(listen: string, log: NodeLog): Promise<Network | null> {
  const { OwnerOnlyNetwork, findAccountCheckObstacle } = await import('./process/startup/owner-only-network.js');
  const uid = process.platform === 'linux' ? process.geteuid?.() : undefined;
  if (uid === undefined) return null;
  const reason = await findAccountCheckObstacle(listen, uid).catch((error: Error) => {
    throw portError(listen, error);
  });
  if (reason === null) return new OwnerOnlyNetwork(uid);
  log.event('open to all accounts', { reason });
  return null;
}

/** A failure to build the state only costs the terminal a report, so it must not stop the node. */
function readState(runner: NodeRunner | null): NodeState | undefined {
  try {
    return runner?.node?.state();
  } catch (error) {
    runner?.node?.reportException('the report to the terminal', error);
    return undefined;
  }
}

function describeCertificate(credentials: Credentials): string {
  const { name, expiring_ca } = credentials;
  const subject = expiring_ca && `${describeExpiring(expiring_ca)} `;
  return `\nThe certificate is valid for ${name}, as server and client, and ${subject}expires on ${formatExpiryDate(credentials)}.\n`;
}

function certificateFields(credentials: Credentials) {
  const { name, expiring_ca } = credentials;
  return { name, ends: formatExpiryDate(credentials), ...(expiring_ca && { expiring_ca }) };
}

function formatExpiryDate({ expires_at }: Credentials): string {
  return new Date(expires_at).toISOString().slice(0, 10);
}

/** The pipe to the supervisor. The node writes JSON lines to it, and it closes when the supervisor exits. */
class SupervisorPipe {
  readonly #fd: number;
  readonly #socket: Socket;

  constructor(fd: number) {
    this.#fd = fd;
    this.#socket = new Socket({ fd, readable: true, writable: true });
    this.#socket.on('error', () => {});
    this.#socket.resume();
  }

  /** Writes synchronously, because the process may exit immediately afterwards. */
  send(message: unknown): void {
    try {
      writeSync(this.#fd, `${JSON.stringify(message)}\n`);
    } catch {
      // The supervisor has exited or is not reading. If it has exited, the `onClose` callback stops the node.
    }
  }

  onClose(callback: () => void): void {
    this.#socket.once('close', callback);
  }
}

function directoryInUseError(directory: string): Error {
  const advice = 'stop that process (it may be in another container), or choose another directory with --data';
  return new ConcordError('START_FAILED', `${directory} is in use by another concord-node process: ${advice}`);
}

function portError(listen: string, error: Error): Error {
  return errorCodeOf(error) === 'EADDRINUSE'
    ? new ConcordError('PORT_TAKEN', `${listen} is in use by another process`)
    : new ConcordError('START_FAILED', `cannot listen on ${listen}: ${error.message}`);
}

function errorCodeOf(error: Error): string {
  return (error as NodeJS.ErrnoException).code ?? 'INTERNAL';
}

const [command, ...args] = process.argv.slice(2);
if (command === 'recover' || command === 'verify-backup' || command === 'export-backup')
  void import('./process/recover/commands.js').then(({ runOfflineCommand }) => runOfflineCommand(command, args));
else if (command === 'setup')
  import('./process/setup/setup.js').then(({ setUp }) => setUp(args, main)).catch(exitWithError);
else if (command === 'reset')
  import('./process/setup/reset.js').then(({ resetMachine }) => resetMachine(args)).catch(exitWithError);
else void main(process.argv.slice(2));

function exitWithError(error: Error): never {
  process.stderr.write(`concord-node ${command}: ${error.message}\n`);
  process.exit(error instanceof TransientConfigError ? NODE_EXIT.badConfig : exitCodeOf(error));
}
