/** Fixture for file metadata tests: the coordination group `c` of a three-node cluster, with one client session. */
import { createHash } from 'node:crypto';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import type { FileService } from '../../../node/services/files/file-service.js';
import type { MachineLimits } from '../../../node/state-machine/create-machines.js';
import { toVersionCondition } from '../../../protocol/client/session/arguments.js';
import { type ArgumentOf, OPERATIONS } from '../../../protocol/schema/operations.js';
import { ClusterMapFixture, INITIAL_MEMBERS } from './cluster-map-fixture.js';

export interface TestPutOptions {
  readonly size?: number;
  /** The nodes that hold the file's chunks. Default: all initial members. */
  readonly holders?: readonly string[];
  /** How long ago the chunks were staged, in ms. */
  readonly stagedAgo_ms?: number;
  readonly ifVersion?: number | undefined;
  /** The file's content type. */
  readonly type?: string;
  readonly expire_ms?: number | undefined;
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

  constructor(limits: MachineLimits = {}, version = NEWEST_ENTRY_VERSION) {
    this.map = new ClusterMapFixture(limits, version).bootstrap();
    this.#client = this.map.group.openSession();
  }

  get files(): FileService {
    return this.map.group.coordination.files;
  }

  get time(): number {
    return this.map.group.replica.time;
  }

  /** Stores a file with `text` as its contents. Returns the new version, or the error code. */
  put(
    path: string,
    text: string,
    {
      size = text.length,
      holders = INITIAL_MEMBERS,
      stagedAgo_ms = 0,
      ifVersion,
      type,
      expire_ms,
    }: TestPutOptions = {},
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
      ...((expire_ms === undefined ? [] : [expire_ms]) as []),
    ];
    if (type === undefined) return this.#client.run('file.put', argument).status;
    return this.#client.run('file.describe', [argument, [type, [['by', 'ada']]]]).status;
  }

  /** Returns a file's content type and attributes, such as 'text/plain by ada', or '' if it has none. */
  descriptionOf(path: string, version = 0): string | undefined {
    const [, description] = (this.map.group.replica.query('file.look', [path, version]) ?? []) as [
      unknown,
      [string, string[][]]?,
    ];
    return description && [description[0], ...description[1].flat()].join(' ');
  }

  remove(path: string, ifVersion?: number): unknown {
    return this.#client.run('file.remove', [path, ifVersion === undefined ? null : ['version', ifVersion]]).status;
  }

  purge(path: string): unknown {
    return this.#client.run('file.remove', [path, null, true]).status;
  }

  purgeRemovedFiles(): unknown {
    return this.#client.run('file.purge', [this.files.lastChangeNumber]).status;
  }

  move(from: string, to: string, ifVersion?: number, expire_ms?: number): unknown {
    const condition = toVersionCondition(ifVersion);
    return this.#client.run('file.move', OPERATIONS['file.move'].argument.toTuple({ from, to, condition, expire_ms }))
      .status;
  }

  revert(path: string, version: number): unknown {
    return this.#client.run('file.revert', [path, version]).status;
  }

  reportHeldVersions(node: string, upTo: number, ...missing: number[]): unknown {
    return this.#client.run('file.holds', [node, upTo, missing]).status;
  }

  correctCopies(node: string, held: number[], missing: number[]): unknown {
    return this.#client.run('file.copies', [node, held, missing]).status;
  }

  /**
   * Describes a file as 'version 3 of 5 bytes on n1 n2', or returns undefined if it does not exist. Appends ', other
   * bytes' if its hash is not that of `text`.
   */
  describeFile(path: string, text: string, version = 0): string | undefined {
    const found = this.map.group.replica.query('file.find', [path, version]) as FileFindResult | null;
    if (found === null) return undefined;
    const [number, root, size, sha256, , , on] = found;
    const hashMatches = root.equals(hashOfText(text)) && sha256.equals(root);
    return `version ${number} of ${size} bytes on ${on.join(' ')}${hashMatches ? '' : ', other bytes'}`;
  }

  /** Returns the age of a file version in ms. By default, uses the newest version. */
  ageOf(path: string, version = 0): number | undefined {
    return (this.map.group.replica.query('file.find', [path, version]) as FileFindResult | null)?.[5];
  }

  /** Lists all paths that start with `prefix`, fetching `page` paths at a time. */
  list(prefix = '', page = 100): string[] {
    const paths: string[] = [];
    for (;;) {
      const rows = this.map.group.replica.query('file.list', [prefix, paths.at(-1) ?? '', page]) as [string][];
      if (rows.length === 0) return paths;
      paths.push(...rows.map(([path]) => path));
    }
  }

  /** Describes a file's versions, newest first, such as '4 removed' and '3 of 5 bytes'. */
  versions(path: string): string[] {
    const rows = this.map.group.replica.query('file.versions', [path]) as [number, number, Buffer | null, number][];
    return rows.map(([version, size, sha256]) => `${version} ${sha256 === null ? 'removed' : `of ${size} bytes`}`);
  }
}
