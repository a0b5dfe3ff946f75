/**
 * A low-level file client for node tests. It sends each protocol message separately, so a test can choose the node and
 * stop between steps.
 */
import { createHash } from 'node:crypto';
import type { Cluster } from '../../../../protocol/client/index.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import type { CompactionState } from '../../../../protocol/schema/compaction.js';
import { type ArgumentOf, OPERATIONS } from '../../../../protocol/schema/operations.js';
import { FILE_SERVICE, HASH_BYTES } from '../../../../protocol/schema/services/files.js';
import { FEATURE_CHUNK_RENEWAL, type MessageOf, type WireMessage } from '../../../../protocol/wire/messages.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { RawClient } from '../scenario-helpers.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
const DEADLINE_MS = 10_000;

export const sha256 = (data: Buffer): Buffer => createHash('sha256').update(data).digest();

/** Returns pseudo-random bytes that are determined by `seed`. */
export function pseudoRandomBytes(size: number, seed = 1): Buffer {
  const data = Buffer.alloc(size);
  let state = seed;
  for (let i = 0; i < size; i++) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
    data[i] = state >>> 16;
  }
  return data;
}

/** Splits a file into chunks, followed by an index chunk if there are several. Also returns the root hash. */
export function splitIntoChunks(data: Buffer): { chunks: Buffer[]; root: Buffer } {
  const chunks: Buffer[] = [];
  for (let at = 0; at < data.length; at += CHUNK_BYTES) chunks.push(data.subarray(at, at + CHUNK_BYTES));
  if (chunks.length > 1) chunks.push(Buffer.concat(chunks.map(sha256)));
  return { chunks, root: sha256(chunks.at(-1) ?? data) };
}

/** Runs `compact --purge` on a node. Returns the error of the compaction, or null. */
export async function compactWithPurge(
  cluster: SimulatedCluster,
  client: Cluster,
  node: string,
): Promise<string | null> {
  const request = async (command: string) =>
    (await cluster.result(client.admin(command, { purge: true }, { node }))).value as CompactionState;
  let state = await request('compact');
  for (; state.step !== 'done'; state = await request('compaction')) await cluster.advance(100);
  return state.error;
}

/** The decoded response of `file.find`. */
export interface FoundFile {
  readonly version: number;
  readonly size: number;
  readonly root: Buffer;
  readonly holderNodes: readonly string[];
  readonly missing: readonly string[];
}

export class FileClient {
  readonly #cluster: SimulatedCluster;
  readonly #client: Cluster;
  readonly #connections = new Map<string, RawClient>();
  #correlation = 0;
  /** The features of new connections. */
  features = [FEATURE_CHUNK_RENEWAL];

  private constructor(cluster: SimulatedCluster, client: Cluster) {
    this.#cluster = cluster;
    this.#client = client;
  }

  static async connect(cluster: SimulatedCluster, name = 'files-client'): Promise<FileClient> {
    return new FileClient(cluster, await cluster.result(cluster.client(name)));
  }

  /** Uploads a file through `node`, and returns its version. */
  async put(path: string, data: Buffer, node: string, wanted: 'quorum' | 'all' = 'quorum'): Promise<number> {
    return this.commit(path, data, await this.stageChunks(data, node, wanted));
  }

  /**
   * Uploads and replicates a file's chunks without committing it. Returns the nodes that have them, and the staging
   * time.
   */
  async stageChunks(data: Buffer, node: string, wanted: 'quorum' | 'all' = 'quorum'): Promise<[string[], number]> {
    for (const chunk of splitIntoChunks(data).chunks)
      await this.requestValue(node, { kind: 'chunk_write', hash: sha256(chunk), data: chunk, spread: true });
    return this.spreadChunks(data, node, wanted);
  }

  /** Replicates a file's chunks, which were uploaded earlier. Returns the same values as `stageChunks`. */
  async spreadChunks(data: Buffer, node: string, wanted: 'quorum' | 'all'): Promise<[string[], number]> {
    const { root } = splitIntoChunks(data);
    const spread = { kind: 'chunks_spread', deadline_ms: DEADLINE_MS, root, size: data.length, wanted } as const;
    return (await this.requestValue(node, spread)) as [string[], number];
  }

