/** The keeper: starts the local nodes, serves the terminals, and stops the nodes when the last terminal has left. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { ConcordError, type ErrorCode } from '../../protocol/errors.js';
import { ownValue } from '../../protocol/records.js';
import { createDeferred } from '../control-flow.js';
import { NAME_PATTERN, NAME_RULE_TEXT } from '../names.js';
import type { ClusterConfig } from './config.js';
import { type KnownNode, KnownNodes } from './known-nodes.js';
import { NodeProcess } from './node-process.js';
import { httpAddress, nextAddress } from './ports.js';
import { Terminals } from './terminals.js';
import { type FaultsTaken, LOCAL_NODES_MAX, type LocalNode } from './types.js';

/** With these a node ends that has not become a member. */
const NOT_TAKEN_IN: ReadonlySet<ErrorCode> = new Set([
  'BAD_CONFIG',
  'INVALID',
  'MEMBER_LIMIT',
  'NAME_TAKEN',
  'NOT_FOUNDED',
  'PORT_TAKEN',
  'UNREACHABLE',
  'WRONG_CLUSTER',
]);

/** A keeper whose terminal died before it came has nobody to stay for. */
const FIRST_TERMINAL_MS_MAX = 10_000;

/** What a keeper is started with. */
export interface KeeperPlan extends Omit<ClusterConfig, 'data'> {
  /** The folder of all data. Its lock is held. */
  readonly folder: string;
  /** Where to listen for terminals. */
  readonly socket: string;
  /** Remove the folder at the end. */
  readonly temp: boolean;
  /** Run on when no terminal is attached. */
  readonly stay: boolean;
  /** The JavaScript file of a node. */
  readonly program: string;
  readonly faults: FaultsTaken;
}

/** Owner of the local nodes, for the life of one process. */
export class NodeKeeper {
  readonly #plan: KeeperPlan;
  readonly #log: (line: string) => void;
  readonly #known: KnownNodes;
  readonly #nodes = new Map<string, NodeProcess>();
  readonly #terminals: Terminals;
  readonly #logged = new Map<string, string>();
  #stay: boolean;
  #ending = false;
  readonly #ended = createDeferred();
  /** Resolves when it was told to end, and nothing of it is left running. */
  readonly ended = this.#ended.promise;

  /** @throws ConcordError when the folder is another cluster's */
  constructor(plan: KeeperPlan, log: (line: string) => void) {
    this.#plan = plan;
    this.#log = log;
    this.#stay = plan.stay;
    this.#known = new KnownNodes(plan.folder, plan.cluster, plan.nodes);
    for (const node of this.#known.all) if (!node.removed) this.#host(node);
    this.#terminals = new Terminals(
      {
        cluster: plan.cluster,
        nodes: () => this.#views(),
        order: async (verb, node) => this.#node(node).order(verb),
        add: (node, address) => this.#add(node, address),
        forget: (node) => this.#forget(node),
        stay: () => {
          this.#stay = true;
        },
        stays: () => this.#stay,
      },
      (others) => this.#left(others),
    );
  }

