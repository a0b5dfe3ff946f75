/** Mutations of the checks that decide whether a node makes durable progress and counts toward a quorum. */
import type { Mutation } from '../mutation.js';

const STALLED_DISK_TEST = 'test/simulation/stalled-disk.ci.test.ts';

export const HEALTH_MUTATIONS: readonly Mutation[] = [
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
    caughtBy: { file: 'test/simulation/quorum-readiness.ci.test.ts', title: 'that is cut off (direction: ' },
  },
];
