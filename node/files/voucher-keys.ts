/**
 * The keys with which nodes sign vouchers. Nodes exchange and save them, so that a voucher outlives its issuer and a
 * restart. A cluster has no key until a restricted user transfers a file.
 */
import { hash, randomBytes } from 'node:crypto';
import { VOUCHER_KEY_BYTES, VOUCHER_KEYS_MAX } from '../../protocol/wire/messages.js';
import type { FileSystem } from '../environment/environment.js';
import type { PeerChunks } from './peer-chunks.js';

const FILE_NAME = 'voucher-keys';
const TIME_BYTES = 6;
/** A key begins with its ID: the cluster time of its creation, and a checksum of the secret that follows the ID. */
export const KEY_ID_BYTES = 12;

export interface VoucherKeysHost {
  allMembers(): readonly string[];
  clusterTime(): number;
  /** False while a member may run a release without vouchers, which would close the connection at `chunk_keys`. */
  areVouchersRequired(): boolean;
}

export class VoucherKeys {
  readonly #files: FileSystem;
  readonly #directory: string;
  readonly #peers: Pick<PeerChunks, 'isUp' | 'request'>;
  readonly #host: VoucherKeysHost;
  /** Newest first. */
  #keys: readonly Buffer[] = [];
  /** The tasks that wait for the saved keys, or null once those are loaded. */
  #waiting: (() => void)[] | null = [];
  #isSaving = false;
  readonly #askedPeers = new Set<string>();

  constructor(
    files: FileSystem,
    directory: string,
    peers: Pick<PeerChunks, 'isUp' | 'request'>,
    host: VoucherKeysHost,
  ) {
    this.#files = files;
    this.#directory = directory;
    this.#peers = peers;
    this.#host = host;
  }

  /** Passes the key for new vouchers to `task`, and creates it if this node has none. */
  withNewest(task: (key: Buffer) => void): void {
    this.#whenLoaded(() => {
      if (this.#keys.length === 0) {
        this.#add(createKey(this.#host.clusterTime()));
        this.#exchange();
      }
      task(this.#keys[0] as Buffer);
    });
  }

  /** If this node lacks the key of the voucher, it begins to look for that key, so a later call can succeed. */
  find(voucher: Buffer): Buffer | undefined {
    const key = this.#keys.find((known) => known.compare(voucher, 0, KEY_ID_BYTES, 0, KEY_ID_BYTES) === 0);
    if (key === undefined) this.#whenLoaded(() => this.#exchange());
    return key;
  }

  onPeersChanged(): void {
    if (this.#keys.length > 0) this.#exchange();
  }

  /** Serves `chunk_keys`. */
  merge(keys: Buffer, respond: (keys: Buffer) => void): void {
    this.#whenLoaded(() => {
      this.#add(keys);
      respond(Buffer.concat(this.#keys));
    });
  }

  #exchange(): void {
    if (!this.#host.areVouchersRequired()) return;
    for (const node of this.#host.allMembers()) {
      if (!this.#peers.isUp(node) || this.#askedPeers.has(node)) continue;
      this.#askedPeers.add(node);
      this.#peers.request(
        node,
        (correlation) => ({ kind: 'chunk_keys', correlation, keys: Buffer.concat(this.#keys) }),
        (_, keys) => {
          this.#askedPeers.delete(node);
          if (Buffer.isBuffer(keys)) this.#add(keys);
        },
      );
    }
  }

  #add(packed: Buffer): void {
    const added = unpackKeys(packed).filter((key) => !this.#keys.some((known) => known.equals(key)));
    if (added.length === 0) return;
    // Sorting by the random part too would make simulated runs differ.
    this.#keys = [...this.#keys, ...added]
      .sort((a, b) => b.readUIntBE(0, TIME_BYTES) - a.readUIntBE(0, TIME_BYTES))
      .slice(0, VOUCHER_KEYS_MAX);
    this.#save();
  }

  #whenLoaded(task: () => void): void {
    if (this.#waiting === null) task();
    else if (this.#waiting.push(task) === 1) this.#load();
  }

  #load(): void {
    const finish = (keys: readonly Buffer[]) => {
      const waiting = this.#waiting ?? [];
      this.#keys = keys;
      this.#waiting = null;
      for (const task of waiting) task();
    };
    this.#files.open(`${this.#directory}/${FILE_NAME}`, {}, (openError, file) => {
      if (openError) return finish([]);
      file.read(0, VOUCHER_KEYS_MAX * VOUCHER_KEY_BYTES, (error, data) =>
        file.close(() => finish(error ? [] : unpackKeys(data))),
      );
    });
  }

  /** Ignores errors, because the other nodes have the keys too, and a lost key only fails the running transfers. */
  #save(): void {
    if (this.#isSaving) return;
    this.#isSaving = true;
    const keys = this.#keys;
    const finish = () => {
      this.#isSaving = false;
      if (this.#keys !== keys) this.#save();
    };
    this.#files.makeDirectory(this.#directory, () =>
      this.#files.open(`${this.#directory}/${FILE_NAME}`, { create: true, durable: true }, (error, file) => {
        if (error) return finish();
        file.write(0, Buffer.concat(keys), () => file.close(() => this.#files.syncDirectory(this.#directory, finish)));
      }),
    );
  }
}

function createKey(time: number): Buffer {
  const key = randomBytes(VOUCHER_KEY_BYTES);
  key.writeUIntBE(Math.floor(time) % 2 ** (8 * TIME_BYTES), 0, TIME_BYTES);
  checksumOf(key).copy(key, TIME_BYTES);
  return key;
}

/** Drops corrupt keys. Anyone could sign with the zeros of a torn write. */
function unpackKeys(packed: Buffer): Buffer[] {
  return Array.from({ length: Math.floor(packed.length / VOUCHER_KEY_BYTES) }, (_, i) =>
    Buffer.from(packed.subarray(i * VOUCHER_KEY_BYTES, (i + 1) * VOUCHER_KEY_BYTES)),
  ).filter((key) => checksumOf(key).equals(key.subarray(TIME_BYTES, KEY_ID_BYTES)));
}

function checksumOf(key: Buffer): Buffer {
  return hash('sha256', key.subarray(KEY_ID_BYTES), 'buffer').subarray(0, KEY_ID_BYTES - TIME_BYTES);
}
