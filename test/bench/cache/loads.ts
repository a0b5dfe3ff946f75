/** The requests that a web application sends to its cache. Every system runs the same load code. */
import { seededRandom } from '../../simulation/environment/time.js';

/** The client of one application instance. A read resolves with null or undefined if the key does not exist. */
export interface CacheClient {
  get(key: string): Promise<unknown>;
  /** Reads through a cache in the client's process, if the client has one. */
  getNear(key: string): Promise<unknown>;
  set(key: string, value: string, expire_ms: number): Promise<unknown>;
  expire(key: string, expire_ms: number): Promise<unknown>;
  /** Increments a counter, sets its expiry if it is new, and reads its remaining time. */
  increment(key: string, expire_ms: number): Promise<unknown>;
}

interface CacheLoad {
  /** `new` never repeats a key, and `skewed` favours a few of many keys. A number is a count of equally likely keys. */
  readonly keys: 'new' | 'skewed' | number;
  /** If true, the equally likely keys are written before the first request. */
  readonly isPreloaded?: boolean;
  request(client: CacheClient, key: string): Promise<unknown>;
}

const VALUE = 'x'.repeat(500);
const EXPIRE_MS = 3_600_000;
const RATE_LIMIT_WINDOW_MS = 60_000;
const SKEWED_KEY_COUNT = 100_000;

const store = (client: CacheClient, key: string) => client.set(key, VALUE, EXPIRE_MS);

async function readStored(client: CacheClient, key: string): Promise<void> {
  if ((await client.get(key)) !== VALUE) throw new Error(`key ${key} does not have the value that was written`);
}

const LOADS = {
  hit: { keys: 40, isPreloaded: true, request: readStored },
  miss: { keys: 'new', request: (client, key) => client.get(key) },
  session: {
    keys: 500,
    isPreloaded: true,
    request: (client, key) => readStored(client, key).then(() => client.expire(key, EXPIRE_MS)),
  },
  'hot-counter': { keys: 1, request: (client, key) => client.increment(key, EXPIRE_MS) },
  'new-key': { keys: 'new', request: store },
  'cache-aside': { keys: 'skewed', request: async (client, key) => (await client.get(key)) ?? store(client, key) },
  'near-cache': { keys: 'skewed', request: async (client, key) => (await client.getNear(key)) ?? store(client, key) },
  // This load is last, because the expiry of its keys would add to the cost of a later load.
  'rate-limit': { keys: 'skewed', request: (client, key) => client.increment(key, RATE_LIMIT_WINDOW_MS) },
} satisfies Record<string, CacheLoad>;

export type LoadId = keyof typeof LOADS;
export const LOAD_IDS = Object.keys(LOADS) as LoadId[];

/** Returns a function that sends the load's next request. The sequence of clients and keys is the same every time. */
export async function prepareLoad(id: LoadId, clients: readonly CacheClient[], prefix: string) {
  const { keys, isPreloaded, request }: CacheLoad = LOADS[id];
  const random = seededRandom(0);
  const chooseClient = () => clients[random.uint32() % clients.length] as CacheClient;
  const keyOf = (index: number) => `${prefix}:${id}:${index}`;
  let newKeyCount = 0;
  const chooseIndex = () => {
    if (keys === 'new') return newKeyCount++;
    return keys === 'skewed' ? Math.floor(SKEWED_KEY_COUNT ** (random.uint32() / 2 ** 32)) : random.uint32() % keys;
  };
  if (isPreloaded) await Promise.all(Array.from({ length: Number(keys) }, (_, i) => store(chooseClient(), keyOf(i))));
  return () => request(chooseClient(), keyOf(chooseIndex()));
}
