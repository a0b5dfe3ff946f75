/** The main program of a node's process. What only some nodes need is imported when they need it: every start would wait for it. */
import { readFileSync, writeSync } from 'node:fs';
import { createServer, Socket } from 'node:net';
import { parseAddress } from '../protocol/address.js';
import { ConcordError } from '../protocol/errors.js';
import { lockDirectory } from '../protocol/folder-lock.js';
import type { Credentials } from '../protocol/tls/credentials.js';
import { CACHE_SETTINGS } from './cache/node-cache.js';
import { readTold, surroundings, type Told, toldText } from './config.js';
import { breakableWorld } from './faults/injection.js';
import { watchHeap } from './heap.js';
import { type NodeLog, openNodeLog } from './observe/log.js';
import { checkDestination } from './observe/log-destination.js';
import { optimizeAfterStart } from './optimizing.js';
import { DEFAULT_RAFT_SETTINGS } from './raft/types.js';
import { CertificateKeeper, describeLockout, readCertificates } from './startup/certificate-files.js';
import { checkBootstrap, explainLostData, recordRestore, wouldBootstrap } from './startup/founding.js';
import { MemberAddressWriter } from './startup/member-addresses.js';
import { Restarts, type RestartsHandlers } from './startup/restarts.js';
import { checkSecondCluster, type Membership, watchForFormerCluster } from './startup/second-cluster.js';
import { realWorld } from './world-real.js';

/** Longest duration of a clean stop, ms. Then the process ends anyway, before the keeper would kill it. */
const STOP_MS_MAX = 4500;
/** Exit code for wrong settings or lost data, which no restart can fix: systemd does not start the node again. */
const BAD_CONFIG_CODE = 2;
/** Exit code of a node that was removed from its cluster: systemd does not start it again then. */
const REMOVED_CODE = 3;
/** Size of the log's cache, as a share of the memory budget. It comes in addition to the budget. */
const LOG_CACHE_SHARE = 1 / 8;

const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')) as {
  version: string;
};

