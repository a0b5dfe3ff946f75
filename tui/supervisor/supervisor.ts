/** The supervisor starts the local nodes, serves CLI processes, and stops the nodes when the last one detaches. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { ConcordError, type ErrorCode } from '../../protocol/errors.js';
import { ownValue } from '../../protocol/util/records.js';
import { NAME_PATTERN, NAME_RULE_TEXT } from '../syntax/names.js';
import type { LocalClusterConfig } from './config.js';
import { NodeProcess } from './node-process.js';
import { LocalNodeRegistry, type RegisteredNode } from './node-registry.js';
import { findNextAddress, httpAddress } from './ports.js';
import { SupervisorServer } from './supervisor-server.js';
import { type FaultMode, LOCAL_NODES_MAX, type LocalNode } from './types.js';

/** Error codes with which a new node exits if it has not become a member of the cluster. */
const JOIN_FAILURE_CODES: ReadonlySet<ErrorCode> = new Set([
  'BAD_CONFIG',
  'INVALID',
  'MEMBER_LIMIT',
  'NAME_TAKEN',
  'NOT_FOUNDED',
  'PORT_TAKEN',
  'UNREACHABLE',
  'WRONG_CLUSTER',
]);

const PARENT_CHECK_INTERVAL_MS = 10_000;

export interface SupervisorOptions extends Omit<LocalClusterConfig, 'data'> {
  readonly directory: string;
  readonly socketPath: string;
  /** If true, the data directory is deleted on exit. */
  readonly temp: boolean;
  /** If true, the nodes keep running while no CLI process is attached. */
  readonly stay: boolean;
  /** The CLI process that started the supervisor. It can take any time to attach, unless it exits. */
  readonly parentPid: number;
  readonly nodeScript: string;
  readonly faults: FaultMode;
}

export class NodeSupervisor {
  readonly #options: SupervisorOptions;
  readonly #log: (line: string) => void;
  readonly #registry: LocalNodeRegistry;
  readonly #nodes = new Map<string, NodeProcess>();
  readonly #server: SupervisorServer;
  readonly #lastLogLineByNode = new Map<string, string>();
  #keepsNodesRunning: boolean;
  #isStopping = false;
  readonly #stopped = Promise.withResolvers<void>();
  readonly stopped = this.#stopped.promise;

  /** @throws ConcordError if the data directory belongs to another cluster */
  constructor(options: SupervisorOptions, log: (line: string) => void) {
    this.#options = options;
    this.#log = log;
    this.#keepsNodesRunning = options.stay;
    this.#registry = new LocalNodeRegistry(options.directory, options.cluster, options.nodes);
    for (const node of this.#registry.all) if (!node.removed) this.#createProcess(node);
    this.#server = new SupervisorServer(
      {
        cluster: options.cluster,
        nodes: () => this.#listNodes(),
        control: async (action, node) => this.#requireNode(node).perform(action),
        add: (node, address) => this.#addNode(node, address),
        forget: (node) => this.#forgetNode(node),
        keepNodesRunning: () => {
          this.#keepsNodesRunning = true;
        },
        shouldKeepNodesRunning: () => this.#keepsNodesRunning,
      },
      (remaining) => this.#shutDownIfLastDetached(remaining),
    );
  }

