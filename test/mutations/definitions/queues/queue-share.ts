/** Mutations of the disk space and the keys that are kept for queues. */
import type { Mutation } from '../../mutation.js';

const file = 'test/simulation/scenarios/storage/queue-share.full.test.ts';
const source = 'Concord 0.7.0, in which a full cache stopped the queues';

export const QUEUE_SHARE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'keys-use-queue-share',
    description: 'The leader accepts keys until the disk has no space for jobs.',
    source,
    edits: [
      {
        file: 'node/requests/disk-admission.ts',
        before: 'keyPressure >= KEY_PRESSURE.backlog',
        after: 'keyPressure > KEY_PRESSURE.noWrites',
      },
    ],
    caughtBy: { file, title: 'lets existing keys change but not grow, until half of the share is used' },
  },
  {
    name: 'owned-keys-grow-unchecked',
    description: 'A cache acknowledges larger values for the keys that it owns, although their flushes may not fit.',
    source,
    edits: [
      {
        file: 'protocol/coherence/controller.ts',
        before: 'isGrowing && this.#isWriteThrough(line.key)',
        after: 'isGrowing && !this.#canOwn',
      },
    ],
    caughtBy: { file, title: 'remains after a burst of writes to keys that a cache owns' },
  },
  {
    name: 'key-limit-stops-queues',
    description: 'A shard at its key limit refuses the keys of queues.',
    source,
    edits: [
      {
        file: 'node/services/cache/limits.ts',
        before: 'QUEUE_KEYS_FRACTION = 1 / 8',
        after: 'QUEUE_KEYS_FRACTION = 0',
      },
    ],
    caughtBy: { file, title: 'lets BullMQ queues exceed the key limit of a shard by an eighth' },
  },
];
