/** The chunk storage of a fake cluster's nodes. The file versions are in the real state machine of group `c`. */
import { createHash } from 'node:crypto';
import type { ErrorCode } from '../../../protocol/errors.js';
import { FILE_SERVICE, HASH_BYTES } from '../../../protocol/schema/services/files.js';
import type { Connection } from '../../../protocol/wire/connection.js';
import type { MessageOf } from '../../../protocol/wire/messages.js';
import type { FakeCluster } from './fake-cluster.js';
import type { FakeNode } from './fake-node.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

/** Adds chunk storage to the nodes of a fake cluster. */
export class FakeFiles {
  /** The chunks on each node's disk, by node ID and then by hash. */
  readonly disks = new Map<string, Map<string, Buffer>>();
  /** One [node, hash] pair for every chunk write that a client has sent. */
  readonly chunkWrites: [string, string][] = [];
  /** Hashes of the chunks that clients have checked with `chunks_have`. */
  readonly checkedHashes = new Set<string>();
  /** Simulated duration of one disk operation, in ms. */
  disk_ms = 2;
  /** The highest number of concurrent chunk writes from clients. */
  writesInFlight_max = 0;
  /** The highest total size of concurrent chunk reads from clients. */
  readBytesInFlight_max = 0;
  #readBytesInFlight = 0;
  /** One [node, hash] pair for every chunk read that a node has served. */
  readonly chunkReads: [string, string][] = [];
  /** The number of `chunks_have` requests from clients. */
  checkCount = 0;
  /** The cluster time of the last purge, as the nodes report it. */
  purgedAt = 0;
  /** For a node with a slow disk, the duration of a read, in ms. */
  readonly readDelayByNode = new Map<string, number>();
  readonly chunkWriteErrorByNode = new Map<string, ErrorCode>();
  rejectedCount = 0;
  /** Nodes that store chunks but cannot reach any peer to replicate them. */
  readonly isolatedNodes = new Set<string>();
  /** The data of every `file_append` request that clients have sent. */
  readonly appendedData: string[] = [];
  /** If false, the nodes respond to `file_append` as if they needed the whole file, so the client uploads chunks. */
  stagesAppends = false;
  readonly #cluster: FakeCluster;
  #writesInFlight = 0;

  constructor(cluster: FakeCluster) {
    this.#cluster = cluster;
    for (const node of cluster.nodes) {
      this.disks.set(node.id, new Map());
      node.intercept = (message, connection) => {
        switch (message.kind) {
          case 'chunks_have': {
            this.checkCount++;
            for (const hash of message.hashes) this.checkedHashes.add(hash.toString('hex'));
            const flags = message.hashes.map((hash) => this.disk(node.id).has(hash.toString('hex')));
            connection.send({
              kind: 'answer',
              correlation: message.correlation,
              value: [cluster.groups.c.time, flags, this.purgedAt],
            });
            return true;
          }
          case 'chunk_write':
            this.#writeChunk(node, message, connection);
            return true;
          case 'chunk_read':
            this.#readChunk(node, message, connection);
            return true;
          case 'chunks_spread':
            this.#reportHolders(message, connection);
            return true;
          case 'file_append':
            if (this.stagesAppends) this.#appendToFile(message, connection);
            else connection.send({ kind: 'answer', correlation: message.correlation, value: null });
            return true;
          case 'file_stage':
            // The client then uploads even a small file as chunks. The simulator covers the short path.
            node.fail(connection, message.correlation, 'TOO_FEW_COPIES');
            return true;
          default:
            return false;
        }
      };
    }
  }

  disk(id: string): Map<string, Buffer> {
    return this.disks.get(id) as Map<string, Buffer>;
  }

  #afterDiskDelay(task: () => void): void {
    this.#cluster.env.scheduler.after(this.disk_ms, task);
  }

  #writeChunk(node: FakeNode, { correlation, hash, data }: MessageOf<'chunk_write'>, connection: Connection): void {
    const code = this.chunkWriteErrorByNode.get(node.id);
    if (code !== undefined) {
      this.rejectedCount++;
      node.fail(connection, correlation, code);
      return;
    }
    const name = hash.toString('hex');
    this.chunkWrites.push([node.id, name]);
    this.writesInFlight_max = Math.max(this.writesInFlight_max, ++this.#writesInFlight);
    const bytes = Buffer.from(data);
    if (!createHash('sha256').update(bytes).digest().equals(hash)) throw new Error('the chunk does not match its hash');
    this.#afterDiskDelay(() => {
      this.disk(node.id).set(name, bytes);
      if (this.isolatedNodes.has(node.id)) {
        this.#writesInFlight--;
        node.fail(connection, correlation, 'TOO_FEW_COPIES');
        return;
      }
      this.#afterDiskDelay(() => {
        this.#writesInFlight--;
        // A closed connection means that the node failed before it replicated the chunk.
        if (!connection.isOpen) return;
        for (const { id } of this.#cluster.nodes) this.disk(id).set(name, bytes);
        connection.send({ kind: 'answer', correlation, value: true });
      });
    });
  }

  #readChunk(node: FakeNode, { correlation, hash }: MessageOf<'chunk_read'>, connection: Connection): void {
    const name = hash.toString('hex');
    const bytes = [node.id, ...this.disks.keys()]
      .map((id) => this.disk(id).get(name))
      .find((item) => item !== undefined);
    if (bytes === undefined) {
      node.fail(connection, correlation, 'NO_COPY');
      return;
    }
    this.chunkReads.push([node.id, name]);
    this.#readBytesInFlight += bytes.length;
    this.readBytesInFlight_max = Math.max(this.readBytesInFlight_max, this.#readBytesInFlight);
    this.#cluster.env.scheduler.after(this.readDelayByNode.get(node.id) ?? this.disk_ms, () => {
      this.#readBytesInFlight -= bytes.length;
      connection.send({ kind: 'answer', correlation, value: bytes });
    });
  }

  #reportHolders({ correlation, root, size }: MessageOf<'chunks_spread'>, connection: Connection): void {
    const holders = this.#cluster.nodes.filter(({ id }) =>
      this.#chunkHashesOf(id, root, size).every((item) => this.disk(id).has(item)),
    );
    connection.send({ kind: 'answer', correlation, value: [holders.map(({ id }) => id), this.#cluster.groups.c.time] });
  }

  #appendToFile({ correlation, path, data }: MessageOf<'file_append'>, connection: Connection): void {
    this.appendedData.push(data.toString());
    const { c } = this.#cluster.groups;
    const [version = 0, root, size = 0] = c.read('file.find', [path, 0]) ?? [];
    const before =
      root === undefined ? Buffer.alloc(0) : (this.disk('n1').get(root.toString('hex')) ?? Buffer.alloc(0));
    const all = Buffer.concat([before, data]);
    const name = createHash('sha256').update(all).digest();
    for (const disk of this.disks.values()) disk.set(name.toString('hex'), all);
    const response =
      size > CHUNK_BYTES ? null : [version, name, all.length, null, null, [...this.disks.keys()], c.time];
    this.#afterDiskDelay(() => connection.send({ kind: 'answer', correlation, value: response }));
  }

  #chunkHashesOf(id: string, root: Buffer, size: number): string[] {
    if (size === 0) return [];
    const name = root.toString('hex');
    const index = this.disk(id).get(name);
    if (size <= CHUNK_BYTES || index === undefined) return [name];
    return [name, ...(index.toString('hex').match(new RegExp(`.{${2 * HASH_BYTES}}`, 'g')) ?? [])];
  }
}
