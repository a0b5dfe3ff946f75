/** The operator of a simulated cluster: asks nodes to leave or to join again, with some patience. */
import { ConcordError } from '../../protocol/errors.js';
import type { ArgumentOf, OperationName } from '../../protocol/operations.js';
import type { SimulatedCluster } from './cluster.js';
import { ALLOWED_ERRORS } from './fair.js';
import { InvariantViolation } from './promise.js';

/** Time-out for a connection and for a request, ms. */
const OPERATOR_TIMEOUT_MS = 30_000;
/** Further errors that are allowed, because they depend on the present members. */
const ALLOWED_OPERATOR_ERRORS: ReadonlySet<string> = new Set([...ALLOWED_ERRORS, 'LAST_MEMBER', 'UNKNOWN_NODE']);

export class Operator {
  readonly #cluster: SimulatedCluster;
  #requestCount = 0;
  #responseCount = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** True while it waits for an answer. */
  get isBusy(): boolean {
    return this.#responseCount < this.#requestCount;
  }

  /** Makes a request. Returns 'ok' or the code of the error. @throws BrokenPromise when that error is not allowed */
  async request<N extends OperationName>(name: N, argument: ArgumentOf<N>): Promise<string> {
    const cluster = this.#cluster;
    const clientName = `operator ${++this.#requestCount}`;
    cluster.note(`${clientName} requests ${name} ${argument}`);
    try {
      await using client = await cluster.client(clientName, { timeout_ms: OPERATOR_TIMEOUT_MS });
      const { value } = await client.command(name, argument);
      cluster.note(`${clientName} receives ${JSON.stringify(value)}`);
      return 'ok';
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      cluster.note(`${clientName} receives ${error.code}`);
      if (!ALLOWED_OPERATOR_ERRORS.has(error.code))
        throw new InvariantViolation(`${clientName} received unexpected error ${error.code} for ${name}`);
      return error.code;
    } finally {
      this.#responseCount++;
    }
  }
}
