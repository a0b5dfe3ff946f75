/** Controls the checking client process, which runs on its own simulated machine. */
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { DIST_DIRECTORY, type SimulatedMachine } from './machine.js';

const CHECKER_SCRIPT = join(DIST_DIRECTORY, 'test/machines/checker.js');
const REPLY_TIMEOUT_MS = 90_000;

export type CheckerRequest =
  | { readonly kind: 'connect'; readonly nodes: readonly string[]; readonly secret: string }
  | { readonly kind: 'await-service' }
  | { readonly kind: 'audit' };

/** A comparison of the cluster's final data with the writes that it acknowledged. */
export interface AuditResult {
  readonly acknowledged: number;
  readonly lost: number;
  readonly duplicated: number;
  /** The number of lock grants whose fencing token was not higher than all earlier tokens. */
  readonly reusedTokens: number;
  /** True if the key and the file that the checking client writes have their last acknowledged values. */
  readonly isCurrent: boolean;
  /** The longest time that one call took, including its retries. */
  readonly longestStall_ms: number;
}

export class CheckingClient {
  readonly machine: SimulatedMachine;
  readonly #process: ChildProcess;

  constructor(machine: SimulatedMachine) {
    this.machine = machine;
    this.#process = machine.start([CHECKER_SCRIPT], null);
    this.#process.stderr?.pipe(process.stderr, { end: false });
  }

  /**
   * Starts the checking client's load, or moves the load to another cluster. Resolves once every kind of call has
   * succeeded.
   */
  connect(nodes: readonly string[], secret: string): Promise<number> {
    return this.#sendRequest({ kind: 'connect', nodes, secret });
  }

  /** Resolves with the time in ms until every queue, the key, the file and the lock have each accepted a call. */
  awaitProbeSuccess(): Promise<number> {
    return this.#sendRequest({ kind: 'await-service' });
  }

  /** Stops the load, reads all data back, and compares it with the acknowledged writes. */
  audit(): Promise<AuditResult> {
    return this.#sendRequest({ kind: 'audit' });
  }

  #sendRequest<Reply>(request: CheckerRequest): Promise<Reply> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`the checker's ${request.kind} timed out`)), REPLY_TIMEOUT_MS);
      this.#process.once('message', (reply) => {
        clearTimeout(timer);
        resolve(reply as Reply);
      });
      this.#process.send(request);
    });
  }
}
