/**
 * The metrics registry. Modules keep plain numbers and histograms and do not depend on the registry: a metric is a
 * function that reads them on demand. All series are registered at startup, with their labels.
 */
import { ConcordError } from '../../../protocol/errors.js';
import { histogramRows } from '../../../protocol/schema/metric-text.js';
import {
  METRIC_PREFIX,
  METRICS,
  type MetricLabels,
  type MetricName,
  type MetricNameOfKind,
  type MetricPage,
  type MetricRow,
} from '../../../protocol/schema/metrics.js';
import { USAGE_METRICS } from '../../../protocol/schema/usage-metrics.js';
import type { Distribution, Histogram } from '../../../protocol/util/histogram.js';
import { matchesGlob } from '../../engine/glob.js';
import type { RequestCounts } from '../../stats/request-counts.js';

/** Limits a node's series. Label values are bounded by the configuration, except for a few user-chosen names. */
const SERIES_MAX = 16_384;
/** Maximum metric rows per response. The first release cannot paginate, so the rows of 32 shards must fit. */
const RESPONSE_ROWS_MAX = 4000;

/** A metric row takes at most this many bytes, unless its labels are long. */
const METRIC_ROW_BYTES_MAX = 200;

/** Maximum number of user-chosen names that one metric reports at a time. */
const NAMES_PER_METRIC_MAX = 32;

export type NamedValue = readonly [value: number, name: string];

/** The quantiles that are reported for a distribution. Quantile 1 is the maximum. */
const QUANTILES = [0.5, 0.99, 1];

type Labels = Readonly<Record<string, string>>;

/** A metric with one set of labels. */
export interface MetricSeries {
  readonly name: MetricName;
  readonly labels: Labels;
  readonly rows: () => MetricRow[];
  /** Returns a histogram's rows with buckets instead of quantiles, which are slower to compute. */
  readonly buckets?: () => MetricRow[];
  /** True if the labels contain user-chosen names, which must not be exposed without authentication. */
  readonly isPrivate?: boolean;
  /** True if the labels contain names of locks or clients, which the permission `monitor` does not reveal. */
  readonly isNamed?: boolean;
  /** True if the series has a row per queue. An unpaginated response omits such series if they do not fit. */
  readonly isPerQueue?: boolean;
}

/** Registers metrics that have one row for each value of the label `L`. */
interface LabelledMetrics<L extends string> {
  add(name: MetricLabelledBy<L> & MetricNameOfKind<'counter' | 'gauge'>, read: (id: string) => number): void;
  addWithLimit(
    name: MetricLabelledBy<L> & MetricNameOfKind<'limited'>,
    limit: number,
    read: (id: string) => number,
  ): void;
}

type MetricLabelledBy<L extends string> = {
  [N in MetricName]: keyof MetricLabels<N> extends L ? N : never;
}[MetricName];

export class MetricsRegistry {
  readonly #series: MetricSeries[] = [];

  get series(): readonly MetricSeries[] {
    return this.#series;
  }

  add<N extends MetricNameOfKind<'counter' | 'gauge'>>(name: N, labels: MetricLabels<N>, read: () => number): void {
    this.#register({ name, labels, rows: () => [metricRow(name, '', labels, read())] });
  }

