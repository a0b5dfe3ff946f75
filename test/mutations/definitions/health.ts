/** Mutations of the checks that decide whether a node makes durable progress and counts toward a quorum. */
import type { Mutation } from '../mutation.js';

const STALLED_DISK_TEST = 'test/simulation/scenarios/storage/stalled-disk.ci.test.ts';
const SCREEN_TEST = { file: 'test/simulation/screen/seeds.ci.test.ts', title: 'equal the truth in every kind' };
const SLOW_VERDICT_TEST = 'test/simulation/scenarios/membership/slow-verdicts.ci.test.ts';

export const HEALTH_MUTATIONS: readonly Mutation[] = [
  {
    name: 'slow-verdict-ignores-tail',
    description: 'Only the median round trip is judged, so a node that loses packets keeps its work.',
    source: 'Analysis of Concord',
    edits: [{ file: 'node/placement/slow-judge.ts', before: "['median_ms', 'tail_ms']", after: "['median_ms']" }],
    caughtBy: { file: 'test/unit/node/placement/slow-judge.test.ts', title: 'is slow only in the tail' },
  },
  {
    name: 'slow-verdict-forgets-relapses',
    description: 'A flapping node regains its work as quickly each time, so leaderships keep moving.',
    source: 'Analysis of Concord',
    edits: [{ file: 'node/services/cluster/avoidances.ts', before: 'row.relapses + 1', after: 'row.relapses' }],
    caughtBy: { file: SLOW_VERDICT_TEST, title: 'lasts longer after a relapse' },
  },
  {
    name: 'idle-disk-not-probed',
    description: 'An idle node writes nothing, so its hung disk is noticed only when a second node has failed.',
    source: 'Analysis of Concord',
    edits: [
      {
        file: 'node/monitoring/disk-watchdog.ts',
        before: 'if (!this.#isProbing && now',
        after: 'if (!this.#isProbing && calls.length > 0 && now',
      },
    ],
    caughtBy: { file: STALLED_DISK_TEST, title: 'is detected on an idle leader' },
  },
  {
    name: 'stalled-peer-counts-as-voter',
    description: 'A peer that answers heartbeats counts as a voter to spare, although its disk has hung.',
    source: 'Concord 0.3.0',
    edits: [{ file: 'node/monitoring/node-metrics.ts', before: ' && !gossip.isPeerBehind(id)', after: '' }],
    caughtBy: { file: STALLED_DISK_TEST, title: 'is detected on an idle leader' },
  },
  {
    name: 'refused-read-confirms-quorum',
    description: 'A node that is cut off stays ready, so a disruption budget allows a second node to stop.',
    source: 'Analysis of Concord',
    edits: [
      {
        file: 'node/monitoring/quorum-probe.ts',
        before: 'if (error !== null) return;',
        after: "if (error !== null && replica.raft.leader !== '') return;",
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/consensus/quorum-readiness.ci.test.ts',
      title: 'that is cut off (direction: ',
    },
  },
  {
    name: 'quorum-ignores-cut-links',
    description: 'Running voters count as a quorum, although they cannot reach each other.',
    source: 'Concord 0.7.0',
    edits: [{ file: 'tui/health/cluster-model.ts', before: '(a, b) => network.isCut(a, b)', after: '() => false' }],
    caughtBy: SCREEN_TEST,
  },
  {
    name: 'only-injected-cuts-shown',
    description: 'The TUI shows no sides for a partition that was not injected.',
    source: 'Analysis of Concord',
    edits: [
      { file: 'tui/health/reachability.ts', before: 'ofPeer === null || ofPeer?.has(id)', after: 'ofPeer === null' },
    ],
    caughtBy: SCREEN_TEST,
  },
  {
    name: 'idle-follower-shown-as-silent',
    description: 'A follower that has nothing to report is displayed as unresponsive.',
    source: 'Analysis of Concord',
    edits: [{ file: 'tui/screen/state/node-views.ts', before: 'match > replica.last', after: 'match >= replica.last' }],
    caughtBy: SCREEN_TEST,
  },
  {
    name: 'lost-cache-lease-not-reported',
    description: 'An isolated cache appears to hold keys that other caches have taken over.',
    source: 'Concord 0.7.0',
    edits: [{ file: 'node/cache/admin-requests.ts', before: 'has_lease: hasLease', after: 'has_lease: true' }],
    caughtBy: SCREEN_TEST,
  },
];
