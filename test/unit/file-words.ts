/** Words for tests of files: group `c` of three nodes, and a client that puts what it has staged on all of them. */
import { createHash } from 'node:crypto';
import type { FileService } from '../../node/services/files/files.js';
import type { MachineLimits } from '../../node/services/machines.js';
import type { ArgumentOf } from '../../protocol/operations.js';
import { FIRST_MEMBERS, MapGroup } from './map-words.js';

export interface PutWords {
  readonly size?: number;
  /** Nodes that have its bytes. */
  readonly on?: readonly string[];
  /** How long ago they were staged, ms. */
  readonly staged?: number;
  readonly iff?: number;
  /** Its content type. */
  readonly type?: string;
}

type Found = [version: number, Buffer, size: number, Buffer, Buffer | null, age: number, on: string[], off: string[]];

export const hashOfText = (text: string): Buffer => createHash('sha256').update(text).digest();

export class FileGroup {
  readonly map: MapGroup;
  readonly #client;

  constructor(limits: MachineLimits = {}) {
    this.map = new MapGroup(limits).found();
    this.#client = this.map.group.session();
  }

  get files(): FileService {
    return this.map.group.coordination.files;
  }

  get time(): number {
    return this.map.group.c.time;
  }

  /** Puts a file of that text: the version, or the code of the refusal. */
  put(
    path: string,
    text: string,
    { size = text.length, on = FIRST_MEMBERS, staged = 0, iff, type }: PutWords = {},
  ): unknown {
    const condition = iff === undefined ? null : (['version', iff] as ['version', number]);
    const argument: ArgumentOf<'file.put'> = [
      path,
      hashOfText(text),
      size,
      null,
      null,
      this.time - staged,
      [...on],
      condition,
    ];
    if (type === undefined) return this.#client.run('file.put', argument).now;
    return this.#client.run('file.describe', [argument, [type, [['by', 'ada']]]]).now;
  }

  /** What was said of a file: 'text/plain by ada'; '' for nothing. */
  said(path: string, version = 0): string | undefined {
    const [, said] = (this.map.group.c.look('file.look', [path, version]) ?? []) as [unknown, [string, string[][]]?];
    return said && [said[0], ...said[1].flat()].join(' ');
  }

  remove(path: string, iff?: number): unknown {
    return this.#client.run('file.remove', [path, iff === undefined ? null : ['version', iff]]).now;
  }

  move(from: string, to: string, iff?: number): unknown {
    return this.#client.run('file.move', [from, to, iff === undefined ? null : ['version', iff]]).now;
  }

  revert(path: string, version: number): unknown {
    return this.#client.run('file.revert', [path, version]).now;
  }

  holds(node: string, upTo: number, ...missing: number[]): unknown {
    return this.#client.run('file.holds', [node, upTo, missing]).now;
  }

  /** 'version 3 of 5 bytes on n1 n2'; undefined when there is no such file. The text is what its bytes have to be. */
  find(path: string, text: string, version = 0): string | undefined {
    const found = this.map.group.c.look('file.find', [path, version]) as Found | null;
    if (found === null) return undefined;
    const [number, root, size, sha256, , , on] = found;
    const isRight = root.equals(hashOfText(text)) && sha256.equals(root);
    return `version ${number} of ${size} bytes on ${on.join(' ')}${isRight ? '' : ', other bytes'}`;
  }

  /** How old a version of a file is, ms; by default the newest one. */
  age(path: string, version = 0): number | undefined {
    return (this.map.group.c.look('file.find', [path, version]) as Found | null)?.[5];
  }

  /** Paths, as they are told in pages of so many. */
  list(prefix = '', page = 100): string[] {
    const paths: string[] = [];
    for (;;) {
      const rows = this.map.group.c.look('file.list', [prefix, paths.at(-1) ?? '', page]) as [string][];
      if (rows.length === 0) return paths;
      paths.push(...rows.map(([path]) => path));
    }
  }

  /** '3 of 5 bytes', newest first; '4 removed'. */
  versions(path: string): string[] {
    const rows = this.map.group.c.look('file.versions', [path]) as [number, number, Buffer | null, number][];
    return rows.map(([version, size, sha256]) => `${version} ${sha256 === null ? 'removed' : `of ${size} bytes`}`);
  }
}
