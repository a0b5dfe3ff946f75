/** The interface through which a CLI process controls the supervisor, the process that owns the local nodes. */

export const NODE_ACTIONS = ['start', 'stop', 'kill', 'restart', 'pause', 'resume'] as const;
export type NodeAction = (typeof NODE_ACTIONS)[number];

/**
 * Fault injection modes of local nodes. 'on' accepts injected faults. 'hold-writes' also buffers every write until its
 * sync, so that killing a node loses the same data as a power failure.
 */
export const FAULT_MODES = ['off', 'on', 'hold-writes'] as const;
export type FaultMode = (typeof FAULT_MODES)[number];

export const LOCAL_NODES_MAX = 9;

/** A node's name and its address as host:port. */
export interface NodeAddress {
  readonly id: string;
  readonly address: string;
}

export type ProcessState = 'starting' | 'running' | 'paused' | 'stopping' | 'stopped' | 'killed' | 'failed';

export interface LocalNode extends NodeAddress {
  readonly data: string;
  readonly state: ProcessState;
  readonly pid: number | null;
  /** Why the node failed, or ''. */
  readonly reason: string;
}

/** A CLI process's handle on the supervisor. The nodes run while at least one CLI process is attached. */
export interface Supervisor {
  readonly cluster: string;
  readonly nodes: readonly LocalNode[];
  /** True if detaching stops the nodes: no other CLI process is attached, and they are not set to keep running. */
  readonly isLastAttached: boolean;
  /** Resolves when the node has reached its new state (for `start`: is ready to serve). @throws ConcordError */
  control(action: NodeAction, node: string): Promise<LocalNode>;
  /**
   * Starts a new node, and resolves when it has joined and serves. If `address` is '', it gets a free port above those
   * of the other nodes. A node that fails to join is forgotten.
   * @throws ConcordError
   */
  add(node: string, address: string): Promise<LocalNode>;
  /** Permanently stops a node that is no longer a member. @throws ConcordError */
  forget(node: string): Promise<LocalNode>;
  /** Calls `listener` whenever a node's process changes state. Returns a function that unsubscribes. */
  watch(listener: (nodes: readonly LocalNode[]) => void): () => void;
  /** Detaching the last CLI process stops the nodes, unless they are set to keep running (`concord up`). */
  detach(): Promise<void>;
}

export interface AttachedSupervisor extends Supervisor {
  /** True once the connection has closed. The supervisor's nodes then stop, and all requests fail. */
  readonly isDisconnected: boolean;
}
