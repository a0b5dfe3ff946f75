/** The fault of the command `timeout`. */
import { type FaultInjector, noCleanup, pickLeader } from './fault-context.js';

/** No seed draws this fault, so that the fixed seeds keep their faults. A run must schedule it. */
export const ELECTION_FAULTS = {
  'election timeout forced': (context) => {
    const { cluster, dice } = context;
    const [, group] = pickLeader(context);
    for (const id of cluster.ids.filter(() => dice.below(4) > 0)) {
      const machine = cluster.machine(id);
      machine.process?.run(() => {
        const raft = machine.node?.groups.replica(group)?.raft;
        raft?.forceElectionTimeout(machine.now);
        if (raft?.history().forced_timeout?.obstacle === null) cluster.count('pre-vote forced');
      });
    }
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;
