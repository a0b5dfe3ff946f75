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
const KNOWN_VERSION = 2;

/** The file, in the folder of all data. */
export const CLUSTER_FILE = 'cluster.json';

/** Files that the keeper itself puts into a node's folder. */
export const KEEPER_FILES = { log: 'stderr.log', pid: 'node.pid' } as const;

/** A node that was started here. */
export interface KnownNode extends NodeAddress {
  /** The cluster began with it; the others joined. */
  readonly founder: boolean;
  /** It has served: what it has must not be lost. */
  readonly born: boolean;
  /** It was taken out of the cluster: it is never started again. */
  readonly removed: boolean;
}

interface Remembered {
  readonly version: number;
  readonly cluster: string;
  readonly nodes: readonly KnownNode[];
}

/** The memory of one data folder. */
export class KnownNodes {
  readonly #file: string;
  #remembered: Remembered;

  /**
   * `configured` are the nodes of the configuration. Until one has served they are the first members. Later they only say where known nodes
   * listen, and which others shall join: none is left out because it does not stand there.
   * @throws ConcordError BAD_CONFIG when the folder belongs to another cluster, START_FAILED when its memory cannot be read
   */
  constructor(folder: string, cluster: string, configured: readonly NodeAddress[]) {
    this.#file = join(folder, CLUSTER_FILE);
    const found = remembered(this.#file);
    if (found !== null && found.cluster !== cluster)
      throw new ConcordError('BAD_CONFIG', `${folder} contains the data of cluster ${found.cluster}, not ${cluster}`);
    const known = found?.nodes.some(({ born }) => born) ? found.nodes : [];
    const founder = known.length === 0;
    const addresses = new Map(configured.map(({ id, address }) => [id, address]));
    const moved = known.map((node) => ({ ...node, address: addresses.get(node.id) ?? node.address }));
    const added = configured.filter(({ id }) => !known.some((node) => node.id === id));
    const nodes = [
      ...moved,
      ...added.map(({ id, address }) => ({ id, address, founder, born: false, removed: false })),
    ];
    this.#remembered = { version: KNOWN_VERSION, cluster, nodes };
  }

  /** All of them, those that were removed too. */
  get all(): readonly KnownNode[] {
    return this.#remembered.nodes;
  }

  /** @throws ConcordError START_FAILED when the node was born and `folder`, its data, is gone */
  refuseLost(id: string, folder: string): void {
    if (!this.all.some((node) => node.id === id && node.born) || holdsData(folder)) return;
    const message = `The data directory of ${id}, ${folder}, is missing or empty. Starting without it would lose the node's votes and acknowledged writes: restore the directory.`;
    throw new ConcordError('START_FAILED', message, { details: { node: id, folder } });
  }

  /** Remembers, durably, that a node has served. */
  markBorn(id: string): void {
    if (this.all.some((node) => node.id === id && !node.born)) this.#change(id, { born: true });
  }

  /** Remembers, durably, a node that is to join. */
  add({ id, address }: NodeAddress): void {
    this.#keep([...this.all, { id, address, founder: false, born: false, removed: false }]);
  }

  /** Forgets a node that the cluster did not take in. */
  drop(id: string): void {
    this.#keep(this.all.filter((node) => node.id !== id));
  }

  /** Remembers, durably, that a node is no member any more. */
  markRemoved(id: string): void {
    this.#change(id, { removed: true });
  }

  #change(id: string, change: Partial<KnownNode>): void {
    this.#keep(this.all.map((node) => (node.id === id ? { ...node, ...change } : node)));
  }

  #keep(nodes: readonly KnownNode[]): void {
    const next = { ...this.#remembered, nodes };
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
    this.#remembered = next;
  }
}

/** Text logs and the pid are no data: they may be all that is left after somebody cleaned up. */
function holdsData(folder: string): boolean {
  return tryOr(() => readdirSync(folder), []).some((name) => !/\.log(\.old)?$/.test(name) && name !== KEEPER_FILES.pid);
}

function remembered(file: string): Remembered | null {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return null;
    throw error;
  }
  try {
    const value = JSON.parse(text);
    if (value.version === KNOWN_VERSION && typeof value.cluster === 'string' && value.nodes.every(isKnownNode))
      return value;
  } catch {
    // Falls through to the refusal: what was remembered must not be forgotten silently.
  }
  throw new ConcordError(
    'START_FAILED',
    `${file} is corrupt or was written by another version of Concord; restore the original file`,
  );
}

function isKnownNode(value: Partial<Record<keyof KnownNode, unknown>>): boolean {
  const { id, address, founder, born, removed } = value;
  return (
    [id, address].every((text) => typeof text === 'string') &&
    [founder, born, removed].every((flag) => typeof flag === 'boolean')
  );
}
