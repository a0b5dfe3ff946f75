/**
 * The registry of metrics. Whoever is measured keeps plain numbers and histograms and knows nothing of it: a metric is a way to read
 * them, used when somebody asks. All series are there from the start, with their labels.
 */
import { ConcordError } from '../../protocol/errors.js';
import type { Distribution, Histogram } from '../../protocol/histogram.js';
import {
  METRIC_PREFIX,
  METRICS,
  type MetricLabels,
  type MetricName,
  type MetricNameOfKind,
  type MetricPage,
  type MetricRow,
} from '../../protocol/metrics.js';
import type { RequestCounts } from '../counts/tally.js';
import { matchesGlob } from '../services/glob.js';

/** Series of a node: labels name what is bounded by configuration, and never more than a few names of clients' making. */
const SERIES_MAX = 16_384;
/** Rows of one answer: what surely fits a message. The first release asks for no pages, and has to get those of 32 shards at once. */
const ROWS_MAX = 4000;

/** A row takes at most this many bytes, unless its labels are long. */
const ROW_BYTES = 200;

/** Names of clients' making under which one metric is told: others may be there next time. */
const NAMES_MAX = 32;

/** A value, and the name of what it is the value of. */
export type NamedValue = readonly [value: number, name: string];

/** Quantiles that are told of a distribution; 1 is the greatest. */
const QUANTILES = [0.5, 0.99, 1];

type Labels = Readonly<Record<string, string>>;

/** A metric with one set of labels. */
export interface MetricSeries {
  readonly name: MetricName;
  readonly labels: Labels;
  /** The rows as they are now. */
  readonly rows: () => MetricRow[];
  /** The rows of a histogram with buckets in place of quantiles, which take longer to tell. */
  readonly buckets?: () => MetricRow[];
  /** Its labels are names that users chose: not for everybody. */
  readonly isPrivate?: boolean;
  /** Has a row for each of many queues, so an answer without pages omits it if there is no room. */
  readonly isPerQueue?: boolean;
}

/** Adds metrics that have a row for each of several things. */
interface LabelledMetrics<L extends string> {
  add(name: MetricLabelledBy<L> & MetricNameOfKind<'counter' | 'gauge'>, read: (id: string) => number): void;
  addWithLimit(
    name: MetricLabelledBy<L> & MetricNameOfKind<'limited'>,
    limit: number,
    read: (id: string) => number,
  ): void;
}

/** The metrics whose only label is `L`. */
type MetricLabelledBy<L extends string> = {
  [N in MetricName]: keyof MetricLabels<N> extends L ? N : never;
}[MetricName];

export class MetricsRegistry {
  readonly #series: MetricSeries[] = [];

  /** In the order in which they were added. */
  get series(): readonly MetricSeries[] {
    return this.#series;
  }

  /** A counter or a gauge, read when it is asked for. */
  add<N extends MetricNameOfKind<'counter' | 'gauge'>>(name: N, labels: MetricLabels<N>, read: () => number): void {
    this.#register({ name, labels, rows: () => [row(name, '', labels, read())] });
  }

  /** A gauge beside its limit. */
  addWithLimit<N extends MetricNameOfKind<'limited'>>(
    name: N,
    labels: MetricLabels<N>,
    limit: number,
    read: () => number,
  ): void {
    this.#register({ name, labels, rows: () => [row(name, '', labels, read()), row(name, '_limit', labels, limit)] });
  }

  addHistogram<N extends MetricNameOfKind<'histogram'>>(name: N, labels: MetricLabels<N>, histogram: Histogram): void {
    const buckets = () => [
      ...histogram.buckets().map(([bound, count]) => {
        const le = bound === Number.POSITIVE_INFINITY ? '+Inf' : String(bound);
        return row(name, '_bucket', { ...labels, le }, count);
      }),
      ...sumAndCountRows(name, labels, histogram),
    ];
    this.#register({ name, labels, rows: () => quantileRows(name, labels, histogram), buckets });
  }

  addSummary<N extends MetricNameOfKind<'summary'>>(
    name: N,
    labels: MetricLabels<N>,
    distribution: Distribution,
  ): void {
    this.#register({ name, labels, rows: () => quantileRows(name, labels, distribution) });
  }

  /** A counter for each operation and outcome; those that have counted nothing are not told. */
  addTally(name: 'commands_total' | 'reads_total', tally: RequestCounts): void {
    const rows = () =>
      tally.rows().map(({ operation, outcome, count }) => row(name, '', { operation, outcome }, count));
    this.#register({ name, labels: {}, rows });
  }