async function main(words: readonly string[]): Promise<void> {
  let told: Told;
  let credentials: Credentials | null;
  try {
    told = readTold(words, version, surroundings());
    credentials = await readCertificates(told.config);
    // Before the log is opened, which would create the data directory. With `rejoin`, the cluster is asked first.
    if (!told.check && !told.config.rejoin) checkBootstrap(told);
    if (told.check) checkDestination(told.config.log_file, told.config.data);
    else checkSecondCluster(told.config);
  } catch (error) {
    process.stderr.write(`concord-node: ${(error as Error).message}\n`);
    process.exitCode = BAD_CONFIG_CODE;
    return;
  }
  const { strange } = told;
  let { config } = told;
  if (strange.length > 0)
    process.stderr.write(`concord-node: ignoring environment variables that match no setting: ${strange.join(', ')}\n`);
  for (const warning of told.warnings) process.stderr.write(`concord-node: ${warning}\n`);
  if (told.check) {
    process.stdout.write(toldText(told) + (credentials === null ? '' : certificateText(credentials)));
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
  const keeper = config.keeper_fd === null ? null : new KeeperPipe(config.keeper_fd);
  let node: Restarts | null = null;

  const fail = (cause: Error): void => {
    // The keeper of a local cluster has its own procedure for a node that lost its data.
    const error = keeper === null ? explainLostData(cause, config) : cause;
    // Somebody removed the node on purpose, so this is no error.
    if (error instanceof ConcordError && error.code === 'REMOVED') log.event('removed', { reason: error.message });
    else log.error(error, 'fatal error');
    log.flush();
    process.stderr.write(`concord-node ${config.id}: ${error.message}\n`);
    keeper?.tell({
      error: { code: error instanceof ConcordError ? error.code : codeOf(error), message: error.message },
    });
    process.exit(exitCodeOf(error));
  };
  process.on('uncaughtException', fail);
  // Standard error may be a file on a full disk. That is no reason to end.
  process.stderr.on('error', () => {});

  const stop = (reason: string): void => {
    log.event('stopping', { reason });
    const end = () => {
      log.event('stopped', {});
      log.flush();
      process.exit(0);
    };
    setTimeout(end, STOP_MS_MAX).unref();
    if (node === null) end();
    else node.stop(end);
  };
  let stopping = false;
  const stopOnce = (reason: string) => {
    if (!stopping) stop(reason);
    stopping = true;
  };
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGQUIT'] as const) process.on(signal, () => stopOnce(signal));
  // Sent when a terminal is closed, or by programs that rotate logs: the node goes on.
  for (const signal of ['SIGHUP', 'SIGUSR2', 'SIGALRM'] as const) process.on(signal, () => {});
  keeper?.onEnd(() => stopOnce('the supervisor exited'));

  const { election_ms, heartbeat_ms, memory_budget, log_budget, faults, faults_hold_writes: hold, ...rest } = config;
  const { cache_flush_ms: flush_ms, cache_lines: lines_max, cache_bytes: bytes_max } = config;
  const options = {
    ...rest,
    raft: { ...DEFAULT_RAFT_SETTINGS, election_ms, heartbeat_ms, log_cache_bytes_max: logCacheOf(memory_budget) },
    budgets: { memory_budget, log_budget },
    cache: { ...CACHE_SETTINGS, flush_ms, lines_max, bytes_max },
    version,
    pid: process.pid,
  };
  optimizeAfterStart();
  watchHeap(memory_budget);
  const injection = faults ? { faults, faults_hold_writes: hold } : {};
  log.event('starting', { version, pid: process.pid, listen: config.listen, data: config.data, ...injection });
  const certifiedOf = async (credentials: Credentials) => {
    const network = new (await import('../protocol/tls/network.js')).TlsNetwork(credentials);
    const certificate = new CertificateKeeper(config, network, {
      changed(newer, previous) {
        log.event('certificate renewed', { name: newer.name, ends: dayOf(newer) });
        const lockout = describeLockout(newer, previous, node?.node?.groups.users.all() ?? []);
        if (lockout !== null) log.event('certificate locks users out', lockout);
      },
      unfit: (error) => log.event('certificate not taken', { error: error.message }),
    });
    // Lets a person who has renewed the certificates have them used at once.
    process.on('SIGHUP', () => void certificate.look());
    return { network, certificate };
  };
  const begin = async (free: boolean) => {
    if (!free) {
      fail(folderError(config.data));
      return;
    }
    // Starts before the node, so that it can report while old data is being read. When its port is taken, the node works without it.
    if (config.http !== '') {
      const { serveHttp } = await import('./observe/http.js');
      serveHttp(config.http, () => (stopping ? null : (node?.node ?? null))).on('error', (error) => {
        log.event('http server failed', { address: config.http, error: error.message });
        process.stderr.write(
          `concord-node ${config.id}: cannot serve /metrics, /healthz and /readyz: ${error.message}\n`,
        );
      });
    }
    const certified = credentials && (await certifiedOf(credentials));
    let outside = realWorld(certified);
    if (config.rejoin) {
      config = await (await import('./startup/rejoin.js')).resolveRejoin(outside, config);
      if (config.id !== told.config.id) log.event('replacement id', { id: config.id });
      checkBootstrap({ ...told, config });
    }
    let membership: Membership | undefined;
    // A restore is meant to replace a cluster whose nodes may still run.
    if (keeper === null && config.from === '' && wouldBootstrap(config))
      outside = watchForFormerCluster(outside, config, () => membership, fail);
    const resolved = { ...options, id: config.id, members: config.peers, join: config.join };
    const addresses = new MemberAddressWriter(
      config.cert,
      () => node?.node?.state().members.map(({ address }) => address) ?? [],
    );
    const handlers: RestartsHandlers = {
      event: (event, facts) => {
        log.event(event, facts);
        addresses.onEvent(event);
        if (event === 'member')
          membership = {
            node: config.id,
            cluster: String(facts['cluster']),
            incarnation: String(facts['incarnation']),
          };
      },
      listening: (address) => keeper?.tell({ ready: address, pid: process.pid }),
      portFailed: (listenError) => fail(portError(config.listen, listenError)),
      fatal: fail,
    };
    const start = () => {
      if (stopping) return;
      if (faults) {
        const breakable = breakableWorld(outside, { ...resolved, hold });
        node = new Restarts(breakable.world, { ...resolved, faults: breakable.faults }, handlers);
      } else node = new Restarts(outside, resolved, handlers);
      node.start();
    };
    if (config.from !== '') {
      const { id, cluster, data, from } = config;
      const { restoreBackup, restoredText } = await import('./startup/restore-backup.js');
      const address = config.advertise || config.listen;
      const restored = await restoreBackup(outside, { id, cluster, data, from, address });
      log.event(
        restored === null ? 'backup not restored: the data directory already holds a node' : 'backup restored',
        { from },
      );
      if (restored !== null) process.stderr.write(`concord-node ${id}: ${restoredText(restored)}\n`);
      if (!recordRestore(config)) {
        const risk = `otherwise, if ${data} is lost, ${from} will be restored again as a second cluster`;
        process.stderr.write(`concord-node ${id}: replace the setting \`from\` with \`join\` now: ${risk}\n`);
      }
      start();
    } else if (config.join.length === 0) start();
    else {
      // Check the port before joining: the cluster will connect to it, even if another program listens there.
      const taken = await tryPort(config.listen);
      if (taken !== null) throw portError(config.listen, taken);
      const { join } = await import('./startup/join.js');
      await join(outside, config);
      start();
    }
  };
  lockDirectory(config.data, 'node').then(begin).catch(fail);
}

/** The line of `--check` about a valid certificate. */
function certificateText(credentials: Credentials): string {
  return `\nThe certificate is valid for ${credentials.name}, as server and client, and expires on ${dayOf(credentials)}.\n`;
}

function dayOf({ expires_at }: Credentials): string {
  return new Date(expires_at).toISOString().slice(0, 10);
}

/** Bytes of the log to keep in memory. Other entries are read from disk when needed. */
function logCacheOf(memory_budget: number): number {
  return Math.min(DEFAULT_RAFT_SETTINGS.log_cache_bytes_max, Math.floor(memory_budget * LOG_CACHE_SHARE));
}

/** The pipe to the keeper. The node writes lines of JSON; when the pipe closes, the keeper is gone. */
class KeeperPipe {
  readonly #fd: number;
  readonly #socket: Socket;

  constructor(fd: number) {
    this.#fd = fd;
    this.#socket = new Socket({ fd, readable: true, writable: true });
    this.#socket.on('error', () => {});
    this.#socket.resume();
  }

  /** Writes synchronously, because the process may end right after. */
  tell(line: unknown): void {
    try {
      writeSync(this.#fd, `${JSON.stringify(line)}\n`);
    } catch {
      // The keeper is gone or does not read. When it is gone, `onEnd` stops the node.
    }
  }

  onEnd(task: () => void): void {
    this.#socket.once('close', task);
  }
}

function folderError(folder: string): Error {
  const advice = 'stop that process (it may be in another container), or choose another directory with --data';
  return new ConcordError('START_FAILED', `${folder} is in use by another concord-node process: ${advice}`);
}

/** Resolves to null when the port is free, else to the error. */
function tryPort(address: string): Promise<Error | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', resolve);
    server.listen({ ...parseAddress(address), exclusive: true }, () => server.close(() => resolve(null)));
  });
}

