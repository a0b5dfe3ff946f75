/** The node settings that are numbers: capacities, timeouts and counts. None of them names a node, a port or a file. */
import { ALL_SETTINGS, SETTINGS, type SettingName, type SettingValues } from './settings.js';

export type NumericSettingName = { [N in SettingName]: SettingValues[N] extends number ? N : never }[SettingName];

/** An absent setting has the node's default. */
export type NumericSettings = { readonly [Name in NumericSettingName]?: number };

export const NUMERIC_SETTINGS = new Map<string, { readonly min?: number; readonly max?: number }>(
  ALL_SETTINGS.filter(([, { kind }]) => kind === 'number'),
);

/** Minimum number of segments that must fit in `log_budget`, because log space is freed in whole segments. */
const LOG_SEGMENTS_MIN = 4;

/** Returns the rules between settings that are violated, each with the settings that it concerns. */
export function findNumericConflicts({
  heartbeat_ms = SETTINGS.heartbeat_ms.default,
  election_ms = SETTINGS.election_ms.default,
  segment_bytes = SETTINGS.segment_bytes.default,
  log_budget = SETTINGS.log_budget.default,
}: NumericSettings): [names: NumericSettingName[], message: string][] {
  const conflicts: [NumericSettingName[], string][] = [];
  if (heartbeat_ms * 3 > election_ms)
    conflicts.push([['heartbeat_ms', 'election_ms'], 'heartbeat_ms must be at most a third of election_ms']);
  if (segment_bytes * LOG_SEGMENTS_MIN > log_budget)
    conflicts.push([
      ['log_budget', 'segment_bytes'],
      `log_budget must be at least ${LOG_SEGMENTS_MIN} times segment_bytes`,
    ]);
  return conflicts;
}
