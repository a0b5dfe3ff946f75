/** Faults of seeds whose nodes can begin with the previous release. */
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { type FaultInjector, noCleanup, pickNode } from './fault-context.js';

export const UPGRADE_FAULTS = {
  // Prefers a node with an older release, so that repeated faults make a rolling upgrade.
  'graceful restart with this release': (context) => {
    const { cluster, dice, after } = context;
    const isOlder = (id: string) => cluster.isUp(id) && cluster.machine(id).entriesVersion < NEWEST_ENTRY_VERSION;
    const id = cluster.ids.find(isOlder) ?? pickNode(context);
    cluster.stop(id, () => {
      if (cluster.machine(id).entriesVersion < NEWEST_ENTRY_VERSION) cluster.count('node upgraded');
      cluster.machine(id).entriesVersion = NEWEST_ENTRY_VERSION;
      after(dice.between(20, 1000), () => cluster.start(id));
    });
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;
