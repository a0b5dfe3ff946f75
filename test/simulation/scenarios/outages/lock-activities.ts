/** Functions under `withLock()` and `election.run()` in an outage, each with a rival that waits for its lock. */
import type { Cluster, Leadership, Lock } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { checkLeaderWrites, type LeaderWrite } from '../../checkers/features/election-check.js';
import { LONG_TIMEOUT_MS } from '../../workloads/features/context.js';
import { type Activity, ignore, type Outage } from './outage.js';

/**
 * Only a `watchful` function reads its signal. The client of an `expired` or `revoked` holder stays cut off after the
 * outage, until the rival has got the lock in that way.
 */
export const HOLDER_KINDS = ['unaware', 'watchful', 'expired', 'revoked'] as const;
type HolderKind = (typeof HOLDER_KINDS)[number];

/** The holder needs its own client, because the release of a lost hold fails the other calls of that client. */
export function startHolder(outage: Outage, kind: HolderKind, client: Cluster, rival: Cluster): Activity {
  const { cluster, dice } = outage;
  const names = dice.pick([[kind], [kind, `${kind}:2`]]);
  const contested = names.at(-1) ?? kind;
  const isPatient = dice.happens(0.5);
  const isCutOff = kind === 'expired' || kind === 'revoked';
  let outcome: string | undefined;
  let hasRivalEntered = false;
  let atEnd = { time: 0, hasRivalEntered, hasSeenLoss: false };

  const setLinks = (action: 'block' | 'unblock') => {
    for (const id of cluster.ids) {
      cluster.network[action](client.clientId, id);
      cluster.network[action](id, client.clientId);
    }
  };
  const run = async (lock: Lock) => {
    const signal = kind === 'watchful' ? lock.signal : undefined;
    const rivalry = rival
      .withLock(contested, () => (hasRivalEntered = true), { wait_ms: LONG_TIMEOUT_MS, onError: ignore })
      .catch(({ code }: ConcordError) => outage.ensure(false, `the rival of the ${kind} holder failed with ${code}`));
    if (isCutOff) {
      await outage.sleepUntil(outage.draw(outage.startsAt, outage.endsAt));
      setLinks('block');
      if (kind === 'revoked') await rival.command('lock.revoke', [contested, 0], { timeout_ms: LONG_TIMEOUT_MS });
      await rivalry;
      // The function ends before or after its client learns of the loss.
      void outage.sleepUntil(outage.now + dice.between(0, 2000)).then(() => setLinks('unblock'));
    }
    await outage.sleepUntil(isCutOff ? outage.now + dice.between(0, 2000) : outage.drawTime());
    atEnd = { time: outage.now, hasRivalEntered, hasSeenLoss: signal?.aborted ?? false };
  };
  client.withLock(names, run, isPatient ? { timeout_ms: LONG_TIMEOUT_MS } : {}).then(
    () => (outcome = 'ok'),
    ({ code }: ConcordError) => (outcome = code),
  );

  return {
    pending: () => (outcome !== undefined && hasRivalEntered ? [] : [`the ${kind} holder (${outcome}) or its rival`]),
    check() {
      const call = `withLock() of the ${kind} holder ended with ${outcome}`;
      const hasOutlastedLease = Math.min(atEnd.time, outage.endsAt) > outage.startsAt + outage.ttl_ms + 1000;
      outage.ensure(
        atEnd.hasRivalEntered === isCutOff,
        `${call}, and its rival entered ${isCutOff ? 'late' : 'early'}`,
      );
      if (atEnd.hasRivalEntered) {
        outage.ensure(outcome === 'LOCK_LOST', `${call}, although its lock had another holder`);
        cluster.count(`withLock() that fails because its lock was ${kind}`);
      } else if (atEnd.hasSeenLoss) {
        outage.ensure(outcome === 'LOCK_LOST', `${call}, although its signal was aborted`);
        cluster.count('withLock() that fails because it read its signal');
      } else if (kind === 'watchful') outage.ensure(!hasOutlastedLease, `${call}, and its signal outlasted its lease`);
      else if (isPatient || atEnd.time >= outage.recoveredAt) {
        outage.ensure(outcome === 'ok', `${call}, although it held its lock throughout`);
        const when = atEnd.time < outage.endsAt ? 'during' : 'after';
        if (hasOutlastedLease) cluster.count(`withLock() that succeeds, whose function ends ${when} the outage`);
      }
    },
  };
}

/** Each client is a candidate, whose function leads until its signal is aborted. */
export function startElection(outage: Outage, clients: readonly Cluster[]): Activity {
  const terms: (LeaderWrite & { readonly signal: AbortSignal })[] = [];
  const hasLeader = () => terms.some(({ signal }) => !signal.aborted);
  for (const [candidate, client] of clients.entries()) {
    const lead = ({ token, signal }: Leadership<number>) => {
      outage.ensure(signal.aborted || !hasLeader(), `${client.clientId} leads beside another leader`);
      terms.push({ token, candidate, signal });
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    };
    void client.election<number>('election').run(candidate, lead, { onError: ignore });
  }
  return {
    pending: () => (hasLeader() ? [] : ['the election']),
    check: () => outage.cluster.count('leader after a lost leadership', checkLeaderWrites('election', terms)),
  };
}
