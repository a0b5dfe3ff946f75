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
import { fitsGlob } from '../services/glob.js';

/** Series of a node: labels name what is bounded by configuration, and never more than a few names of clients' making. */
const SERIES_MAX = 16_384;
/** Rows of one answer: what surely fits a message. The first release asks for no pages, and has to get those of 32 shards at once. */
const ROWS_MAX = 4000;

/** A row takes at most this many bytes, unless its labels are long. */
const ROW_BYTES = 200;

/** Names of clients' making under which one metric is told: others may be there next time. */
const NAMES_MAX = 32;

/** A value, and the name of what it is the value of. */
export type Named = readonly [value: number, name: string];

/** Quantiles that are told of a distribution; 1 is the greatest. */
const QUANTILES = [0.5, 0.99, 1];

type Labels = Readonly<Record<string, string>>;

/** A metric with one set of labels. */
export interface Series {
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
interface Each<L extends string> {
  add(name: By<L> & MetricNameOfKind<'counter' | 'gauge'>, read: (id: string) => number): void;
  limited(name: By<L> & MetricNameOfKind<'limited'>, limit: number, read: (id: string) => number): void;
}

/** The metrics whose only label is `L`. */
type By<L extends string> = { [N in MetricName]: keyof MetricLabels<N> extends L ? N : never }[MetricName];

export class Metrics {
  readonly #series: Series[] = [];

  /** In the order in which they were added. */
  get series(): readonly Series[] {
    return this.#series;
  }

  /** A counter or a gauge, read when it is asked for. */
  add<N extends MetricNameOfKind<'counter' | 'gauge'>>(name: N, labels: MetricLabels<N>, read: () => number): void {
    this.#add({ name, labels, rows: () => [row(name, '', labels, read())] });
  }

  /** A gauge beside its limit. */
  limited<N extends MetricNameOfKind<'limited'>>(
    name: N,
    labels: MetricLabels<N>,
    limit: number,
    read: () => number,
  ): void {
    this.#add({ name, labels, rows: () => [row(name, '', labels, read()), row(name, '_limit', labels, limit)] });
  }

  histogram<N extends MetricNameOfKind<'histogram'>>(name: N, labels: MetricLabels<N>, histogram: Histogram): void {
    const buckets = () => [
      ...histogram.buckets().map(([bound, count]) => {
        const le = bound === Number.POSITIVE_INFINITY ? '+Inf' : String(bound);
        return row(name, '_bucket', { ...labels, le }, count);
      }),
      ...totals(name, labels, histogram),
    ];
    this.#add({ name, labels, rows: () => spread(name, labels, histogram), buckets });
  }

  summary<N extends MetricNameOfKind<'summary'>>(name: N, labels: MetricLabels<N>, distribution: Distribution): void {
    this.#add({ name, labels, rows: () => spread(name, labels, distribution) });
  }

  /** A counter for each operation and outcome; those that have counted nothing are not told. */
  tally(name: 'commands_total' | 'reads_total', tally: RequestCounts): void {
    const rows = () =>
      tally.rows().map(({ operation, outcome, count }) => row(name, '', { operation, outcome }, count));
    this.#add({ name, labels: {}, rows });
  }

  /** A gauge for each of a few names that are not known before they are told: at most `NAMES_MAX` of them. */
  named<N extends MetricNameOfKind<'gauge'>>(
    name: N,
    label: keyof MetricLabels<N> & string,
    read: () => readonly Named[],
  ): void {
    const rows = () =>
      read()
        .slice(0, NAMES_MAX)
        .map(([value, what]) => row(name, '', { [label]: what }, value));
    this.#add({ name, labels: {}, rows, isPrivate: true });
  }