  /** Registers a gauge together with a `_limit` row for its limit. */
  addWithLimit<N extends MetricNameOfKind<'limited'>>(
    name: N,
    labels: MetricLabels<N>,
    limit: number | (() => number),
    read: () => number,
  ): void {
    const readLimit = typeof limit === 'number' ? () => limit : limit;
    this.#register({
      name,
      labels,
      rows: () => [metricRow(name, '', labels, read()), metricRow(name, '_limit', labels, readLimit())],
    });
  }

  addHistogram<N extends MetricNameOfKind<'histogram'>>(name: N, labels: MetricLabels<N>, histogram: Histogram): void {
    const buckets = () => histogramRows(METRIC_PREFIX + name, labels, histogram);
    this.#register({ name, labels, rows: () => quantileRows(name, labels, histogram), buckets });
  }

  addSummary<N extends MetricNameOfKind<'summary'>>(name: N, labels: MetricLabels<N>, values: Distribution): void {
    this.#register({ name, labels, rows: () => quantileRows(name, labels, values) });
  }

  /** Registers a counter for each operation and outcome. Counters that are still zero are omitted. */
  addRequestCounts(name: 'commands_total' | 'reads_total', tally: RequestCounts): void {
    const rows = () =>
      tally.rows().map(({ operation, outcome, count }) => metricRow(name, '', { operation, outcome }, count));
    this.#register({ name, labels: {}, rows });
  }

  /**
   * Registers a gauge that is labelled with user-chosen names, of which at most `NAMES_PER_METRIC_MAX` are reported.
   */
  addNamed<N extends MetricNameOfKind<'gauge'>>(
    name: N,
    label: keyof MetricLabels<N> & string,
    read: () => readonly NamedValue[],
  ): void {
    const rows = () =>
      read()
        .slice(0, NAMES_PER_METRIC_MAX)
        .map(([value, labelValue]) => metricRow(name, '', { [label]: labelValue }, value));
    this.#register({ name, labels: {}, rows, isPrivate: true, isNamed: true });
  }

  /** Registers a gauge whose set of rows can change. `read` must return few enough rows for one response. */
  addDynamic<N extends MetricNameOfKind<'gauge'>>(
    name: N,
    read: () => readonly (readonly [labels: MetricLabels<N>, value: number])[],
    traits: Pick<MetricSeries, 'isPrivate' | 'isPerQueue'> = {},
  ): void {
    this.#register({
      name,
      labels: {},
      rows: () => read().map(([labels, value]) => metricRow(name, '', labels, value)),
      ...traits,
    });
  }

  /** Returns a registrar for metrics with one row per ID that `listIds` currently returns, labelled as `label`. */
  perLabel<L extends string>(label: L, listIds: () => readonly string[]): LabelledMetrics<L> {
    const rowsFor = (name: MetricName, suffix: string, read: (id: string) => number) =>
      listIds().map((id) => metricRow(name, suffix, { [label]: id }, read(id)));
    return {
      add: (name, read) => this.#register({ name, labels: {}, rows: () => rowsFor(name, '', read) }),
      addWithLimit: (name, limit, read) =>
        this.#register({
          name,
          labels: {},
          rows: () => [...rowsFor(name, '', read), ...rowsFor(name, '_limit', () => limit)],
        }),
    };
  }

  /**
   * Returns the rows that match `pattern`, in schema order, with histogram buckets only if it contains "bucket".
   * @throws ConcordError INVALID if the rows do not fit in one response
   */
  rows(pattern = '', omitsNames = false): MetricRow[] {
    const matches = createNameMatcher(pattern);
    const parts = this.#select(omitsNames).map((series) => ({
      series,
      rows: matchingRows(series, matches, pattern.includes('bucket')),
    }));
    const matching = parts.flatMap(({ rows }) => rows);
    if (weightedRowCount(matching) <= RESPONSE_ROWS_MAX) return matching;
    // A large number of queues or shards must not break a client that cannot paginate.
    const essential = parts.flatMap(({ series, rows }) =>
      series.isPerQueue || series.name in USAGE_METRICS ? [] : rows,
    );
    if (essential.length > 0 && essential.length <= RESPONSE_ROWS_MAX) return essential;
    const message = `${matching.length} metric values do not fit in one response (maximum: ${RESPONSE_ROWS_MAX}): select fewer with a pattern`;
    throw new ConcordError('INVALID', message);
  }

  /** Returns one page of the rows that match `pattern`. `from` is 0, or the previous page's `next`. */
  page(pattern: string, from: number, omitsNames = false): MetricPage {
    const matches = createNameMatcher(pattern);
    const series = this.#select(omitsNames);
    const rows: MetricRow[] = [];
    let weight = 0;
    for (let index = from; index < series.length; index++) {
      const seriesRows = matchingRows(series[index] as MetricSeries, matches, pattern.includes('bucket'));
      // One metric series always fits in a page, because the metrics schema limits its number of rows.
      weight += weightedRowCount(seriesRows);
      if (rows.length > 0 && weight > RESPONSE_ROWS_MAX) return { rows, next: index };
      rows.push(...seriesRows);
    }
    return { rows, next: null };
  }

  #select(omitsNames: boolean): MetricSeries[] {
    return sortBySchema(omitsNames ? this.#series.filter(({ isNamed }) => !isNamed) : this.#series);
  }

  #register(series: MetricSeries): void {
    if (this.#series.length === SERIES_MAX) throw new Error(`more than ${SERIES_MAX} metric series`);
    this.#series.push(series);
  }
}

const SCHEMA_ORDER = new Map(Object.keys(METRICS).map((name, i) => [name, i]));

/** Counts rows for the response limit. A row with a long queue name counts as several. */
function weightedRowCount(rows: readonly MetricRow[]): number {
  return rows.reduce(
    (sum, [, { queue = '' }]) => sum + 1 + Math.round(Buffer.byteLength(queue) / METRIC_ROW_BYTES_MAX),
    0,
  );
}

function sortBySchema(series: readonly MetricSeries[]): MetricSeries[] {
  return [...series].sort((a, b) => (SCHEMA_ORDER.get(a.name) ?? 0) - (SCHEMA_ORDER.get(b.name) ?? 0));
}

function matchingRows(series: MetricSeries, matches: NameMatcher, withBuckets: boolean): MetricRow[] {
  const isBucket = ([name]: MetricRow) => name.endsWith('_bucket');
  const buckets = withBuckets ? (series.buckets?.().filter(isBucket) ?? []) : [];
  return [...series.rows(), ...buckets].filter(([name]) => matches(name));
}

function quantileRows(name: MetricName, labels: Labels, distribution: Distribution): MetricRow[] {
  const quantiles = distribution.count === 0 ? [] : QUANTILES;
  return [
    ...quantiles.map((q) => metricRow(name, '', { ...labels, quantile: String(q) }, distribution.quantile(q))),
    ...sumAndCountRows(name, labels, distribution),
  ];
}

function sumAndCountRows(name: MetricName, labels: Labels, { sum, count }: Distribution): MetricRow[] {
  return [metricRow(name, '_sum', labels, sum), metricRow(name, '_count', labels, count)];
}

function metricRow(name: MetricName, suffix: string, labels: Labels, value: number): MetricRow {
  return [`${METRIC_PREFIX}${name}${suffix}`, labels, value];
}

type NameMatcher = (name: string) => boolean;

/**
 * A pattern with `*` or `?` is a glob that must match a whole metric name, with or without its prefix. Any other
 * pattern matches as a substring, so the empty pattern matches every name. Patterns come from clients, so the work is
 * bounded by the lengths of the pattern and the name.
 */
export function createNameMatcher(pattern: string): NameMatcher {
  if (!/[*?]/.test(pattern)) return (name) => name.includes(pattern);
  return (name) =>
    matchesGlob(name, pattern) ||
    (name.startsWith(METRIC_PREFIX) && matchesGlob(name.slice(METRIC_PREFIX.length), pattern));
}
