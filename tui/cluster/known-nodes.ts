/**
 * What a data folder remembers of its cluster, in cluster.json: its name, and every node that was ever started here. A node that has served
 * has voted and promised; started again without its data it could break those promises, so it is not.
 */
import { closeSync, fsyncSync, openSync, readdirSync, readFileSync, renameSync, writeSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { syncDirectory } from '../../protocol/durable-folder.js';
import { ConcordError } from '../../protocol/errors.js';
import { tryOr } from '../control-flow.js';
import type { NodeAddress } from './types.js';

/** Version of cluster.json. */
const CLUSTER_FILE_VERSION = 2;

/** The file, in the folder of all data. */
export const CLUSTER_FILE = 'cluster.json';

/** Files that the keeper itself puts into a node's folder. */
export const SUPERVISOR_FILES = { log: 'stderr.log', pid: 'node.pid' } as const;

/** A node that was started here. */
export interface RegisteredNode extends NodeAddress {
  /** The cluster began with it; the others joined. */
  readonly founder: boolean;
  /** It has served: what it has must not be lost. */
  readonly born: boolean;
  /** It was taken out of the cluster: it is never started again. */
  readonly removed: boolean;
}

interface ClusterFile {
  readonly version: number;
  readonly cluster: string;
  readonly nodes: readonly RegisteredNode[];
}

/** The memory of one data folder. */
export class LocalNodeRegistry {
  readonly #file: string;
  #contents: ClusterFile;

  /**
   * `configured` are the nodes of the configuration. Until one has served they are the first members. Later they only say where known nodes
   * listen, and which others shall join: none is left out because it does not stand there.
   * @throws ConcordError BAD_CONFIG when the folder belongs to another cluster, START_FAILED when its memory cannot be read
   */
  constructor(directory: string, cluster: string, configured: readonly NodeAddress[]) {
    this.#file = join(directory, CLUSTER_FILE);
    const stored = readClusterFile(this.#file);
    if (stored !== null && stored.cluster !== cluster)
      throw new ConcordError(
        'BAD_CONFIG',
        `${directory} contains the data of cluster ${stored.cluster}, not ${cluster}`,
      );
    const known = stored?.nodes.some(({ born }) => born) ? stored.nodes : [];
    const founder = known.length === 0;
    const addresses = new Map(configured.map(({ id, address }) => [id, address]));
    const updated = known.map((node) => ({ ...node, address: addresses.get(node.id) ?? node.address }));
    const added = configured.filter(({ id }) => !known.some((node) => node.id === id));
    const nodes = [
      ...updated,
      ...added.map(({ id, address }) => ({ id, address, founder, born: false, removed: false })),
    ];
    this.#contents = { version: CLUSTER_FILE_VERSION, cluster, nodes };
  }

  /** All of them, those that were removed too. */
  get all(): readonly RegisteredNode[] {
    return this.#contents.nodes;
  }

  /** @throws ConcordError START_FAILED when the node was born and `folder`, its data, is gone */
  assertDataExists(id: string, folder: string): void {
    if (!this.all.some((node) => node.id === id && node.born) || hasData(folder)) return;
    const message = `The data directory of ${id}, ${folder}, is missing or empty. Starting without it would lose the node's votes and acknowledged writes: restore the directory.`;
    throw new ConcordError('START_FAILED', message, { details: { node: id, folder } });
  }

  /** Remembers, durably, that a node has served. */
  markServed(id: string): void {
    if (this.all.some((node) => node.id === id && !node.born)) this.#update(id, { born: true });
  }

  /** Remembers, durably, a node that is to join. */
  add({ id, address }: NodeAddress): void {
    this.#save([...this.all, { id, address, founder: false, born: false, removed: false }]);
  }

  /** Forgets a node that the cluster did not take in. */
  drop(id: string): void {
    this.#save(this.all.filter((node) => node.id !== id));
  }

  /** Remembers, durably, that a node is no member any more. */
  markRemoved(id: string): void {
    this.#update(id, { removed: true });
  }

  #update(id: string, change: Partial<RegisteredNode>): void {
    this.#save(this.all.map((node) => (node.id === id ? { ...node, ...change } : node)));
  }

  #save(nodes: readonly RegisteredNode[]): void {
    const next = { ...this.#contents, nodes };
    const draft = `${this.#file}.draft`;
    const file = openSync(draft, 'w');
    try {
      writeSync(file, `${JSON.stringify(next)}\n`);
      fsyncSync(file);
    } finally {
      closeSync(file);
    }
    renameSync(draft, this.#file);
    syncDirectory(dirname(this.#file));
    this.#contents = next;
  }
}

/** Text logs and the pid are no data: they may be all that is left after somebody cleaned up. */
function hasData(directory: string): boolean {
  return tryOr(() => readdirSync(directory), []).some(
    (name) => !/\.log(\.old)?$/.test(name) && name !== SUPERVISOR_FILES.pid,
  );
}

function readClusterFile(file: string): ClusterFile | null {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return null;
    throw error;
  }
  try {
    const value = JSON.parse(text);
    if (
      value.version === CLUSTER_FILE_VERSION &&
      typeof value.cluster === 'string' &&
      value.nodes.every(isRegisteredNode)
    )
      return value;
  } catch {
    // Falls through to the refusal: what was remembered must not be forgotten silently.
  }
  throw new ConcordError(
    'START_FAILED',
    `${file} is corrupt or was written by another version of Concord; restore the original file`,
  );
}

function isRegisteredNode(value: Partial<Record<keyof RegisteredNode, unknown>>): boolean {
  const { id, address, founder, born, removed } = value;
  return (
    [id, address].every((text) => typeof text === 'string') &&
    [founder, born, removed].every((flag) => typeof flag === 'boolean')
  );
}
