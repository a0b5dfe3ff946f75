/** Attaches a CLI process to the supervisor that owns a data directory, and starts the supervisor if needed. */
import { spawn } from 'node:child_process';
import { accessSync, closeSync, constants, realpathSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { NumericSettings } from '../../protocol/config/numeric-settings.js';
import { ConcordError } from '../../protocol/errors.js';
import { createDirectory } from '../../protocol/platform/durable-directory.js';
import { describeSystemError } from '../../protocol/platform/system-error.js';
import { tryOr, withTimeout } from '../platform/control-flow.js';
import { AdviceError, advice, suggestInShell } from '../syntax/advice.js';
import { deserializeError, readJsonLines, type SerializedError } from './ipc.js';
import { moveClusterData, readConfiguredDirectory, resolveConfigFile, resolveDataDirectory } from './locate.js';
import { openLog, readLastError } from './log-file.js';
import { withoutApplicationOptions } from './node-options.js';
import { isRunningWithArgs, listOrphans, stopOrphanedNode, stopProcess } from './processes.js';
import { connectToSupervisor } from './supervisor-client.js';
import { findLiveLockHolder, findUsableHolder, supervisorArgs } from './supervisor-lock.js';
import { createTempDirectory } from './temp-directories.js';
import type { AttachedSupervisor, FaultMode, LocalNode, Supervisor } from './types.js';

const SUPERVISOR_PROGRAM = fileURLToPath(new URL('./supervisor-main.js', import.meta.url));
export const NODE_PROGRAM = fileURLToPath(new URL('../../node/main.js', import.meta.url));

/** Long enough to wait for a previous supervisor that is still stopping its nodes. */
const ATTACH_TIMEOUT_MS = 30_000;
const RETRY_INTERVAL_MS = 10;

/** `concord down` kills a supervisor that has not exited after this time, which is enough to stop its nodes. */
const SUPERVISOR_STOP_TIMEOUT_MS = 30_000;
const ORPHAN_STOP_TIMEOUT_MS = 5000;

export interface AttachOptions {
  /** Path of a configuration file. Null selects the bundled file or, with `temp`, a default three-node cluster. */
  readonly config: string | null;
  /** If true, starts a cluster in a new directory on free ports, which is deleted when this process exits. */
  readonly temp: boolean;
  /** Number of nodes of a temporary cluster that has no configuration file, 1 to 9. Default: 3. */
  readonly nodes?: number;
  /** Number of shards of a temporary cluster. Default: that of the node setting `shards`. */
  readonly shards?: number | undefined;
  /** Settings of a temporary cluster's nodes. They take precedence over those of the configuration file. */
  readonly settings?: NumericSettings | undefined;
  /** If true, the nodes keep running after the last CLI process detaches, until `stopLocalCluster`. */
  readonly stay?: boolean;
  readonly data?: string | null;
  /** The fault injection mode of the nodes, if this call starts them. Default: 'off'. */
  readonly faults?: FaultMode;
  /** For tests: the script to run in place of the real node. */
  readonly nodeProgram?: string;
}

/** The first and only message of a new supervisor. `held` means that another supervisor owns the directory. */
type StartupResponse = { readonly ready: true } | { readonly held: true } | { readonly error: SerializedError };

/** Does not wait for the nodes to start. @throws ConcordError BAD_CONFIG, PORT_TAKEN, START_FAILED, VERSION */
export async function attachOrStartSupervisor(options: AttachOptions): Promise<AttachedSupervisor> {
  if (options.temp) return attachTempCluster(options);
  const config = resolveConfigFile(options.config);
  const override = options.data ?? null;
  const directory = await resolveDataDirectory(config, override);
  if (override === null) await moveClusterData(await readConfiguredDirectory(config), directory);
  return attachDirectory(ensureDirectory(directory), config, options);
}

/** Resolves once no node is starting. A new supervisor starts all its nodes itself. */
export function awaitNodesSettled(supervisor: Supervisor): Promise<readonly LocalNode[]> {
  return new Promise((resolve) => {
    const check = (nodes: readonly LocalNode[]) => {
      if (nodes.every((node) => node.state !== 'starting')) resolve(nodes);
    };
    supervisor.watch(check);
    check(supervisor.nodes);
  });
}

/** Attaches to a cluster's supervisor if one is running, but never starts one. @throws ConcordError */
export async function findSupervisor(
  options: Pick<AttachOptions, 'config' | 'data'>,
): Promise<AttachedSupervisor | null> {
  const directory = await findDataDirectory(options);
  const holder = directory === null ? null : await findUsableHolder(directory);
  return holder === null ? null : connectToSupervisor(holder.socket, false);
}

/** Stops the cluster and orphaned nodes, even with CLIs attached. False if nothing ran. @throws ConcordError */
export async function stopLocalCluster(options: Pick<AttachOptions, 'config' | 'data'>): Promise<boolean> {
  const directory = await findDataDirectory(options);
  if (directory === null) return false;
  const holder = await findUsableHolder(directory);
  if (holder !== null) {
    await stopProcess(holder.pid, supervisorArgs(directory), SUPERVISOR_STOP_TIMEOUT_MS);
    if (isRunningWithArgs(holder.pid, supervisorArgs(directory)))
      throw new ConcordError(
        'TIMEOUT',
        `The local cluster's supervisor (pid ${holder.pid}) is still running after SIGKILL.`,
      );
  }
  // List the orphans before checking for a new supervisor, so that its nodes cannot be mistaken for orphans.
  const orphans = listOrphans(directory);
  if ((await findLiveLockHolder(directory)) !== null) return holder !== null;
  const wasRunning = await Promise.all(orphans.map((node) => stopOrphanedNode(node, ORPHAN_STOP_TIMEOUT_MS)));
  return holder !== null || wasRunning.includes(true);
}

async function findDataDirectory({ config, data }: Pick<AttachOptions, 'config' | 'data'>): Promise<string | null> {
  const directory = await resolveDataDirectory(resolveConfigFile(config), data ?? null);
  return tryOr(() => realpathSync(directory), null);
}

/** Unlike `attachOrStartSupervisor`, does not need yaml and zod, which the users of `concord/testing` do not install. */
export async function attachTempCluster(options: AttachOptions): Promise<AttachedSupervisor> {
  if (options.stay || (options.data ?? null) !== null) {
    throw new ConcordError(
      'USAGE',
      'A temporary cluster is deleted on exit, so it cannot be left running or use --data.',
    );
  }
  const directory = createTempDirectory();
  try {
    const config = options.config === null ? null : resolveConfigFile(options.config);
    return await attachDirectory(directory, config, options);
  } catch (error) {
    rmSync(directory, { recursive: true, force: true });
    throw error;
  }
}

async function attachDirectory(
  directory: string,
  config: string | null,
  options: AttachOptions,
): Promise<AttachedSupervisor> {
  const deadline = performance.now() + ATTACH_TIMEOUT_MS;
  for (;;) {
    const holder = await findUsableHolder(directory);
    if (holder === null) {
      const response = await startSupervisor(directory, config, options);
      if ('error' in response) throw deserializeError(response.error);
      continue;
    }
    const supervisor = await connectToSupervisor(holder.socket, options.stay ?? false);
    if (supervisor !== null) return supervisor;
    // The supervisor is about to listen, or is stopping its nodes and will release the directory when it exits.
    if (performance.now() > deadline) {
      throw new AdviceError(
        'START_FAILED',
        advice`The supervisor (pid ${holder.pid}) of the local cluster in ${directory} is not accepting connections. Stop it in a shell with ${suggestInShell('down')}.`,
        {
          details: { pid: holder.pid },
        },
      );
    }
    await sleep(RETRY_INTERVAL_MS);
  }
}

function ensureDirectory(directory: string): string {
  try {
    createDirectory(directory);
    accessSync(directory, constants.R_OK | constants.W_OK | constants.X_OK);
    return realpathSync(directory);
  } catch (error) {
    const message = `Cannot use the data directory ${directory}: ${describeSystemError(error)}. Choose another one with --data.`;
    throw new ConcordError('START_FAILED', message);
  }
}

/** Starts the supervisor in its own session, so that neither Ctrl-C nor closing the terminal affects it. */
function startSupervisor(directory: string, config: string | null, options: AttachOptions): Promise<StartupResponse> {
  const logFile = join(directory, 'keeper.log');
  const { fd: log, size } = openLog(logFile);
  const args = [...supervisorArgs(directory), '--program', options.nodeProgram ?? NODE_PROGRAM];
  args.push('--parent', `${process.pid}`);
  if (config !== null) args.push('--config', config);
  if (options.temp) args.push('--temp');
  if (options.nodes !== undefined) args.push('--nodes', `${options.nodes}`);
  if (options.temp) args.push('--settings', JSON.stringify({ shards: options.shards, ...options.settings }));
  if (options.stay) args.push('--stay');
  if (options.faults !== undefined && options.faults !== 'off') args.push('--faults', options.faults);
  const child = spawn(process.execPath, [SUPERVISOR_PROGRAM, ...args], {
    detached: true,
    cwd: directory,
    env: withoutApplicationOptions(process.env),
    stdio: ['ignore', log, log, 'pipe'],
  });
  closeSync(log);
  const pipe = child.stdio[3] as Socket;
  const createError = (reason: string) =>
    new ConcordError('START_FAILED', `The local cluster's supervisor failed to start: ${reason}`, {
      details: { log: logFile },
    });
  const response = new Promise<StartupResponse>((resolve, reject) => {
    const fail = (reason: string) => reject(createError(reason));
    child.once('error', (error) => fail(error.message));
    child.once('close', (code, signal) =>
      fail(
        readLastError(logFile, size) ||
          (signal === null ? `it exited with code ${code}` : `it was terminated by ${signal}`),
      ),
    );
    readJsonLines(
      pipe,
      (value) => resolve(value as StartupResponse),
      () => fail('it sent an invalid response'),
    );
  });
  return withTimeout(response, ATTACH_TIMEOUT_MS, () => {
    child.kill();
    throw createError(`no response within ${ATTACH_TIMEOUT_MS / 1000} s`);
  }).finally(() => {
    child.unref();
    pipe.destroy();
  });
}
