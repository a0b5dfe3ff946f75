/** The operator of a simulated cluster: asks nodes to leave or to join again, with some patience. */
import { ConcordError } from '../../protocol/errors.js';
import type { ArgumentOf, OperationName } from '../../protocol/operations.js';
import type { SimulatedCluster } from './cluster.js';
import { FAIR } from './fair.js';
import { BrokenPromise } from './promise.js';

/** Time-out for a connection and for a request, ms. */
const PATIENCE_MS = 30_000;
/** Further errors that are allowed, because they depend on the present members. */
const FAIR_OF_MEMBERS: ReadonlySet<string> = new Set([...FAIR, 'LAST_MEMBER', 'UNKNOWN_NODE']);

export class Operator {
  readonly #cluster: SimulatedCluster;
  #asked = 0;
  #answered = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** True while it waits for an answer. */
  get waits(): boolean {
    return this.#answered < this.#asked;
  }

  /** Makes a request. Returns 'ok' or the code of the error. @throws BrokenPromise when that error is not allowed */
  async ask<N extends OperationName>(name: N, argument: ArgumentOf<N>): Promise<string> {
    const cluster = this.#cluster;
    const who = `operator ${++this.#asked}`;
    cluster.note(`${who} requests ${name} ${argument}`);
    try {
      await using client = await cluster.client(who, { timeout_ms: PATIENCE_MS });
      const { value } = await client.command(name, argument);
      cluster.note(`${who} receives ${JSON.stringify(value)}`);
      return 'ok';
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      cluster.note(`${who} receives ${error.code}`);
      if (!FAIR_OF_MEMBERS.has(error.code))
        throw new BrokenPromise(`${who} received unexpected error ${error.code} for ${name}`);
      return error.code;
    } finally {
      this.#answered++;
    }
  }
}
