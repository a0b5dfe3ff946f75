/** Mutations of the write-ahead log: syncing, torn writes after a power failure, corruption, replay and full disks. */
import type { Mutation } from '../mutation.js';

const WAL_FILE = 'node/storage/write-ahead-log.ts';
const LOG_FORMAT_FILE = 'node/storage/log-format.ts';
const LOG_RECOVERY_FILE = 'node/storage/log-recovery.ts';
const LOG_REPLAY_FILE = 'node/storage/log-replay.ts';
const SEGMENT_SCAN_FILE = 'node/storage/segment-scan.ts';
const RESERVE_FILE = 'node/storage/disk-reserve.ts';
const RESERVE_TEST_FILE = 'test/unit/node/storage/disk-reserve.test.ts';
const SEGMENT_FILE = 'node/storage/segment.ts';

export const STORAGE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'batch-not-synced',
    description:
      'A write batch counts as durable without a sync, so acknowledged entries are lost if all nodes lose power.',
    source: 'etcd issue 14140; early versions of Redis and other systems that did not sync',
    edits: [
      { file: SEGMENT_FILE, before: '{ exclusive: true, durable: true, direct: true }', after: '{ exclusive: true }' },
      { file: SEGMENT_FILE, before: '{ durable: true }', after: '{}' },
    ],
    caughtBy: { workload: 'queue', seed: 1 },
  },
  {
    name: 'failed-sync-retried',
    description:
      'A failed sync is retried and succeeds, although the kernel has dropped the data that the first sync should have written.',
    source: "PostgreSQL's fsync failures, 2018; cockroach issue 37102",
    edits: [
      {
        file: WAL_FILE,
        before: '      if (error) this.#fail(error);\n      else if',
        after: `      if (error) current.file.sync((again) => (again ? this.#fail(again) : this.#onBatchDurable(batch, length, () => done(locations))));
      else if`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/log-copy-on-write.test.ts',
      title: 'treats an I/O error during a retried write as fatal',
    },
  },
  {
    name: 'only-sync-retried-on-full-disk',
    description:
      'After ENOSPC only the sync is retried, not the write, so the batch is acknowledged but lost in a power failure.',
    caughtBy: {
      file: 'test/unit/node/storage/log-copy-on-write.test.ts',
      title: 'acknowledges an append only once it is durable, after a sync failed for lack of space',
    },
    source: "PostgreSQL's fsync failures, 2018",
    edits: [
      {
        file: WAL_FILE,
        before: 'this.#segment.file.write(position, bytes, (error) => {',
        after:
          'this.#segment.file.write(position, this.#writeFailures > 0 ? bytes.subarray(0, 0) : bytes, (error) => {',
      },
    ],
  },
  {
    name: 'torn-batch-not-zeroed',
    description:
      'The remains of a torn write batch are not zeroed, so they follow the next, shorter batch and are mistaken for corruption.',
    caughtBy: {
      file: 'test/unit/node/storage/log-recovery.ci.test.ts',
      title: 'keeps exactly the earlier write batches, for any truncation point',
    },
    source: 'etcd: the tail of the log is zeroed before new writes',
    edits: [
      {
        file: LOG_RECOVERY_FILE,
        before: 'writeZeros(segment.file, scan.endOffset, segment.size, ',
        after: 'writeZeros(segment.file, scan.endOffset, scan.endOffset, ',
      },
    ],
  },
  {
    name: 'torn-tail-truncated-too-far',
    description: 'Truncating a torn write batch also removes the last complete batch, which was acknowledged.',
    source: "Concord's checklist: only data that was certainly not acknowledged can be truncated",
    edits: [
      {
        file: SEGMENT_SCAN_FILE,
        before: `const finish = (tornEndOffset: number) =>
    done(null, { batchCount, nextBatchNumber, lastBatchOffset, endOffset: position, tornEndOffset });`,
        after: `const finish = (tornEndOffset: number) => {
    const torn = tornEndOffset > position && batchCount > 1;
    const cut = torn ? 1 : 0;
    done(null, { batchCount: batchCount - cut, nextBatchNumber: nextBatchNumber === null ? null : nextBatchNumber - cut, lastBatchOffset, endOffset: torn ? lastBatchOffset : position, tornEndOffset });
  };`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/log-recovery.ci.test.ts',
      title: 'keeps exactly the earlier write batches, for any set of missing sectors',
    },
  },
  {
    name: 'corruption-treated-as-torn-tail',
    description:
      'A corrupt write batch is treated as torn and truncated with all later batches, so acknowledged entries are lost.',
    source: 'NATS: acknowledged messages lost after a corrupt record; etcd issue 22442',
    edits: [
      {
        file: SEGMENT_SCAN_FILE,
        before: `if (countZeroSectors(bytes) <= header.zero_sectors) failCorrupt(position + badOffset, 'a log record is corrupt');
    else checkTail(`,
        after: 'if (badOffset >= 0) finish(size);\n    else checkTail(',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/quarantine.test.ts',
      title: 'keeps the files unchanged and lets a new log start',
    },
  },
  {
    name: 'record-checksum-not-verified',
    description: 'The checksum of a log record is not verified, so one node applies corrupt bytes as commands.',
    source: 'protocol-aware recovery, FAST 2018: failures of systems that trust their disks',
    edits: [
      {
        file: LOG_FORMAT_FILE,
        before:
          '  if (readUint(bytes, 0, 4) !== crc32(bytes.subarray(4, length), crcSeed(segment, offset))) return null;\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/log-checkpoints.test.ts',
      title:
        'fails to open if the first segment has lost its first write batch, which stores the latest terms and votes',
    },
  },
  {
    name: 'segment-directory-not-synced',
    description:
      'A new segment is synced but its directory is not, so a power failure loses the file and all of its entries.',
    source: 'hashicorp/raft-wal: both the file and its directory are synced',
    edits: [
      {
        file: SEGMENT_FILE,
        before: `        files.syncDirectory(directory, (syncError) => {
          if (syncError) file.close(() => done(syncError, null));
          else done(null, { id, size, path, file });
        });`,
        after: '        done(null, { id, size, path, file });',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/quarantine.test.ts',
      title: 'keeps the files unchanged and lets a new log start',
    },
  },
  {
    name: 'recovered-batch-not-made-durable',
    description:
      'A write batch that is recovered after a process crash counts as durable although it was never synced, so it is acknowledged and then lost in a power failure.',
    source: "Concord's checklist: a process that dies between write and sync leaves its data in the page cache",
    edits: [
      {
        file: LOG_RECOVERY_FILE,
        before:
          'this.#zeroTail(scanned, () => file.read(scan.lastBatchOffset, scan.endOffset - scan.lastBatchOffset, rewrite));',
        after: 'this.#zeroTail(scanned, scan.endOffset < 0 ? () => file.read(0, 0, rewrite) : done);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/log-copy-on-write.test.ts',
      title: ', and makes the recovered batch durable',
    },
  },
  {
    name: 'replay-keeps-truncated-entries',
    description:
      "Replay keeps the first entry for each index, so after a restart truncated entries take the place of the leader's entries.",
    source: 'etcd issue 22442: replay that does not repeat every truncation',
    edits: [
      {
        file: LOG_REPLAY_FILE,
        before: '    truncateFrom(batches, first);\n',
        after: '    if (batches.some((run) => first < run.first + run.count)) return null;\n',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/log-checkpoints.test.ts',
      title: 'trims an entry batch both at the checkpoint and where a later batch overwrites it',
    },
  },
  {
    name: 'replay-restores-stale-tail',
    description:
      'Replay keeps the old entries after a shorter replacement, so ghost entries cause wrong votes and the loss of committed entries.',
    source: 'etcd issue 22442: ghost entries after a truncation',
    edits: [
      {
        file: LOG_REPLAY_FILE,
        before: '    truncateFrom(batches, first);\n',
        after: `    const behind = batches.findIndex((run) => run.first === first + count);
    const ghosts = behind < 0 ? [] : batches.slice(behind);
    truncateFrom(batches, first);
`,
      },
      {
        file: LOG_REPLAY_FILE,
        before: 'batches.push({ ...header, location: record.location });',
        after: 'batches.push({ ...header, location: record.location }, ...ghosts);',
      },
    ],
    caughtBy: { file: 'test/unit/node/storage/write-ahead-log.test.ts', title: 'discards several entry batches' },
  },
  {
    name: 'older-hard-state-wins',
    description: "Replay uses a Raft group's first hard state instead of its last, so the term and vote regress.",
    source: 'Raft paper, figure 2: currentTerm increases monotonically',
    edits: [
      {
        file: LOG_REPLAY_FILE,
        before: '        group.term = term;\n        group.vote = vote;\n',
        after: '        group.vote = group.term === 0 ? vote : group.vote;\n        group.term = group.term || term;\n',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/storage/write-ahead-log.test.ts',
      title: 'recovers the latest term and vote of each Raft group',
    },
  },
  {
    name: 'unused-store-pages-not-available',
    description:
      'The unused pages of the state store do not count as available, so a full node refuses data even after a purge.',
    source: 'etcd, whose NOSPACE alarm remains until an operator defragments the database',
    edits: [{ file: RESERVE_FILE, before: '(hasLogSpace ? this.#usage.unusedBytes : 0)', after: '0' }],
    caughtBy: {
      file: 'test/unit/node/storage/disk-reserve.test.ts',
      title: 'counts the unused pages of the state store as available while the log has space',
    },
  },
  {
    name: 'pending-data-not-counted',
    description: 'The leader ignores data that is not checkpointed yet, so a burst of commands uses up the reserve.',
    source: 'Concord 0.3.0, which refused data only after a write had failed',
    edits: [{ file: RESERVE_FILE, before: "    if (this.hasBacklog) return 'backlog';\n", after: '' }],
    caughtBy: { file: RESERVE_TEST_FILE, title: 'delays a burst of commands before their data would use the reserve' },
  },
];
