/**
 * The keeper's program, started by a terminal, never by hand. It answers once on descriptor 3: {"ready": true}, {"held": true} when
 * another keeper has the folder, or {"error": ...}; then it has nothing more to do with the terminal that started it.
 */
import { closeSync, writeSync } from 'node:fs';
import { basename } from 'node:path';
import { parseArgs } from 'node:util';
import { ConcordError } from '../../protocol/errors.js';
import { type KeeperPlan, NodeKeeper } from './keeper.js';
import { takeLock } from './lock.js';
import { freeAddresses } from './ports.js';
import { socketPath } from './socket-path.js';
import { spoken } from './talk.js';
import { sweepTemp } from './temp-folders.js';
import { FAULTS_TAKEN } from './types.js';

/** A temporary cluster without a configuration: as configs/local.yaml has it. */
const TEMP = {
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
  const folder = values['keeper-of'];
  const socket = socketPath(folder);
  if (!(await takeLock(folder, socket))) {
    answer({ held: true });
    process.exit(0);
  }
  const keeper = new NodeKeeper(await plan(folder, socket), log);
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'] as const)
    process.on(signal, () => keeper.end(`received ${signal}`));
  await Promise.race([keeper.open(), keeper.ended]);
  if (keeper.ending) {
    await keeper.ended;
    throw new ConcordError('STOPPING', "The local cluster's supervisor was stopped during startup.");
  }
  answer({ ready: true });
  const ended = keeper.run();
  if (values.temp) await sweepTemp(folder);
  await ended;
  process.exit(0);
} catch (error) {
  log(String(error instanceof Error ? error.stack : error));
  const known =
    error instanceof ConcordError
      ? error
      : new ConcordError('START_FAILED', `The local cluster's supervisor failed to start: ${error}`);
  answer({ error: spoken(known) });
  process.exit(1);
}

async function plan(folder: string, socket: string): Promise<KeeperPlan> {
  const { config, program, temp, stay } = values;
  const faults = FAULTS_TAKEN.find((one) => one === values.faults) ?? 'off';
  const rest = { folder, socket, program, temp, stay, faults };
  if (config === '') {
    const ids = Array.from({ length: Number(values.nodes) }, (_, i) => `n${i + 1}`);
    return { ...(await tempCluster(folder, ids)), ...TEMP, ...rest };
  }
  // Loaded only when there is something to read: yaml and zod take longer than everything else here.
  const { readConfig } = await import('./config.js');
  const { cluster, nodes, stop_grace_ms, http_offset, settings, zones = {} } = readConfig(config);
  if (!temp) return { cluster, nodes, stop_grace_ms, http_offset, settings, zones, ...rest };
  const ids = nodes.map(({ id }) => id);
  return { ...(await tempCluster(folder, ids)), ...TEMP, stop_grace_ms, settings, zones, ...rest };
}

/** Its name is as unique as its folder: no node or client ever takes it for another cluster that had the same ports before. */
async function tempCluster(folder: string, ids: readonly string[]): Promise<Pick<KeeperPlan, 'cluster' | 'nodes'>> {
  const addresses = await freeAddresses(ids.length);
  const nodes = ids.map((id, i) => ({ id, address: addresses[i] ?? '' }));
  return { cluster: `temp-${basename(folder).slice(-6)}`, nodes };
}

/** A log that cannot be written, on a full disk for instance, is no reason to let go of the nodes. */
function log(line: string): void {
  try {
    writeSync(2, `${new Date().toISOString()} ${process.pid} ${line}\n`);
  } catch {
    // The next line may find room again.
  }
}

function answer(message: object): void {
  try {
    writeSync(3, `${JSON.stringify(message)}\n`);
    closeSync(3);
  } catch {
    // The terminal that started this keeper is gone, or has its answer already.
  }
}
