/**
 * Stores a local cluster's name, and every node ever started in it, in cluster.json. A node that has served must not
 * restart without its data, because it could contradict its earlier votes and acknowledgements.
 */
import { closeSync, fsyncSync, openSync, readdirSync, readFileSync, renameSync, writeSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { syncDirectory } from '../../protocol/platform/durable-directory.js';
import { tryOr } from '../platform/control-flow.js';
import type { NodeAddress } from './types.js';

const CLUSTER_FILE_VERSION = 2;

export const CLUSTER_FILE = 'cluster.json';

export const SUPERVISOR_FILES = { log: 'stderr.log', pid: 'node.pid' } as const;

export interface RegisteredNode extends NodeAddress {
  /** True for an initial member of the cluster; false for a node that joined later. */
  readonly founder: boolean;
  /** True once the node has become ready for the first time. From then on, it must not start without its data. */
  readonly born: boolean;
  /** True if the node was removed from the cluster. It is never started again. */
  readonly removed: boolean;
}

interface ClusterFile {
  readonly version: number;
  readonly cluster: string;
  readonly nodes: readonly RegisteredNode[];
}

/** The persistent list of a local cluster's nodes. Each method syncs its change to disk before it returns. */
export class LocalNodeRegistry {
  readonly #file: string;
  #contents: ClusterFile;

  /**
   * Until a node has served, the `configured` nodes are the initial members. Afterwards they only update the addresses
   * of known nodes and name new nodes to join. A known node is kept even if the configuration omits it.
   * @throws ConcordError BAD_CONFIG if the directory belongs to another cluster, START_FAILED if the file is unreadable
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

  get all(): readonly RegisteredNode[] {
    return this.#contents.nodes;
  }

  /** @throws ConcordError START_FAILED if the node has served and its data directory is missing or empty */
  assertDataExists(id: string, directory: string): void {
    if (!this.all.some((node) => node.id === id && node.born) || hasData(directory)) return;
    const message = `The data directory of ${id}, ${directory}, is missing or empty. Starting without it would lose the node's votes and acknowledged writes: restore the directory.`;
    throw new ConcordError('START_FAILED', message, { details: { node: id, folder: directory } });
  }

  markHasBeenReady(id: string): void {
    if (this.all.some((node) => node.id === id && !node.born)) this.#update(id, { born: true });
  }

  add({ id, address }: NodeAddress): void {
    this.#save([...this.all, { id, address, founder: false, born: false, removed: false }]);
  }

  forgetFailedJoin(id: string): void {
    this.#save(this.all.filter((node) => node.id !== id));
  }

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

/** Text logs and the pid file do not count as data, because they can survive a manual cleanup. */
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
    // Fall through to the error below: the recorded nodes must not be forgotten silently.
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
