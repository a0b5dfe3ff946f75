/** Mistakes with files: names that tell of bytes which are not there, bytes that go too early, and changes that are not in one order. */
import type { Mutation } from '../mutation.js';

const COLLECTING = 'node/files/collecting.ts';
const NAMES = 'node/services/files/files.ts';
const UPKEEP = 'node/files/upkeep.ts';

const PACKS = 'node/files/pack-files.ts';
const SPREADING = 'node/files/spreading.ts';

export const FILE_MISTAKES: readonly Mutation[] = [
  {
    name: 'chunks-collected-while-they-are-put',
    mistake: 'Chunks that belong to no file yet are removed: the file that is put a moment later has no bytes.',
    source: 'our own checklist: nothing that an upload needs is collected',
    edits: [{ file: COLLECTING, before: 'if (this.#touched.has(chunk, time)) continue;', after: '' }],
  },
  {
    name: 'long-files-collected',
    mistake: 'Of a file of several chunks only the list of them counts as needed: the chunks go.',
    source: 'our own checklist: nothing that a reader needs is collected',
    edits: [{ file: COLLECTING, before: 'if (hasIndex(version.size)) long.push(version);', after: '' }],
  },
  {
    name: 'missing-file-tried-once',
    mistake: 'What a node could not get from the others it never asks for again.',
    source: 'GlusterFS: entries that stay pending for ever',
    edits: [
      {
        file: UPKEEP,
        before: 'this.#due = [...this.#missing].flatMap(([number, isUnderWay]) => (isUnderWay ? [] : [number]));',
        after: '',
      },
    ],
  },
  {
    name: 'file-condition-ignored',
    mistake: 'A file is replaced though it has another version than its writer has seen.',
    source: 'HDFS-7065: an older writer that ends later',
    edits: [
      {
        file: NAMES,
        before: 'if ((expectedVersion(condition) ?? now) === now) return undefined;',
        after: 'if (condition === null || now > 0) return undefined;',
      },
    ],
  },
  {
    name: 'removed-file-returns',
    mistake: 'A file that was removed is still found.',
    source: 'minio: deleted objects that come back',
    edits: [
      {
        file: NAMES,
        before: 'return row === undefined || row.removed > 0 ? undefined : row;',
        after: 'return row;',
      },
    ],
  },
  {
    name: 'file-version-twice',
    mistake: 'A removal has no number of its own: the next version has that of a file that is gone.',
    source: 'our own checklist: no version comes twice',
    edits: [{ file: NAMES, before: 'const removed = this.next();', after: 'const removed = this.last;' }],
  },
  {
    name: 'older-version-found',
    mistake: 'A new version goes behind those that there were.',
    source: 'Syncthing: an older file takes the place of a newer one',
    edits: [
      {
        file: NAMES,
        before: 'const versions = [newest, ...(before?.versions ?? [])];',
        after: 'const versions = [...(before?.versions ?? []), newest];',
      },
    ],
  },
  {
    name: 'versions-passed-over',
    mistake: 'A node that was away looks at the next version that it lacks, and takes all behind it for had.',
    source: 'GlusterFS: a heal that is told as done and is not',
    edits: [
      {
        file: UPKEEP,
        before: 'this.#upTo = version?.number ?? names.last;',
        after: 'this.#upTo = names.last;',
      },
    ],
  },
  {
    name: 'chunks-not-synced',
    mistake: 'A node says that it has a chunk before that is on its disk.',
    source: 'our own checklist: what was acknowledged outlives a power cut',
    edits: [{ file: PACKS, before: 'else file.sync(next);', after: 'else next(null);' }],
  },
  {
    name: 'append-to-any-version',
    mistake:
      'What is appended takes the place of whatever version there is: what somebody else has added meanwhile is gone.',
    source: 'our own checklist: no acknowledged write is lost',
    edits: [
      {
        file: 'protocol/client/files/appending.ts',
        before: 'return await this.#naming.put(order, { root, size, sha256, state }, spread, version);',
        after: 'return await this.#naming.put(order, { root, size, sha256, state }, spread, undefined);',
      },
    ],
  },
  {
    name: 'grown-chunk-without-its-beginning',
    mistake: 'A chunk goes that no file has any more, though another one begins as it does.',
    source: 'our own checklist: nothing that a reader needs is collected',
    edits: [
      {
        file: 'node/files/chunk-store.ts',
        before: '!this.#places.isUsed(chunk) && ',
        after: '',
      },
    ],
  },
  {
    name: 'file-on-one-node',
    mistake: 'A file is put when a single node has its bytes.',
    source: 'our own checklist: any one node may be lost',
    edits: [
      { file: SPREADING, before: 'const needed = Math.min(2, members.length);', after: 'const needed = 1;' },
      {
        file: SPREADING,
        before: 'times.size >= needed && quorum.isMetBy([...times.keys()])',
        after: "times.size >= (wanted === 'all' ? needed : 1)",
      },
      { file: NAMES, before: '!this.quorumOf(present).isMetBy(staged)', after: 'staged.length < 1' },
    ],
  },
];
