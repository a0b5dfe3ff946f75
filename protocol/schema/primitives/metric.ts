/** The types and helpers for declaring metrics. */

/**
 * A counter only increases. A gauge is a current value; `limited` is a gauge with an extra `<name>_limit` series. A
 * histogram has the series `_bucket`, `_sum` and `_count`. A summary has quantiles instead of buckets.
 */
export type MetricKind = 'counter' | 'gauge' | 'limited' | 'histogram' | 'summary';

export interface MetricDeclaration<K extends MetricKind, L extends string> {
  readonly kind: K;
  /** `seconds` or `bytes`, which also end the metric's name; otherwise the thing counted, or '' for a plain number. */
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
export const limitedGauge = metricFactory('limited');
export const histogram = metricFactory('histogram');
export const summary = metricFactory('summary');