  /**
   * Clears up what a dead keeper left, looks whether the nodes can have their ports, and listens. Told to end meanwhile, it need not
   * come to its own end: see `ended`. @throws ConcordError
   */
  async open(): Promise<void> {
    const nodes = [...this.#nodes.values()];
    await Promise.all(nodes.map((node) => node.clearLeftover()));
    await Promise.all(nodes.map((node) => node.refuseTakenPort()));
    if (!this.#ending) await this.#terminals.listen(this.#plan.socket);
  }

  /** Starts the nodes. Resolves when the keeper has ended and nothing of it is left running. */
  async run(): Promise<void> {
    const lonely = setTimeout(() => {
      if (!this.#stay && this.#terminals.count === 0)
        this.end(`no CLI process attached within ${FIRST_TERMINAL_MS_MAX / 1000} s`);
    }, FIRST_TERMINAL_MS_MAX);
    for (const node of this.#nodes.values()) {
      // Why one does not start stands in its state, for everybody to see.
      node.order('start').catch(() => {});
    }
    await this.ended;
    clearTimeout(lonely);
  }

  /** True from the moment it was told to end. */
  get ending(): boolean {
    return this.#ending;
  }

  /** Stops all nodes, then itself. */
  end(why: string): void {
    if (this.#ending) return;
    this.#ending = true;
    this.#log(`ends: ${why}`);
    this.#terminals.shut();
    void Promise.all([...this.#nodes.values()].map((node) => node.retire())).then(() => {
      if (this.#plan.temp) rmSync(this.#plan.folder, { recursive: true, force: true });
      this.#terminals.close();
      this.#ended.resolve();
    });
  }

  /** Makes the process of a node. */
  #host({ id, address, founder }: KnownNode): NodeProcess {
    const { folder, cluster, program, faults, settings, http_offset, stop_grace_ms: grace_ms } = this.#plan;
    const others = this.#known.all.filter((node) => node.id !== id && !node.removed).map((node) => node.address);
    const founders = this.#known.all.filter((node) => node.founder);
    const way = founder
      ? (['--peers', founders.map((node) => `${node.id}=${node.address}`).join(',')] as const)
      : // The last one that is left needs nobody: it names itself.
        (['--join', others.join(',') || address] as const);
    const http = httpAddress(address, http_offset);
    const plan = { id, address, http, data: join(folder, id), cluster, way, program, faults, settings, grace_ms };
    const zone = ownValue(this.#plan.zones ?? {}, id) ?? '';
    const process = new NodeProcess({ ...plan, zone }, this.#known, () => this.#changed());
    this.#nodes.set(id, process);
    return process;
  }

  async #add(id: string, wanted: string): Promise<LocalNode> {
    if (this.#ending) throw this.#stopping();
    if (!NAME_PATTERN.test(id)) throw new ConcordError('INVALID', `a node name must have ${NAME_RULE_TEXT}`);
    const known = this.#known.all.find((node) => node.id === id);
    if (known !== undefined) {
      const [code, what] = known.removed
        ? (['NAME_TAKEN', 'was removed, and a node name cannot be reused'] as const)
        : (['ALREADY', 'already exists'] as const);
      throw new ConcordError(code, `${id} ${what}`, { details: { node: id } });
    }
    if (this.#nodes.size >= LOCAL_NODES_MAX)
      throw new ConcordError(
        'MEMBER_LIMIT',
        `cannot add a node: a local cluster can have at most ${LOCAL_NODES_MAX} nodes`,
      );
    const address = wanted || (await nextAddress(this.#known.all.map((node) => node.address)));
    const node = { id, address, founder: false, born: false, removed: false };
    this.#known.add(node);
    try {
      return await this.#host(node).order('start');
    } catch (error) {
      if (error instanceof ConcordError && NOT_TAKEN_IN.has(error.code)) {
        this.#known.drop(id);
        this.#nodes.delete(id);
        this.#changed();
      }
      throw error;
    }
  }

  async #forget(id: string): Promise<LocalNode> {
    const node = this.#node(id);
    this.#known.markRemoved(id);
    await node.retire();
    this.#nodes.delete(id);
    this.#changed();
    return node.view;
  }

  #left(others: number): boolean {
    if (others === 0 && !this.#stay) this.end('the last CLI process detached');
    return this.#ending;
  }

  #node(id: string): NodeProcess {
    const node = this.#nodes.get(id);
    if (node !== undefined && !this.#ending) return node;
    if (this.#ending) throw this.#stopping();
    throw new ConcordError(
      'UNKNOWN_NODE',
      `${id} is not a local node; the local nodes are ${[...this.#nodes.keys()].join(', ')}`,
    );
  }

  #stopping(): ConcordError {
    return new ConcordError('STOPPING', 'The local cluster is shutting down.');
  }

  #views(): LocalNode[] {
    return [...this.#nodes.values()].map((node) => node.view);
  }

  #changed(): void {
    for (const { id, state, pid, reason } of this.#views()) {
      const line = `${id} ${state}${pid === null ? '' : ` (pid ${pid})`}${reason === '' ? '' : `: ${reason}`}`;
      if (this.#logged.get(id) !== line) this.#log(line);
      this.#logged.set(id, line);
    }
    this.#terminals.push();
  }
}
