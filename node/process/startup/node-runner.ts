/** Runs a node, and restarts it in the same process if it finds corrupt data, so that it resyncs automatically. */
import type { DataCorruption } from '../../../protocol/schema/node-state.js';
import type { Environment } from '../../environment/environment.js';
import { ShardCountConflict } from '../../network/bootstrap.js';
import { CheckpointOverQuota } from '../../storage/disk-quota.js';
import type { Node } from '../server/node.js';
import { type BootHandlers, type BootOptions, bootNode, isCorruptOrRolledBack } from './boot.js';

/** Maximum number of boots of a node in one process. If more are needed, repairs are not helping. */
const BOOTS_PER_PROCESS_MAX = 4;

export interface NodeRunnerHandlers extends Pick<BootHandlers, 'event' | 'onIdentity'> {
  onListening(address: string): void;
  onListenError(error: Error): void;
  /** The node cannot continue, and a restart would not repair it. */
  fatal(error: Error): void;
}

export class NodeRunner {
  readonly #env: Environment;
  #options: BootOptions;
  readonly #handlers: NodeRunnerHandlers;
  #bootCount = 0;
  #node: Node | null = null;
  #isStopping = false;

  constructor(env: Environment, options: BootOptions, handlers: NodeRunnerHandlers) {
    this.#env = env;
    this.#options = options;
    this.#handlers = handlers;
  }

  /** The running node, or null while it is booting. */
  get node(): Node | null {
    return this.#node;
  }

  start(): void {
    this.#boot([]);
  }

  stop(done: () => void): void {
    this.#isStopping = true;
    if (this.#node === null) done();
    else this.#node.stop(done);
  }

  #boot(damaged: readonly DataCorruption[]): void {
    this.#bootCount++;
    const handlers: BootHandlers = {
      event: this.#handlers.event,
      onIdentity: this.#handlers.onIdentity,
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

  #onFatal(error: Error, damaged: readonly DataCorruption[]): void {
    this.#node = null;
    if (error instanceof ShardCountConflict && this.#options.isShardCountDefault && !this.#isStopping) {
      this.#options = { ...this.#options, shards: error.shards, isShardCountDefault: false };
      this.#handlers.event('restarting with the shard count of a peer', { shards: error.shards });
      this.#boot(damaged);
      return;
    }
    if (error instanceof CheckpointOverQuota && !this.#isStopping) {
      this.#options = { ...this.#options, quotaBytes: error.quotaBytes };
      this.#handlers.event('restarting within the disk quota', { limit_bytes: error.quotaBytes });
      this.#boot(damaged);
      return;
    }
    if (!isCorruptOrRolledBack(error) || this.#bootCount === BOOTS_PER_PROCESS_MAX || this.#isStopping) {
      this.#handlers.fatal(error);
      return;
    }
    this.#handlers.event('restarting to repair data', { error: error.message });
    this.#boot(damaged);
  }
}
