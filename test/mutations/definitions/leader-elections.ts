/** Mutations of the leader elections of applications: stale observers, unfenced leaders and overlapping runs. */
import type { Mutation } from '../mutation.js';

const TEST_FILE = 'test/simulation/scenarios/locks/elections.ci.test.ts';

export const LEADER_ELECTION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'resignation-not-reported',
    description: 'Observers are notified of a new leader, but not when the election is left without a leader.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/locks/state.ts',
        before: 'this.tokenChanges.report(lock.name);',
        after: 'if (lock.holds.length > 0) this.tokenChanges.report(lock.name);',
      },
    ],
    caughtBy: { workload: 'elections', seed: 154 },
  },
  {
    name: 'leader-signal-ignores-clock',
    description: 'A leader that was paused does not see its loss until a timer has fired.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/client/locks/leadership.ts',
        before: 'checkOnRead(this.signal, abortIfLost);',
        after: 'checkOnRead(this.signal, () => {});',
      },
    ],
    caughtBy: { file: TEST_FILE, title: 'aborts the signal of a paused leader before any of its timers fire' },
  },
];
