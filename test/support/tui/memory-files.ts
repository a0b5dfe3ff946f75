/** The library's file storage in memory, for tests of the CLI and the gateway. It records each call. */
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { noSuchFileError } from '../../../protocol/client/files/remote-files.js';
import type { FileInfo, Files, PutOptions } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { stub } from '../stub.js';

type MemoryFile = FileInfo & { readonly bytes: Buffer };

export class MemoryFiles {
  /** Only the newest version of each file is retained. */
  readonly stored = new Map<string, MemoryFile>();
  readonly removed = new Map<string, MemoryFile>();
  /** Texts such as `put docs/a`. */
  readonly calls: string[] = [];
  /** Runs before each call, and can make it fail. */
  onCall: (method: string, path: string) => void | Promise<void> = () => {};
  #version = 0;

  set(path: string, content: string | Buffer, fields: Partial<FileInfo> = {}): FileInfo {
    const bytes = Buffer.from(content);
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    const dates = { age_ms: 0, modified_at: 0, expires_at: null };
    const state = { path, version: ++this.#version, size: bytes.length, sha256, on: ['n1'], missing: [], ...dates };
    const file = { ...state, contentType: '', metadata: {}, ...fields, bytes };
    this.stored.set(path, file);
    return file;
  }

  readonly files: Files = stub<Files>({
    put: async (path, source, { ifVersion, contentType = '', metadata = {}, expire_ms }: PutOptions = {}) => {
      await this.#record('put', path);
      if (ifVersion === 0 && this.stored.has(path)) throw new ConcordError('CONFLICT', `file ${path} already exists`);
      const bytes = await readFile((source as { file: string }).file);
      return this.set(path, bytes, {
        contentType,
        metadata,
        expires_at: Number.isFinite(expire_ms) ? (expire_ms as number) : null,
      });
    },
    get: (path, { version, start = 0, end = Number.POSITIVE_INFINITY }: Parameters<Files['get']>[1] = {}) => {
      const file = this.#record('get', path).then(() => {
        const found = this.stored.get(path);
        if (found === undefined || found.version !== (version ?? found.version)) throw noSuchFileError(path, 0);
        return found;
      });
      file.catch(() => {});
      const read = async function* () {
        yield (await file).bytes.subarray(start, end + 1);
      };
      return Object.assign(Readable.from(read(), { objectMode: false }), { file, node: 'n1' });
    },
    stat: (path) => this.#record('stat', path).then(() => this.stored.get(path)),
    versions: async () => [],
    list: (prefix: string = '', { removed = false }: Parameters<Files['list']>[1] = {}) =>
      Readable.from([...(removed ? this.removed : this.stored).values()].filter(({ path }) => path.startsWith(prefix))),
    remove: async (path, { purge = false }: Parameters<Files['remove']>[1] = {}) => {
      await this.#record('remove', path);
      const file = this.stored.get(path) ?? (purge ? this.removed.get(path) : undefined);
      if (file === undefined) throw noSuchFileError(path, 0);
      this.stored.delete(path);
      if (purge) this.removed.delete(path);
      else this.removed.set(path, file);
      return ++this.#version;
    },
  });

  async #record(method: string, path: string): Promise<void> {
    this.calls.push(`${method} ${path}`);
    await setImmediate();
    await this.onCall(method, path);
  }
}
