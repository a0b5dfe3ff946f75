/**
 * Restarts a node within its process. When a running node finds its data damaged, it has to begin anew: it is closed and booted again, sets the damaged data
 * aside, and refills from the others (repair.ts). Nobody has to intervene.
 */
import type { Damage } from '../../protocol/node-state.js';
import type { Node } from '../node.js';
import type { NodeHandlers } from '../node-options.js';
import type { World } from '../world/world.js';
import { type BootHandlers, type BootOptions, boot, isDamage } from './boot.js';

/** Most starts of a node in one process. If a node needs more, no repair helps. */
const LIVES_MAX = 4;

/** Events for the program that runs the node. */
export interface RestartsHandlers extends Pick<NodeHandlers, 'event'> {
  /** Called after each start, with the address at which the node listens. */
  listening(address: string): void;
  /** The node could not listen. */
  portFailed(error: Error): void;
  /** The node cannot go on, and another start would not repair it. */
  fatal(error: Error): void;
}

/** A node that is booted again when that repairs it. */
export class Restarts {
  readonly #world: World;
  readonly #options: BootOptions;
  readonly #handlers: RestartsHandlers;
  #life = 0;
  #node: Node | null = null;
  #stopping = false;

  constructor(world: World, options: BootOptions, handlers: RestartsHandlers) {
    this.#world = world;
    this.#options = options;
    this.#handlers = handlers;
  }

  /** The node that runs now; null while it is being opened. */
  get node(): Node | null {
    return this.#node;
  }

  start(): void {
    this.#begin([]);
  }

  /** As `Node.stop`. */
  stop(done: () => void): void {
    this.#stopping = true;
    if (this.#node === null) done();
    else this.#node.stop(done);
  }

  #begin(damaged: readonly Damage[]): void {
    this.#life++;
    const handlers: BootHandlers = {
      event: this.#handlers.event,
      fatal: (error, found) => this.#ended(error, found === null ? [] : [found]),
    };
    boot(this.#world, { ...this.#options, damaged }, handlers, (error, node) => {
      if (this.#stopping) return;
      if (error !== null || node === null) return this.#handlers.fatal(error ?? new Error('the node did not start'));
      this.#node = node;
      node.start((listenError, address) => {
        if (listenError !== null) this.#handlers.portFailed(listenError);
        else this.#handlers.listening(address);
      });
    });
  }

  #ended(error: Error, damaged: readonly Damage[]): void {
    this.#node = null;
    if (!isDamage(error) || this.#life === LIVES_MAX || this.#stopping) {
      this.#handlers.fatal(error);
      return;
    }
    this.#handlers.event('restarting to repair data', { error: error.message });
    this.#begin(damaged);
  }
}
