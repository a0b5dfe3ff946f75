/** Files in a fake cluster: rows as the state machine keeps them, and chunks on the disk of each node. */
import { createHash } from 'node:crypto';
import { decode, encode } from '../../protocol/codec.js';
import type { Connection } from '../../protocol/connection.js';
import type { ErrorCode } from '../../protocol/errors.js';
import type { MessageOf } from '../../protocol/messages.js';
import { type ArgumentOf, findOperation } from '../../protocol/operations.js';
import { FILE_SERVICE, HASH_BYTES } from '../../protocol/services/files.js';
import type { FakeCluster } from './fake-cluster.js';
import type { Outcome } from './fake-group.js';
import type { FakeNode } from './fake-node.js';

const CHUNK = FILE_SERVICE.limits.chunk_bytes_max.value;

interface Row {
  readonly version: number;
  readonly root: Buffer;
  readonly size: number;
  readonly sha256: Buffer;
  readonly state: Buffer | null;
  readonly description: ArgumentOf<'file.describe'>[1];
}

/** Gives a fake cluster files. */
export class FakeFiles {
  readonly rows = new Map<string, Row[]>();
  /** By node, what is on its disk. */
  readonly disks = new Map<string, Map<string, Buffer>>();
  /** Chunks that clients have sent: [node, hash], each time. */
  readonly written: [string, string][] = [];
  /** Chunks that clients have asked about. */
  readonly touched = new Set<string>();
  /** Time until a chunk is on a disk, ms. */
  disk_ms = 2;
  /** Most chunks that clients had on their way at once. */
  underWay_max = 0;
  /** Most chunks that clients have asked for at once. */
  asked_max = 0;
  #asked = 0;
  /** What a node answers to chunks instead. */
  readonly refuses = new Map<string, ErrorCode>();
  refused = 0;
  /** Nodes that keep chunks and reach no other one to pass them on. */
  readonly cutOff = new Set<string>();
  /** What clients have had nodes add to files. */
  readonly appended: string[] = [];
  /** So many puts come too late. */
  restages = 0;
  readonly #cluster: FakeCluster;
  #version = 0;
  #underWay = 0;

  constructor(cluster: FakeCluster) {
    this.#cluster = cluster;
    cluster.groups.c.run = (name, body) => this.#run(name, body);
    for (const node of cluster.nodes) {
      this.disks.set(node.id, new Map());
      node.intercept = (message, connection) => {
        switch (message.kind) {
          case 'read':
            return this.#read(message, connection);
          case 'chunks_have': {
            for (const hash of message.hashes) this.touched.add(hash.toString('hex'));
            const flags = message.hashes.map((hash) => this.disk(node.id).has(hash.toString('hex')));
            connection.send({ kind: 'answer', correlation: message.correlation, value: [0, flags] });
            return true;
          }
          case 'chunk_write':
            this.#write(node, message, connection);
            return true;
          case 'chunk_read':
            this.#give(node, message, connection);
            return true;
          case 'chunks_spread':
            this.#spread(message, connection);
            return true;
          case 'file_append':
            this.#append(message, connection);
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

  #after(task: () => void): void {
    this.#cluster.world.scheduler.after(this.disk_ms, task);
  }

  #write(node: FakeNode, { correlation, hash, data }: MessageOf<'chunk_write'>, connection: Connection): void {
    const refusal = this.refuses.get(node.id);
    if (refusal !== undefined) {
      this.refused++;
      node.fail(connection, correlation, refusal);
      return;
    }
    const name = hash.toString('hex');
    this.written.push([node.id, name]);
    this.underWay_max = Math.max(this.underWay_max, ++this.#underWay);
    const bytes = Buffer.from(data);
    if (!createHash('sha256').update(bytes).digest().equals(hash)) throw new Error('the chunk does not match its hash');
    this.#after(() => {
      this.disk(node.id).set(name, bytes);
      if (this.cutOff.has(node.id)) {
        this.#underWay--;
        node.fail(connection, correlation, 'TOO_FEW_COPIES');
        return;
      }
      this.#after(() => {
        this.#underWay--;
        // Its node was lost before it has passed the chunk on.
        if (!connection.isOpen) return;
        for (const { id } of this.#cluster.nodes) this.disk(id).set(name, bytes);
        connection.send({ kind: 'answer', correlation, value: true });
      });
    });
  }

  #give(node: FakeNode, { correlation, hash }: MessageOf<'chunk_read'>, connection: Connection): void {
    const name = hash.toString('hex');
    const bytes = [node.id, ...this.disks.keys()].map((id) => this.disk(id).get(name)).find((one) => one !== undefined);
    if (bytes === undefined) {
      node.fail(connection, correlation, 'NO_COPY');
      return;
    }
    this.asked_max = Math.max(this.asked_max, ++this.#asked);
    this.#after(() => {
      this.#asked--;
      connection.send({ kind: 'answer', correlation, value: bytes });
    });
  }

  #spread({ correlation, root, size }: MessageOf<'chunks_spread'>, connection: Connection): void {
    const holders = this.#cluster.nodes.filter(({ id }) =>
      this.#hashes(id, root, size).every((one) => this.disk(id).has(one)),
    );
    connection.send({ kind: 'answer', correlation, value: [holders.map(({ id }) => id), 0] });
  }

  /** From then on its nodes add to files themselves, as those of the first releases cannot. */
  append(): void {
    for (const node of this.#cluster.nodes) node.features = ['life:1', 'appends:1'];
  }

  #append({ correlation, path, data }: MessageOf<'file_append'>, connection: Connection): void {
    this.appended.push(data.toString());
    const { version = 0, root, size = 0 } = this.#newest(path) ?? {};
    const before =
      root === undefined ? Buffer.alloc(0) : (this.disk('n1').get(root.toString('hex')) ?? Buffer.alloc(0));
    const all = Buffer.concat([before, data]);
    const name = createHash('sha256').update(all).digest();
    for (const disk of this.disks.values()) disk.set(name.toString('hex'), all);
    const answer = size > CHUNK ? null : [version, name, all.length, null, null, [...this.disks.keys()], 0];
    this.#after(() => connection.send({ kind: 'answer', correlation, value: answer }));
  }

  #hashes(id: string, root: Buffer, size: number): string[] {
    if (size === 0) return [];
    const name = root.toString('hex');
    const index = this.disk(id).get(name);
    if (size <= CHUNK || index === undefined) return [name];
    return [name, ...(index.toString('hex').match(new RegExp(`.{${2 * HASH_BYTES}}`, 'g')) ?? [])];
  }

  #newest(path: string): Row | undefined {
    return this.rows.get(path)?.[0];
  }

  #run(name: string, body: Buffer): Outcome | undefined {
    if (name !== 'file.put' && name !== 'file.describe') return undefined;
    const argument = decode(body);
    const [file, description] =
      name === 'file.put' ? [argument as ArgumentOf<'file.put'>, undefined] : (argument as ArgumentOf<'file.describe'>);
    const [path, root, size, sha256, state, , , condition] = file;
    const version = this.#newest(path)?.version ?? 0;
    if (this.restages > 0) {
      this.restages--;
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

  #read({ operation, body, correlation }: MessageOf<'read'>, connection: Connection): boolean {
    const name = findOperation(operation)?.name;
    if (name !== 'file.find' && name !== 'file.look') return false;
    const [path, wanted] = decode(body) as ArgumentOf<'file.find'>;
    const row = wanted === 0 ? this.#newest(path) : this.rows.get(path)?.find(({ version }) => version === wanted);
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
