/** How a terminal comes by a keeper: attaches to the one that owns the data folder, or starts it. */
import { spawn } from 'node:child_process';
import { accessSync, closeSync, constants, realpathSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { createDirectory } from '../../protocol/durable-folder.js';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/system-message.js';
import { tryOr } from '../control-flow.js';
import { attachAt } from './keeper-link.js';
import { configFile, dataFolder, moveData, toldFolder } from './locate.js';
import { holderOf, keeperOf, keeperWords } from './lock.js';
import { lastError, openLog } from './log-file.js';
import { endLeftover, endNode, isRunning, leftoversIn } from './processes.js';
import type { SpokenError } from './talk.js';
import { heard, readLines } from './talk.js';
import { makeTempFolder } from './temp-folders.js';
import type { AttachedKeeper, FaultsTaken } from './types.js';

const KEEPER_PROGRAM = fileURLToPath(new URL('./keeper-main.js', import.meta.url));
/** The program of a node. */
export const NODE_PROGRAM = fileURLToPath(new URL('../../node/main.js', import.meta.url));

/** Time to get hold of a keeper, ms: it may have to wait for one that is stopping its nodes. */
const ATTACH_MS_MAX = 30_000;
const RETRY_MS = 10;

/** After this `down` kills a keeper that does not end, ms: longer than one takes to stop its nodes. */
const DOWN_MS_MAX = 30_000;
/** The same for a node whose keeper is dead. */
const NODE_DOWN_MS_MAX = 5000;

/** Which cluster to attach to. */
export interface AttachOptions {
  /** A configuration file; null for the one that comes with Concord (with `temp`: three nodes). */
  readonly config: string | null;
  /** A cluster of its own: new folder, free ports, gone when this terminal is. */
  readonly temp: boolean;
  /** How many nodes a temporary cluster without a configuration has, 1 to 9. Default 3. */
  readonly nodes?: number;
  /** Keep the nodes running when the last terminal has left, until `downKeeper`. */
  readonly stay?: boolean;
  /** The data folder, in place of the configuration's. */
  readonly data?: string | null;
  /** Which faults the nodes take, where this terminal starts them; default off. */
  readonly faults?: FaultsTaken;
  /** For tests: the program that is run as node. */
  readonly nodeProgram?: string;
}

/** What a keeper that was just started says. */
type Answer = { readonly ready: true } | { readonly held: true } | { readonly error: SpokenError };

/**
 * Finds or starts the keeper and attaches to it. The nodes may still be starting when this resolves: see their states.
 * @throws ConcordError BAD_CONFIG, PORT_TAKEN, START_FAILED, VERSION
 */
export async function attachKeeper(options: AttachOptions): Promise<AttachedKeeper> {
  if (options.temp) return attachTemp(options);
  const config = configFile(options.config);
  const named = options.data ?? null;
  const folder = await dataFolder(config, named);
  if (named === null) await moveData(await toldFolder(config), folder);
  return attachFolder(madeFolder(folder), config, options);
}

/** Attaches to the keeper of a cluster, if there is one. Starts none. @throws ConcordError */
export async function findKeeper(options: Pick<AttachOptions, 'config' | 'data'>): Promise<AttachedKeeper | null> {
  const folder = await existingFolder(options);
  const holder = folder === null ? null : await keeperOf(folder);
  return holder === null ? null : attachAt(holder.socket, false);
}

/**
 * Ends the keeper of a cluster and its nodes, whoever is attached, and what a dead keeper has left. Resolves false when nothing was
 * running. @throws ConcordError
 */
export async function downKeeper(options: Pick<AttachOptions, 'config' | 'data'>): Promise<boolean> {
  const folder = await existingFolder(options);
  if (folder === null) return false;
  const holder = await keeperOf(folder);
  if (holder !== null) {
    await endLeftover(holder.pid, keeperWords(folder), DOWN_MS_MAX);
    if (isRunning(holder.pid, keeperWords(folder)))
      throw new ConcordError(
        'TIMEOUT',
        `The local cluster's supervisor (pid ${holder.pid}) is still running after SIGKILL.`,
      );
  }
  // In this order: a keeper that comes now has its own nodes, which must not be among them.
  const left = leftoversIn(folder);
  if ((await holderOf(folder)) !== null) return holder !== null;
  const ran = await Promise.all(left.map((node) => endNode(node, NODE_DOWN_MS_MAX)));
  return holder !== null || ran.includes(true);
}

async function existingFolder({ config, data }: Pick<AttachOptions, 'config' | 'data'>): Promise<string | null> {
  const folder = await dataFolder(configFile(config), data ?? null);
  return tryOr(() => realpathSync(folder), null);
}

async function attachTemp(options: AttachOptions): Promise<AttachedKeeper> {
  if (options.stay || (options.data ?? null) !== null) {
    throw new ConcordError(
      'USAGE',
      'A temporary cluster is deleted on exit, so it cannot be left running or use --data.',
    );
  }
  const folder = makeTempFolder();
  try {
    return await attachFolder(folder, options.config === null ? null : configFile(options.config), options);
  } catch (error) {
    rmSync(folder, { recursive: true, force: true });
    throw error;
  }
}

async function attachFolder(folder: string, config: string | null, options: AttachOptions): Promise<AttachedKeeper> {
  const end = performance.now() + ATTACH_MS_MAX;
  for (;;) {
    const holder = await keeperOf(folder);
    if (holder === null) {
      const answer = await startKeeper(folder, config, options);
      if ('error' in answer) throw heard(answer.error);
      continue;
    }
    const keeper = await attachAt(holder.socket, options.stay ?? false);
    if (keeper !== null) return keeper;
    // It is about to listen, or it is stopping its nodes: then the folder is free when it is gone.
    if (performance.now() > end) {
      throw new ConcordError(
        'START_FAILED',
        `The supervisor (pid ${holder.pid}) of the local cluster in ${folder} is not accepting connections. Stop it with \`concord down\`.`,
        {
          details: { pid: holder.pid },
        },
      );
    }
    await sleep(RETRY_MS);
  }
}

function madeFolder(folder: string): string {
  try {
    createDirectory(folder);
    accessSync(folder, constants.R_OK | constants.W_OK | constants.X_OK);
    return realpathSync(folder);
  } catch (error) {
    const message = `Cannot use the data directory ${folder}: ${describeSystemError(error)}. Choose another one with --data.`;
    throw new ConcordError('START_FAILED', message);
  }
}

/** Starts the keeper in a session of its own, where neither the keys nor the end of this terminal reach it. */
function startKeeper(folder: string, config: string | null, options: AttachOptions): Promise<Answer> {
  const logFile = join(folder, 'keeper.log');
  const { fd: log, size } = openLog(logFile);
  const words = [...keeperWords(folder), '--program', options.nodeProgram ?? NODE_PROGRAM];
  if (config !== null) words.push('--config', config);
  if (options.temp) words.push('--temp');
  if (options.nodes !== undefined) words.push('--nodes', `${options.nodes}`);
  if (options.stay) words.push('--stay');
  if (options.faults !== undefined && options.faults !== 'off') words.push('--faults', options.faults);
  const child = spawn(process.execPath, [KEEPER_PROGRAM, ...words], {
    detached: true,
    cwd: folder,
    stdio: ['ignore', log, log, 'pipe'],
  });
  closeSync(log);
  const pipe = child.stdio[3] as Socket;
  let late: NodeJS.Timeout | undefined;
  return new Promise<Answer>((resolve, reject) => {
    const fail = (what: string) => {
      const details = { log: logFile };
      reject(new ConcordError('START_FAILED', `The local cluster's supervisor failed to start: ${what}`, { details }));
    };
    late = setTimeout(() => fail(`no response within ${ATTACH_MS_MAX / 1000} s`), ATTACH_MS_MAX);
    child.once('error', (error) => fail(error.message));
    child.once('close', (code, signal) =>
      fail(
        lastError(logFile, size) ||
          (signal === null ? `it exited with code ${code}` : `it was terminated by ${signal}`),
      ),
    );
    readLines(
      pipe,
      (value) => resolve(value as Answer),
      () => fail('it sent an invalid response'),
    );
  }).finally(() => {
    clearTimeout(late);
    child.unref();
    pipe.destroy();
  });
}
