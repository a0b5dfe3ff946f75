/** Measures the selected loads on each system, and formats the results as the tables of the benchmark page. */
import { withTimeout } from '../../../tui/platform/control-flow.js';
import { median } from '../../../tui/tools/bench/measurement/results.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { formatMarkdownTable } from '../../support/report.js';
import { findEtcdLeader } from '../compare/etcd.js';
import { formatMeasurement, formatRatio, measureInTurns } from '../comparisons.js';
import { connectClient, SYSTEMS, type System, type Target } from './clients.js';
import { CandidateProcesses } from './elections.js';
import { measureFiles } from './files.js';
import { CONNECTIONS, measureHttpPuts, putInConcord, putInEtcd } from './http-puts.js';
import { CALLERS, connectConcordCounter, connectRedisCounter, measureIncrements } from './increments.js';
import { createLockConnector, LOCK_LOADS, measureLocks } from './locks.js';
import { connectConcordStore, connectNatsStore, measureObjects, OBJECT_LOADS } from './objects.js';
import type { ComparisonOptions, LoadId } from './options.js';
import type { Addresses } from './servers.js';
import { measureTlsLoad, startTlsTarget, TLS_LOADS, TLS_SYSTEMS } from './tls.js';
import { measureWatches } from './watches.js';

/**
 * The results of the warm-up runs are discarded. Node.js optimizes code only after thousands of calls, so the load with
 * one write at a time needs the longest warm-up.
 */
const LOADS: Readonly<Record<LoadId, { readonly title: string; readonly warmUpRuns: number }>> = {
  increments: { title: `Increments of one key, ${CALLERS} concurrent callers`, warmUpRuns: 4 },
  'watch-1': { title: 'Write to 1 watcher', warmUpRuns: 15 },
  'watch-1000': { title: 'Write to the last of 1,000 watchers', warmUpRuns: 1 },
  election: { title: "Leader's close to its successor", warmUpRuns: 1 },
  'http-puts': { title: `Durable puts over HTTP, ${CONNECTIONS} connections`, warmUpRuns: 10 },
  locks: { title: 'Lock acquisitions per second', warmUpRuns: 5 },
  files: { title: 'File throughput', warmUpRuns: 2 },
  objects: { title: 'Objects per second', warmUpRuns: 3 },
  tls: { title: 'Calls per second', warmUpRuns: 3 },
};
/** A load with few samples per second lasts this many times as long as the others. */
const SLOW_LOAD_FACTOR = 3;
/** A measurement that takes this long has stalled, for example because a watcher did not receive a value. */
const MEASUREMENT_TIMEOUT_MS = 120_000;
const LATENCY_COLUMNS = ['Concord p50', 'etcd p50', 'Concord p99', 'etcd p99', 'Samples, Concord / etcd'];

export class Comparison {
  readonly #addresses: Addresses;
  readonly #options: ComparisonOptions;
  readonly #duration_ms: number;
  readonly #onError: (error: Error) => void;
  #nameCount = 0;

  /** `onError` receives the errors that occur outside a call. */
  constructor(addresses: Addresses, options: ComparisonOptions, onError: (error: Error) => void) {
    this.#addresses = addresses;
    this.#options = options;
    this.#duration_ms = options.seconds * 1000;
    this.#onError = onError;
  }

