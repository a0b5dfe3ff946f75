/**
 * Restarts a node within its process. When a running node finds its data damaged, it has to begin anew: it is closed and booted again, sets the damaged data
 * aside, and refills from the others (repair.ts). Nobody has to intervene.
 */
import type { Damage } from '../../protocol/node-state.js';
import type { Node } from '../node.js';
import type { NodeHandlers } from '../node-options.js';
import type { Environment } from '../world/world.js';
import { type BootHandlers, type BootOptions, bootNode, isCorruption } from './boot.js';

/** Most starts of a node in one process. If a node needs more, no repair helps. */
const BOOTS_MAX = 4;

/** Events for the program that runs the node. */
export interface NodeRunnerHandlers extends Pick<NodeHandlers, 'event'> {
  /** Called after each start, with the address at which the node listens. */
  onListening(address: string): void;
  /** The node could not listen. */
  onListenError(error: Error): void;
  /** The node cannot go on, and another start would not repair it. */
  fatal(error: Error): void;
}

/** A node that is booted again when that repairs it. */
export class NodeRunner {
  readonly #env: Environment;
  readonly #options: BootOptions;
  readonly #handlers: NodeRunnerHandlers;
  #bootCount = 0;
  #node: Node | null = null;
  #isStopping = false;

  constructor(env: Environment, options: BootOptions, handlers: NodeRunnerHandlers) {
    this.#env = env;
    this.#options = options;
    this.#handlers = handlers;
  }

  /** The node that runs now; null while it is being opened. */
  get node(): Node | null {
    return this.#node;
  }

  start(): void {
    this.#boot([]);
  }

  /** As `Node.stop`. */
  stop(done: () => void): void {
    this.#isStopping = true;
    if (this.#node === null) done();
    else this.#node.stop(done);
  }

  #boot(damaged: readonly Damage[]): void {
    this.#bootCount++;
    const handlers: BootHandlers = {
      event: this.#handlers.event,
      fatal: (error, damage) => this.#onFatal(error, damage === null ? [] : [damage]),
    };
    bootNode(this.#env, { ...this.#options, damaged }, handlers, (error, node) => {
      if (this.#isStopping) return;
      if (error !== null || node === null) return this.#handlers.fatal(error ?? new Error('the node did not start'));
      this.#node = node;
      node.start((listenError, address) => {
        if (listenError !== null) this.#handlers.onListenError(listenError);
        else this.#handlers.onListening(address);
      });
    });
  }

  #onFatal(error: Error, damaged: readonly Damage[]): void {
    this.#node = null;
    if (!isCorruption(error) || this.#bootCount === BOOTS_MAX || this.#isStopping) {
      this.#handlers.fatal(error);
      return;
    }
    this.#handlers.event('restarting to repair data', { error: error.message });
    this.#boot(damaged);
  }
}
