/** The operator of a simulated cluster, who sends membership and replication commands with a long timeout. */
import { ConcordError } from '../../../protocol/errors.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import { ALLOWED_ERRORS } from '../checkers/allowed-errors.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { SimulatedCluster } from './cluster.js';

/** Timeout for connecting and for each request, in ms. */
const OPERATOR_TIMEOUT_MS = 30_000;
/** Error codes that an operator's request can return, including those that depend on the current membership. */
const ALLOWED_OPERATOR_ERRORS: ReadonlySet<string> = new Set([...ALLOWED_ERRORS, 'LAST_MEMBER', 'UNKNOWN_NODE']);

export class Operator {
  readonly #cluster: SimulatedCluster;
  #requestCount = 0;
  #responseCount = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** True while a request of the operator is in flight. */
  get isBusy(): boolean {
    return this.#responseCount < this.#requestCount;
  }

  /**
   * Sends a command from a new client. Returns 'ok' or the error code.
   * @throws InvariantViolation for an unexpected error
   */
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
