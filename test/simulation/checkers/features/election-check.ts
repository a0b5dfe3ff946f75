/** Checks of leader elections: the order of the leaders' fenced writes, and the leaders that clients see. */
import type { ElectionLeader } from '../../../../protocol/client/types.js';
import { InvariantViolation } from '../invariant-violation.js';

/** A write that a Raft group accepted. `candidate` identifies the `campaign()` or `run()` call of its writer. */
export interface LeaderWrite {
  readonly token: number;
  readonly candidate: number;
}

/** Checks writes in log order, and returns how often the writer changed. @throws InvariantViolation */
export function checkLeaderWrites(election: string, writes: readonly LeaderWrite[]): number {
  let changes = 0;
  for (const [i, { token, candidate }] of writes.entries()) {
    const previous = writes[i - 1];
    if (previous === undefined || (previous.candidate === candidate && previous.token === token)) continue;
    if (token <= previous.token)
      throw new InvariantViolation(
        `Elections: a leader of ${election} wrote with token ${token} after another leader with token ${previous.token}`,
      );
    changes++;
  }
  return changes;
}

/** The leaders of one election, as candidates, readers and observers have seen them. */
export class KnownLeaders {
  highestToken = 0;
  readonly #election: string;
  readonly #descriptionByToken = new Map<number, string>();

  constructor(election: string) {
    this.#election = election;
  }

  /** @throws InvariantViolation if the token is below `token_min`, or belongs to another leader */
  record({ token, value, clientId }: ElectionLeader, token_min: number): void {
    const description = `${clientId} with value ${JSON.stringify(value)}`;
    const known = this.#descriptionByToken.get(token) ?? description;
    if (known !== description)
      throw new InvariantViolation(`Elections: token ${token} of ${this.#election} is of ${known} and ${description}`);
    if (token < token_min)
      throw new InvariantViolation(
        `Elections: ${this.#election} showed ${description} and token ${token}, expected at least token ${token_min}`,
      );
    this.#descriptionByToken.set(token, description);
    this.highestToken = Math.max(this.highestToken, token);
  }
}
