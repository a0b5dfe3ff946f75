/** Relates a node's memory settings to the memory that it needs, and fits their defaults to a memory limit. */
import { LIMITS } from '../limits.js';
import { formatQuantity } from './quantity.js';
import { SETTINGS } from './settings.js';

const MIB = 1 << 20;
/** Memory of a busy node that no setting limits: the runtime, garbage and buffers. See node/docs/sizing.md. */
const NODE_OVERHEAD_BYTES = 224 * MIB;
/** While checkpoints lag behind the writes, the rows in the budget also exist as encoded copies and as store pages. */
const BUDGET_PEAK_FACTOR = 2;
/** Size of the Raft log cache as a fraction of the memory budget. The cache is not counted in that budget. */
const LOG_CACHE_FRACTION = 1 / 8;
/** A default shrinks at most to this fraction, because a smaller budget causes constant checkpoints. */
const DEFAULT_FRACTION_MIN = 1 / 16;
/** The memory that the default of `connections` allows for each connection, with its part of the reserves. */
const CONNECTION_BYTES = 160 << 10;

export const MEMORY_SETTING_NAMES = ['memory_budget', 'cache_bytes'] as const;
type MemorySettingName = (typeof MEMORY_SETTING_NAMES)[number];
export type MemorySettings = Readonly<Record<MemorySettingName, number>>;
/** The values that the operator has set. Null stands for the default. */
export type ExplicitMemorySettings = Readonly<Record<MemorySettingName, number | null>>;

const NONE_EXPLICIT: ExplicitMemorySettings = { memory_budget: null, cache_bytes: null };

/** Returns how many bytes of the Raft log to cache in memory. Other entries are read from disk on demand. */
export function logCacheBytesFor(memory_budget: number): number {
  return Math.floor(Math.min(memory_budget, SETTINGS.memory_budget.default) * LOG_CACHE_FRACTION);
}

/** Returns the memory of a busy node that uses its settings in full, in bytes. */
export function memoryNeededFor({ memory_budget, cache_bytes }: MemorySettings): number {
  return NODE_OVERHEAD_BYTES + BUDGET_PEAK_FACTOR * memory_budget + logCacheBytesFor(memory_budget) + cache_bytes;
}

/** Keeps the explicit values, and lowers the defaults of the others in proportion until the node fits `limit` bytes. */
export function fitMemorySettings(explicit: ExplicitMemorySettings, limit: number): MemorySettings {
  const withFraction = (fraction: number) =>
    mapSettings((name) => explicit[name] ?? floorToMib(SETTINGS[name].default * fraction));
  const [fixed, full] = [memoryNeededFor(withFraction(0)), memoryNeededFor(withFraction(1))];
  if (full <= limit || full === fixed) return withFraction(1);
  return withFraction(Math.max(DEFAULT_FRACTION_MIN, (limit - fixed) / (full - fixed)));
}

/** Returns the default of the setting `connections` for a node with `memory` bytes. */
export function fitConnections(memory: number): number {
  const fitting = Math.floor((memory - NODE_OVERHEAD_BYTES) / CONNECTION_BYTES);
  return Math.max(LIMITS.connections_max, Math.min(SETTINGS.connections.default, fitting));
}

/** Fits the settings of a local cluster's nodes, which share `limit` with each other and with the CLI. */
export function fitLocalMemorySettings(
  explicit: Partial<ExplicitMemorySettings>,
  limit: number,
  nodes: number,
): MemorySettings {
  return fitMemorySettings({ ...NONE_EXPLICIT, ...explicit }, limit / (nodes + 1));
}

/** Returns a warning with the values to use if the node cannot fit `limit` bytes, otherwise null. */
export function describeMemoryShortage(explicit: ExplicitMemorySettings, limit: number): string | null {
  const settings = fitMemorySettings(explicit, limit);
  const needed = memoryNeededFor(settings);
  if (needed <= limit) return null;
  const problem = `with ${formatSettings(settings, MEMORY_SETTING_NAMES)}, this node can need ${formatNeed(needed)} of memory, but its cgroup allows ${formatQuantity(floorToMib(limit), 'bytes')}, so the kernel may kill it`;
  const raise = `raise the limit to ${formatNeed(needed)}`;
  const defaults = fitMemorySettings(NONE_EXPLICIT, limit);
  if (memoryNeededFor(defaults) > limit) return `${problem}: ${raise}`;
  // The explicit values shrink in proportion, until they fit beside the defaults of the others.
  let fitting = mapSettings((name) => explicit[name] ?? defaults[name]);
  while (memoryNeededFor(fitting) > limit) {
    const previous = fitting;
    const fraction = (limit - NODE_OVERHEAD_BYTES) / (memoryNeededFor(previous) - NODE_OVERHEAD_BYTES);
    fitting = mapSettings((name) =>
      explicit[name] === null ? previous[name] : Math.max(MIB, floorToMib(previous[name] * fraction)),
    );
  }
  const names = MEMORY_SETTING_NAMES.filter((name) => explicit[name] !== null);
  return `${problem}: set ${formatSettings(fitting, names)}, or ${raise}`;
}

function mapSettings(bytesOf: (name: MemorySettingName) => number): MemorySettings {
  return { memory_budget: bytesOf('memory_budget'), cache_bytes: bytesOf('cache_bytes') };
}

function formatSettings(settings: MemorySettings, names: readonly MemorySettingName[]): string {
  return names.map((name) => `${name} ${formatQuantity(settings[name], 'bytes')}`).join(' and ');
}

function formatNeed(bytes: number): string {
  return formatQuantity(Math.ceil(bytes / MIB) * MIB, 'bytes');
}

function floorToMib(bytes: number): number {
  return Math.floor(bytes / MIB) * MIB;
}