  async commit(path: string, data: Buffer, [nodes, staged_at]: [string[], number]): Promise<number> {
    const sha = data.length > CHUNK_BYTES ? sha256(data) : null;
    const argument: ArgumentOf<'file.put'> = [
      path,
      splitIntoChunks(data).root,
      data.length,
      sha,
      null,
      staged_at,
      nodes,
      null,
    ];
    const [version] = (await this.runCommand('file.put', argument)) as [number];
    return version;
  }

  async runCommand<N extends 'file.put' | 'file.remove' | 'file.move' | 'file.revert'>(
    name: N,
    argument: ArgumentOf<N>,
  ): Promise<unknown> {
    return (await this.#cluster.result(this.#client.command(name, argument))).value;
  }

  /** Returns the metadata that `node` has for a file, or null if the file does not exist. */
  async find(path: string, node: string, version = 0): Promise<FoundFile | null> {
    const { number } = OPERATIONS['file.find'];
    const read = {
      kind: 'read',
      deadline_ms: DEADLINE_MS,
      group: 'c',
      name: '',
      fence: '',
      operation: number,
    } as const;
    const reply = await this.request(node, { ...read, body: encode([path, version]) });
    if (reply.kind !== 'reply' || !reply.ok) throw new Error(`file.find failed: ${JSON.stringify(reply)}`);
    const found = decode(reply.result) as [number, Buffer, number, Buffer, null, number, string[], string[]] | null;
    if (found === null) return null;
    const [newest, root, size, , , , holderNodes, missing] = found;
    return { version: newest, root, size, holderNodes, missing };
  }

  /** Reads a file from `node` and verifies its hashes. Returns null if the file does not exist. */
  async get(path: string, node: string, version = 0): Promise<Buffer | null> {
    const found = await this.find(path, node, version);
    if (found === null) return null;
    const { root, size } = found;
    if (size === 0) return Buffer.alloc(0);
    if (size <= CHUNK_BYTES) return this.readChunk(root, node);
    const index = await this.readChunk(root, node);
    const chunks: Buffer[] = [];
    for (let at = 0; at < index.length; at += HASH_BYTES)
      chunks.push(await this.readChunk(index.subarray(at, at + HASH_BYTES), node));
    return Buffer.concat(chunks);
  }

  /** Reads a chunk from `node` and verifies its hash. If `fetch` is false, the node must have a local copy. */
  async readChunk(hash: Buffer, node: string, fetch = true): Promise<Buffer> {
    const data = await this.requestValue(node, { kind: 'chunk_read', deadline_ms: DEADLINE_MS, hash, fetch });
    if (!Buffer.isBuffer(data) || !sha256(data).equals(hash))
      throw new Error(`${node} returned a chunk with the wrong hash`);
    return data;
  }

  async removeMember(node: string): Promise<void> {
    await this.#cluster.result(this.#client.command('member.leave', [node]));
  }

  admin(node: string, command: string, argument: unknown): Promise<unknown> {
    return this.requestValue(node, { kind: 'admin', deadline_ms: DEADLINE_MS, word: command, argument });
  }

  /** Sends a request to `node`, and returns the value in the response. @throws Error with the code of a failure */
  async requestValue(node: string, message: FileRequest): Promise<unknown> {
    const response = await this.request(node, message);
    if (response.kind === 'answer') return response.value;
    throw new Error(response.kind === 'failure' ? response.code : `unexpected response of kind ${response.kind}`);
  }

  async request(node: string, message: FileRequest): Promise<WireMessage> {
    let connection = this.#connections.get(node);
    if (connection === undefined || connection.closeReason !== '') {
      connection = await new RawClient(this.#cluster, node, { features: this.features }).waitUntilConnected();
      this.#connections.set(node, connection);
    }
    return await connection.request({ ...message, correlation: ++this.#correlation });
  }
}

type FileRequestKind = 'chunks_have' | 'chunk_write' | 'chunk_read' | 'chunks_spread' | 'read' | 'admin';
type FileRequest = { [N in FileRequestKind]: Omit<MessageOf<N>, 'correlation'> }[FileRequestKind];