  /** A gauge whose rows come and go. `read` must return few enough for one answer. */
  varying<N extends MetricNameOfKind<'gauge'>>(
    name: N,
    read: () => readonly (readonly [labels: MetricLabels<N>, value: number])[],
    traits: Pick<Series, 'isPrivate' | 'isPerQueue'> = {},
  ): void {
    this.#add({
      name,
      labels: {},
      rows: () => read().map(([labels, value]) => row(name, '', labels, value)),
      ...traits,
    });
  }

  /** What is measured of each of several things: a row for each that is there when somebody asks, with its name as `label`. */
  each<L extends string>(label: L, there: () => readonly string[]): Each<L> {
    const one = (name: MetricName, ending: string, read: (id: string) => number) =>
      there().map((id) => row(name, ending, { [label]: id }, read(id)));
    return {
      add: (name, read) => this.#add({ name, labels: {}, rows: () => one(name, '', read) }),
      limited: (name, limit, read) =>
        this.#add({ name, labels: {}, rows: () => [...one(name, '', read), ...one(name, '_limit', () => limit)] }),
    };
  }

  /**
   * The rows whose names the pattern means, in the order of the catalogue; those of buckets only when it names them.
   * @throws ConcordError INVALID when they are too many for one answer
   */
  rows(pattern = ''): MetricRow[] {
    const isMeant = matcherOf(pattern);
    const parts = inOrder(this.#series).map((series) => ({
      series,
      rows: rowsOf(series, isMeant, pattern.includes('bucket')),
    }));
    const found = parts.flatMap(({ rows }) => rows);
    if (weightOf(found) <= ROWS_MAX) return found;
    // The number of queues must not break a client that cannot ask for pages.
    const others = parts.flatMap(({ series, rows }) => (series.isPerQueue ? [] : rows));
    if (others.length > 0 && others.length <= ROWS_MAX) return others;
    const message = `${found.length} metric values do not fit in one response (maximum: ${ROWS_MAX}): select fewer with a pattern`;
    throw new ConcordError('INVALID', message);
  }

  /** As many of these rows as one answer holds, from the series at `from` on, which is 0 or the `next` of the page before. */
  page(pattern: string, from: number): MetricPage {
    const isMeant = matcherOf(pattern);
    const series = inOrder(this.#series);
    const rows: MetricRow[] = [];
    let weight = 0;
    for (let at = from; at < series.length; at++) {
      const more = rowsOf(series[at] as Series, isMeant, pattern.includes('bucket'));
      // One series always fits: its rows are bounded by the catalogue.
      weight += weightOf(more);
      if (rows.length > 0 && weight > ROWS_MAX) return { rows, next: at };
      rows.push(...more);
    }
    return { rows, next: null };
  }

  #add(series: Series): void {
    if (this.#series.length === SERIES_MAX) throw new Error(`more than ${SERIES_MAX} metric series`);
    this.#series.push(series);
  }
}

const ORDER = new Map(Object.keys(METRICS).map((name, i) => [name, i]));

/** The number of rows, where one with a long queue name counts as several. */
function weightOf(rows: readonly MetricRow[]): number {
  return rows.reduce((sum, [, { queue = '' }]) => sum + 1 + Math.round(Buffer.byteLength(queue) / ROW_BYTES), 0);
}

function inOrder(series: readonly Series[]): Series[] {
  return [...series].sort((a, b) => (ORDER.get(a.name) ?? 0) - (ORDER.get(b.name) ?? 0));
}

function rowsOf(series: Series, isMeant: Matcher, withBuckets: boolean): MetricRow[] {
  const isBucket = ([name]: MetricRow) => name.endsWith('_bucket');
  const buckets = withBuckets ? (series.buckets?.().filter(isBucket) ?? []) : [];
  return [...series.rows(), ...buckets].filter(([name]) => isMeant(name));
}

function spread(name: MetricName, labels: Labels, distribution: Distribution): MetricRow[] {
  const quantiles = distribution.count === 0 ? [] : QUANTILES;
  return [
    ...quantiles.map((q) => row(name, '', { ...labels, quantile: String(q) }, distribution.quantile(q))),
    ...totals(name, labels, distribution),
  ];
}

function totals(name: MetricName, labels: Labels, { sum, count }: Distribution): MetricRow[] {
  return [row(name, '_sum', labels, sum), row(name, '_count', labels, count)];
}

function row(name: MetricName, ending: string, labels: Labels, value: number): MetricRow {
  return [`${METRIC_PREFIX}${name}${ending}`, labels, value];
}

/** Tells whether a name is meant. */
type Matcher = (name: string) => boolean;

/**
 * With `*` (any text) or `?` (any character) a pattern has to fit a whole name, with its prefix or without; another one is looked for
 * anywhere in it. The empty pattern means every name. Patterns come from clients: the work is bounded by the lengths
 * of pattern and name.
 */
export function matcherOf(pattern: string): Matcher {
  if (!/[*?]/.test(pattern)) return (name) => name.includes(pattern);
  return (name) =>
    fitsGlob(name, pattern) || (name.startsWith(METRIC_PREFIX) && fitsGlob(name.slice(METRIC_PREFIX.length), pattern));
}
