/** Cache mutations: writes that are visible too early, cache lines with two owners, and writes lost with a node. */
import type { DirectedTest, Mutation } from '../../mutation.js';

const BACKUP_RECORDS_FILE = 'node/cache/backup-records.ts';
const CONTROLLER_FILE = 'protocol/coherence/controller.ts';
const CACHE_HOST_FILE = 'protocol/client/cache/host.ts';
const REPLICATION_FILE = 'node/cache/backup-replication.ts';
const COHERENCE_FILE = 'node/services/cache/coherence-service.ts';

const directedTest = (title: string): DirectedTest => ({
  file: 'test/simulation/scenarios/cache/cache-coherence.ci.test.ts',
  title,
});

export const CACHE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'shutdown-breaks-quorum-before-flush',
    description:
      'A stopping node exits as soon as its own cache is flushed, so a slower node has no majority to flush its acknowledged writes.',
    source: 'a past Concord bug',
    edits: [{ file: 'node/cache/node-cache.ts', before: '() => !replication.canStop()', after: '() => false' }],
    caughtBy: {
      file: 'test/simulation/scenarios/cache/cache-coherence.ci.test.ts',
      title: 'nodes stop gracefully at about the same time',
    },
  },
  {
    name: 'orphan-flush-waits-for-session-end',
    description:
      "The acknowledged writes of a dead node stay only in its backup replica's memory until its session ends, and the backup replica can die first.",
    source: 'a past Concord bug',
    edits: [
      {
        file: 'node/cache/orphan-flusher.ts',
        before: '      else if (!this.#handledOwners.has(owner)) this.#flushOwner(owner);\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/cache/cache-backup-replication.test.ts',
      title:
        'flushes the backed-up writes of a disconnected cache once per disconnect, and does not retry a rejected flush',
    },
  },
  {
    name: 'late-flush-overwrites-recovered-write',
    description:
      "A flush that was in flight when its cache died is applied after the backup replica's newer write and replaces it, so the row has an older value.",
    caughtBy: {
      file: 'test/unit/node/services/cache/cache-shard-backup-save.test.ts',
      title: 'keeps the saved value if the owner relinquishes the cache line with an older version',
    },
    source: "Concord's cache model",
    edits: [
      {
        file: COHERENCE_FILE,
        before: 'record.version > (this.#directory.backupFlushedVersions.get(key) ?? 0);',
        after: 'record.version > 0;',
      },
    ],
  },
  {
    name: 'minority-acknowledges-cache-writes',
    description:
      'Two nodes without a majority acknowledge writes that the Raft log cannot accept, so the writes are lost when both nodes stop.',
    caughtBy: directedTest('keeps all writes if the nodes stop one by one while writes continue'),
    source: 'analysis of a shutdown of all nodes',
    edits: [
      { file: REPLICATION_FILE, before: 'hasQuorum &&\n      available.includes(id)', after: 'available.includes(id)' },
    ],
  },
  {
    name: 'backup-not-sealed',
    description:
      "A backup replica still accepts writes from an owner after reporting that owner's final writes, so the new writes are acknowledged and lost.",
    caughtBy: {
      file: 'test/unit/node/cache/backup-records.test.ts',
      title: 'rejects further writes of an owner whose records were sealed for recovery, but not of other owners',
    },
    source: "Concord's cache model",
    edits: [{ file: BACKUP_RECORDS_FILE, before: 'this.#sealedOwners.has(owner) || ', after: '' }],
  },
  {
    name: 'cache-write-acknowledged-early',
    description: 'A write is acknowledged while only one cache has it, so it is lost if that node dies.',
    caughtBy: directedTest('does not show readers a write that is not replicated yet'),
    source: "Concord's cache model",
    edits: [
      {
        file: CONTROLLER_FILE,
        before: 'const safeVersion = Math.max(line.flushedVersion, line.backedUpVersion);',
        after: 'const safeVersion = line.newestRecord.version;',
      },
    ],
  },
  {
    name: 'cache-hit-returns-unreplicated-write',
    description:
      'A cache hit returns a write that only this cache has, so the next reader sees the previous value if the node dies.',
    caughtBy: directedTest('does not show readers a write that is not replicated yet'),
    source: "Concord's cache model",
    edits: [
      {
        file: CONTROLLER_FILE,
        before: '    line.newestRecord = record;\n    line.sharedUntil_ms',
        after: '    line.safeRecord = line.newestRecord = record;\n    line.sharedUntil_ms',
      },
    ],
  },
  {
    name: 'stale-cache-grant-serves-later-readers',
    description:
      'A grant that was requested before another cache wrote is used to serve readers that arrived after that write.',
    caughtBy: {
      file: 'test/unit/protocol/coherence/cache-controller.test.ts',
      title: 'does not serve a new read from a grant that was requested for an earlier read, which was then abandoned',
    },
    source: 'a past Concord bug',
    edits: [{ file: CONTROLLER_FILE, before: '    line.readsBeforeTake = 0;\n', after: '' }],
  },
  {
    name: 'cache-line-relinquished-without-value',
    description:
      'A cache relinquishes a cache line without sending its unflushed write, so the next holder reads an old value.',
    source: "Concord's cache model",
    edits: [
      {
        file: CONTROLLER_FILE,
        before: 'const record = line.newestRecord.version > line.flushedVersion ?',
        after: "const record = keep === 'E' && line.newestRecord.version > line.flushedVersion ?",
      },
    ],
    caughtBy: { workload: 'caches', seed: 16 },
  },
  {
    name: 'cache-line-granted-during-recall',
    description:
      'A cache line is granted once the first of its holders has relinquished it, so the other holders keep reading their copies.',
    source: "Concord's cache model",
    edits: [
      {
        file: 'node/services/cache/line-arbiter.ts',
        before: '        this.#recall(key, line, session, request, at, effects);\n        return [];\n',
        after: '        this.#recall(key, line, session, request, at, effects);\n',
      },
    ],
    caughtBy: { workload: 'caches', seed: 16 },
  },
  {
    name: 'relinquish-applied-to-newer-grant',
    description:
      'A relinquish request that crossed with a new grant is applied to the new grant, so the cache keeps using a cache line that others hold.',
    source: "Concord's cache model",
    edits: [
      {
        file: COHERENCE_FILE,
        before: 'holdOf(line, session)?.grantIndex !== grant',
        after: 'holdOf(line, session) === undefined',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/cache/coherence-service.test.ts',
      title: "ignores a cache's release (`line.give`) that refers to an earlier grant of the cache line",
    },
  },
  {
    name: 'early-recall-ignored',
    description:
      'A recall that overtakes its grant is ignored as stale, so a request that waits for the cache line waits forever.',
    source: "Concord's cache model",
    edits: [
      {
        file: CONTROLLER_FILE,
        before: "|| (line.takeMode === '' && grant !== line.grantId))",
        after: '|| grant !== line.grantId)',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/coherence/cache-linearizability.ci.test.ts',
      title: 'holds for three caches with messages arriving in any order',
    },
  },
  {
    name: 'cache-hits-after-lease-expiry',
    description: 'A cache serves hits although its session may have ended and other caches may have written since.',
    source: "Concord's cache model; Raft thesis 6.4.1: leases and clocks",
    edits: [
      {
        file: CACHE_HOST_FILE,
        before:
          'return this.#session.hasValidLease(now_ms) ? this.controller.tryHit(key, now_ms, isForWrite) : undefined;',
        after: 'return this.controller.tryHit(key, now_ms, isForWrite);',
      },
      {
        file: CONTROLLER_FILE,
        before: 'now_ms >= line.safeRecord.expiresAt_ms || !this.#hasLease)',
        after: 'now_ms >= line.safeRecord.expiresAt_ms)',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/cache/recall-and-revocation.ci.test.ts',
      title: 'never lets a near cache that cannot receive recalls serve an overwritten value',
    },
  },
  {
    name: 'isolated-node-ignores-cache-lease',
    description:
      "A partitioned node's cache serves its copy after its lease has ended, while other nodes accept writes.",
    source: "Concord's cache model; Raft thesis 6.4.1: leases and clocks",
    edits: [
      {
        file: CACHE_HOST_FILE,
        before: 'return this.#session.hasValidLease(now_ms) ?',
        after: 'return this.#isNodeCache || this.#session.hasValidLease(now_ms) ?',
      },
      { file: CONTROLLER_FILE, before: '.expiresAt_ms || !this.#hasLease)', after: '.expiresAt_ms)' },
    ],
    caughtBy: {
      file: 'test/integration/cli/partition-drill.full.test.ts',
      title: 'reads no stale value from the isolated cache',
    },
  },
  {
    name: 'live-cache-session-ended-immediately',
    description:
      "Another client can end a running cache's session immediately, so the cache keeps serving hits while others write.",
    source: "Concord's cache model",
    edits: [
      {
        file: 'node/services/sessions/sessions.ts',
        before: 'if (!canDefer || !this.shouldDeferClose(id, by))',
        after: 'if (!canDefer || id > 0)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/sessions/sessions.test.ts',
      title: "lets a cache's session expire by TTL if another client closes it, because the cache may still serve hits",
    },
  },
  {
    name: 'cache-lines-dropped-on-suspension',
    description:
      'A cache relinquishes its cache lines when its session may have ended, and drops their acknowledged but unflushed writes.',
    source: "Concord's cache model: held locks are released in this situation",
    edits: [
      {
        file: CONTROLLER_FILE,
        before: '  onLeaseUncertain(): void {\n    this.#hasLease = false;\n',
        after: `  onLeaseUncertain(): void {
    this.#hasLease = false;
    for (const line of this.#lines.values()) {
      if (line.state === 'I') continue;
      this.#actions.push({ kind: 'give', key: line.key, grant: line.grantId, keep: 'I', backupSession: 0, record: null });
      this.#untrackLine(line);
      this.#transition(line, 'I', 'end', 0);
    }
`,
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/coherence/cache-linearizability.ci.test.ts',
      title: 'holds when caches crash, pause and lose their sessions',
    },
  },
  {
    name: 'dead-owner-cache-line-freed-early',
    description:
      "A dead owner's cache line is freed before its backup replica has responded, so writes that only the backup replica had are lost.",
    source: "Concord's cache model",
    edits: [{ file: COHERENCE_FILE, before: 'else if (line.backup === 0) {', after: 'else if (line.backup >= 0) {' }],
    caughtBy: {
      file: 'test/unit/node/services/cache/coherence-service.test.ts',
      title: "waits for the backup replica to supply newer writes after the owner's session ends",
    },
  },
  {
    name: 'old-record-written',
    description:
      "A backup replica's record of a dead owner's write is stored although the row is newer, which undoes acknowledged writes.",
    caughtBy: directedTest('keeps a write that reached the Raft log but not the backup replica'),
    source: "Concord's cache model",
    edits: [{ file: COHERENCE_FILE, before: ' || record.version <= this.#keys.versionOf(key)', after: '' }],
  },
  {
    name: 'cache-write-not-deduplicated',
    description: 'A write that is resent over another connection is not deduplicated, so it is applied twice.',
    source: "Concord's cache model",
    edits: [
      {
        file: 'node/cache/write-deduplicator.ts',
        before: 'const entry = writer.writesBySequence.get(number);',
        after: 'const entry = number === 0 ? writer.writesBySequence.get(number) : undefined;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/cache/cache-write-deduplication.test.ts',
      title: 'applies a write once, and returns the cached response to a retry',
    },
  },
  {
    name: 'cache-write-sent-to-another-node',
    description:
      'A write that got no response is retried on another node, which cannot deduplicate it, so it is applied twice.',
    source: "Concord's cache model: a sequence number is forgotten while its request still exists",
    edits: [
      {
        file: 'protocol/client/cache/remote-cache.ts',
        before: '{ hasEffect: true, atMostOnce: true,',
        after: '{ hasEffect: true, atMostOnce: false,',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/cache/client-cache-node-loss.test.ts',
      title: 'fails as soon as the node refuses connections, and is never sent to another node',
    },
  },
  {
    name: 'backup-replica-keeps-last-arrival',
    description:
      'A backup replica keeps the write that arrived last instead of the newest one, although frames can be reordered.',
    caughtBy: directedTest('keeps the latest write if writes are reordered on the way to the backup replica'),
    source: "Concord's cache model",
    edits: [
      {
        file: BACKUP_RECORDS_FILE,
        before: 'existing.version >= record.version',
        after: 'existing.version === record.version',
      },
    ],
  },
  {
    name: 'former-backup-replica-ack-counted',
    description:
      "The former backup replica's acknowledgement still counts while the row is switched to a new one, so its writes are not recovered if the owner dies.",
    caughtBy: directedTest(
      'does not acknowledge writes if the owner switches back to its old backup replica while the shard registers a new one',
    ),
    source: "Concord's cache model",
    edits: [{ file: CONTROLLER_FILE, before: '    if (!hasBackup) line.backupSession = 0;\n', after: '' }],
  },
  {
    name: 'backup-writes-for-previous-session-accepted',
    description:
      'A restarted node accepts backup writes that were addressed to its previous session, which no row refers to any more.',
    caughtBy: directedTest(
      'does not acknowledge a write if the backup replica has restarted and lost its earlier copies',
    ),
    source: "Concord's cache model",
    edits: [{ file: REPLICATION_FILE, before: 'backup !== this.#host.session.id || ', after: '' }],
  },
  {
    name: 'backup-writes-accepted-after-lease-expiry',
    description:
      'A backup replica accepts writes although its own session may have ended, in which case shards no longer recover writes from it.',
    caughtBy: directedTest(
      "does not acknowledge a write if the backup replica's session has expired without the owner's knowledge",
    ),
    source: "Concord's cache model",
    edits: [{ file: REPLICATION_FILE, before: ' || !this.#host.hasLease()) return;', after: ') return;' }],
  },
  {
    name: 'backup-replica-not-notified-by-all-shards',
    description:
      'A backup replica is notified of dead owners only by shards in which it held a cache line, so cache lines in other shards stay blocked forever.',
    caughtBy: directedTest('recovers the cache lines of a dead owner whose backup replica has never used their shard'),
    source: 'a past Concord bug',
    edits: [{ file: REPLICATION_FILE, before: '    this.#host.watchAllShards();\n', after: '' }],
  },
  {
    name: 'cache-session-closed-before-log-applied',
    description:
      "A leader that has not yet applied its log treats a request to close a cache's session like any other, and ends the session immediately.",
    caughtBy: directedTest(
      "keeps a node cache's session open on a client's session.close, even if the leader has not yet applied the entry that opened it",
    ),
    source: 'a past Concord bug',
    edits: [
      {
        file: 'node/requests/command-scheduler.ts',
        before: 'closedSession > 0 ? Math.min(closedSession, coordinationLog.last) : backupSessionOf(envelope)',
        after: 'backupSessionOf(envelope)',
      },
    ],
  },
  {
    name: 'backup-replica-discards-unflushed-write',
    description:
      'When notified that a write was flushed, a backup replica also discards a newer write, which is then lost if the owner dies.',
    caughtBy: directedTest('keeps a write that arrives while the previous write is being flushed'),
    source: "Concord's cache model: a write is retained until it is flushed",
    edits: [{ file: BACKUP_RECORDS_FILE, before: ' || existing.version > version) return;', after: ') return;' }],
  },
  {
    name: 'cache-line-reclaimed-during-lease',
    description:
      'A session with a long TTL is granted a cache line, and loses it after a missed recall while its lease lasts, so its cache serves the old value.',
    caughtBy: {
      file: 'test/simulation/scenarios/cache/cache-foreign.full.test.ts',
      title: 'reads no stale value if its TTL is long, because it gets no copies',
    },
    source: 'a past Concord bug',
    edits: [
      {
        file: 'node/requests/command-proposer.ts',
        before: '?.ttl_ms ?? 0) > CACHE_SESSION_TTL_MS',
        after: '?.ttl_ms ?? 0) < 0',
      },
      {
        file: 'node/cache/recall-limit.ts',
        before: 'if (shard.time - recalledAt >= RECALL_GRACE_MS) overdue.add(session);',
        after: 'if (shard.time - recalledAt >= 2700) this.#freeOrphanedLines(shard, session);',
      },
      { file: CACHE_HOST_FILE, before: 'encode([backup, true])', after: 'encode([backup, false])' },
    ],
  },
  {
    name: 'cache-version-reused-after-recovery',
    description:
      'A cache line that is recovered from its last flush continues from that version, so a version that a client has seen gets a different value.',
    caughtBy: directedTest(
      'records the loss and reverts to the last flushed value if the owner and its backup replica die together',
    ),
    source: "Concord's cache model: versions that clients may have seen",
    edits: [
      { file: COHERENCE_FILE, before: '    this.#keys.skipVersions(key, VERSIONS_SKIPPED_ON_LOSS);\n', after: '' },
    ],
  },
  {
    name: 'cache-version-reused-after-delete',
    description:
      'Deleting a key also discards its version, so the next value reuses an old version and a stale condition can match.',
    caughtBy: directedTest("continues a key's version numbers after the key is deleted"),
    source: 'the ABA problem',
    edits: [
      {
        file: 'node/services/cache/key-store.ts',
        before: `if (entry.version > (this.#deletedVersionByHash.get(counter) ?? 0))
      this.#deletedVersionByHash.put(counter, entry.version);`,
        after: '',
      },
    ],
  },
];
