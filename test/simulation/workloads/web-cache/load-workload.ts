/**
 * Caches the rows of a model database with `getOrSet()`. A writer raises a row's revision and then invalidates its key.
 * Once that is acknowledged, no new call may return an earlier revision.
 */

import type { Cache } from '../../../../protocol/client/cache/types.js';
import type { CallOptions, Cluster } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { LOAD_SERVICE } from '../../../../protocol/schema/services/loads.js';
import { findCacheLosses } from '../../checkers/cache-losses.js';
import type { CompletedCommand } from '../../checkers/features/command-replay.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { SeedConfig } from '../../seeds/seed-config.js';
import type { DurabilityOption } from '../durability-mix.js';
import type { FeatureContext } from '../features/context.js';

const INVALIDATION_SHARE = 0.3;
const SHORT_LOAD_TIMEOUT_MS = 500;
/** Longer than a run, so that a lease which outlives its load or its session blocks the key until the final check. */
const LONG_LOAD_TIMEOUT_MS = LOAD_SERVICE.limits.load_ms_max.value;
const LOAD_MS_MAX = 400;
const LOAD_FAILURE = new Error('the database query failed');

interface Row {
  readonly key: string;
  revision: number;
  /** The highest revision whose invalidation was acknowledged. */
  invalidated: number;
  /** The highest revision whose invalidation was acknowledged and did not ask for `memory`. */
  durablyInvalidated: number;
}

/** A cached row. `load` numbers the loads, so that each loaded value is unique. */
type Page = { readonly revision: number; readonly load: number };

/** Writers overwrite a key with this value, which is never stale, because two writes of real revisions could race. */
const PLACEHOLDER: Page = { revision: Number.MAX_SAFE_INTEGER, load: 0 };

