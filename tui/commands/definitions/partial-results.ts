/** Partial results: a listing across shards or nodes returns the available data and names what is missing. */
import type { CallOptions, Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { quorumLossOf } from '../../../protocol/schema/quorum.js';
import type { CommandCall, CommandOutcome, UnavailableParts } from '../../connection/command-call.js';
import type { MemberResponse } from '../../health/cluster-status.js';
import { advice, suggest } from '../../syntax/advice.js';
import { compareNames, formatNames } from '../../syntax/names.js';

/** Timeout of a listing while a shard has no leader. It outlasts an election, so a failover omits no data. */
const LEADERLESS_TIMEOUT_MS = 3000;

/** Describes partial results in a command's help, after the words "the exit code is also 1 if". */
export const PARTIAL_HELP = 'the result is partial; the JSON reply then has "unavailable": {groups, nodes}';

export class ShardListing {
  readonly options: CallOptions;
  readonly #cluster: Cluster;
  readonly #shardCount: number;
  readonly #followsRedirects: boolean;
  readonly #errorByShard = new Map<string, ConcordError>();

  constructor(cluster: Cluster, call: CommandCall) {
    const shards = cluster.groups.slice(1);
    const isDegraded = call.explicit_timeout_ms === undefined && shards.some((shard) => cluster.leaderOf(shard) === '');
    const timeout = isDegraded ? { timeout_ms: Math.min(call.timeout_ms, LEADERLESS_TIMEOUT_MS) } : {};
    this.options = { ...call.callOptions(call.node), ...timeout };
    this.#cluster = cluster;
    this.#shardCount = shards.length;
    this.#followsRedirects = call.followsRedirects;
  }

  readonly onUnavailable = (shard: string, error: ConcordError): void => {
    this.#errorByShard.set(shard, error);
  };

  /**
   * Marks the result as partial if a shard was unavailable.
   * @throws ConcordError if every shard failed; MOVED with `--no-follow`, because that shard is not unavailable
   */
  finish<R extends readonly unknown[] | null>(outcome: CommandOutcome<R>): CommandOutcome<R> {
    const redirect = [...this.#errorByShard.values()].find(({ code }) => code === 'MOVED');
    if (redirect !== undefined && !this.#followsRedirects) throw redirect;
    const [error] = this.#errorByShard.values();
    if (error !== undefined && this.#errorByShard.size === this.#shardCount && outcome.result?.length === 0)
      throw this.#refineError(error);
    return markPartial(outcome, { groups: [...this.#errorByShard.keys()].sort(compareNames), nodes: [] });
  }

  /** Turns DEADLINE into NO_LEADER if a shard has no leader, because a longer timeout would not help. */
  #refineError(error: ConcordError): ConcordError {
    const leaderless = [...this.#errorByShard.keys()]
      .filter((shard) => this.#cluster.leaderOf(shard) === '')
      .sort(compareNames);
    if (error.code !== 'DEADLINE' || leaderless.length === 0) return error;
    if (quorumLossOf(error) !== undefined)
      return new ConcordError('NO_LEADER', `no shard answered: ${error.message}`, error);
    return new ConcordError('NO_LEADER', `no shard answered, and no leader is known for ${formatNames(leaderless)}`);
  }
}

export function markFailedNodes<R>(
  outcome: CommandOutcome<R>,
  responses: readonly MemberResponse[],
): CommandOutcome<R> {
  const nodes = responses.filter((response) => response.response instanceof ConcordError).map(({ id }) => id);
  return markPartial(outcome, { groups: [], nodes });
}

export function markPartial<R>(outcome: CommandOutcome<R>, unavailable: UnavailableParts): CommandOutcome<R> {
  const names = [...unavailable.groups, ...unavailable.nodes];
  if (names.length === 0) return outcome;
  const note = advice`partial result: ${names.join(', ')} ${names.length === 1 ? 'is' : 'are'} unavailable; see ${suggest('health')}`;
  return { ...outcome, unwell: true, unavailable, notes: [note, ...(outcome.notes ?? [])] };
}