  /** Returns a Markdown table for each kind of load that is selected. */
  async run(): Promise<string[]> {
    const isSelected = (load: LoadId) => this.#options.loads.includes(load);
    const tables = isSelected('increments') ? [await this.#compareIncrements()] : [];
    const slowDuration_ms = this.#duration_ms * SLOW_LOAD_FACTOR;
    const rows: string[][] = [];
    if (isSelected('watch-1')) rows.push(await this.#compareWatches('watch-1', 1, this.#duration_ms));
    if (isSelected('watch-1000')) rows.push(await this.#compareWatches('watch-1000', 1000, slowDuration_ms));
    if (isSelected('election')) rows.push(await this.#compareElections(slowDuration_ms));
    if (rows.length > 0) tables.push(formatMarkdownTable(['Latency in ms', ...LATENCY_COLUMNS], rows));
    if (isSelected('http-puts')) tables.push(await this.#compareHttpPuts(slowDuration_ms));
    if (isSelected('locks')) tables.push(await this.#compareLocks());
    if (isSelected('files')) tables.push(await this.#measureFiles());
    if (isSelected('objects')) tables.push(await this.#compareObjects());
    if (isSelected('tls')) tables.push(await this.#compareTls());
    return tables;
  }

  async #compareLocks(): Promise<string> {
    const rows: string[][] = [];
    for (const load of LOCK_LOADS) {
      const runs = await this.#measure('locks', SYSTEMS, async (system, prefix) =>
        measureLocks(await createLockConnector(this.#targetOf(system)), prefix, load, this.#duration_ms),
      );
      const rates = SYSTEMS.map((system) => formatMeasurement(median(runs[system])));
      rows.push([load.title, ...rates, formatRatio(median(runs.Concord) / median(runs.etcd))]);
    }
    return formatMarkdownTable([LOADS.locks.title, ...SYSTEMS, SYSTEMS.join(' ÷ ')], rows);
  }

  async #measureFiles(): Promise<string> {
    const { Concord: runs } = await this.#measure('files', ['Concord'], () => measureFiles(this.#addresses.concord));
    const formatRates = (title: string) =>
      (['mb_per_second', 'files_per_second'] as const).map((key) =>
        formatMeasurement(median(runs.map((run) => run.get(title)?.[key] ?? 0))),
      );
    const rows = Array.from(runs[0]?.keys() ?? [], (title) => [title, ...formatRates(title)]);
    return formatMarkdownTable([LOADS.files.title, 'MB/s', 'Files/s'], rows);
  }

  async #compareObjects(): Promise<string> {
    const { concord, nats } = this.#addresses;
    const stores = { Concord: await connectConcordStore(concord), NATS: await connectNatsStore(nats) };
    const systems = ['Concord', 'NATS'] as const;
    const rows: string[][] = [];
    for (const load of OBJECT_LOADS) {
      const runs = await this.#measure('objects', systems, (system, prefix) =>
        measureObjects(stores[system], prefix, load, this.#duration_ms),
      );
      for (const call of ['put', 'get'] as const) {
        const rateOf = (system: (typeof systems)[number]) => median(runs[system].map((run) => run[call]));
        const rates = systems.map((system) => formatMeasurement(rateOf(system)));
        rows.push([`${call} ${load.title}`, ...rates, formatRatio(rateOf('Concord') / rateOf('NATS'))]);
      }
    }
    await Promise.all(systems.map((system) => stores[system].close()));
    return formatMarkdownTable([LOADS.objects.title, ...systems, systems.join(' ÷ ')], rows);
  }

  async #compareTls(): Promise<string> {
    const targets = { 'Plain TCP': await startTlsTarget('Plain TCP'), TLS: await startTlsTarget('TLS') };
    const rows: string[][] = [];
    for (const load of TLS_LOADS) {
      const runs = await this.#measure('tls', TLS_SYSTEMS, (system, prefix) =>
        measureTlsLoad(targets[system], prefix, load, this.#duration_ms),
      );
      const rates = TLS_SYSTEMS.map((system) => formatMeasurement(median(runs[system])));
      rows.push([load.title, ...rates, formatRatio(median(runs.TLS) / median(runs['Plain TCP']))]);
    }
    await Promise.all(TLS_SYSTEMS.map((system) => targets[system].cluster[Symbol.asyncDispose]()));
    return formatMarkdownTable([LOADS.tls.title, ...TLS_SYSTEMS, 'TLS ÷ plain'], rows);
  }

  #targetOf(system: System): Target {
    return { system, addresses: this.#addresses[system === 'Concord' ? 'concord' : 'etcd'] };
  }

  async #compareHttpPuts(duration_ms: number): Promise<string> {
    const gateway = await new GatewayProcess(this.#addresses.concord).ready();
    const puts = { Concord: putInConcord(gateway.url), etcd: putInEtcd(await findEtcdLeader(this.#addresses.etcd)) };
    const runs = await this.#measure('http-puts', SYSTEMS, (system) => measureHttpPuts(puts[system], duration_ms));
    await gateway.stop();
    return formatMarkdownTable(
      [LOADS['http-puts'].title, 'Puts/s'],
      SYSTEMS.map((system) => [system, formatMeasurement(median(runs[system]))]),
    );
  }

  async #compareIncrements(): Promise<string> {
    const { concord, redis } = this.#addresses;
    const clients = {
      'Concord, memory': await connectConcordCounter(concord, 'memory'),
      'Concord, quorum': await connectConcordCounter(concord, 'quorum'),
      ioredis: connectRedisCounter(redis[0] ?? '', false),
      'ioredis, auto-pipelining': connectRedisCounter(redis[0] ?? '', true),
    };
    const systems = Object.keys(clients) as (keyof typeof clients)[];
    const runs = await this.#measure('increments', systems, (system, key) =>
      measureIncrements(clients[system], key, this.#duration_ms),
    );
    await Promise.all(systems.map((system) => clients[system].close()));
    return formatMarkdownTable(
      [LOADS.increments.title, 'Increments/s', 'Ratio to ioredis'],
      systems.map((system) => {
        const perSecond = median(runs[system]);
        return [system, formatMeasurement(perSecond), formatRatio(perSecond / median(runs.ioredis))];
      }),
    );
  }

  #compareWatches(load: LoadId, watcherCount: number, duration_ms: number): Promise<string[]> {
    return this.#compareLatencies(load, (target, key) =>
      measureWatches(() => connectClient(target), key, watcherCount, duration_ms),
    );
  }

  #compareElections(duration_ms: number): Promise<string[]> {
    const candidates = new CandidateProcesses(this.#onError);
    return this.#compareLatencies('election', (target, election) =>
      candidates.measureHandovers(target, election, duration_ms),
    );
  }

  /** Returns a table row with the quantiles of the samples of all runs, because one run has too few for a p99. */
  async #compareLatencies(load: LoadId, measure: (target: Target, name: string) => Promise<number[]>) {
    const runs = await this.#measure(load, SYSTEMS, (system, name) => measure(this.#targetOf(system), name));
    const samples = SYSTEMS.map((system) => runs[system].flat().sort((a, b) => a - b));
    return [
      LOADS[load].title,
      ...samples.map((sorted) => formatMeasurement(median(sorted))),
      ...samples.map((sorted) => formatMeasurement(sorted[Math.ceil(sorted.length * 0.99) - 1] ?? 0)),
      samples.map(({ length }) => length.toLocaleString('en-US')).join(' / '),
    ];
  }

  /** Each measurement gets a new name for its key or election. */
  async #measure<Id extends string, T>(
    load: LoadId,
    systems: readonly Id[],
    measure: (system: Id, name: string) => Promise<T>,
  ): Promise<Record<Id, T[]>> {
    const { title, warmUpRuns } = LOADS[load];
    console.error(`Measuring: ${title}`);
    const measureOnce = (system: Id) =>
      withTimeout(measure(system, `bench-${++this.#nameCount}`), MEASUREMENT_TIMEOUT_MS, () => {
        throw new Error(`the load "${title}" did not finish on ${system} within ${MEASUREMENT_TIMEOUT_MS / 1000} s`);
      });
    await measureInTurns(systems, warmUpRuns, measureOnce);
    return await measureInTurns(systems, this.#options.runs, measureOnce);
  }
}