  /**
   * Stops orphaned nodes, checks that the nodes' ports are free, and listens. If a shutdown starts concurrently, this
   * may never resolve, so callers must also await `stopped`.
   * @throws ConcordError
   */
  async open(): Promise<void> {
    const nodes = [...this.#nodes.values()];
    await Promise.all(nodes.map((node) => node.stopOrphan()));
    await Promise.all(nodes.map((node) => node.checkPort()));
    if (!this.#isStopping) await this.#server.listen(this.#options.socketPath);
  }

  /** Starts the nodes. Resolves when the supervisor has shut down and all nodes have exited. */
  async run(): Promise<void> {
    const attachTimer = setInterval(() => {
      if (!this.#keepsNodesRunning && this.#server.attachedCount === 0 && process.ppid !== this.#options.parentPid)
        this.shutDown('the CLI process exited before it attached');
    }, PARENT_CHECK_INTERVAL_MS);
    for (const node of this.#nodes.values()) {
      // Ignore the error here: the node's state carries the reason to every attached CLI process.
      node.perform('start').catch(() => {});
    }
    await this.stopped;
    clearInterval(attachTimer);
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  shutDown(reason: string): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#log(`ends: ${reason}`);
    this.#server.stopAccepting();
    void Promise.all([...this.#nodes.values()].map((node) => node.retire())).then(() => {
      if (this.#options.temp) rmSync(this.#options.directory, { recursive: true, force: true });
      this.#server.closeConnections();
      this.#stopped.resolve();
    });
  }

  #createProcess({ id, address, founder }: RegisteredNode): NodeProcess {
    const { directory, cluster, nodeScript, faults, settings, http_offset, stop_grace_ms: grace_ms } = this.#options;
    const others = this.#registry.all.filter((node) => node.id !== id && !node.removed).map((node) => node.address);
    const initialMembers = this.#registry.all.filter((node) => node.founder);
    const joinArgs = founder
      ? (['--peers', initialMembers.map((node) => `${node.id}=${node.address}`).join(',')] as const)
      : // The last remaining node has no other node to join, so it passes its own address.
        (['--join', others.join(',') || address] as const);
    const http = httpAddress(address, http_offset);
    const nodeOptions = {
      id,
      address,
      http,
      dataDirectory: join(directory, id),
      cluster,
      joinArgs,
      script: nodeScript,
      faults,
      settings,
      grace_ms,
      skippedTimeFile: this.#options.temp ? join(directory, 'skipped-time') : undefined,
    };
    const zone = ownValue(this.#options.zones ?? {}, id) ?? '';
    const process = new NodeProcess({ ...nodeOptions, zone }, this.#registry, () => this.#onNodeChange());
    this.#nodes.set(id, process);
    return process;
  }

  async #addNode(id: string, requestedAddress: string): Promise<LocalNode> {
    if (this.#isStopping) throw this.#stoppingError();
    if (!NAME_PATTERN.test(id)) throw new ConcordError('INVALID', `a node name must have ${NAME_RULE_TEXT}`);
    const existing = this.#registry.all.find((node) => node.id === id);
    if (existing !== undefined) {
      const [code, problem] = existing.removed
        ? (['NAME_TAKEN', 'was removed, and a node name cannot be reused'] as const)
        : (['ALREADY', 'already exists'] as const);
      throw new ConcordError(code, `${id} ${problem}`, { details: { node: id } });
    }
    if (this.#nodes.size >= LOCAL_NODES_MAX)
      throw new ConcordError(
        'MEMBER_LIMIT',
        `cannot add a node: a local cluster can have at most ${LOCAL_NODES_MAX} nodes`,
      );
    const address = requestedAddress || (await findNextAddress(this.#registry.all.map((node) => node.address)));
    const node = { id, address, founder: false, born: false, removed: false };
    this.#registry.add(node);
    try {
      return await this.#createProcess(node).perform('start');
    } catch (error) {
      if (error instanceof ConcordError && JOIN_FAILURE_CODES.has(error.code)) {
        this.#registry.forgetFailedJoin(id);
        this.#nodes.delete(id);
        this.#onNodeChange();
      }
      throw error;
    }
  }

  async #forgetNode(id: string): Promise<LocalNode> {
    const node = this.#requireNode(id);
    this.#registry.markRemoved(id);
    await node.retire();
    this.#nodes.delete(id);
    this.#onNodeChange();
    return node.status;
  }

  #shutDownIfLastDetached(remaining: number): boolean {
    if (remaining === 0 && !this.#keepsNodesRunning) this.shutDown('the last CLI process detached');
    return this.#isStopping;
  }

  #requireNode(id: string): NodeProcess {
    const node = this.#nodes.get(id);
    if (node !== undefined && !this.#isStopping) return node;
    if (this.#isStopping) throw this.#stoppingError();
    throw new ConcordError(
      'UNKNOWN_NODE',
      `${id} is not a local node; the local nodes are ${[...this.#nodes.keys()].join(', ')}`,
    );
  }

  #stoppingError(): ConcordError {
    return new ConcordError('STOPPING', 'The local cluster is shutting down.');
  }

  #listNodes(): LocalNode[] {
    return [...this.#nodes.values()].map((node) => node.status);
  }

  #onNodeChange(): void {
    for (const { id, state, pid, reason } of this.#listNodes()) {
      const line = `${id} ${state}${pid === null ? '' : ` (pid ${pid})`}${reason === '' ? '' : `: ${reason}`}`;
      if (this.#lastLogLineByNode.get(id) !== line) this.#log(line);
      this.#lastLogLineByNode.set(id, line);
    }
    this.#server.broadcastStates();
  }
}
