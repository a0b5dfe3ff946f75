/** Gathers the facts of a machine on which nodes run, or are to run. */
import { execFile } from 'node:child_process';
import { closeSync, existsSync, fdatasyncSync, openSync, rmSync, statfsSync, statSync, writeSync } from 'node:fs';
import { totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { isDirectoryLocked } from '../../protocol/folder-lock.js';
import { SETTINGS } from '../../protocol/settings.js';
import { readCredentials } from '../../protocol/tls/certificate-files.js';
import { NODE_PROGRAM } from '../cluster/attach.js';
import { readConfig } from '../cluster/config.js';
import { resolveConfigFile, resolveDataDirectory } from '../cluster/locate.js';
import { assertPortFree, httpAddress } from '../cluster/ports.js';
import { tryOr } from '../control-flow.js';
import { readOwnNode } from '../own-node.js';
import { readProcFile } from '../proc-text.js';
import type { DiskFacts, MachineFacts, NodeFacts } from './findings.js';

const run = promisify(execFile);

/** Syncs that are measured, and how much is written before each, bytes. */
const SYNCS = 20;
const BLOCK = Buffer.alloc(4096, 1);
/** Another program has so long to answer, ms. */
const ANSWER_MS_MAX = 10_000;

/** Types of file systems (statfs(2)): NFS, SMB, CIFS, SMB2, Ceph; tmpfs, ramfs. */
const NETWORK: ReadonlySet<number> = new Set([0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x00c36400]);
const MEMORY: ReadonlySet<number> = new Set([0x01021994, 0x858458f6]);

/** The processes of the nodes that answer, by id. */
export type Running = ReadonlyMap<string, number>;

/** The machine of a node that `concord-node setup` has made, or that has the same file. `file` is '' if variables configure it. */
export async function ownMachine(file: string, running: Running): Promise<MachineFacts> {
  const settings = readOwnNode(file);
  const { id, listen, http } = settings;
  const unfit = await run(process.execPath, [NODE_PROGRAM, '--check', ...(file === '' ? [] : ['--config', file])], {
    timeout: ANSWER_MS_MAX,
  }).then(
    () => '',
    ({ stderr, message }) =>
      String(stderr || message)
        .replace(/^concord-node: /, '')
        .trim(),
  );
  return {
    ...(await surroundings(settings.data)),
    file: file || 'the CONCORD_NODE_* variables',
    unfit,
    // Where it would listen is only known of settings that are good.
    nodes: [await nodeFacts(id, settings.data, unfit === '' ? [listen, http] : [], running)],
    settings: settings.numbers,
    // The node's own check reports an unusable certificate.
    certificateEnds: tryOr(() => readCredentials(settings.files).expires_at, null),
  };
}

/** This machine with the local cluster. @throws ConcordError BAD_CONFIG */
export async function localMachine(
  { config, data }: { readonly config: string | null; readonly data: string | null },
  running: Running,
): Promise<MachineFacts> {
  const file = resolveConfigFile(config);
  const { nodes, settings, http_offset } = readConfig(file);
  const folder = await resolveDataDirectory(file, data);
  return {
    ...(await surroundings(folder)),
    file,
    unfit: '',
    nodes: await Promise.all(
      nodes.map(({ id, address }) =>
        nodeFacts(id, join(folder, id), [address, httpAddress(address, http_offset) ?? ''], running),
      ),
    ),
    settings: {
      memory_budget: settings.memory_budget ?? SETTINGS.memory_budget.default,
      log_budget: settings.log_budget ?? SETTINGS.log_budget.default,
      connections: SETTINGS.connections.default,
    },
    certificateEnds: null,
  };
}

async function surroundings(data: string): Promise<Pick<MachineFacts, 'disk' | 'memory' | 'clockKept'>> {
  // 0 without a limit; where there is none it may also be said as a number beyond all memory.
  const limit = process.constrainedMemory() || Number.POSITIVE_INFINITY;
  return { disk: diskOf(data), memory: Math.min(totalmem(), limit), clockKept: await isClockKept() };
}

/** True if a node's process holds the lock of this data directory, even if the process hangs. */
export function hasProcess(data: string): Promise<boolean> {
  return isDirectoryLocked(data, 'node').catch(() => false);
}

export function hasSystemd(): boolean {
  return existsSync('/run/systemd/system');
}

/** False also if this user cannot look into the directory. */
export function lacksIdentity(data: string): boolean {
  return tryOr(() => statSync(join(data, 'identity.json'), { throwIfNoEntry: false }) === undefined, false);
}

async function nodeFacts(id: string, data: string, addresses: readonly string[], running: Running): Promise<NodeFacts> {
  const pid = running.get(id);
  if (pid !== undefined) return { id, answers: true, ports: [], files: filesOf(pid) };
  // The owner of the ports is then the node itself.
  if (await hasProcess(data)) return { id, answers: false, ports: [], files: null };
  const tries = addresses.filter((address) => address !== '').map((address) => assertPortFree(id, address));
  const ports = (await Promise.allSettled(tries)).flatMap((tried) =>
    tried.status === 'rejected' ? [(tried.reason as Error).message] : [],
  );
  return { id, answers: false, ports, files: null };
}

/** How many files a process may open; null when nobody says so. */
function filesOf(pid: number): number | null {
  const limit = /^Max open files +(\d+)/m.exec(readProcFile(`${pid}/limits`))?.[1];
  return limit === undefined ? null : Number(limit);
}

/** The disk of a folder, or of where it will be. */
export function diskOf(data: string): DiskFacts | null {
  let folder = data;
  while (!existsSync(folder) && dirname(folder) !== folder) folder = dirname(folder);
  try {
    const { type, bsize, bavail, blocks } = statfsSync(folder);
    const kind = NETWORK.has(type) ? 'network' : MEMORY.has(type) ? 'memory' : 'local';
    return { folder: data, free: bavail * bsize, total: blocks * bsize, kind, syncs: syncsIn(folder) };
  } catch {
    return null;
  }
}

/** What syncs take there, ms; empty where nothing can be written. */
function syncsIn(folder: string): number[] {
  const path = join(folder, `.doctor-${process.pid}`);
  const times: number[] = [];
  try {
    const fd = openSync(path, 'wx');
    try {
      // The first one also makes room, as a log has it already.
      for (let i = 0; i <= SYNCS; i++) {
        writeSync(fd, BLOCK, 0, BLOCK.length, 0);
        const begin = performance.now();
        fdatasyncSync(fd);
        if (i > 0) times.push(performance.now() - begin);
      }
    } finally {
      closeSync(fd);
      rmSync(path, { force: true });
    }
  } catch {
    return [];
  }
  return times;
}

async function isClockKept(): Promise<boolean | null> {
  try {
    const words = ['show', '--property=NTPSynchronized', '--value'];
    const { stdout } = await run('timedatectl', words, { timeout: ANSWER_MS_MAX });
    return { yes: true, no: false }[stdout.trim()] ?? null;
  } catch {
    return null;
  }
}
