/** Controls the checking client (checker.ts), which runs on a machine of its own. */
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { DIST_DIRECTORY, type SimulatedMachine } from './machine.js';

const CHECKER_SCRIPT = join(DIST_DIRECTORY, 'test/machines/checker.js');
const REPLY_TIMEOUT_MS = 90_000;

export type CheckerRequest =
  | { readonly kind: 'connect'; readonly nodes: readonly string[]; readonly secret: string }
  | { readonly kind: 'await-service' }
  | { readonly kind: 'audit' };

/** What the cluster holds at the end, compared with what it acknowledged. */
export interface AuditResult {
  readonly acknowledged: number;
  readonly lost: number;
  readonly duplicated: number;
  /** Grants of the lock whose fencing token was not higher than all earlier ones. */
  readonly reusedTokens: number;
  /** True if the key and the file have the last acknowledged values. */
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

  /** Starts the load, or moves it to another cluster. Resolves when every kind of call has succeeded. */
  connect(nodes: readonly string[], secret: string): Promise<number> {
    return this.#sendRequest({ kind: 'connect', nodes, secret });
  }

  /** Resolves with the milliseconds until every queue, the key, the file and the lock have accepted a call. */
  awaitService(): Promise<number> {
    return this.#sendRequest({ kind: 'await-service' });
  }

  /** Ends the load and reads everything back. */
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
