/**
 * Workload that puts, gets, removes, purges and expires a few files through any node, and appends to one more file.
 * Each path must behave as a linearizable register, and must return exactly the bytes that were put.
 */

import type { ScrubProgress } from '../../../node/files/file-admin.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { AppendChecker } from '../checkers/append-checker.js';
import { CallChecker } from '../checkers/call-checker.js';
import { checkLinearizable } from '../checkers/history/check.js';
import { HistoryRecorder } from '../checkers/history/history.js';
import {
  type RegisterInput,
  type RegisterOutput,
  type RegisterValue,
  registerModel,
} from '../checkers/history/register.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import { ToleranceChecker } from '../checkers/tolerance-checker.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import type { Dice, SeedConfig } from '../seeds/seed-config.js';
import type { ClientWorkload } from './workload-runner.js';

const PATHS = ['a', 'docs/b', 'docs/c d'] as const;
const APPEND_PATH = 'log';
/**
 * Range of the random timeout of one request, in ms. A whole transfer retries, and can take up to
 * `FILE_TRANSFER_MS_MAX`.
 */
const CALL_TIMEOUT_MS_MIN = 300;
const CALL_TIMEOUT_MS_MAX = 6000;
const FILE_TRANSFER_MS_MAX = 300_000;
const POLL_INTERVAL_MS = 200;
/** Share of writes that span several chunks. */
const MULTI_CHUNK_SHARE = 0.01;
const MULTI_CHUNK_BYTES = 600_000;
/** Share of actions that use the append-only file. */
const APPEND_FILE_SHARE = 0.2;
/** Share of removals that purge the path, which makes the nodes erase chunks beside all other calls. */
const PURGE_SHARE = 0.3;
/** Share of puts whose file expires. */
const EXPIRY_SHARE = 0.03;
const EXPIRE_MS_MAX = 2000;
const LARGE_APPEND_SHARE = 0.1;
const LARGE_APPEND_BYTES = 200_000;

/**
 * Additional error codes that file calls can return, for example because too few nodes had free space or were
 * reachable, or because a new leader has not contacted all members yet.
 */
export const ALLOWED_FILE_ERRORS: ReadonlySet<string> = new Set([
  'NO_SUCH_FILE',
  'TOO_FEW_COPIES',
  'NO_COPY',
  'RESTAGE',
  'UNKNOWN_NODE',
  'CLOSED',
]);

/** An append of more than one chunk can repeatedly lose the race against other appends, and fail with CONFLICT. */
const ALLOWED_MULTI_CHUNK_ERRORS: ReadonlySet<string> = new Set([...ALLOWED_FILE_ERRORS, 'CONFLICT']);

/** The value and version of a file that a client has written. */
interface WrittenFile {
  readonly value: RegisterValue;
  readonly version: number;
}

const ABSENT_FILE: WrittenFile = { value: null, version: 0 };

