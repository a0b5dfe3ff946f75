/** The node settings that are numbers: capacities, timeouts and counts. None of them names a node, a port or a file. */
import { ALL_SETTINGS, type SettingName, type SettingValues } from './settings.js';

export type NumericSettingName = { [N in SettingName]: SettingValues[N] extends number ? N : never }[SettingName];

export const NUMERIC_SETTINGS = new Map<string, { readonly min?: number; readonly max?: number }>(
  ALL_SETTINGS.filter(([, { kind }]) => kind === 'number'),
);
