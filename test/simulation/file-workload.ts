/**
 * Clients that put, get and remove a few files through any node: each path has to behave like one register, and its bytes have to be those that were put. To
 * one more file, clients only append.
 */
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { Calls } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import { GrowingFile } from './growing-file.js';
import { checkLinearizable } from './history/check.js';
import { Recorder } from './history/history.js';
import { type RegisterInput, type RegisterOutput, type RegisterValue, register } from './history/register.js';
import { BrokenPromise } from './promise.js';
import type { Dice, Swarm } from './swarm.js';
import type { Work } from './workload.js';

const PATHS = ['a', 'docs/b', 'docs/c d'] as const;
const LOG = 'log';
/** The time-out of a question is between these two, ms. What transfers bytes takes longer, and is tried again. */
const TIMEOUT_MS_MIN = 300;
const TIMEOUT_MS_MAX = 6000;
const TIME_MS = 300_000;
const LOOK_MS = 200;
/** The share of files with several chunks. */
const LONG = 0.01;
const LONG_BYTES = 600_000;
/** The share of actions on the file that only grows, and the share of large appends to it. */
const GROWING = 0.2;
const MUCH = 0.1;
const MUCH_BYTES = 200_000;

/** Errors that a client may get although it did nothing wrong: too few nodes had room or could be reached, or the leader has not met all members yet. */
const FAIR_OF_FILES: ReadonlySet<string> = new Set([
  'NO_SUCH_FILE',
  'TOO_FEW_COPIES',
  'NO_COPY',
  'RESTAGE',
  'UNKNOWN_NODE',
  'UNKNOWN_COMMAND',
  'CLOSED',
]);

/** A client that appends more than one chunk may lose the race against others again and again. */
const FAIR_OF_LONG: ReadonlySet<string> = new Set([...FAIR_OF_FILES, 'CONFLICT']);

/** A file as a client has put it. */
interface Known {
  readonly value: RegisterValue;
  readonly version: number;
}

const ABSENT: Known = { value: null, version: 0 };

export class FileWork implements Work {
  readonly calls: Calls;
  readonly atOnce_max = 8;
  readonly #cluster: SimulatedCluster;
  readonly #dice: Dice;
  readonly #frail: string;
  readonly #recorder = new Recorder<RegisterInput, RegisterOutput>();
  /** Path -> a version that it once had. */
  readonly #known = new Map<string, Known>();
  /** The length of each value that was put. */
  readonly #lengths = new Map<string, number>();
  readonly #log = new GrowingFile();
  /** The greatest version that a client was told. */
  #newest = 0;
  #writes = 0;

  constructor(cluster: SimulatedCluster, { frail }: Swarm, dice: Dice) {
    this.#frail = frail;
    this.#cluster = cluster;
    this.#dice = dice;
    this.calls = new Calls(cluster);
  }

