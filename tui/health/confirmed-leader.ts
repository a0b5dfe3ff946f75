/** Finds the leader that a majority follows. A leader that was cut off claims its role until its election timeout. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { CallOptions } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { findLeader } from '../../protocol/schema/cluster-reports.js';
import type { CommandCall } from '../connection/command-call.js';
import { fetchStatusOnce } from './cluster-status.js';

const POLL_INTERVAL_MS = 50;
/** The timeout of the first read. It doubles after each failed read, because a leader can be slow. */
const FIRST_READ_TIMEOUT_MS = 500;

/**
 * Returns a node that led `group` in one term before and after it served `read`, which must be a linearizable read of
 * that group. A leader serves such a read only after a majority has confirmed its term.
 * @throws ConcordError NO_LEADER after the timeout of `call`
 */
export async function awaitConfirmedLeader(
  group: string,
  read: (options: CallOptions) => Promise<unknown>,
  call: CommandCall,
): Promise<string> {
  const deadline = performance.now() + call.timeout_ms;
  const findClaimant = async () => findLeader(await fetchStatusOnce(call), group);
  let readTimeout_ms = FIRST_READ_TIMEOUT_MS;
  do {
    const claimant = await findClaimant();
    if (claimant !== undefined) {
      const timeout_ms = Math.max(1, Math.min(readTimeout_ms, Math.ceil(deadline - performance.now())));
      const isServed = await read({ ...call.callOptions(claimant.id), timeout_ms }).then(
        () => true,
        () => false,
      );
      if (!isServed) readTimeout_ms *= 2;
      const later = isServed ? await findClaimant() : undefined;
      if (later?.id === claimant.id && later.state.term === claimant.state.term) return claimant.id;
    }
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), true);
  } while (performance.now() < deadline);
  throw new ConcordError(
    'NO_LEADER',
    `Raft group ${group} had no leader with a majority for ${call.timeout_ms} ms: start or resume its nodes, or heal their faults`,
    { details: { group } },
  );
}
