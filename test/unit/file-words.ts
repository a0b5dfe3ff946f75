/** Words for tests of files: group `c` of three nodes, and a client that puts what it has staged on all of them. */
import { createHash } from 'node:crypto';
import type { FileService } from '../../node/services/files/files.js';
import type { MachineLimits } from '../../node/services/machines.js';
import type { ArgumentOf } from '../../protocol/operations.js';
import { ClusterMapFixture, INITIAL_MEMBERS } from './map-words.js';

export interface TestPutOptions {
  readonly size?: number;
  /** Nodes that have its bytes. */
  readonly holders?: readonly string[];
  /** How long ago they were staged, ms. */
  readonly stagedAgo_ms?: number;
  readonly ifVersion?: number;
  /** Its content type. */
  readonly type?: string;
}

type FileFindResult = [
  version: number,
  Buffer,
  size: number,
  Buffer,
  Buffer | null,
  age: number,
  on: string[],
  off: string[],
];

export const hashOfText = (text: string): Buffer => createHash('sha256').update(text).digest();

export class FileGroup {
  readonly map: ClusterMapFixture;
  readonly #client;

  constructor(limits: MachineLimits = {}) {
    this.map = new ClusterMapFixture(limits).bootstrap();
    this.#client = this.map.group.openSession();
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
    { size = text.length, holders = INITIAL_MEMBERS, stagedAgo_ms = 0, ifVersion, type }: TestPutOptions = {},
  ): unknown {
    const condition = ifVersion === undefined ? null : (['version', ifVersion] as ['version', number]);
    const argument: ArgumentOf<'file.put'> = [
      path,
      hashOfText(text),
      size,
      null,
      null,
      this.time - stagedAgo_ms,
      [...holders],
      condition,
    ];
    if (type === undefined) return this.#client.run('file.put', argument).status;
    return this.#client.run('file.describe', [argument, [type, [['by', 'ada']]]]).status;
  }

  /** What was said of a file: 'text/plain by ada'; '' for nothing. */
  descriptionOf(path: string, version = 0): string | undefined {
    const [, description] = (this.map.group.c.query('file.look', [path, version]) ?? []) as [
      unknown,
      [string, string[][]]?,
    ];
    return description && [description[0], ...description[1].flat()].join(' ');
  }

  remove(path: string, ifVersion?: number): unknown {
    return this.#client.run('file.remove', [path, ifVersion === undefined ? null : ['version', ifVersion]]).status;
  }

  move(from: string, to: string, ifVersion?: number): unknown {
    return this.#client.run('file.move', [from, to, ifVersion === undefined ? null : ['version', ifVersion]]).status;
  }

  revert(path: string, version: number): unknown {
    return this.#client.run('file.revert', [path, version]).status;
  }

  reportHeldVersions(node: string, upTo: number, ...missing: number[]): unknown {
    return this.#client.run('file.holds', [node, upTo, missing]).status;
  }

  /** 'version 3 of 5 bytes on n1 n2'; undefined when there is no such file. The text is what its bytes have to be. */
  find(path: string, text: string, version = 0): string | undefined {
    const found = this.map.group.c.query('file.find', [path, version]) as FileFindResult | null;
    if (found === null) return undefined;
    const [number, root, size, sha256, , , on] = found;
    const hashMatches = root.equals(hashOfText(text)) && sha256.equals(root);
    return `version ${number} of ${size} bytes on ${on.join(' ')}${hashMatches ? '' : ', other bytes'}`;
  }

  /** How old a version of a file is, ms; by default the newest one. */
  age(path: string, version = 0): number | undefined {
    return (this.map.group.c.query('file.find', [path, version]) as FileFindResult | null)?.[5];
  }

  /** Paths, as they are told in pages of so many. */
  list(prefix = '', page = 100): string[] {
    const paths: string[] = [];
    for (;;) {
      const rows = this.map.group.c.query('file.list', [prefix, paths.at(-1) ?? '', page]) as [string][];
      if (rows.length === 0) return paths;
      paths.push(...rows.map(([path]) => path));
    }
  }

  /** '3 of 5 bytes', newest first; '4 removed'. */
  versions(path: string): string[] {
    const rows = this.map.group.c.query('file.versions', [path]) as [number, number, Buffer | null, number][];
    return rows.map(([version, size, sha256]) => `${version} ${sha256 === null ? 'removed' : `of ${size} bytes`}`);
  }
}