export class LoadWorkload {
  readonly #context: FeatureContext;
  readonly #config: SeedConfig;
  readonly #killClient: (client: Cluster) => void;
  readonly #rows: readonly [Row, Row] = [
    { key: 'page-1', revision: 0, invalidated: 0, durablyInvalidated: 0 },
    { key: 'page-2', revision: 0, invalidated: 0, durablyInvalidated: 0 },
  ];
  readonly #staleReads: { readonly key: string; readonly load: number; readonly description: string }[] = [];
  #loadCount = 0;

  constructor(context: FeatureContext, config: SeedConfig, killClient: (client: Cluster) => void) {
    this.#context = context;
    this.#config = config;
    this.#killClient = killClient;
  }

  /** A released client has no `getOrSet()`, but reads and invalidates the same keys. */
  runRandomAction(client: Cluster, isReleased: boolean): Promise<void> {
    const { dice } = this.#context;
    const row = dice.pick(this.#rows);
    const lines = this.#config.caches.nearCacheLines_max;
    const cache = dice.happens(0.3) ? client.nearCache<Page>({ lines }) : client.cache<Page>();
    if (dice.happens(INVALIDATION_SHARE)) return this.#change(client, cache, row);
    if (isReleased || dice.happens(0.2))
      return this.#read(client, row, 'get', (options) => cache.get(row.key, options));
    return this.#getOrSet(client, cache, row);
  }

  /** Checks that no lease blocks a key. @throws InvariantViolation */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    for (const { key } of this.#rows)
      await client
        .cache<Page>()
        .getOrSet(key, () => PLACEHOLDER, { timeout_ms, onError() {} })
        .catch((error: Error) => {
          throw new InvariantViolation(`Loads: getOrSet() failed in the healed cluster: ${error.message}`);
        });
  }

  /** @throws InvariantViolation */
  check(group: string, commands: readonly CompletedCommand[]): void {
    const context = this.#context;
    for (const { key, load, description } of this.#staleReads)
      if (context.groupOf(key) === group && !this.#wasRestored(group, key, load))
        throw new InvariantViolation(`Loads: ${description}`);
    for (const { operation, result } of commands) {
      if (operation === 'line.load') context.recordCoverage(`lease verdict ${result[0]}`);
      if (operation === 'line.fill') context.recordCoverage(result[0] > 0 ? 'stored load' : 'voided load');
    }
  }

  /** If an owner and its backup replica both fail, an invalidation in their memory is lost, and the log records that. */
  #wasRestored(group: string, key: string, load: number): boolean {
    return findCacheLosses(group, this.#context.cluster.raftChecker.entries(group)).some(
      (loss) => loss.key === key && loss.value !== null && (decode(loss.value) as Page).load === load,
    );
  }

  async #change(client: Cluster, cache: Cache<Page>, row: Row): Promise<void> {
    const { dice, cluster, durabilities } = this.#context;
    const { key } = row;
    const revision = ++row.revision;
    const node = dice.pick(cluster.ids as [string]);
    const [memory, quorum] = [durabilities.optionFor('memory'), durabilities.optionFor('quorum')];
    const [option, send] = dice.pick<[DurabilityOption, (options: CallOptions) => Promise<unknown>]>([
      [memory, (options) => cache.delete(key, options)],
      [memory, (options) => client.cache().delete(key, { ...options, node })],
      [quorum, (options) => cache.delete(key, options)],
      [{}, (options) => client.transaction({ delete: [key] }, options)],
      [memory, (options) => cache.set(key, PLACEHOLDER, options)],
    ]);
    const invalidate = (options: CallOptions) => send({ ...options, ...option });
    const description = `invalidate ${key} for revision ${revision}`;
    const { code } = await this.#context.call(client, description, invalidate, { allowed: ['UNKNOWN_NODE'] });
    if (code !== 'ok') return;
    row.invalidated = Math.max(row.invalidated, revision);
    if (option.durability !== 'memory') row.durablyInvalidated = Math.max(row.durablyInvalidated, revision);
  }

  #getOrSet(client: Cluster, cache: Cache<Page>, row: Row): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    const fate = dice.happens(0.8)
      ? 'returns'
      : dice.pick(['throws', 'throws', 'hangs', 'hangs', 'dies', 'cannot store']);
    const load = async () => {
      const page = { revision: row.revision, load: ++this.#loadCount };
      context.cluster.note(`${client.clientId} loads revision ${page.revision} of ${row.key}, and ${fate}`);
      await context.sleep(fate === 'hangs' ? 4 * SHORT_LOAD_TIMEOUT_MS : dice.between(1, LOAD_MS_MAX), client);
      context.recordCoverage(`loader that ${fate}`);
      if (fate === 'throws') throw LOAD_FAILURE;
      if (fate === 'cannot store') return { ...page, text: '\ud83d' };
      if (fate !== 'dies') return page;
      this.#killClient(client);
      return await new Promise<never>(() => {});
    };
    const settings = {
      load_timeout_ms: fate === 'hangs' || dice.happens(0.5) ? SHORT_LOAD_TIMEOUT_MS : LONG_LOAD_TIMEOUT_MS,
      evictable: dice.happens(0.5),
      onError() {},
    };
    return this.#read(client, row, 'getOrSet', (options) =>
      cache.getOrSet(row.key, load, { ...options, ...settings }).catch((error: unknown) => {
        if (error !== LOAD_FAILURE && (error as ConcordError).code !== 'LOAD_FAILED') throw error;
        return undefined;
      }),
    );
  }

  async #read(
    client: Cluster,
    { key, invalidated, durablyInvalidated }: Row,
    method: string,
    read: (options: { readonly timeout_ms: number }) => Promise<Page | undefined>,
  ): Promise<void> {
    const { value } = await this.#context.call(client, `${method} ${key}`, read);
    if (value === undefined || value.revision >= invalidated) return;
    const call = `${method}() of ${client.clientId} returned revision ${value.revision} of ${key}`;
    const description = `${call}, although it began after the invalidation for revision ${invalidated}`;
    if (value.revision < durablyInvalidated) throw new InvariantViolation(`Loads: ${description}`);
    this.#context.cluster.note(description);
    this.#staleReads.push({ key, load: value.load, description });
  }
}
