/** What a metric is, and how one is declared. */

/**
 * What a metric is. A counter only rises; a gauge is what there is now, `limited` with a row of its own for what there may be
 * (`<name>_limit`); a histogram is rows `_bucket`, `_sum` and `_count`; a summary has quantiles in place of buckets.
 */
export type MetricKind = 'counter' | 'gauge' | 'limited' | 'histogram' | 'summary';

export interface MetricDeclaration<K extends MetricKind, L extends string> {
  readonly kind: K;
  /** `seconds` and `bytes` end the name too; else what is counted, '' for a plain number. */
  readonly unit: string;
  readonly labels: readonly L[];
  readonly help: string;
}

const metricFactory =
  <K extends MetricKind>(kind: K) =>
  <const L extends string>(unit: string, labels: readonly L[], help: string): MetricDeclaration<K, L> => ({
    kind,
    unit,
    labels,
    help,
  });
export const counter = metricFactory('counter');
export const gauge = metricFactory('gauge');
export const limited = metricFactory('limited');
export const histogram = metricFactory('histogram');
export const summary = metricFactory('summary');