  act(client: Cluster): Promise<unknown> {
    const dice = this.#dice;
    const path = dice.one(PATHS);
    const timeout_ms = Math.round(dice.between(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX));
    const node = dice.one(['', ...this.#cluster.ids]);
    if (dice.happens(GROWING))
      return dice.happens(0.5) ? this.#append(client, node, timeout_ms) : this.#look(client, node, timeout_ms);
    const what = dice.chance();
    if (what < 0.5) return this.#get(client, path, node, timeout_ms);
    return what < 0.6 ? this.#remove(client, path, timeout_ms) : this.#put(client, path, node, timeout_ms);
  }

  actPatiently(client: Cluster): Promise<unknown> {
    return this.#put(client, PATHS[0], '', TIMEOUT_MS_MAX);
  }

  // Bytes have to be on a majority of all members. If the remaining members are no such majority, but still enough for the log, everything else works.
  async serve(client: Cluster, timeout_ms: number): Promise<string> {
    const ended = await this.#put(client, PATHS[0], '', timeout_ms);
    if (ended !== 'TOO_FEW_COPIES') return ended;
    const removed = await this.#remove(client, PATHS[0], timeout_ms);
    return removed === 'NO_SUCH_FILE' ? 'ok' : removed;
  }

  /** Waits until every member has all bytes, and repairs what has rotted. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const cluster = this.#cluster;
    const members = () => cluster.ids.filter((id) => cluster.isUp(id) && cluster.map?.member(id)?.state === 'member');
    const end = cluster.time.now() + timeout_ms;
    const put = await this.#put(client, PATHS[0], '', timeout_ms);
    if (put !== 'ok') throw new BrokenPromise(`a put to the healed cluster failed with ${put}`);
    // A node may get the newest version before older ones, and `verify` reads them all.
    for (const path of [...PATHS, LOG])
      for (const { version } of await client.files.versions(path, { timeout_ms }))
        for (;;) {
          const { missing = [] } = (await client.files.stat(path, { version, timeout_ms })) ?? {};
          if (missing.length === 0) break;
          if (cluster.time.now() > end)
            throw new BrokenPromise(
              `${missing.join()} still lack version ${version} of ${path} although all faults have ended`,
            );
          await new Promise<void>((resolve) => cluster.time.add(LOOK_MS, resolve, cluster.tester));
        }
    for (const node of members()) {
      // Only the disk of the frail node loses anything by itself.
      const lost = node === this.#frail ? 0 : await this.#care(client, 'verify', node, timeout_ms);
      if (lost > 0) throw new BrokenPromise(`${node} reports that it has all files, but lacks ${lost} chunks`);
      await this.#care(client, 'repair', node, timeout_ms);
      const bad = await this.#care(client, 'verify', node, timeout_ms);
      if (bad > 0) throw new BrokenPromise(`${bad} chunks are still corrupt on ${node} after the repair`);
      for (const path of PATHS) {
        const ended = await this.#get(client, path, node, timeout_ms);
        if (ended !== 'ok') throw new BrokenPromise(`a get from the healed cluster failed with ${ended}`);
      }
      const ended = await this.#look(client, node, timeout_ms);
      if (ended !== 'ok')
        throw new BrokenPromise(`reading the append-only file from the healed cluster failed with ${ended}`);
    }
  }

  check(): void {
    const { verdict, explanation } = checkLinearizable(register, this.#recorder.history());
    if (verdict !== 'ok') throw new BrokenPromise(`Linearizable: ${explanation}`);
    this.#log.check();
  }

  async #care(client: Cluster, word: string, node: string, timeout_ms: number): Promise<number> {
    for (;;) {
      const { value } = await client.admin(word, {}, { node, timeout_ms });
      const { bad, done } = value as { readonly bad: number; readonly done: boolean };
      if (done) return bad;
    }
  }

  #append(client: Cluster, node: string, timeout_ms: number): Promise<string> {
    const { time } = this.#cluster;
    const dice = this.#dice;
    const long = dice.happens(LONG) ? LONG_BYTES : 0;
    const bytes = 10 + long + dice.below(dice.happens(MUCH) ? MUCH_BYTES : 2000);
    const { data, done, refused } = this.#log.append(bytes, time.now());
    const options = { timeout_ms, ...(node !== '' && { node }) };
    const asking = {
      ...{ what: `append ${bytes} bytes ${LOG}`, time_ms: TIME_MS, patient: false },
      fair: long > 0 ? FAIR_OF_LONG : FAIR_OF_FILES,
    };
    const run = async () => ({ output: await client.files.append(LOG, data, options) });
    return this.calls.call(client, asking, run, {
      ok: (stored) => done(time.now(), stored),
      refused,
      unknown: () => {},
    });
  }

  /** Reads the file that only grows. */
  #look(client: Cluster, node: string, timeout_ms: number): Promise<string> {
    const { time } = this.#cluster;
    const calledAt = time.now();
    let data = Buffer.alloc(0);
    const options = { timeout_ms, ...(node !== '' && { node }) };
    const run = async () => {
      try {
        data = Buffer.concat(await client.files.get(LOG, options).toArray());
      } catch (error) {
        if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') throw error;
      }
      return { output: data.length };
    };
    const asking = { what: `read ${LOG}`, time_ms: TIME_MS, patient: false, fair: FAIR_OF_FILES };
    return this.calls.call(client, asking, run, {
      ok: () => this.#log.seen(data, calledAt, time.now()),
      refused: () => {},
      unknown: () => {},
    });
  }

  #get(client: Cluster, path: string, node: string, timeout_ms: number): Promise<string> {
    return this.#call(client, path, { op: 'read' }, node, timeout_ms, async (options) => {
      try {
        const pieces: Buffer[] = [];
        for await (const piece of client.files.get(path, options)) pieces.push(piece as Buffer);
        return this.#valueOf(path, Buffer.concat(pieces));
      } catch (error) {
        if (error instanceof ConcordError && error.code === 'NO_SUCH_FILE') return null;
        throw error;
      }
    });
  }

  #put(client: Cluster, path: string, node: string, timeout_ms: number): Promise<string> {
    const dice = this.#dice;
    const value = `v${++this.#writes}`;
    const bytes = dice.happens(LONG) ? LONG_BYTES + this.#writes : 10 + dice.below(2000);
    this.#lengths.set(value, bytes);
    const known = this.#known.get(path) ?? ABSENT;
    const isConditional = dice.happens(0.3);
    const input: RegisterInput = isConditional ? { op: 'cas', expected: known.value, value } : { op: 'write', value };
    return this.#call(client, path, input, node, timeout_ms, async (options) => {
      const before = this.#newest;
      const condition = isConditional ? { ifVersion: known.version } : {};
      try {
        const { version } = await client.files.put(path, contentOf(value, bytes), { ...options, ...condition });
        this.#told(path, { value, version }, before);
        return isConditional ? true : null;
      } catch (error) {
        if (isConditional && error instanceof ConcordError && error.code === 'CONFLICT') return false;
        throw error;
      }
    });
  }

  #remove(client: Cluster, path: string, timeout_ms: number): Promise<string> {
    return this.#call(client, path, { op: 'write', value: null }, '', timeout_ms, async (options) => {
      const before = this.#newest;
      const version = await client.files.remove(path, options);
      this.#told(path, { value: null, version }, before);
      return null;
    });
  }

  /** Checks that the numbers of changes rise, over all files together. */
  #told(path: string, { value, version }: Known, before: number): void {
    if (version <= before)
      throw new BrokenPromise(`${path} got version ${version} after version ${before} had been returned`);
    this.#newest = Math.max(this.#newest, version);
    this.#known.set(path, { value, version: value === null ? 0 : version });
  }

  #valueOf(path: string, data: Buffer): string {
    const value = data.toString('utf8', 0, data.indexOf(' '));
    if (!data.equals(contentOf(value, this.#lengths.get(value) ?? 0)))
      throw new BrokenPromise(`${path} contains ${data.length} bytes that no client wrote`);
    return value;
  }

  #call(
    client: Cluster,
    path: string,
    input: RegisterInput,
    node: string,
    timeout_ms: number,
    ask: (options: { readonly timeout_ms: number; readonly node?: string }) => Promise<RegisterOutput>,
  ): Promise<string> {
    const { time } = this.#cluster;
    const recorder = this.#recorder;
    const handle = recorder.call(client.clientId, path, input, time.now());
    const what = `${register.describe(input, undefined)} ${path}${node === '' ? '' : ` @${node}`}`;
    const options = { timeout_ms, ...(node !== '' && { node }) };
    const run = async () => ({ output: await ask(options) });
    return this.calls.call(client, { what, time_ms: TIME_MS, patient: false, fair: FAIR_OF_FILES }, run, {
      ok: (output) => recorder.ok(handle, output, time.now()),
      refused: () => recorder.refused(handle, time.now()),
      unknown: () => recorder.unknown(handle),
    });
  }
}

function contentOf(value: string, bytes: number): Buffer {
  const data = Buffer.alloc(bytes, `${value}.`);
  data.write(`${value} `);
  return data;
}
