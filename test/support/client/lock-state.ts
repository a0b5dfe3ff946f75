/** Inspects the locks of a fake cluster. */
import { decode } from '../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import { LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import type { StateMachineGroup } from './machine-group.js';

const PAGE_SIZE = LOCK_SERVICE.limits.lock_rows_max.value;

export class LockState {
  readonly #group: StateMachineGroup;

  constructor(coordinationGroup: StateMachineGroup) {
    this.#group = coordinationGroup;
  }

  /** The number of lock requests that are waiting for another owner. */
  get waiterCount(): number {
    const edges = this.#group.read('lock.waits', [PAGE_SIZE]);
    return new Set(edges.map(([session, owner]) => `${session} ${owner}`)).size;
  }

  /** Lists the executed acquire, convert and release commands with their lock names, such as `lock.acquire a,b`. */
  get operations(): string[] {
    return this.#group.executedCommands.flatMap(({ operationName, body }) => {
      if (operationName === 'lock.acquire') {
        const [, locks] = OPERATIONS[operationName].argument.check(decode(body));
        return `${operationName} ${locks.map(([lock]) => lock).join()}`;
      }
      if (operationName !== 'lock.release' && operationName !== 'lock.convert') return [];
      const [, lock] = OPERATIONS[operationName].argument.check(decode(body));
      return `${operationName} ${lock}`;
    });
  }

  /** Returns the total hold count of a lock over all owners. */
  holdCount(lock: string): number {
    return this.#holdersOf(lock).reduce((sum, [, , , , times]) => sum + times, 0);
  }

  /** Returns the strongest mode in which the lock is held, or 0 if it is free. */
  mode(lock: string): number {
    return Math.max(0, ...this.#holdersOf(lock).map(([, , , mode]) => mode));
  }

  /** Returns the lock's fencing token, or undefined if the lock is neither held nor waited for. */
  token(lock: string): number | undefined {
    const [, token] = this.#group.read('lock.find', [lock]) ?? [];
    return token;
  }

  #holdersOf(lock: string) {
    const [, , holders = []] = this.#group.read('lock.find', [lock]) ?? [];
    return holders;
  }
}
