/** Puts and gets objects in Concord's files and in NATS Object Store, through each system's own client library. */
import { randomBytes } from 'node:crypto';
import { connect as connectNats, type ObjectStore as NatsBucket, StorageType } from 'nats';
import { connect } from '../../../protocol/client/index.js';
import { pollUntil } from '../../../tui/platform/control-flow.js';

const NATS_REPLICAS = 3;
const NATS_READY_TIMEOUT_MS = 60_000;
const NATS_POLL_INTERVAL_MS = 200;
/** A shorter timeout of the attempts to create the bucket, because JetStream ignores requests until it has a leader. */
const NATS_ATTEMPT_TIMEOUT_MS = 1000;

export interface ObjectStore {
  put(name: string, contents: Buffer): Promise<unknown>;
  get(name: string): Promise<AsyncIterable<Uint8Array>>;
  close(): Promise<void>;
}

export interface ObjectLoad {
  readonly title: string;
  readonly size: number;
  readonly callers: number;
  /** The objects of one measurement, for each second of `--seconds`. */
  readonly count: number;
}

export const OBJECT_LOADS: readonly ObjectLoad[] = [
  { title: '4 KiB, 64 at a time', size: 4096, callers: 64, count: 1000 },
  { title: '4 KiB, one at a time', size: 4096, callers: 1, count: 150 },
  { title: '16 MiB, one at a time', size: 16 << 20, callers: 1, count: 1 },
];

export async function connectConcordStore(nodes: readonly string[]): Promise<ObjectStore> {
  const cluster = await connect({ nodes });
  return {
    put: (name, contents) => cluster.files.put(name, contents),
    get: async (name) => cluster.files.get(name),
    close: () => cluster.close(),
  };
}

export async function connectNatsStore(servers: readonly string[]): Promise<ObjectStore> {
  const connection = await connectNats({ servers: [...servers] });
  const open = (timeout?: number) =>
    connection
      .jetstream(timeout === undefined ? {} : { timeout })
      .views.os('bench', { replicas: NATS_REPLICAS, storage: StorageType.File });
  const isReady = () => open(NATS_ATTEMPT_TIMEOUT_MS).then(Boolean, () => false);
  await pollUntil(isReady, NATS_READY_TIMEOUT_MS, NATS_POLL_INTERVAL_MS);
  const bucket: NatsBucket = await open();
  return {
    put: (name, contents) => bucket.putBlob({ name }, contents),
    async get(name) {
      const found = await bucket.get(name);
      if (found === null) throw new Error(`NATS has no object ${name}`);
      return found.data;
    },
    close: () => connection.close(),
  };
}

/** Puts new objects with distinct random contents, and then gets each once. Returns the objects per second of both. */
export async function measureObjects(
  store: ObjectStore,
  prefix: string,
  { size, callers, count }: ObjectLoad,
  duration_ms: number,
): Promise<{ readonly put: number; readonly get: number }> {
  const objects = Array.from({ length: Math.ceil((count * duration_ms) / 1000) }, (_, i) => ({
    name: `${prefix}/${i}`,
    contents: randomBytes(size),
  }));
  const measureRate = async (call: (name: string, contents: Buffer) => Promise<unknown>) => {
    const remaining = objects.values();
    const runCaller = async () => {
      for (const { name, contents } of remaining) await call(name, contents);
    };
    const startedAt = performance.now();
    await Promise.all(Array.from({ length: callers }, runCaller));
    return (1000 * objects.length) / (performance.now() - startedAt);
  };
  const put = await measureRate(store.put);
  const get = await measureRate(async (name, contents) => {
    if (!(await hasContents(await store.get(name), contents))) throw new Error(`object ${name} has wrong contents`);
  });
  return { put, get };
}

async function hasContents(pieces: AsyncIterable<Uint8Array>, expected: Buffer): Promise<boolean> {
  let offset = 0;
  for await (const piece of pieces) {
    if (!expected.subarray(offset, offset + piece.length).equals(piece)) return false;
    offset += piece.length;
  }
  return offset === expected.length;
}
