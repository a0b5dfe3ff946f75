/** The steps of `compact --purge` that erase the names of deleted data from a node: fencing tokens and statistics. */
import type { Scheduler } from '../../protocol/platform/env.js';
import type { KeyEvictor } from '../cache/key-evictor.js';
import type { NodeCache } from '../cache/node-cache.js';
import { runInParallel } from '../environment/callbacks.js';
import type { Groups } from '../replication/groups/groups.js';
import type { Replica } from '../replication/replicas/replica.js';
import { pollUntil } from './poll-until.js';

export interface TraceEraserHost {
  readonly env: { readonly scheduler: Pick<Scheduler, 'now' | 'after'> };
  readonly groups: Groups;
  readonly cache: NodeCache;
  readonly evictor: KeyEvictor;
}

/**
 * Serves the admin request `prune_tokens`. `done` receives the Raft groups that this node leads, and that store no
 * token of a lock which was released before the call. `deadline` is in monotonic ms.
 */
export function pruneTokens(
  { env, groups }: TraceEraserHost,
  deadline: number,
  done: (pruned: string[]) => void,
): void {
  const pruned: string[] = [];
  const prune = (replica: Replica, next: () => void) => {
    const { raft } = replica;
    const { term } = raft;
    const steps = groups.fencePrunerOf(replica).pruneAll();
    const step = () => {
      if (!raft.isLeader || raft.term !== term) return true;
      if (replica.suspended || groups.coordination.suspended || !steps.next().done) return false;
      pruned.push(raft.id);
      return true;
    };
    replica.confirmRead(deadline, (error) =>
      error === null ? pollUntil(env.scheduler, deadline, step, next) : next(),
    );
  };
  // A replica of `c` that lags would show a released lock as held.
  groups.coordination.confirmRead(deadline, (error) => {
    const led = error === null ? [...groups.replicas()].filter(({ raft }) => raft.isLeader) : [];
    runInParallel(
      led.map((replica) => (next) => prune(replica, () => next(null))),
      () => done(pruned),
    );
  });
}

/** Clears the statistics that quote commands, or that name keys or locks. They are only in this node's memory. */
export function clearNamedStatistics({ groups, cache, evictor }: TraceEraserHost): void {
  groups.slowestCommands.clear();
  groups.serviceCounts.locks.clearNames();
  cache.host.controller.history.clearKeys();
  evictor.clearLatest();
}
