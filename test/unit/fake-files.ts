/** Files in a fake cluster: rows as the state machine keeps them, and chunks on the disk of each node. */
import { createHash } from 'node:crypto';
import { decode, encode } from '../../protocol/codec.js';
import type { Connection } from '../../protocol/connection.js';
import type { ErrorCode } from '../../protocol/errors.js';
import type { MessageOf } from '../../protocol/messages.js';
import { type ArgumentOf, findOperation } from '../../protocol/operations.js';
import { FILE_SERVICE, HASH_BYTES } from '../../protocol/services/files.js';
import type { FakeCluster } from './fake-cluster.js';
import type { FakeOutcome } from './fake-group.js';
import type { FakeNode } from './fake-node.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

interface FileVersionRow {
  readonly version: number;
  readonly root: Buffer;
  readonly size: number;
  readonly sha256: Buffer;
  readonly state: Buffer | null;
  readonly description: ArgumentOf<'file.describe'>[1];
}

/** Gives a fake cluster files. */
export class FakeFiles {
  readonly rows = new Map<string, FileVersionRow[]>();
  /** By node, what is on its disk. */
  readonly disks = new Map<string, Map<string, Buffer>>();
  /** Chunks that clients have sent: [node, hash], each time. */
  readonly chunkWrites: [string, string][] = [];
  /** Chunks that clients have asked about. */
  readonly checkedHashes = new Set<string>();
  /** Time until a chunk is on a disk, ms. */
  disk_ms = 2;
  /** Most chunks that clients had on their way at once. */
  writesInFlight_max = 0;
  /** Most chunks that clients have asked for at once. */
  readsInFlight_max = 0;
  #readsInFlight = 0;
  /** What a node answers to chunks instead. */
  readonly rejectWith = new Map<string, ErrorCode>();
  rejectedCount = 0;
  /** Nodes that keep chunks and reach no other one to pass them on. */
  readonly isolatedNodes = new Set<string>();
  /** What clients have had nodes add to files. */
  readonly appended: string[] = [];
  /** So many puts come too late. */
  restagesLeft = 0;
  readonly #cluster: FakeCluster;
  #version = 0;
  #writesInFlight = 0;

  constructor(cluster: FakeCluster) {
    this.#cluster = cluster;
    cluster.groups.c.run = (name, body) => this.#applyCommand(name, body);
    for (const node of cluster.nodes) {
      this.disks.set(node.id, new Map());
      node.intercept = (message, connection) => {
        switch (message.kind) {
          case 'read':
            return this.#serveRead(message, connection);
          case 'chunks_have': {
            for (const hash of message.hashes) this.checkedHashes.add(hash.toString('hex'));
            const flags = message.hashes.map((hash) => this.disk(node.id).has(hash.toString('hex')));
            connection.send({ kind: 'answer', correlation: message.correlation, value: [0, flags] });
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
            this.#appendToFile(message, connection);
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
    const code = this.rejectWith.get(node.id);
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
        // Its node was lost before it has passed the chunk on.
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
    this.readsInFlight_max = Math.max(this.readsInFlight_max, ++this.#readsInFlight);
    this.#afterDiskDelay(() => {
      this.#readsInFlight--;
      connection.send({ kind: 'answer', correlation, value: bytes });
    });
  }

  #reportHolders({ correlation, root, size }: MessageOf<'chunks_spread'>, connection: Connection): void {
    const holders = this.#cluster.nodes.filter(({ id }) =>
      this.#chunkHashesOf(id, root, size).every((item) => this.disk(id).has(item)),
    );
    connection.send({ kind: 'answer', correlation, value: [holders.map(({ id }) => id), 0] });
  }

  /** From then on its nodes add to files themselves, as those of the first releases cannot. */
  enableAppends(): void {
    for (const node of this.#cluster.nodes) node.features = ['life:1', 'appends:1'];
  }

  #appendToFile({ correlation, path, data }: MessageOf<'file_append'>, connection: Connection): void {
    this.appended.push(data.toString());
    const { version = 0, root, size = 0 } = this.#latestVersion(path) ?? {};
    const before =
      root === undefined ? Buffer.alloc(0) : (this.disk('n1').get(root.toString('hex')) ?? Buffer.alloc(0));
    const all = Buffer.concat([before, data]);
    const name = createHash('sha256').update(all).digest();
    for (const disk of this.disks.values()) disk.set(name.toString('hex'), all);
    const response = size > CHUNK_BYTES ? null : [version, name, all.length, null, null, [...this.disks.keys()], 0];
    this.#afterDiskDelay(() => connection.send({ kind: 'answer', correlation, value: response }));
  }

  #chunkHashesOf(id: string, root: Buffer, size: number): string[] {
    if (size === 0) return [];
    const name = root.toString('hex');
    const index = this.disk(id).get(name);
    if (size <= CHUNK_BYTES || index === undefined) return [name];
    return [name, ...(index.toString('hex').match(new RegExp(`.{${2 * HASH_BYTES}}`, 'g')) ?? [])];
  }

  #latestVersion(path: string): FileVersionRow | undefined {
    return this.rows.get(path)?.[0];
  }

  #applyCommand(name: string, body: Buffer): FakeOutcome | undefined {
    if (name !== 'file.put' && name !== 'file.describe') return undefined;
    const argument = decode(body);
    const [file, description] =
      name === 'file.put' ? [argument as ArgumentOf<'file.put'>, undefined] : (argument as ArgumentOf<'file.describe'>);
    const [path, root, size, sha256, state, , , condition] = file;
    const version = this.#latestVersion(path)?.version ?? 0;
    if (this.restagesLeft > 0) {
      this.restagesLeft--;
      return { ok: false, result: encode(['RESTAGE', 'too late in the fake', {}]) };
    }
    if (condition !== null && condition[1] !== version)
      return { ok: false, result: encode(['CONFLICT', 'another version in the fake', { version }]) };
    const row = {
      version: ++this.#version,
      root,
      size,
      sha256: sha256 ?? root,
      state,
      description: description ?? ['', []],
    } as const;
    this.rows.set(path, [row, ...(this.rows.get(path) ?? [])]);
    return { ok: true, result: encode([row.version]) };
  }

  #serveRead({ operation, body, correlation }: MessageOf<'read'>, connection: Connection): boolean {
    const name = findOperation(operation)?.name;
    if (name !== 'file.find' && name !== 'file.look') return false;
    const [path, wanted] = decode(body) as ArgumentOf<'file.find'>;
    const row =
      wanted === 0 ? this.#latestVersion(path) : this.rows.get(path)?.find(({ version }) => version === wanted);
    const nodes = this.#cluster.nodes.map(({ id }) => id);
    const found = row && [row.version, row.root, row.size, row.sha256, row.state, 0, nodes, []];
    const { term, index } = this.#cluster.groups.c;
    connection.send({
      kind: 'reply',
      correlation,
      group: 'c',
      term,
      index,
      ok: true,
      result: encode(found === undefined ? null : name === 'file.find' ? found : [found, row?.description]),
    });
    return true;
  }
}
