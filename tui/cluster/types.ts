/** What a terminal asks of the keeper, the process that owns the local nodes. */

/** The verbs about local nodes. */
export const NODE_ACTIONS = ['start', 'stop', 'kill', 'restart', 'pause', 'resume'] as const;
export type NodeAction = (typeof NODE_ACTIONS)[number];

/**
 * Which faults the nodes of a keeper take: none; any, on order; or any, and every write held back until
 * its sync, so that a killed node has lost what a power cut would have taken.
 */
export const FAULT_MODES = ['off', 'on', 'hold-writes'] as const;
export type FaultMode = (typeof FAULT_MODES)[number];

/** Nodes that one keeper runs. */
export const LOCAL_NODES_MAX = 9;

/** A node by name and "host:port". */
export interface NodeAddress {
  readonly id: string;
  readonly address: string;
}

/** State of a node's process. */
export type ProcessState = 'starting' | 'running' | 'paused' | 'stopping' | 'stopped' | 'killed' | 'failed';

/** One local node as its keeper knows it. */
export interface LocalNode extends NodeAddress {
  readonly data: string;
  readonly state: ProcessState;
  /** null while there is no process. */
  readonly pid: number | null;
  /** Why it failed, else ''. */
  readonly reason: string;
}

/** A terminal's hold on the keeper. While at least one terminal holds it, the nodes run. */
export interface Supervisor {
  readonly cluster: string;
  /** All nodes as last pushed by the keeper. */
  readonly nodes: readonly LocalNode[];
  /** True while the nodes stop when this terminal leaves: it is the last one, and they were not told to stay. */
  readonly isLastAttached: boolean;
  /** Carries out a verb; resolves when the process is in its new state (for start: ready to serve). @throws ConcordError */
  control(action: NodeAction, node: string): Promise<LocalNode>;
  /**
   * Starts a new node and lets it join; resolves when it is a member and serves. `address`: '' for a free port next to the others. What the
   * cluster does not take in is forgotten. @throws ConcordError
   */
  add(node: string, address: string): Promise<LocalNode>;
  /** Stops a node that is no member any more, for good. @throws ConcordError */
  forget(node: string): Promise<LocalNode>;
  /** Calls back at every change of a node's process. Returns the way to stop. */
  watch(listener: (nodes: readonly LocalNode[]) => void): () => void;
  /** Lets go. The last one to leave stops the nodes, unless the keeper was told to stay (`concord up`). */
  detach(): Promise<void>;
}

/** A hold on one certain keeper. */
export interface AttachedSupervisor extends Supervisor {
  /** True once the connection is closed: its nodes stop, and it takes no orders. */
  readonly isDisconnected: boolean;
}