  /** A gauge for each of a few names that are not known before they are told: at most `NAMES_MAX` of them. */
  addNamed<N extends MetricNameOfKind<'gauge'>>(
    name: N,
    label: keyof MetricLabels<N> & string,
    read: () => readonly NamedValue[],
  ): void {
    const rows = () =>
      read()
        .slice(0, NAMES_MAX)
        .map(([value, labelValue]) => row(name, '', { [label]: labelValue }, value));
    this.#register({ name, labels: {}, rows, isPrivate: true });
  }

  /** A gauge whose rows come and go. `read` must return few enough for one answer. */
  addDynamic<N extends MetricNameOfKind<'gauge'>>(
    name: N,
    read: () => readonly (readonly [labels: MetricLabels<N>, value: number])[],
    traits: Pick<MetricSeries, 'isPrivate' | 'isPerQueue'> = {},
  ): void {
    this.#register({
      name,
      labels: {},
      rows: () => read().map(([labels, value]) => row(name, '', labels, value)),
      ...traits,
    });
  }

  /** What is measured of each of several things: a row for each that is there when somebody asks, with its name as `label`. */
  perLabel<L extends string>(label: L, listIds: () => readonly string[]): LabelledMetrics<L> {
    const rowsFor = (name: MetricName, suffix: string, read: (id: string) => number) =>
      listIds().map((id) => row(name, suffix, { [label]: id }, read(id)));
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
   * The rows whose names the pattern means, in the order of the catalogue; those of buckets only when it names them.
   * @throws ConcordError INVALID when they are too many for one answer
   */
  rows(pattern = ''): MetricRow[] {
    const matches = createNameMatcher(pattern);
    const parts = sortBySchema(this.#series).map((series) => ({
      series,
      rows: matchingRows(series, matches, pattern.includes('bucket')),
    }));
    const matching = parts.flatMap(({ rows }) => rows);
    if (weightOf(matching) <= ROWS_MAX) return matching;
    // The number of queues must not break a client that cannot ask for pages.
    const withoutQueues = parts.flatMap(({ series, rows }) => (series.isPerQueue ? [] : rows));
    if (withoutQueues.length > 0 && withoutQueues.length <= ROWS_MAX) return withoutQueues;
    const message = `${matching.length} metric values do not fit in one response (maximum: ${ROWS_MAX}): select fewer with a pattern`;
    throw new ConcordError('INVALID', message);
  }

  /** As many of these rows as one answer holds, from the series at `from` on, which is 0 or the `next` of the page before. */
  page(pattern: string, from: number): MetricPage {
    const matches = createNameMatcher(pattern);
    const series = sortBySchema(this.#series);
    const rows: MetricRow[] = [];
    let weight = 0;
    for (let index = from; index < series.length; index++) {
      const seriesRows = matchingRows(series[index] as MetricSeries, matches, pattern.includes('bucket'));
      // One series always fits: its rows are bounded by the catalogue.
      weight += weightOf(seriesRows);
      if (rows.length > 0 && weight > ROWS_MAX) return { rows, next: index };
      rows.push(...seriesRows);
    }
    return { rows, next: null };
  }

  #register(series: MetricSeries): void {
    if (this.#series.length === SERIES_MAX) throw new Error(`more than ${SERIES_MAX} metric series`);
    this.#series.push(series);
  }
}

const SCHEMA_ORDER = new Map(Object.keys(METRICS).map((name, i) => [name, i]));

/** The number of rows, where one with a long queue name counts as several. */
function weightOf(rows: readonly MetricRow[]): number {
  return rows.reduce((sum, [, { queue = '' }]) => sum + 1 + Math.round(Buffer.byteLength(queue) / ROW_BYTES), 0);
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
    ...quantiles.map((q) => row(name, '', { ...labels, quantile: String(q) }, distribution.quantile(q))),
    ...sumAndCountRows(name, labels, distribution),
  ];
}

function sumAndCountRows(name: MetricName, labels: Labels, { sum, count }: Distribution): MetricRow[] {
  return [row(name, '_sum', labels, sum), row(name, '_count', labels, count)];
}

function row(name: MetricName, suffix: string, labels: Labels, value: number): MetricRow {
  return [`${METRIC_PREFIX}${name}${suffix}`, labels, value];
}

/** Tells whether a name is meant. */
type NameMatcher = (name: string) => boolean;

/**
 * With `*` (any text) or `?` (any character) a pattern has to fit a whole name, with its prefix or without; another one is looked for
 * anywhere in it. The empty pattern means every name. Patterns come from clients: the work is bounded by the lengths
 * of pattern and name.
 */
export function createNameMatcher(pattern: string): NameMatcher {
  if (!/[*?]/.test(pattern)) return (name) => name.includes(pattern);
  return (name) =>
    matchesGlob(name, pattern) ||
    (name.startsWith(METRIC_PREFIX) && matchesGlob(name.slice(METRIC_PREFIX.length), pattern));
}
