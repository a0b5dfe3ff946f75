/**
 * Writes keys with default options through the Keyv, express-session and express-rate-limit stores, near caches and
 * the calls for many keys. No acknowledged write may be lost or repeated, whatever a shard reports.
 */
import { promisify } from 'node:util';
import type { SessionData } from 'express-session';
import { ConcordRateLimitStore } from '../../../../protocol/client/adapters/express-rate-limit.js';
import { ConcordSessionStore } from '../../../../protocol/client/adapters/express-session.js';
import { ConcordKeyvStore } from '../../../../protocol/client/adapters/keyv.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { checkCounter, fateOf, type TrackedIncrement } from '../../checkers/features/transaction-check.js';
import { checkLinearizable } from '../../checkers/history/check.js';
import { HistoryRecorder } from '../../checkers/history/history.js';
import {
  type RegisterInput,
  type RegisterOutput,
  type RegisterValue,
  registerModel,
} from '../../checkers/history/register.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from '../features/context.js';

const STORE_NAMES = ['Keyv', 'session', 'near cache', 'bulk'] as const;
type StoreName = (typeof STORE_NAMES)[number];
const IDS = ['x', 'y'] as const;
/** Far longer than any run or outage. */
const WINDOW_MS = 365 * 86_400_000;
/** A store's call has no timeout of its own: it waits for earlier calls, and can then send several requests. */
const STORE_CALL = { timeout_ms: 3000, wait_ms: LONG_TIMEOUT_MS };

interface RegisterStore {
  read(id: string): Promise<RegisterValue | undefined>;
  /** Writing null deletes the value. */
  write(id: string, value: RegisterValue): Promise<unknown>;
}

export class StoreWorkload {
  readonly #context: FeatureContext;
  readonly #storesByClient = new Map<Cluster, ReturnType<typeof createStores>>();
  readonly #recorder = new HistoryRecorder<RegisterInput, RegisterOutput>();
  readonly #hits: TrackedIncrement[] = [];
  #writeCount = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
  }

  runRandomAction(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    if (dice.happens(0.2)) return this.#countHit(client);
    const [name, id] = [dice.pick(STORE_NAMES), dice.pick(IDS)];
    if (dice.happens(0.5)) return this.#call(client, name, id, { op: 'read' });
    return this.#call(client, name, id, { op: 'write', value: dice.happens(0.25) ? null : `v${++this.#writeCount}` });
  }

  /** Reads every key, and checks the complete history. @throws InvariantViolation */
  async drain(client: Cluster): Promise<void> {
    for (const name of STORE_NAMES) for (const id of IDS) await this.#call(client, name, id, { op: 'read' });
    const { verdict, explanation } = checkLinearizable(registerModel, this.#recorder.history());
    if (verdict !== 'ok') throw new InvariantViolation(`Stores: ${explanation}`);
    const window = await this.#storesOf(client).limiter.get(IDS[0]);
    checkCounter('the rate limit', this.#hits, window?.totalHits ?? 0, false);
  }

  #storesOf(client: Cluster) {
    const stores = this.#storesByClient.get(client) ?? createStores(client);
    this.#storesByClient.set(client, stores);
    return stores;
  }

  async #call(client: Cluster, name: StoreName, id: string, input: RegisterInput): Promise<void> {
    const context = this.#context;
    const { time } = context.cluster;
    const store = this.#storesOf(client).registers[name];
    const handle = this.#recorder.call(client.clientId, `${name} ${id}`, input, time.now());
    const run = () => (input.op === 'read' ? store.read(id) : store.write(id, input.value).then(() => null));
    const description = `${registerModel.formatOperation(input, undefined)} in ${name} ${id}`;
    const { code, isRejected, value } = await context.call(client, description, run, STORE_CALL);
    if (code === 'ok') {
      this.#recorder.ok(handle, value ?? null, time.now());
      context.recordCoverage(`${name} ${input.op}`);
    } else if (isRejected) this.#recorder.rejected(handle, time.now());
    else this.#recorder.unknown(handle);
  }

  async #countHit(client: Cluster): Promise<void> {
    const hit: TrackedIncrement = { by: 1, isDurable: true, fate: 'unknown', value: 0 };
    this.#hits.push(hit);
    const count = async () => (await this.#storesOf(client).limiter.increment(IDS[0])).totalHits;
    const outcome = await this.#context.call(client, 'count a request', count, STORE_CALL);
    hit.fate = fateOf(outcome);
    hit.value = outcome.value ?? 0;
    if (outcome.code === 'ok') this.#context.recordCoverage('rate limit hit');
  }
}

function createStores(client: Cluster) {
  const keyv = new ConcordKeyvStore(client);
  const sessions = new ConcordSessionStore(client);
  const limiter = new ConcordRateLimitStore(client);
  limiter.init({ windowMs: WINDOW_MS });
  const cache = client.cache<string>();
  const near = () => client.nearCache<string>();
  const registers: Record<StoreName, RegisterStore> = {
    Keyv: {
      read: (id) => keyv.get<string>(id),
      write: (id, value) => (value === null ? keyv.delete(id) : keyv.set(id, value)),
    },
    session: {
      read: async (id) => (await promisify(sessions.get.bind(sessions))(id))?.user,
      write: (id, user) =>
        user === null
          ? promisify<string, void>(sessions.destroy.bind(sessions))(id)
          : promisify<string, SessionData, void>(sessions.set.bind(sessions))(id, {
              user,
              cookie: { originalMaxAge: 0 },
            }),
    },
    'near cache': {
      read: (id) => near().get(`near:${id}`),
      write: (id, value) => (value === null ? near().delete(`near:${id}`) : near().set(`near:${id}`, value)),
    },
    // With several keys, a definite error would not show which of them the call has written.
    bulk: {
      read: async (id) => (await cache.getMany([`bulk:${id}`])).get(`bulk:${id}`),
      write: (id, value) =>
        value === null ? cache.deleteMany([`bulk:${id}`]) : cache.setMany([[`bulk:${id}`, value]]),
    },
  };
  return { registers, limiter };
}
