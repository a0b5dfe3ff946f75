/** Collects facts about this machine for `doctor`: its disk, memory, clock, ports and node configuration. */
import { type ExecFileException, execFile } from 'node:child_process';
import { closeSync, existsSync, fdatasyncSync, openSync, rmSync, statfsSync, statSync, writeSync } from 'node:fs';
import { totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { fitLocalMemorySettings } from '../../../protocol/config/memory-settings.js';
import { SETTINGS } from '../../../protocol/config/settings.js';
import { LIMITS } from '../../../protocol/limits.js';
import { isDirectoryLocked } from '../../../protocol/platform/directory-lock.js';
import { toDiskSpace } from '../../../protocol/platform/disk-space.js';
import { readMemoryLimit } from '../../../protocol/platform/memory-limit.js';
import { type CertificatePaths, readCredentials } from '../../../protocol/tls/certificate-files.js';
import type { ChainExpiry } from '../../../protocol/tls/chain.js';
import { readOwnNode } from '../../config/own-node.js';
import { formatDuration } from '../../format/format.js';
import { tryOr } from '../../platform/control-flow.js';
import { readProcFile } from '../../platform/procfs.js';
import { NODE_PROGRAM } from '../../supervisor/attach.js';
import { readConfig } from '../../supervisor/config.js';
import { resolveConfigFile, resolveDataDirectory } from '../../supervisor/locate.js';
import { assertPortFree, httpAddress } from '../../supervisor/ports.js';
import type { DiskFacts, MachineFacts, NodeFacts } from './findings.js';

const execFileAsync = promisify(execFile);

const FSYNC_SAMPLE_COUNT = 20;
const SYNC_TEST_BLOCK = Buffer.alloc(4096, 1);
export const SUBPROCESS_TIMEOUT_MS = 10_000;

/** File system types from statfs(2). Network: NFS, SMB, CIFS, SMB2 and Ceph. Memory: tmpfs and ramfs. */
const NETWORK_FS_TYPES: ReadonlySet<number> = new Set([0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x00c36400]);
const MEMORY_FS_TYPES: ReadonlySet<number> = new Set([0x01021994, 0x858458f6]);

export type PidsByNode = ReadonlyMap<string, number>;

/** Inspects a machine with a deployed node. `file` is its configuration, or '' if it uses environment variables. */
export async function inspectDeployedMachine(
  file: string,
  pids: PidsByNode,
  timeout_ms = SUBPROCESS_TIMEOUT_MS,
): Promise<MachineFacts> {
  const settings = readOwnNode(file);
  const { id, listenAddress, httpAddress } = settings;
  const check = await checkConfig(file, timeout_ms);
  const isValid = check.configError === '' && check.configCheckFailure === undefined;
  return {
    ...(await inspectSystem(settings.dataDirectory)),
    configPath: file || 'the CONCORD_NODE_* variables',
    ...check,
    // Check the ports only if the configuration is valid, because otherwise the addresses are unknown.
    nodes: [await inspectNode(id, settings.dataDirectory, isValid ? [listenAddress, httpAddress] : [], pids)],
    settings: settings.resourceLimits,
    // Ignore an unusable certificate here, because `concord-node --check` reports it.
    certificateExpiry: tryOr(() => readChainExpiry(settings.certificatePaths), null),
  };
}

async function checkConfig(
  file: string,
  timeout_ms: number,
): Promise<Pick<MachineFacts, 'configError' | 'configCheckFailure'>> {
  const args = [NODE_PROGRAM, '--check', ...(file === '' ? [] : ['--config', file])];
  try {
    await execFileAsync(process.execPath, args, { timeout: timeout_ms, killSignal: 'SIGKILL' });
    return { configError: '' };
  } catch (error) {
    const { code, killed, signal, stderr, message } = error as ExecFileException;
    // Only an exit code is a verdict on the settings.
    if (typeof code === 'number')
      return {
        configError: String(stderr || message)
          .replace(/^concord-node: /, '')
          .trim(),
      };
    if (killed) return { configError: '', configCheckFailure: `did not finish within ${formatDuration(timeout_ms)}` };
    return { configError: '', configCheckFailure: signal ? `was ended by ${signal}` : `could not run (${code})` };
  }
}

function readChainExpiry(paths: CertificatePaths): ChainExpiry {
  const { expires_at, expiring_ca } = readCredentials(paths);
  return { expires_at, expiring_ca };
}

/** Inspects a machine that runs the local cluster. @throws ConcordError BAD_CONFIG */
export async function inspectLocalClusterMachine(
  { config, data }: { readonly config: string | null; readonly data: string | null },
  pids: PidsByNode,
): Promise<MachineFacts> {
  const configPath = resolveConfigFile(config);
  const { nodes, settings, http_offset } = readConfig(configPath);
  const directory = await resolveDataDirectory(configPath, data);
  return {
    ...(await inspectSystem(directory)),
    configPath,
    configError: '',
    nodes: await Promise.all(
      nodes.map(({ id, address }) =>
        inspectNode(id, join(directory, id), [address, httpAddress(address, http_offset) ?? ''], pids),
      ),
    ),
    settings: {
      ...fitLocalMemorySettings(settings, readMemoryLimit(), nodes.length),
      log_budget: settings.log_budget ?? SETTINGS.log_budget.default,
      connections: settings.connections ?? LIMITS.connections_max,
    },
    certificateExpiry: null,
  };
}

async function inspectSystem(data: string): Promise<Pick<MachineFacts, 'disk' | 'memory' | 'isClockSynced'>> {
  return {
    disk: inspectDisk(data),
    memory: Math.min(totalmem(), readMemoryLimit()),
    isClockSynced: await isClockSynced(),
  };
}

/** True if a node's process holds the lock on this data directory, even if the process hangs. */
export function hasNodeProcess(data: string): Promise<boolean> {
  return isDirectoryLocked(data, 'node').catch(() => false);
}

export function hasSystemd(): boolean {
  return existsSync('/run/systemd/system');
}

/** True if the data directory has no identity file. False if the current user cannot read the directory. */
export function lacksIdentityFile(data: string): boolean {
  return tryOr(() => statSync(join(data, 'identity.json'), { throwIfNoEntry: false }) === undefined, false);
}

async function inspectNode(
  id: string,
  data: string,
  addresses: readonly string[],
  pids: PidsByNode,
): Promise<NodeFacts> {
  const pid = pids.get(id);
  if (pid !== undefined) return { id, isResponding: true, portErrors: [], openFileLimit: readOpenFileLimit(pid) };
  // Skip the port check if the node's process is running, because that process owns the ports.
  if (await hasNodeProcess(data)) return { id, isResponding: false, portErrors: [], openFileLimit: null };
  const checks = addresses.filter((address) => address !== '').map((address) => assertPortFree(id, address));
  const portErrors = (await Promise.allSettled(checks)).flatMap((check) =>
    check.status === 'rejected' ? [(check.reason as Error).message] : [],
  );
  return { id, isResponding: false, portErrors, openFileLimit: null };
}

function readOpenFileLimit(pid: number): number | null {
  const limit = /^Max open files +(\d+)/m.exec(readProcFile(`${pid}/limits`))?.[1];
  return limit === undefined ? null : Number(limit);
}

/** Inspects the file system of the data directory or, if that does not exist, of its nearest existing ancestor. */
export function inspectDisk(data: string): DiskFacts | null {
  let directory = data;
  while (!existsSync(directory) && dirname(directory) !== directory) directory = dirname(directory);
  try {
    const stats = statfsSync(directory);
    const { type } = stats;
    const { free, size } = toDiskSpace(stats);
    const kind = NETWORK_FS_TYPES.has(type) ? 'network' : MEMORY_FS_TYPES.has(type) ? 'memory' : 'local';
    return { directory: data, free, total: size, kind, syncs_ms: measureSyncs(directory) };
  } catch {
    return null;
  }
}

/** Returns fsync latencies in ms, or an empty array if the directory is not writable. */
function measureSyncs(directory: string): number[] {
  const path = join(directory, `.doctor-${process.pid}`);
  const latencies: number[] = [];
  try {
    const fd = openSync(path, 'wx');
    try {
      // Discard the first sample, which also allocates the block. A node's log segments are preallocated.
      for (let i = 0; i <= FSYNC_SAMPLE_COUNT; i++) {
        writeSync(fd, SYNC_TEST_BLOCK, 0, SYNC_TEST_BLOCK.length, 0);
        const startedAt = performance.now();
        fdatasyncSync(fd);
        if (i > 0) latencies.push(performance.now() - startedAt);
      }
    } finally {
      closeSync(fd);
      rmSync(path, { force: true });
    }
  } catch {
    return [];
  }
  return latencies;
}

async function isClockSynced(): Promise<boolean | null> {
  try {
    const args = ['show', '--property=NTPSynchronized', '--value'];
    const { stdout } = await execFileAsync('timedatectl', args, { timeout: SUBPROCESS_TIMEOUT_MS });
    return { yes: true, no: false }[stdout.trim()] ?? null;
  } catch {
    return null;
  }
}