export class FileWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 8;
  readonly #cluster: SimulatedCluster;
  readonly #dice: Dice;
  readonly #corruptibleNode: string;
  readonly #recorder = new HistoryRecorder<RegisterInput, RegisterOutput>();
  /** For each path, a version that its file has had. Later conditional puts pass it as `ifVersion`. */
  readonly #knownVersionByPath = new Map<string, WrittenFile>();
  /** The file size of each value that was put, in bytes. */
  readonly #sizeByValue = new Map<string, number>();
  readonly #appendChecker = new AppendChecker();
  /** The highest file version that any client has received. */
  #highestVersion = 0;
  #writeCount = 0;

  constructor(cluster: SimulatedCluster, { corruptibleNode }: SeedConfig, dice: Dice) {
    this.#corruptibleNode = corruptibleNode;
    this.#cluster = cluster;
    this.#dice = dice;
    this.calls = new CallChecker(cluster);
    new ToleranceChecker(cluster).start();
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const dice = this.#dice;
    const path = dice.pick(PATHS);
    const timeout_ms = Math.round(dice.between(CALL_TIMEOUT_MS_MIN, CALL_TIMEOUT_MS_MAX));
    const node = dice.pick(['', ...this.#cluster.ids]);
    if (dice.happens(APPEND_FILE_SHARE))
      return dice.happens(0.5)
        ? this.#append(client, node, timeout_ms)
        : this.#readAppendFile(client, node, timeout_ms);
    const roll = dice.fraction();
    if (roll < 0.5) return this.#get(client, path, node, timeout_ms);
    return roll < 0.6 ? this.#remove(client, path, timeout_ms) : this.#put(client, path, node, timeout_ms);
  }

  runWithLongTimeout(client: Cluster): Promise<unknown> {
    return this.#put(client, PATHS[0], '', CALL_TIMEOUT_MS_MAX);
  }

  // A put needs its chunks on a majority of all members. If the remaining members are too few for that but still form a
  // Raft quorum, all other operations work, so try a remove instead.
  async probe(client: Cluster, timeout_ms: number): Promise<string> {
    const code = await this.#put(client, PATHS[0], '', timeout_ms);
    if (code !== 'TOO_FEW_COPIES') return code;
    const removed = await this.#remove(client, PATHS[0], timeout_ms);
    return removed === 'NO_SUCH_FILE' ? 'ok' : removed;
  }

  /** Waits until every member has all chunks, repairs corrupt chunks, and reads every file from every member. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const cluster = this.#cluster;
    const members = () => cluster.ids.filter((id) => cluster.isUp(id) && cluster.map?.member(id)?.state === 'member');
    const end = cluster.time.now() + timeout_ms;
    const put = await this.#put(client, PATHS[0], '', timeout_ms);
    if (put !== 'ok') throw new InvariantViolation(`a put to the healed cluster failed with ${put}`);
    // Wait for every version of each file, because a node can receive the newest version first, and the `verify`
    // request reads all versions.
    for (const path of [...PATHS, APPEND_PATH])
      for (const { version } of await client.files.versions(path, { timeout_ms }))
        for (;;) {
          const { missing = [] } = (await client.files.stat(path, { version, timeout_ms })) ?? {};
          if (missing.length === 0) break;
          if (cluster.time.now() > end)
            throw new InvariantViolation(
              `${missing.join()} still lack version ${version} of ${path} although all faults have ended`,
            );
          await new Promise<void>((resolve) => cluster.time.schedule(POLL_INTERVAL_MS, resolve, cluster.testProcess));
        }
    for (const node of members()) {
      // Only the corruptible node's disk can lose chunks.
      const lost = node === this.#corruptibleNode ? 0 : await this.#runMaintenance(client, 'verify', node, timeout_ms);
      if (lost > 0) throw new InvariantViolation(`${node} reports that it has all files, but lacks ${lost} chunks`);
      await this.#runMaintenance(client, 'repair', node, timeout_ms);
      const bad = await this.#runMaintenance(client, 'verify', node, timeout_ms);
      if (bad > 0) throw new InvariantViolation(`${bad} chunks are still corrupt on ${node} after the repair`);
      for (const path of PATHS) {
        const code = await this.#get(client, path, node, timeout_ms);
        if (code !== 'ok') throw new InvariantViolation(`a get from the healed cluster failed with ${code}`);
      }
      const code = await this.#readAppendFile(client, node, timeout_ms);
      if (code !== 'ok')
        throw new InvariantViolation(`reading the append-only file from the healed cluster failed with ${code}`);
    }
  }

  check(): void {
    const { verdict, explanation } = checkLinearizable(registerModel, this.#recorder.history());
    if (verdict !== 'ok') throw new InvariantViolation(`Linearizable: ${explanation}`);
    this.#appendChecker.check();
  }

  async #runMaintenance(client: Cluster, command: string, node: string, timeout_ms: number): Promise<number> {
    for (;;) {
      const { value } = await client.admin(command, {}, { node, timeout_ms });
      const { bad, done } = value as ScrubProgress;
      if (done) return bad;
    }
  }

  #append(client: Cluster, node: string, timeout_ms: number): Promise<string> {
    const { time } = this.#cluster;
    const dice = this.#dice;
    const extraBytes = dice.happens(MULTI_CHUNK_SHARE) ? MULTI_CHUNK_BYTES : 0;
    const bytes = 10 + extraBytes + dice.below(dice.happens(LARGE_APPEND_SHARE) ? LARGE_APPEND_BYTES : 2000);
    const { data, done, rejected } = this.#appendChecker.beginAppend(bytes, time.now());
    const options = { timeout_ms, ...(node !== '' && { node }) };
    const spec = {
      ...{
        description: `append ${bytes} bytes ${APPEND_PATH}`,
        durationMax_ms: FILE_TRANSFER_MS_MAX,
        mustSucceed: false,
      },
      allowedErrors: extraBytes > 0 ? ALLOWED_MULTI_CHUNK_ERRORS : ALLOWED_FILE_ERRORS,
    };
    const run = async () => ({ output: await client.files.append(APPEND_PATH, data, options) });
    return this.calls.call(client, spec, run, {
      ok: (stored) => done(time.now(), stored),
      rejected,
      unknown: () => {},
    });
  }

  #readAppendFile(client: Cluster, node: string, timeout_ms: number): Promise<string> {
    const { time } = this.#cluster;
    const calledAt = time.now();
    let data = Buffer.alloc(0);
    const options = { timeout_ms, ...(node !== '' && { node }) };
    const run = async () => {
      try {
        data = Buffer.concat(await client.files.get(APPEND_PATH, options).toArray());
      } catch (error) {
        if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') throw error;
      }
      return { output: data.length };
    };
    const spec = {
      description: `read ${APPEND_PATH}`,
      durationMax_ms: FILE_TRANSFER_MS_MAX,
      mustSucceed: false,
      allowedErrors: ALLOWED_FILE_ERRORS,
    };
    return this.calls.call(client, spec, run, {
      ok: () => this.#appendChecker.recordRead(data, calledAt, time.now()),
      rejected: () => {},
      unknown: () => {},
    });
  }

  #get(client: Cluster, path: string, node: string, timeout_ms: number): Promise<string> {
    return this.#call(client, path, { op: 'read' }, node, timeout_ms, async (options) => {
      try {
        const pieces: Buffer[] = [];
        for await (const piece of client.files.get(path, options)) pieces.push(piece as Buffer);
        return this.#parseContent(path, Buffer.concat(pieces));
      } catch (error) {
        if (error instanceof ConcordError && error.code === 'NO_SUCH_FILE') return null;
        throw error;
      }
    });
  }

  #put(client: Cluster, path: string, node: string, timeout_ms: number): Promise<string> {
    const dice = this.#dice;
    const value = `v${++this.#writeCount}`;
    const bytes = dice.happens(MULTI_CHUNK_SHARE) ? MULTI_CHUNK_BYTES + this.#writeCount : 10 + dice.below(2000);
    this.#sizeByValue.set(value, bytes);
    const known = this.#knownVersionByPath.get(path) ?? ABSENT_FILE;
    const isConditional = dice.happens(0.3);
    const input: RegisterInput = isConditional ? { op: 'cas', expected: known.value, value } : { op: 'write', value };
    const expire_ms = dice.happens(EXPIRY_SHARE) ? 1 + dice.below(EXPIRE_MS_MAX) : 0;
    // An expiry is a removal at an unknown time, which a later put can prevent.
    if (expire_ms > 0)
      this.#recorder.unknown(
        this.#recorder.call(
          `expiry of ${value}`,
          path,
          { op: 'cas', expected: value, value: null },
          this.#cluster.time.now(),
        ),
      );
    return this.#call(client, path, input, node, timeout_ms, async (options) => {
      const before = this.#highestVersion;
      const condition = isConditional ? { ifVersion: known.version } : {};
      try {
        const { version } = await client.files.put(path, createContent(value, bytes), {
          ...options,
          ...condition,
          expire_ms: expire_ms || Number.POSITIVE_INFINITY,
        });
        this.#recordVersion(path, { value, version }, before);
        return isConditional ? true : null;
      } catch (error) {
        if (isConditional && error instanceof ConcordError && error.code === 'CONFLICT') return false;
        throw error;
      }
    });
  }

  #remove(client: Cluster, path: string, timeout_ms: number): Promise<string> {
    const purge = this.#dice.happens(PURGE_SHARE) && { purge: true };
    return this.#call(client, path, { op: 'write', value: null }, '', timeout_ms, async (options) => {
      const before = this.#highestVersion;
      const version = await client.files.remove(path, { ...options, ...purge });
      this.#recordVersion(path, { value: null, version }, before);
      return null;
    });
  }

  /** Records a write's version, and checks that versions increase across all files. @throws InvariantViolation */
  #recordVersion(path: string, { value, version }: WrittenFile, before: number): void {
    if (version <= before)
      throw new InvariantViolation(`${path} got version ${version} after version ${before} had been returned`);
    this.#highestVersion = Math.max(this.#highestVersion, version);
    this.#knownVersionByPath.set(path, { value, version: value === null ? 0 : version });
  }

  #parseContent(path: string, data: Buffer): string {
    const value = data.toString('utf8', 0, data.indexOf(' '));
    if (!data.equals(createContent(value, this.#sizeByValue.get(value) ?? 0)))
      throw new InvariantViolation(`${path} contains ${data.length} bytes that no client wrote`);
    return value;
  }

  #call(
    client: Cluster,
    path: string,
    input: RegisterInput,
    node: string,
    timeout_ms: number,
    send: (options: { readonly timeout_ms: number; readonly node?: string }) => Promise<RegisterOutput>,
  ): Promise<string> {
    const { time } = this.#cluster;
    const recorder = this.#recorder;
    const handle = recorder.call(client.clientId, path, input, time.now());
    const description = `${registerModel.formatOperation(input, undefined)} ${path}${node === '' ? '' : ` @${node}`}`;
    const options = { timeout_ms, ...(node !== '' && { node }) };
    const run = async () => ({ output: await send(options) });
    return this.calls.call(
      client,
      { description, durationMax_ms: FILE_TRANSFER_MS_MAX, mustSucceed: false, allowedErrors: ALLOWED_FILE_ERRORS },
      run,
      {
        ok: (output) => recorder.ok(handle, output, time.now()),
        rejected: () => recorder.rejected(handle, time.now()),
        unknown: () => recorder.unknown(handle),
      },
    );
  }
}

function createContent(value: string, bytes: number): Buffer {
  const data = Buffer.alloc(bytes, `${value}.`);
  data.write(`${value} `);
  return data;
}
