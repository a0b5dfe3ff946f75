/**
 * Entry point of the supervisor, which a CLI process starts; not meant to be run by hand. It responds once on file
 * descriptor 3, with {"ready": true}, {"error": ...}, or {"held": true} if another supervisor owns the directory.
 */
import { closeSync, writeSync } from 'node:fs';
import { basename } from 'node:path';
import { parseArgs } from 'node:util';
import { fitLocalMemorySettings } from '../../protocol/config/memory-settings.js';
import type { NumericSettings } from '../../protocol/config/numeric-settings.js';
import { ConcordError } from '../../protocol/errors.js';
import { readMemoryLimit } from '../../protocol/platform/memory-limit.js';
import { serializeError } from './ipc.js';
import { findFreeAddresses } from './ports.js';
import { chooseSocketPath } from './socket-path.js';
import { NodeSupervisor, type SupervisorOptions } from './supervisor.js';
import { acquireSupervisorLock } from './supervisor-lock.js';
import { removeAbandonedClusters } from './temp-directories.js';
import { FAULT_MODES } from './types.js';

/** Settings of a temporary cluster that has no configuration file. They match configs/local.yaml. */
const TEMP_CLUSTER_DEFAULTS = {
  stop_grace_ms: 5000,
  /** No HTTP: the nodes' ports are random, so the ports at an offset from them may be in use. */
  http_offset: null,
  settings: { cache_flush_ms: 5000 },
} as const;

const { values } = parseArgs({
  options: {
    'keeper-of': { type: 'string', default: '' },
    config: { type: 'string', default: '' },
    program: { type: 'string', default: '' },
    parent: { type: 'string' },
    temp: { type: 'boolean', default: false },
    nodes: { type: 'string', default: '3' },
    settings: { type: 'string', default: '{}' },
    stay: { type: 'boolean', default: false },
    faults: { type: 'string', default: 'off' },
  },
});

// Node.js's own writes to stderr can also fail on a full disk, and must not crash the supervisor.
process.stderr.on('error', () => {});

try {
  const directory = values['keeper-of'];
  const socket = chooseSocketPath(directory);
  if (!(await acquireSupervisorLock(directory, socket))) {
    sendStartupResponse({ held: true });
    process.exit(0);
  }
  const options = await loadOptions(directory, socket);
  const settings = { ...options.settings, ...(JSON.parse(values.settings) as NumericSettings) };
  // Left to its defaults, each node would take the whole limit for itself.
  const limit = readMemoryLimit();
  const memory = Number.isFinite(limit) ? fitLocalMemorySettings(settings, limit, options.nodes.length) : {};
  const supervisor = new NodeSupervisor({ ...options, settings: { ...settings, ...memory } }, log);
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'] as const)
    process.on(signal, () => supervisor.shutDown(`received ${signal}`));
  await Promise.race([supervisor.open(), supervisor.stopped]);
  if (supervisor.isStopping) {
    await supervisor.stopped;
    throw new ConcordError('STOPPING', "The local cluster's supervisor was stopped during startup.");
  }
  sendStartupResponse({ ready: true });
  const ended = supervisor.run();
  if (values.temp) await removeAbandonedClusters(directory);
  await ended;
  process.exit(0);
} catch (error) {
  log(String(error instanceof Error ? error.stack : error));
  const failure =
    error instanceof ConcordError
      ? error
      : new ConcordError('START_FAILED', `The local cluster's supervisor failed to start: ${error}`);
  sendStartupResponse({ error: serializeError(failure) });
  process.exit(1);
}

async function loadOptions(directory: string, socketPath: string): Promise<SupervisorOptions> {
  const { config, program: nodeScript, temp, stay } = values;
  const faults = FAULT_MODES.find((mode) => mode === values.faults) ?? 'off';
  const common = { directory, socketPath, nodeScript, temp, stay, faults, parentPid: Number(values.parent) };
  if (config === '') {
    const ids = Array.from({ length: Number(values.nodes) }, (_, i) => `n${i + 1}`);
    return { ...(await createTempCluster(directory, ids)), ...TEMP_CLUSTER_DEFAULTS, ...common };
  }
  // Imported lazily, because yaml and zod take longer to load than everything else here.
  const { readConfig } = await import('./config.js');
  const { cluster, nodes, stop_grace_ms, http_offset, settings, zones = {} } = readConfig(config);
  if (!temp) return { cluster, nodes, stop_grace_ms, http_offset, settings, zones, ...common };
  const ids = nodes.map(({ id }) => id);
  const tempCluster = await createTempCluster(directory, ids);
  return { ...tempCluster, ...TEMP_CLUSTER_DEFAULTS, stop_grace_ms, settings, zones, ...common };
}

/** Names the cluster after its unique directory, so that it is not confused with an earlier one on the same ports. */
async function createTempCluster(
  directory: string,
  ids: readonly string[],
): Promise<Pick<SupervisorOptions, 'cluster' | 'nodes'>> {
  const addresses = await findFreeAddresses(ids.length);
  const nodes = ids.map((id, i) => ({ id, address: addresses[i] ?? '' }));
  return { cluster: `temp-${basename(directory).slice(-6)}`, nodes };
}

/** Ignores write errors, such as a full disk, because they are no reason to stop supervising the nodes. */
function log(line: string): void {
  try {
    writeSync(2, `${new Date().toISOString()} ${process.pid} ${line}\n`);
  } catch {
    // Drop this log line. The next write may succeed.
  }
}

function sendStartupResponse(message: object): void {
  try {
    writeSync(3, `${JSON.stringify(message)}\n`);
    closeSync(3);
  } catch {
    // The CLI process that started this supervisor is gone, or already has its response.
  }
}