function portError(listen: string, error: Error): Error {
  return codeOf(error) === 'EADDRINUSE'
    ? new ConcordError('PORT_TAKEN', `${listen} is in use by another process`)
    : new ConcordError('START_FAILED', `cannot listen on ${listen}: ${error.message}`);
}

function exitCodeOf(error: Error): number {
  const code = error instanceof ConcordError ? error.code : undefined;
  if (code === 'REMOVED') return REMOVED_CODE;
  return code === 'BAD_CONFIG' ? BAD_CONFIG_CODE : 1;
}

function codeOf(error: Error): string {
  return (error as NodeJS.ErrnoException).code ?? 'INTERNAL';
}

const [word, ...words] = process.argv.slice(2);
if (word === 'recover' || word === 'verify-backup')
  void import('./recover/commands.js').then(({ runOffline }) => runOffline(word, words));
else if (word === 'setup') import('./setup/setup.js').then(({ setUp }) => setUp(words, main)).catch(failCommand);
else if (word === 'reset') import('./setup/reset.js').then(({ reset }) => reset(words)).catch(failCommand);
else void main(process.argv.slice(2));

function failCommand(error: Error): never {
  process.stderr.write(`concord-node ${word}: ${error.message}\n`);
  process.exit(exitCodeOf(error));
}
