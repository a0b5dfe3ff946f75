/** Runs the background tasks of leaders for all replicas, and notifies them of changes in the coordination group. */

import type { MultiRaft } from '../../raft/multi-raft.js';
import type { ClusterLockService } from '../../services/locks/locks.js';
import type { SessionsProvider } from '../../services/sessions/sessions.js';
import type { UserChange, UserService } from '../../services/users/users.js';
import type { ApplyResult } from '../../state-machine/group-machine.js';
import { AuditConfirmer, type AuditWriter } from '../leader/audit-confirmer.js';
import { CronPlanner, type ProblemReporter } from '../leader/cron-planner.js';
import { FencePruner, type HeldTokenView } from '../leader/fence-pruner.js';
import { IsolationGuard } from '../leader/isolation-guard.js';
import { PermissionRevoker } from '../leader/permission-revoker.js';
import { type KeepaliveHoldCheck, SessionExpirer } from '../leader/session-expiry.js';
import { SessionSweeper } from '../leader/session-sweeper.js';
import type { Replica, ReplicaHost } from '../replicas/replica.js';

/** Delay before a Raft group's leader tasks run again after one of them has thrown. */
const TASK_RETRY_MS = 1000;

export interface LeaderTasksHost extends Pick<ReplicaHost, 'integrity' | 'now'> {
  /** Called with the users that were changed or removed; null if any user may have changed. */
  onUsersChanged?(users: ReadonlySet<string> | null): void;
  readonly onScheduleProblem?: ProblemReporter;
  readonly mayHoldKeepalive?: KeepaliveHoldCheck;
  readonly audit?: AuditWriter;
}

interface HostedGroups extends SessionsProvider {
  readonly users: UserService;
  readonly locks: ClusterLockService;
  readonly requiresLogin: boolean;
  readonly coordination: Replica;
  readonly multiRaft: MultiRaft;
  shards(): Iterable<Replica>;
  markAllDue(): void;
}

interface ReplicaTasks {
  readonly tasks: readonly { onIterationEnd(now: number): void; deadline(): number }[];
  /** One of `tasks`. It observes the applied entries on followers too. */
  readonly auditConfirmer: AuditConfirmer | undefined;
  /** The tasks do not run before this monotonic time. */
  notBefore: number;
  /** True if the replica was the leader when the tasks last ran. They run once more afterwards, to reset themselves. */
  wasLeader: boolean;
}

export class LeaderTasks {
  readonly sessionExpirer: SessionExpirer;
  readonly #groups: HostedGroups;
  readonly #host: LeaderTasksHost;
  readonly #isolationGuard: IsolationGuard;
  readonly #tasksByReplica = new Map<Replica, ReplicaTasks>();
  readonly #sweepers: SessionSweeper[] = [];
  readonly #revokers: PermissionRevoker[] = [];
  /** The user changes made by the coordination group's entry that is being applied. */
  readonly #userChanges: UserChange[] = [];

