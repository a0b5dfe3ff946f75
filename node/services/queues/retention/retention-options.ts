/** The retention options of one job, and their stored form. */
import { orNull, tuple, u53 } from '../../../../protocol/encoding/fields.js';
import type { JobRowCodec } from '../core/job-table.js';

const OPTION_NAMES = ['keep_completed', 'keep_completed_ms', 'keep_dead', 'keep_dead_ms'] as const;
const ROW_FIELDS = tuple(...OPTION_NAMES.map(() => orNull(u53)));

export type RetentionOptions = { readonly [N in (typeof OPTION_NAMES)[number]]?: number };

export const OPTIONS_ROW: JobRowCodec<RetentionOptions> = {
  pack: (options) => OPTION_NAMES.map((name) => options[name] ?? null),
  unpack: (packed) => toOptions(ROW_FIELDS.check(packed)),
  sizeOf: () => 24,
};

export function hasRetentionOptions(options: RetentionOptions): boolean {
  return (
    (options.keep_completed ?? options.keep_completed_ms ?? options.keep_dead ?? options.keep_dead_ms) !== undefined
  );
}

export function pickRetentionOptions(options: RetentionOptions): RetentionOptions {
  return toOptions(OPTION_NAMES.map((name) => options[name] ?? null));
}

function toOptions(values: readonly (number | null)[]): RetentionOptions {
  return Object.fromEntries(OPTION_NAMES.map((name, i) => [name, values[i]]).filter(([, value]) => value !== null));
}
