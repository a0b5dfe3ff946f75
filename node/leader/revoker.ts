/**
 * Ends the waits and holds of users who have lost a permission. Users are kept in `c`, so the leader of each group
 * copies the remaining permissions into its own log, where every replica applies them at the same index.
 *
 * A leader proposes that entry as soon as its node applies the change: after every command that the old permissions
 * admitted, and before every later command. The entry can be lost with its leader. A new leader therefore proposes
 * nothing until it has applied its log and compared all claims with the current permissions.
 */
import { getOrInsert } from '../../protocol/maps.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import { encodeRevokeEntries, type Revocation } from '../services/entry.js';
import { RULES_V4 } from '../services/rules.js';
import type { SessionsProvider } from '../services/sessions.js';
import type { UserService } from '../services/users/users.js';

/** Delay before a new leader checks again whether it can compare, ms. */
const CATCH_UP_POLL_MS = 10;
/** The same delay while a member runs release 0.2.0, which cannot apply revocations, or while `c` is stopped, ms. */
const POSTPONED_RETRY_MS = 500;

export interface RevokerHost extends SessionsProvider {
  readonly coordination: Replica;
  readonly users: UserService;
  /** True if clients must log in. A restarted node cannot tell that from its users, which it may not have applied. */
  readonly requiresLogin: boolean;
}

export class PermissionRevoker {
  readonly #replica: Replica;
  readonly #host: RevokerHost;
  /** The term in which all claims were compared, or 0. */
  #verifiedTerm = 0;
  #retryAt = Number.POSITIVE_INFINITY;

  constructor(replica: Replica, host: RevokerHost) {
    this.#replica = replica;
    this.#host = host;
  }

  /** This node has just applied an entry of `c` that takes permissions away. */
  revoke(revocations: readonly Revocation[]): void {
    const replica = this.#replica;
    // Permissions that a restarted node replays may have been granted again since.
    const isCurrent = this.#host.coordination.hasCaughtUp && replica.stopped === null;
    if (!isCurrent || !replica.raft.isLeader || replica.findOutdated(RULES_V4) !== '') this.reset();
    else for (const entry of encodeRevokeEntries(revocations)) replica.propose(toProposal(entry, RULES_V4), null);
  }

  /** Changes of users may have been missed, for example because a snapshot has replaced them. */
  reset(): void {
    this.#verifiedTerm = 0;
  }

  /** Called at the end of each turn, before the replica proposes its batch. */
  onIterationEnd(now: number): void {
    const replica = this.#replica;
    const { raft } = replica;
    replica.holdsProposals = false;
    this.#retryAt = Number.POSITIVE_INFINITY;
    if (!raft.isLeader || raft.term === this.#verifiedTerm) return;
    const { coordination, requiresLogin, users } = this.#host;
    if (!requiresLogin && users.size === 0) return;
    if (coordination.stopped !== null || replica.findOutdated(RULES_V4) !== '')
      this.#retryAt = now + POSTPONED_RETRY_MS;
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
      this.#verifiedTerm = raft.term;
    }
  }

  deadline(): number {
    return this.#retryAt;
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
    // The sessions of a removed user may have ended already, and then no longer name their user.
    const violated = machine.filterEffective([...current, { rights: [], sessions: ended }]);
    this.#replica.proposeFirst(encodeRevokeEntries(violated).map((entry) => toProposal(entry, RULES_V4)));
  }
}
