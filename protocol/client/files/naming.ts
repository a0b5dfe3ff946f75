/** The names of files, which the group `c` keeps: makes bytes that are on the nodes a version of a file. */
import { ConcordError, isUnknownCommand } from '../../errors.js';
import type { FieldValue } from '../../fields.js';
import { COORDINATION_DESTINATION } from '../../groups.js';
import type { ArgumentOf } from '../../operations.js';
import { type DESCRIPTION, FILES } from '../../services/files.js';
import { conditionOf, type Terms } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import type { ChunkNodes, Spread } from './nodes.js';
import type { StoredFile, TransferOptions } from './types.js';
import type { Staged } from './upload.js';

const { operations } = FILES;

/** How often the chunks of a file are spread over the nodes, when `c` refuses them as too old or on too few nodes. */
export const SPREADS_MAX = 5;

export type FoundFile = NonNullable<FieldValue<(typeof operations)['file.find']['result']>>;
export type Description = FieldValue<typeof DESCRIPTION>;

/** A call that writes a file. */
export interface Order {
  readonly path: string;
  readonly copies: 'quorum' | 'all';
  readonly options: TransferOptions;
  readonly terms: Terms;
  /** How many bytes the source has; null when nobody knows. */
  readonly total: number | null;
  /** undefined: nothing is said. */
  readonly description?: Description | undefined;
}

export class Naming {
  readonly #connection: ClusterConnection;
  readonly #nodes: () => ChunkNodes;
  /** The cluster has answered a question about files before: so its release has files. */
  isKnown = false;

  constructor(connection: ClusterConnection, nodes: () => ChunkNodes) {
    this.#connection = connection;
    this.#nodes = nodes;
  }

  async find(path: string, version: number, options: CallOptions): Promise<FoundFile | undefined> {
    const row = await this.#connection.askAt(
      COORDINATION_DESTINATION,
      'file.find',
      [path, version],
      options,
      ({ value }) => operations['file.find'].result.check(value),
    );
    this.isKnown = true;
    return row ?? undefined;
  }

  /** The same, with what was said of the file. Nodes of an earlier release know nothing of that. */
  async look(
    path: string,
    version: number,
    options: CallOptions,
  ): Promise<readonly [FoundFile, Description] | undefined> {
    const { result } = operations['file.look'];
    try {
      const found = await this.#connection.askAt(
        COORDINATION_DESTINATION,
        'file.look',
        [path, version],
        options,
        ({ value }) => result.check(value),
      );
      this.isKnown = true;
      return found ?? undefined;
    } catch (error) {
      if (!isUnknownCommand(error)) throw error;
      const row = await this.find(path, version, options);
      return row && [row, ['', []]];
    }
  }

  /** Has enough nodes keep the bytes, and then makes them a version. @throws ConcordError CONFLICT */
  async commit(order: Order, staged: Omit<Staged, 'hashes'>, ifVersion: number | undefined): Promise<StoredFile> {
    for (let spreads = 1; ; spreads++) {
      const { copies, terms } = order;
      const spread = await this.#nodes().spread(staged.root, staged.size, copies, { ...terms, node: '' });
      try {
        return await this.put(order, staged, spread, ifVersion);
      } catch (error) {
        if (!(error instanceof ConcordError) || error.code !== 'RESTAGE' || spreads === SPREADS_MAX) throw error;
      }
    }
  }

  /** @throws ConcordError CONFLICT, RESTAGE */
  async put(
    { path, options, description }: Order,
    { root, size, sha256, state }: Omit<Staged, 'hashes'>,
    [nodes, staged_at]: Spread,
    ifVersion: number | undefined,
  ): Promise<StoredFile> {
    const condition = conditionOf(ifVersion);
    const file: ArgumentOf<'file.put'> = [path, root, size, sha256, state, staged_at, [...nodes], condition];
    const take = ({ value }: CallResponse) => versionIn(value);
    const version = await (description === undefined
      ? this.#connection.run('file.put', file, options, take)
      : this.#connection.run('file.describe', [file, description], options, take));
    const hash = (sha256 ?? root).toString('hex');
    return { path, version, size, sha256: hash, on: [...nodes].sort(), missing: this.without(nodes) };
  }

  /** The members that are not among `nodes`. */
  without(nodes: readonly string[]): string[] {
    const ids = this.#connection.links.members.map(({ id }) => id);
    return ids.filter((id) => !nodes.includes(id)).sort();
  }
}

/** The version in the answer to a change of a file. */
export function versionIn(value: unknown): number {
  const [version] = operations['file.put'].result.check(value);
  return version;
}
