/** Generates the configuration of `power-cuts`, which runs other workloads while all nodes lose power together. */
import { DEFAULT_CACHE_SETTINGS } from '../../../node/cache/node-cache.js';
import type { Dice, SeedConfig, WorkloadName } from './seed-config.js';

const POWER_CUT = 'power cut of all';

/** Consecutive seeds take turns, so that a short range covers every service. Keys have the most kinds of call. */
export const POWER_CUT_WORKLOADS = [
  'web-cache',
  'transactions',
  'locks',
  'queue',
  'web-cache',
  'files',
  'bullmq',
  'workers',
] as const;

export function powerCutWorkloadOf(seed: number): WorkloadName {
  return POWER_CUT_WORKLOADS[seed % POWER_CUT_WORKLOADS.length] ?? POWER_CUT_WORKLOADS[0];
}

export function addPowerCuts(dice: Dice, drawn: SeedConfig): SeedConfig {
  const { zones: _zones, wrongClockError_ms: _error, ...config } = drawn;
  const { election_ms, heartbeat_ms, thrift_ms, ...limits } = config.raft;
  return {
    ...config,
    usesDefaultDurability: true,
    usesBullMQBackend: true,
    nodeIds: ['n1', 'n2', 'n3'],
    olderNodes: [],
    shards: dice.pick([1, 1, 2]),
    copies: 3,
    newcomers: 0,
    replace_ms: 300_000,
    corruptibleNode: '',
    astray: '',
    compare_ms: 0,
    // A smaller budget would spend most of a short run on checking checkpoints.
    budgets: { ...config.budgets, memory_budget: Math.max(config.budgets.memory_budget, 64 << 10) },
    cache: { ...config.cache, flush_ms: DEFAULT_CACHE_SETTINGS.flush_ms },
    // Between the power cuts, nearly every call must succeed, because an unknown outcome could mask lost data.
    raft: limits,
    networkDelay_ms: { min: 0.1, spread: dice.pick([0.4, 3]) },
    frameFaults: null,
    scheduledFaults: [POWER_CUT],
    faults: [POWER_CUT],
    faultInterval_ms: dice.pick([3000, 5000]),
    isShort: true,
    faultPhase_ms: 10_000,
  };
}