  constructor(groups: HostedGroups, election_ms: number, host: LeaderTasksHost) {
    const { coordination } = groups;
    this.#groups = groups;
    this.#host = host;
    const tasks = [this.#addRevoker(coordination), new FencePruner(coordination, () => this.#viewLocks())];
    this.#addTasks(coordination, tasks);
    const scheduleHeartbeat = (delay_ms: number) => groups.multiRaft.scheduleHeartbeat(host.now() + delay_ms);
    this.sessionExpirer = new SessionExpirer(coordination, groups, scheduleHeartbeat, host.mayHoldKeepalive);
    this.#isolationGuard = new IsolationGuard(coordination, () => groups.shards(), election_ms);
  }

  addShard(shard: Replica): void {
    const revoker = this.#addRevoker(shard);
    const sweeper = new SessionSweeper(shard, this.#groups.coordination, this.#groups);
    this.#sweepers.push(sweeper);
    const fencePruner = new FencePruner(shard, () => this.#viewLocks());
    const planner = new CronPlanner(shard, this.#host.onScheduleProblem);
    this.#addTasks(shard, [revoker, sweeper, fencePruner, planner]);
  }

  fencePrunerOf(replica: Replica): FencePruner {
    const { tasks } = this.#tasksByReplica.get(replica) as ReplicaTasks;
    return tasks.find((task) => task instanceof FencePruner) as FencePruner;
  }

  runNodeTasks(now: number): void {
    this.sessionExpirer.onIterationEnd();
    this.#isolationGuard.onIterationEnd(now);
  }

  /** Runs the tasks of one replica. Tasks only read the state, so an exception does not stop the replica. */
  run(replica: Replica, now: number): void {
    const entry = this.#tasksByReplica.get(replica) as ReplicaTasks;
    const { isLeader } = replica.raft;
    if (!(isLeader || entry.wasLeader) || replica.stopped !== null || now < entry.notBefore) return;
    entry.wasLeader = isLeader;
    for (const task of entry.tasks) {
      try {
        task.onIterationEnd(now);
      } catch (error) {
        if (this.#host.integrity === undefined) throw error;
        this.#host.integrity.reportException(`a leader task of ${replica.raft.id}`, error);
        entry.notBefore = now + TASK_RETRY_MS;
      }
    }
  }

  /** Returns the monotonic time at which to call `run` for the replica again. */
  deadline(replica: Replica): number {
    const { tasks, notBefore, wasLeader } = this.#tasksByReplica.get(replica) as ReplicaTasks;
    let deadline = Number.POSITIVE_INFINITY;
    if (wasLeader && replica.stopped === null) for (const task of tasks) deadline = Math.min(deadline, task.deadline());
    return Math.max(notBefore, deadline);
  }

  onUserChanged(change: UserChange): void {
    // Skip changes during a replay, because leaders and connections are checked against all users afterwards.
    if (!this.#groups.coordination.suspended) this.#userChanges.push(change);
  }

  /** Called after each applied entry. */
  onApplied(replica: Replica, { outcome, ended: endedSessions }: ApplyResult, hasClient: boolean): void {
    this.#tasksByReplica.get(replica)?.auditConfirmer?.onApplied(outcome, hasClient);
    if (endedSessions.length > 0 || replica === this.#groups.coordination)
      this.sessionExpirer.onSessionsChanged(endedSessions);
    if (endedSessions.length > 0) this.#scheduleSweep();
    if (this.#userChanges.length > 0) this.#publishUserChanges(this.#userChanges.splice(0));
  }

  /** Makes leaders recheck all permissions. Must be called when the coordination group's state is discarded. */
  resetRevokers(): void {
    for (const revoker of this.#revokers) revoker.reset();
  }

  onStateReplaced(): void {
    this.sessionExpirer.onSessionsChanged([]);
    this.#scheduleSweep();
    this.#host.onUsersChanged?.(null);
  }

  #addTasks(replica: Replica, tasks: ReplicaTasks['tasks']): void {
    const auditConfirmer = this.#host.audit && new AuditConfirmer(replica, this.#host.audit);
    const all = auditConfirmer === undefined ? tasks : [...tasks, auditConfirmer];
    this.#tasksByReplica.set(replica, { tasks: all, auditConfirmer, notBefore: 0, wasLeader: true });
  }

  #addRevoker(replica: Replica): PermissionRevoker {
    const revoker = new PermissionRevoker(replica, this.#groups);
    this.#revokers.push(revoker);
    return revoker;
  }

  #publishUserChanges(changes: readonly UserChange[]): void {
    const revocations = changes.flatMap(({ revocation }) => (revocation?.sessions.length ? [revocation] : []));
    if (revocations.length > 0) {
      for (const revoker of this.#revokers) revoker.revoke(revocations);
      this.#groups.markAllDue();
    }
    this.#host.onUsersChanged?.(new Set(changes.map(({ user }) => user)));
  }

  #viewLocks(): HeldTokenView | undefined {
    const { suspended, applied } = this.#groups.coordination;
    return suspended ? undefined : { index: applied, held: this.#groups.locks.heldTokens };
  }

  /** Makes every shard look for the state of ended sessions in the next loop iteration. */
  #scheduleSweep(): void {
    for (const sweeper of this.#sweepers) sweeper.requestCheck();
    this.#groups.markAllDue();
  }
}
