/** File storage mutations: files whose contents are missing, chunks deleted too early, and versions out of order. */
import type { Mutation } from '../mutation.js';

const COLLECTOR_FILE = 'node/files/garbage-collector.ts';
const SERVICE_FILE = 'node/services/files/file-service.ts';
const VERSION_SYNC_FILE = 'node/files/version-sync.ts';

const PACKS_FILE = 'node/files/pack-files.ts';
const REPLICATOR_FILE = 'node/files/chunk-replicator.ts';

export const FILE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'chunks-collected-during-upload',
    description:
      'Garbage collection removes chunks of an upload in progress, so the file that is committed a moment later has no contents.',
    source: "Concord's checklist: garbage collection keeps every chunk that an upload needs",
    edits: [{ file: COLLECTOR_FILE, before: 'if (mustKeep(chunk, time)) continue;', after: '' }],
    caughtBy: {
      file: 'test/simulation/scenarios/files/files.ci.test.ts',
      title: 'keeps referenced chunks and deletes unreferenced ones after the grace period',
    },
  },
  {
    name: 'multi-chunk-file-data-collected',
    description:
      'For a file with several chunks, garbage collection marks only the chunk list as live, so the data chunks are removed.',
    source: "Concord's checklist: garbage collection keeps every chunk that a reader needs",
    edits: [{ file: COLLECTOR_FILE, before: 'if (hasIndex(version.size)) multiChunk.push(version);', after: '' }],
    caughtBy: {
      file: 'test/simulation/scenarios/files/files.ci.test.ts',
      title: 'keeps referenced chunks and deletes unreferenced ones after the grace period',
    },
  },
  {
    name: 'file-fetch-not-retried',
    description: 'A node never retries a file that it failed to fetch from its peers.',
    source: 'GlusterFS: entries that stay pending forever',
    edits: [
      {
        file: VERSION_SYNC_FILE,
        before: 'const number = this.#takeNextRetry();',
        after: 'const number = [].at(0);',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/files/files.ci.test.ts',
      title: 'makes a restarted node fetch only the chunks that it lacks',
    },
  },
  {
    name: 'file-condition-ignored',
    description: 'A conditional write replaces a file although its version differs from the expected version.',
    source: 'HDFS-7065: an older writer that finishes later',
    edits: [
      {
        file: SERVICE_FILE,
        before: 'if ((expectedVersion(condition) ?? current) === current) return undefined;',
        after: 'if (condition === null || current > 0) return undefined;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/files/file-metadata.ci.test.ts',
      title: 'moves a file atomically, and keeps its earlier versions at the old path',
    },
  },
  {
    name: 'removed-file-still-found',
    description: 'A lookup still finds a file that was removed.',
    source: 'minio: deleted objects that reappear',
    edits: [
      {
        file: SERVICE_FILE,
        before: 'return row === undefined || row.deletionNumber > 0 ? undefined : row;',
        after: 'return row;',
      },
    ],
    caughtBy: { workload: 'files', seed: 21 },
  },
  {
    name: 'file-version-reused',
    description:
      'A removal does not consume a version number, so the next version reuses the number of a removed file.',
    source: "Concord's checklist: version numbers are never reused",
    edits: [
      {
        file: SERVICE_FILE,
        before: 'const deletionNumber = this.#nextChangeNumber();',
        after: 'const deletionNumber = this.lastChangeNumber;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/files/file-metadata.ci.test.ts',
      title: 'puts, finds, lists and removes files, and assigns a new version number to each change',
    },
  },
  {
    name: 'older-version-found',
    description: "A new version is put at the end of a file's version list, so readers get an older version.",
    source: 'Syncthing: an older file replaces a newer one',
    edits: [
      {
        file: SERVICE_FILE,
        before: 'const versions = [newest, ...(previous?.versions ?? [])];',
        after: 'const versions = [...(previous?.versions ?? []), newest];',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/files/file-metadata.ci.test.ts',
      title: 'lists the most recently stored files with the nodes that lack them',
    },
  },
  {
    name: 'missing-file-versions-skipped',
    description:
      'A node that was offline fetches only the first version that it lacks, and assumes that it has all later ones.',
    source: 'GlusterFS: an incomplete heal that is reported as complete',
    edits: [
      {
        file: 'node/files/version-scanner.ts',
        before: 'this.#startedUpTo = version?.number ?? metadata.lastChangeNumber;',
        after: 'this.#startedUpTo = metadata.lastChangeNumber;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/files/files.ci.test.ts',
      title: 'makes a restarted node fetch only the chunks that it lacks',
    },
  },
  {
    name: 'chunks-not-synced',
    description: 'A node acknowledges a chunk before the chunk is synced to its disk.',
    source: "Concord's checklist: acknowledged data survives a power failure",
    edits: [{ file: PACKS_FILE, before: 'else file.sync(next);', after: 'else next(null);' }],
    caughtBy: {
      file: 'test/unit/node/files/chunk-store.ci.test.ts',
      title: 'keeps every acknowledged chunk after a power failure at any moment, and never returns a partial chunk',
    },
  },
  {
    name: 'append-to-any-version',
    description:
      'An append replaces the current version without checking it, so a concurrent append by another client is lost.',
    source: "Concord's checklist: no acknowledged write is lost",
    edits: [
      {
        file: 'protocol/client/files/appender.ts',
        before: 'return await this.#catalog.put(write, { root, size, sha256, hashState }, fileCopies, version);',
        after: 'return await this.#catalog.put(write, { root, size, sha256, hashState }, fileCopies, undefined);',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/files/files.ci.test.ts',
      title: 'applies concurrent appends from several clients without a conflict error',
    },
  },
  {
    name: 'prefix-of-appended-chunk-collected',
    description: 'A chunk that no file refers to is removed although an appended chunk uses it as its prefix.',
    source: "Concord's checklist: garbage collection keeps every chunk that a reader needs",
    edits: [
      {
        file: 'node/files/chunk-store.ts',
        before: '!this.#index.hasChildren(chunk) && ',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/files/chunk-store.ci.test.ts',
      title: 'keeps every acknowledged chunk after a power failure at any moment, and never returns a partial chunk',
    },
  },
  {
    name: 'file-committed-with-one-replica',
    description: 'A file is committed when only one node has its contents.',
    source: "Concord's checklist: the cluster survives the loss of any one node",
    edits: [
      {
        file: REPLICATOR_FILE,
        before: 'Math.max(Math.min(2, members.length), this.#host.quorumOf(members).nodes)',
        after: '1',
      },
      {
        file: REPLICATOR_FILE,
        before: 'confirmedAt.size >= needed && quorum.isMetBy([...confirmedAt.keys()])',
        after: "confirmedAt.size >= (wanted === 'all' ? needed : 1)",
      },
      { file: SERVICE_FILE, before: '!this.quorumOf(memberIds).isMetBy(staged)', after: 'staged.length < 1' },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/files/files.ci.test.ts',
      title: 'does not count a node as a replica of a chunk that it has lost and not yet refetched',
    },
  },
];
