/** The retention options of one job, and their stored form. */
import { orNull, tuple, u53 } from '../../../../protocol/encoding/fields.js';
import type { JobRowCodec } from '../core/job-table.js';

const OPTION_NAMES = ['keep_completed', 'keep_completed_ms', 'keep_dead', 'keep_dead_ms'] as const;
const ROW_FIELDS = tuple(...OPTION_NAMES.map(() => orNull(u53)));

export type RetentionOptions = { readonly [N in (typeof OPTION_NAMES)[number]]?: number | undefined };

export const OPTIONS_ROW: JobRowCodec<RetentionOptions> = {
  pack: (options) => [
    options.keep_completed ?? null,
    options.keep_completed_ms ?? null,
    options.keep_dead ?? null,
    options.keep_dead_ms ?? null,
  ],
  unpack: (packed) => toOptions(ROW_FIELDS.check(packed)),
  sizeOf: () => 24,
  isDense: true,
};

export function hasRetentionOptions(options: RetentionOptions): boolean {
  return (
    (options.keep_completed ?? options.keep_completed_ms ?? options.keep_dead ?? options.keep_dead_ms) !== undefined
  );
}

/** Returns `earlier` if it has the same options, so that consecutive jobs share one row in memory. */
export function pickRetentionOptions(options: RetentionOptions, earlier: RetentionOptions): RetentionOptions {
  const { keep_completed, keep_completed_ms, keep_dead, keep_dead_ms } = options;
  if (OPTION_NAMES.every((name) => options[name] === earlier[name])) return earlier;
  return { keep_completed, keep_completed_ms, keep_dead, keep_dead_ms };
}

function toOptions(values: readonly (number | null)[]): RetentionOptions {
  const [keep_completed, keep_completed_ms, keep_dead, keep_dead_ms] = values.map((value) => value ?? undefined);
  return { keep_completed, keep_completed_ms, keep_dead, keep_dead_ms };
}
