/**
 * The keeper's program, started by a terminal, never by hand. It answers once on descriptor 3: {"ready": true}, {"held": true} when
 * another keeper has the folder, or {"error": ...}; then it has nothing more to do with the terminal that started it.
 */
import { closeSync, writeSync } from 'node:fs';
import { basename } from 'node:path';
import { parseArgs } from 'node:util';
import { ConcordError } from '../../protocol/errors.js';
import { NodeSupervisor, type SupervisorOptions } from './keeper.js';
import { acquireSupervisorLock } from './lock.js';
import { findFreeAddresses } from './ports.js';
import { chooseSocketPath } from './socket-path.js';
import { serializeError } from './talk.js';
import { removeAbandonedClusters } from './temp-folders.js';
import { FAULT_MODES } from './types.js';

/** A temporary cluster without a configuration: as configs/local.yaml has it. */
const TEMP_DEFAULTS = {
  stop_grace_ms: 5000,
  /** Their ports are drawn: those behind them may be somebody's. */
  http_offset: null,
  settings: { memory_budget: null, log_budget: null, cache_flush_ms: 5000, cache_lines: null, cache_bytes: null },
} as const;

const { values } = parseArgs({
  options: {
    'keeper-of': { type: 'string', default: '' },
    config: { type: 'string', default: '' },
    program: { type: 'string', default: '' },
    temp: { type: 'boolean', default: false },
    nodes: { type: 'string', default: '3' },
    stay: { type: 'boolean', default: false },
    faults: { type: 'string', default: 'off' },
  },
});

// What Node itself has to say may find no room either.
process.stderr.on('error', () => {});

try {
  const directory = values['keeper-of'];
  const socket = chooseSocketPath(directory);
  if (!(await acquireSupervisorLock(directory, socket))) {
    respond({ held: true });
    process.exit(0);
  }
  const supervisor = new NodeSupervisor(await loadOptions(directory, socket), log);
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'] as const)
    process.on(signal, () => supervisor.shutDown(`received ${signal}`));
  await Promise.race([supervisor.open(), supervisor.stopped]);
  if (supervisor.isStopping) {
    await supervisor.stopped;
    throw new ConcordError('STOPPING', "The local cluster's supervisor was stopped during startup.");
  }
  respond({ ready: true });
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
  respond({ error: serializeError(failure) });
  process.exit(1);
}

async function loadOptions(directory: string, socketPath: string): Promise<SupervisorOptions> {
  const { config, program: nodeScript, temp, stay } = values;
  const faults = FAULT_MODES.find((mode) => mode === values.faults) ?? 'off';
  const common = { directory, socketPath, nodeScript, temp, stay, faults };
  if (config === '') {
    const ids = Array.from({ length: Number(values.nodes) }, (_, i) => `n${i + 1}`);
    return { ...(await createTempCluster(directory, ids)), ...TEMP_DEFAULTS, ...common };
  }
  // Loaded only when there is something to read: yaml and zod take longer than everything else here.
  const { readConfig } = await import('./config.js');
  const { cluster, nodes, stop_grace_ms, http_offset, settings, zones = {} } = readConfig(config);
  if (!temp) return { cluster, nodes, stop_grace_ms, http_offset, settings, zones, ...common };
  const ids = nodes.map(({ id }) => id);
  return { ...(await createTempCluster(directory, ids)), ...TEMP_DEFAULTS, stop_grace_ms, settings, zones, ...common };
}

/** Its name is as unique as its folder: no node or client ever takes it for another cluster that had the same ports before. */
async function createTempCluster(
  directory: string,
  ids: readonly string[],
): Promise<Pick<SupervisorOptions, 'cluster' | 'nodes'>> {
  const addresses = await findFreeAddresses(ids.length);
  const nodes = ids.map((id, i) => ({ id, address: addresses[i] ?? '' }));
  return { cluster: `temp-${basename(directory).slice(-6)}`, nodes };
}

/** A log that cannot be written, on a full disk for instance, is no reason to let go of the nodes. */
function log(line: string): void {
  try {
    writeSync(2, `${new Date().toISOString()} ${process.pid} ${line}\n`);
  } catch {
    // The next line may find room again.
  }
}

function respond(message: object): void {
  try {
    writeSync(3, `${JSON.stringify(message)}\n`);
    closeSync(3);
  } catch {
    // The terminal that started this keeper is gone, or has its answer already.
  }
}
