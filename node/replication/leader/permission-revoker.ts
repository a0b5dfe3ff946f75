/**
 * Cancels the waits and releases the holds of users who have lost a permission. Users are stored in the coordination
 * group `c`, so each Raft group's leader copies the remaining permissions into its own log, where every replica applies
 * them at the same index.
 *
 * A leader proposes that entry as soon as its node applies the change: after every command that the old permissions
 * allowed, and before every later command. The entry can be lost with its leader. A new leader therefore proposes
 * nothing until it has applied its log and checked all claims against the current permissions.
 */
import { getOrInsert } from '../../../protocol/util/maps.js';
import { encodeRevokeEntries, type Revocation } from '../../engine/log-entries.js';
import { RULES_V4 } from '../../engine/rules.js';
import type { SessionsProvider } from '../../services/sessions/sessions.js';
import type { UserService } from '../../services/users/users.js';
import { type Replica, toProposal } from '../replicas/replica.js';

/** Interval at which a new leader checks whether it has caught up enough to recheck the sessions' permissions. */
const CATCH_UP_POLL_MS = 10;
/** Retry delay while group `c` is stopped. */
const POSTPONED_RETRY_MS = 500;

export interface RevokerHost extends SessionsProvider {
  readonly coordination: Replica;
  readonly users: UserService;
  /** True if clients must log in. A restarted node cannot infer this from its users, which may not be applied yet. */
  readonly requiresLogin: boolean;
}

export class PermissionRevoker {
  readonly #replica: Replica;
  readonly #host: RevokerHost;
  /** The Raft term in which this leader checked all waits and holds against the current permissions, or 0. */
  #claimsVerifiedInTerm = 0;
  #claimsVerifiedAtIndex = 0;
  #retryAt = Number.POSITIVE_INFINITY;

  constructor(replica: Replica, host: RevokerHost) {
    this.#replica = replica;
    this.#host = host;
  }

  /** Called when this node has applied an entry of the coordination group that revokes permissions. */
  revoke(revocations: readonly Revocation[]): void {
    const replica = this.#replica;
    // A restarted node replays old revocations, and those permissions may have been granted again since.
    const isCurrent = this.#host.coordination.hasCaughtUp && replica.stopped === null;
    if (!isCurrent || !replica.raft.isLeader) this.reset();
    else for (const entry of encodeRevokeEntries(revocations)) replica.propose(toProposal(entry, RULES_V4), null);
  }

  /** Forces a permission check of all waits and holds, because a snapshot, for example, can hide user changes. */
  reset(): void {
    this.#claimsVerifiedInTerm = 0;
  }

  /** Rechecks permissions once per term. Must be called before the replica proposes its batch. */
  onIterationEnd(now: number): void {
    const replica = this.#replica;
    const { raft } = replica;
    replica.holdsProposals = false;
    this.#retryAt = Number.POSITIVE_INFINITY;
    if (this.#hasIncompleteRevocation()) this.reset();
    if (!raft.isLeader || raft.term === this.#claimsVerifiedInTerm) return;
    const { coordination, requiresLogin, users } = this.#host;
    if (!requiresLogin && users.size === 0) return;
    if (coordination.stopped !== null) this.#retryAt = now + POSTPONED_RETRY_MS;
    else if (
      coordination.suspended ||
      !coordination.hasCaughtUp ||
      !raft.isEstablishedLeader ||
      replica.readableIndex < raft.log.last
    ) {
      replica.holdsProposals = true;
      this.#retryAt = now + CATCH_UP_POLL_MS;
    } else {
      this.#verifyClaims();
      this.#claimsVerifiedInTerm = raft.term;
      this.#claimsVerifiedAtIndex = replica.applied;
    }
  }

  deadline(): number {
    return this.#claimsVerifiedInTerm > 0 && this.#hasIncompleteRevocation() ? 0 : this.#retryAt;
  }

  #hasIncompleteRevocation(): boolean {
    return this.#replica.machine.incompleteRevocationIndex > this.#claimsVerifiedAtIndex;
  }

  #verifyClaims(): void {
    const { coordination, sessions, users } = this.#host;
    const { machine } = this.#replica;
    const byUser = new Map<string, number[]>();
    const ended: number[] = [];
    for (const id of machine.sessions()) {
      const user = sessions.userOf(id);
      if (user !== '') getOrInsert(byUser, user, () => []).push(id);
      else if (id <= coordination.readableIndex && !sessions.isOpen(id)) ended.push(id);
    }
    const current = [...byUser].map(([user, ids]) => ({ rights: users.find(user)?.rights ?? [], sessions: ids }));
    // A removed user's sessions may already have ended, in which case their user is no longer known.
    const violated = machine.effectiveRevocations([...current, { rights: [], sessions: ended }]);
    this.#replica.proposeFirst(encodeRevokeEntries(violated).map((entry) => toProposal(entry, RULES_V4)));
  }
}
