/** Mutations of locks, semaphores and fencing tokens, in the services and in the client library. */
import type { Mutation } from '../mutation.js';

const ACQUIRE_HANDLER_FILE = 'node/services/locks/acquire-handler.ts';
const DEADLOCK_FILE = 'node/services/locks/deadlock.ts';
const RELEASE_HANDLER_FILE = 'node/services/locks/release-handler.ts';
const GRANT_RULES_FILE = 'node/services/locks/grant-rules.ts';
const LOCKS_FILE = 'node/services/locks/locks.ts';
const MODES_FILE = 'node/services/locks/modes.ts';
const LOCK_MODEL_FILE = 'node/services/locks/model.ts';
const LOCK_STATE_FILE = 'node/services/locks/state.ts';
const SEMAPHORES_FILE = 'node/services/semaphores/semaphores.ts';
const FENCES_FILE = 'node/engine/fences.ts';
const GROUP_MACHINE_FILE = 'node/state-machine/group-machine.ts';
const SESSION_HOLDS_FILE = 'protocol/client/locks/session-holds.ts';
const SESSION_FILE = 'protocol/client/session/session.ts';

const HOLDER_MUTATIONS: readonly Mutation[] = [
  {
    name: 'lease-ends-without-clock-margin',
    description: "A lease ends after exactly its TTL in cluster time, which is early if the holder's clock is slower.",
    source: 'Gray and Cheriton, "Leases" (1989): a server whose clock is too fast ends a lease early',
    edits: [
      {
        file: 'node/services/locks/lease-handler.ts',
        before: 'Math.ceil(lease.ttl_ms / discountClockDrift(1)) + 1',
        after: 'lease.ttl_ms + 0 * discountClockDrift(1)',
      },
    ],
    caughtBy: { workload: 'leases', seed: 154 },
  },
  {
    name: 'minimum-hold-counted-from-the-request',
    description: 'A minimum hold counts from the request, so the lock is free too early if the request has waited.',
    source: "ShedLock's lockAtLeastFor: a short task runs on several hosts whose clocks differ",
    edits: [
      {
        file: GRANT_RULES_FILE,
        before: 'minHoldEndOf(request.min_hold_ms, at))',
        after: 'minHoldEndOf(Math.max(0, request.min_hold_ms + request.requestedAt - time), at))',
      },
    ],
    caughtBy: { workload: 'locks', seed: 100067 },
  },
  {
    name: 'minimum-hold-paused-by-an-outage',
    description: 'The rest of a minimum hold runs on cluster time, so a cron task is skipped after an outage.',
    source: 'the behaviour of release 0.9.0',
    edits: [{ file: GRANT_RULES_FILE, before: 'at.rulesVersion < RULES_V10', after: 'at.rulesVersion <= RULES_V10' }],
    caughtBy: { workload: 'locks', seed: 100067 },
  },
  {
    name: 'lock-granted-to-an-expired-waiter',
    description:
      'The requests of an ended session stay in the wait queue, so the lock is granted to a dead session and never released.',
    source: 'etcd issues 9921 and 11456: a waiter is granted the lock after its lease has expired',
    edits: [
      {
        file: RELEASE_HANDLER_FILE,
        before:
          'for (const request of this.#tables.requestsOf(session)) this.#grantRules.removeRequest(request, time);',
        after: 'void time;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-lifecycle.test.ts',
      title: "releases the session's locks and drops its waiting requests in the same log entry",
    },
  },
  {
    name: 'locks-kept-when-the-session-ends',
    description: 'Locks outlive their session, so the locks of a dead client are never released.',
    source: 'RedLock.net issue 68: about 35 orphaned locks, one of them a week old',
    edits: [
      {
        file: RELEASE_HANDLER_FILE,
        before: 'this.#endHoldOfEndedSession(hold, context);',
        after: 'if (hold.delay_ms > 0) this.#endHoldOfEndedSession(hold, context);',
      },
      { file: 'node/services/locks/locks.ts', before: 'this.#tables.holdAndWaitCountOf(session) > 0 || ', after: '' },
    ],
    caughtBy: { workload: 'locks', seed: 100067 },
  },
  {
    name: 'multi-lock-granted-when-first-is-free',
    description: 'A request for several locks is granted as soon as the first of them is free.',
    source: "Concord's checklist: a request gets all of its locks or none",
    edits: [
      {
        file: GRANT_RULES_FILE,
        before: 'for (const item of items) if (!canGrantItem(item)) return false;\n    return true;',
        after: 'const [first] = items;\n    return first === undefined || canGrantItem(first);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-lifecycle.test.ts',
      title: 'grants all locks atomically, and lists them in request order',
    },
  },
  {
    name: 'update-mode-compatible-with-itself',
    description:
      'Update mode is compatible with itself, so two owners can read the same value and both intend to write it.',
    source: 'VMS distributed lock manager: protected write excludes itself',
    edits: [{ file: MODES_FILE, before: '[LOCK_MODES.u]: [UPDATE, EXCLUSIVE]', after: '[LOCK_MODES.u]: [EXCLUSIVE]' }],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-deadlock.ci.test.ts',
      title:
        'fails exactly one request in any cycle of 2 to 6 owners through holds, wait queues, conversions or multi-lock requests',
    },
  },
  {
    name: 'lock-released-by-another-owner',
    description: "A release does not check the owner, so a late release ends the next owner's hold.",
    source: "Redis documentation, SET NX without a random value: a client removes another client's lock",
    edits: [
      {
        file: RELEASE_HANDLER_FILE,
        before: 'const hold = this.#tables.holdOf(session, owner, name);',
        after:
          'const hold = this.#tables.holdOf(session, owner, name) ?? [...(this.#tables.locks.get(name)?.holds ?? [])][0];',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-lifecycle.test.ts',
      title: 'ends the hold at the limit, invalidates its token, and grants the next waiter in the same log entry',
    },
  },
  {
    name: 'lock-delay-ignored',
    description: 'A lock whose holder died is freed immediately, ignoring the lock delay that the holder requested.',
    source: 'Chubby, Burrows 2006: lock-delay for servers that cannot check sequencers',
    edits: [
      {
        file: RELEASE_HANDLER_FILE,
        before: 'this.#grantRules.endHold(hold, context);\n    this.#startDelay(hold, context);',
        after: 'this.#grantRules.endHold(hold, context);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-rows.test.ts',
      title: 'keeps the row of an unheld lock during its lock delay',
    },
  },
  {
    name: 'hold-expires-without-notification',
    description: 'A hold that exceeds its time limit is ended without notifying its holder.',
    source: 'etcd issue 6127: no way to know that the lock is lost',
    edits: [
      {
        file: RELEASE_HANDLER_FILE,
        before: 'this.#events.add(owner, kind, lock.name',
        after: 'if (kind !== LOCK_EVENT_KINDS.held_too_long) this.#events.add(owner, kind, lock.name',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-lifecycle.test.ts',
      title: 'fails a pending upgrade if the underlying hold is lost',
    },
  },
  {
    name: 'reacquire-removes-hold-time-limit',
    description: 'Reacquiring a time-limited hold removes its time limit.',
    source: "Concord's checklist: a reentrant acquire does not extend a time-limited hold",
    edits: [
      {
        file: GRANT_RULES_FILE,
        before: 'if (mode <= hold.mode) return;',
        after: 'this.state.deadlines.removeExpiry(hold);\n    if (mode <= hold.mode) return;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-lifecycle.test.ts',
      title: 'does not extend the limit on a reentrant acquire',
    },
  },
];

const WAITER_MUTATIONS: readonly Mutation[] = [
  {
    name: 'cancelled-waiter-still-granted',
    description:
      'A cancelled request stays in the wait queue, and is granted the lock although its caller is no longer waiting.',
    source: 'Jepsen, etcd lock test: the lock of a client that timed out is held until its lease expires',
    edits: [{ file: LOCKS_FILE, before: '      this.#grantRules.removeRequest(request, at.time);\n', after: '' }],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-rows.test.ts',
      title: 'stores waiting requests and the ages of their owners',
    },
  },
  {
    name: 'wait-queue-not-scanned-after-timeout',
    description:
      'The wait queue is not rescanned when a waiter leaves, so later waiters keep waiting although nothing blocks them.',
    source: 'PostgreSQL, lmgr README: a waiter that leaves may have soft-blocked others',
    edits: [
      {
        file: GRANT_RULES_FILE,
        before: `    for (const { lock, mode, order } of request.items) this.#markForServing(lock, mode, order);
  }

  /**
   * Ends a hold, and fails the owner's requests that rely on it, because an upgrade guarantees an uninterrupted hold.
   *
   * A hold can end in the log entry that granted it, for example if the grant came from a deadline that passed before
   * the entry's command. A token is the index of its entry, so a second grant in that entry could not raise the token.
   * The lock therefore gets a delay of 1 ms of cluster time, which defers the next grant to a later entry.
   */
  endHold`,
        after: '  }\n\n  endHold',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks.test.ts',
      title: 'grants the next waiter when an earlier waiter cancels or times out',
    },
  },
  {
    name: 'wait-queue-not-scanned-after-downgrade',
    description: 'Downgrading a lock does not grant it to compatible waiters until it is released.',
    source: "Concord's checklist: a downgrade is immediate and rescans the wait queue",
    edits: [
      {
        file: GRANT_RULES_FILE,
        before: `if (wasExclusive) this.state.renewToken(lock, context.at.index);
    this.#markForServing(lock);`,
        after: 'if (wasExclusive) this.state.renewToken(lock, context.at.index);',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-lifecycle.test.ts',
      title: 'grants compatible waiters immediately after a downgrade',
    },
  },
  {
    name: 'lock-barged-past-an-earlier-waiter',
    description:
      'A request that is compatible with the holders bypasses the wait queue, so shared requests starve an exclusive request.',
    source:
      'PostgreSQL, ProcSleep: a request must not conflict with any waiting request either; Hazelcast locks are not fair',
    edits: [
      {
        file: GRANT_RULES_FILE,
        before: 'return lock.queue === undefined || !lock.queue.isBlocked(mode, order);',
        after: 'return lock.queue === undefined || order >= 0;',
      },
    ],
    caughtBy: { workload: 'locks', seed: 10 },
  },
  {
    name: 'upgrade-queued-after-all-waiters',
    description: "An upgrade request is queued after waiters that are blocked by the upgrading owner's own hold.",
    source: 'VMS distributed lock manager: the conversion queue is served before the waiting queue',
    edits: [
      {
        file: LOCK_MODEL_FILE,
        before: 'return converts ? index : NON_HOLDER_ORDER_OFFSET + index;',
        after: 'return converts && index === 0 ? index : NON_HOLDER_ORDER_OFFSET + index;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-lifecycle.test.ts',
      title: 'queues an upgrade ahead of earlier waiters that do not hold the lock',
    },
  },
  {
    name: 'second-upgrade-not-rejected',
    description:
      'If two shared holders both request an upgrade, the second request waits instead of being rejected, which delays both.',
    source: 'curator issue 1138: a reader that requests the write lock waits forever',
    edits: [
      {
        file: ACQUIRE_HANDLER_FILE,
        before: 'if (mode !== EXCLUSIVE || !isUpgrade(item)) continue;',
        after: 'if (mode !== EXCLUSIVE || !isUpgrade(item) || mode === EXCLUSIVE) continue;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-deadlock.ci.test.ts',
      title: 'immediately fails the second of two shared holders that both request an upgrade',
    },
  },
  {
    name: 'deadlock-detection-ignores-wait-queue',
    description:
      'Deadlock detection follows only holders, so it misses a cycle through an earlier request in the wait queue.',
    source: 'PostgreSQL, lmgr README: soft edges',
    edits: [
      {
        file: DEADLOCK_FILE,
        before: 'const end = lock.queue?.countAheadInMode(conflictingMode, order) ?? 0;',
        after: 'const end = order < 0 ? 1 : 0;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-deadlock.ci.test.ts',
      title:
        'fails exactly one request in any cycle of 2 to 6 owners through holds, wait queues, conversions or multi-lock requests',
    },
  },
  {
    name: 'deadlock-detection-skips-upgrades',
    description:
      'Deadlock detection skips an owner that has a single request, although that owner holds a lock that others wait for.',
    source: "Concord's checklist: a cycle is detected by the log entry that closes it",
    edits: [
      {
        file: DEADLOCK_FILE,
        before: 'return firstHold !== undefined || requests.length > 1;',
        after: 'return firstHold?.nextOfOwner !== undefined || requests.length > 1;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-deadlock.ci.test.ts',
      title:
        'fails exactly one request in any cycle of 2 to 6 owners through holds, wait queues, conversions or multi-lock requests',
    },
  },
  {
    name: 'deadlock-victim-is-oldest-owner',
    description: 'Deadlock resolution chooses the oldest owner as the victim, so that owner may never finish.',
    source:
      'Rosenkrantz, Stearns and Lewis 1978: the younger transaction is aborted, and keeps its age when it retries',
    edits: [
      {
        file: DEADLOCK_FILE,
        before: 'b.owner.birthIndex - a.owner.birthIndex ||',
        after: 'a.owner.birthIndex - b.owner.birthIndex ||',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-deadlock.ci.test.ts',
      title:
        'fails exactly one request in any cycle of 2 to 6 owners through holds, wait queues, conversions or multi-lock requests',
    },
  },
  {
    name: 'permits-lost-with-the-session',
    description: 'The semaphore permits of an ended session are never released.',
    source: 'curator issue 1112: permits are not returned when the connection is lost',
    edits: [
      {
        file: SEMAPHORES_FILE,
        before: 'this.#adjustPermits(name, session, owner, -permits);\n      at.work?.spend(1);',
        after: 'if (permits < 0) this.#adjustPermits(name, session, owner, -permits);',
      },
      { file: SEMAPHORES_FILE, before: '([session]), 1).length > 0;', after: '([session]), 1).length > 1;' },
    ],
    caughtBy: {
      file: 'test/unit/node/services/semaphores/semaphores.ci.test.ts',
      title: 'releases the permits of an expired session in the same log entry',
    },
  },
  {
    name: 'permits-barged-past-an-earlier-waiter',
    description:
      'Free permits go to any new request ahead of the wait queue, so a request for several permits starves.',
    source: 'Java, Semaphore: without fairness, a thread can take permits ahead of waiting threads',
    edits: [
      {
        file: SEMAPHORES_FILE,
        before: 'if (this.#waiters.lengthOf(name) === 0 && permits <= free)',
        after: 'if (permits <= free)',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/semaphores/semaphores.ci.test.ts',
      title: 'does not let a small request overtake an earlier, larger request',
    },
  },
  {
    name: 'idle-semaphore-keeps-its-grants',
    description: "The limit and age of released permits stay stored, so one semaphore per user fills a node's memory.",
    source: 'redis-semaphore: the key of a semaphore expires with its last holder',
    edits: [{ file: SEMAPHORES_FILE, before: 'this.#tables.grants.delete(key);', after: '' }],
    caughtBy: {
      file: 'test/unit/node/services/semaphores/request-limits.test.ts',
      title: 'grants each request in order once it fits its own limit, and leaves no row when idle',
    },
  },
];

const FENCING_MUTATIONS: readonly Mutation[] = [
  {
    name: 'token-not-raised-on-re-grant',
    description:
      "A waiter that is granted a lock gets the previous holder's fencing token, so the two holders are indistinguishable.",
    source: 'Kleppmann 2016, How to do distributed locking: tokens increase with every grant',
    edits: [
      {
        file: LOCK_STATE_FILE,
        before: 'if (lock.holds.length === 1) this.renewToken(lock, index);',
        after: 'if (index < 0) this.renewToken(lock, index);',
      },
    ],
    caughtBy: { workload: 'locks', seed: 10 },
  },
  {
    name: 'token-not-raised-on-upgrade',
    description:
      'An upgrade from shared to exclusive keeps the shared fencing token, so former shared holders can pass as the exclusive holder.',
    source: "Concord's checklist: entering exclusive mode issues a new fencing token",
    edits: [
      { file: GRANT_RULES_FILE, before: 'if (mode === EXCLUSIVE) this.state.renewToken(lock, index);', after: '' },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-rows.test.ts',
      title: 'rewrites a row when the hold count, mode, deadline or token changes',
    },
  },
  {
    name: 'token-raised-on-reentrant-acquire',
    description:
      "A reentrant acquire issues a new fencing token, so the owner's own requests with the old token are rejected.",
    source: 'Hazelcast FencedLock: a reentrant acquire returns the same fence',
    edits: [
      {
        file: GRANT_RULES_FILE,
        before: 'if (mode <= hold.mode) return;',
        after: 'if (mode <= hold.mode) {\n      this.state.renewToken(lock, index);\n      return;\n    }',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-rows.test.ts',
      title: 'rewrites a row when the hold count, mode, deadline or token changes',
    },
  },
  {
    name: 'fence-checked-after-the-command-ran',
    description: 'A command with a stale fencing token is rejected only after it has been executed.',
    source: "Concord's checklist: a rejected command has no effect",
    edits: [
      {
        file: GROUP_MACHINE_FILE,
        before: `    const fence = this.#applyFence(envelope, at);
    if (isOutcome(fence)) return fence;
    const outcome = this.#execute(envelope, at, fence !== undefined);`,
        after: `    const outcome = this.#execute(envelope, at, envelope.fence !== '');
    const fence = this.#applyFence(envelope, at);
    if (isOutcome(fence)) return fence;`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/fences.ci.test.ts',
      title: 'rejects a token below the highest seen for its lock, and accepts equal or higher tokens',
    },
  },
  {
    name: 'fenced-read-does-not-raise-highest-token',
    description:
      'Only writes raise the highest seen fencing token, so a former holder can overwrite a value that the new holder has already read.',
    source: "Concord's checklist: reads are fenced like writes; the storage check of Kleppmann 2016 covers only writes",
    edits: [
      {
        file: GROUP_MACHINE_FILE,
        before: `    const fence = this.#applyFence(envelope, at);
    if (isOutcome(fence)) return fence;
    const outcome = this.#execute(envelope, at, fence !== undefined);`,
        after: `    const fence = this.#operations.find(envelope.operation)?.kind === 'read' ? undefined : this.#applyFence(envelope, at);
    if (isOutcome(fence)) return fence;
    const outcome = this.#execute(envelope, at, envelope.fence !== '');`,
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/fences-locks.ci.test.ts',
      title: "accepts the current holder's token, and rejects a previous holder's token",
    },
  },
  {
    name: 'highest-fencing-token-dropped-early',
    description:
      "A lock's highest seen fencing token is discarded while an older token above the low-water mark can still arrive.",
    source: "Concord's checklist: only tokens below the low-water mark are discarded",
    edits: [
      {
        file: FENCES_FILE,
        before: 'if (token >= floor) return;',
        after: 'if (token < 0 || floor < 0) return;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/fences.ci.test.ts',
      title: 'restores seen tokens, the low-water mark and fenced waiters from stored rows',
    },
  },
  {
    name: 'fence-low-water-mark-above-held-token',
    description:
      'The low-water mark of fencing tokens ignores locks that are still held, so a long-time holder is fenced out.',
    source: "Concord's checklist: the low-water mark is the lowest token of any held lock",
    edits: [
      {
        file: LOCKS_FILE,
        before: 'return Math.min(this.#tables.lowestHeldToken(), appliedIndex + 1);',
        after: 'return appliedIndex + 1;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/locks/locks-queries.test.ts',
      title: 'reports the lowest held token, so that shards can discard older fences',
    },
  },
  {
    name: 'fence-exemption-ends-while-held',
    description:
      'A leader whose replica of `c` lags ends the exemption of a token that it does not know yet, so a current holder is fenced out.',
    source: "Concord's checklist: only a token that is never held again can lose its exemption",
    edits: [
      {
        file: 'node/replication/leader/fence-pruner.ts',
        before: 'if (token <= index && !held.has({ lock, token }))',
        after: 'if (index > 0 && !held.has({ lock, token }))',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/fences-locks.ci.test.ts',
      title: 'accept held tokens and reject superseded ones, with lagging views and late entries',
    },
  },
  {
    name: 'fence-exemption-revives-superseded-token',
    description:
      'A late entry exempts a token whose successor has been pruned, so a former holder overwrites the work of a later one.',
    source: "Concord's checklist: an exemption must precede the low-water mark that passes its token",
    edits: [{ file: FENCES_FILE, before: 'token >= oldFloor && token >', after: 'token >' }],
    caughtBy: {
      file: 'test/unit/node/engine/fences.ci.test.ts',
      title: 'exempts no token that the low-water mark has already passed',
    },
  },
  {
    name: 'fence-rejects-repeated-token',
    description:
      'A fencing token is rejected as stale once it has been seen, so a holder can send only one fenced command.',
    source: "Concord's checklist: a token is rejected only if it is lower than the highest seen token",
    edits: [
      {
        file: FENCES_FILE,
        before: 'if (token < highest) return',
        after: 'if (token <= highest) return',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/engine/fences-locks.ci.test.ts',
      title: 'rejects all waiters with a stale token together, so that removing one does not grant the lock to another',
    },
  },
];

const LOCK_CLIENT_MUTATIONS: readonly Mutation[] = [
  {
    name: 'holder-not-notified-of-lease-expiry',
    description:
      'The client library does not notify lock holders when their session may have ended, so a holder keeps working concurrently with the next holder.',
    source: 'etcd issue 10811 and consul issue 9788: two holders, because the first was not notified of its loss',
    edits: [
      {
        file: SESSION_FILE,
        before: '    for (const watcher of this.#watchers) watcher.onSessionSuspended?.();\n',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/locks/client-locks-lost.test.ts',
      title: 'reports the loss no later than the earliest time at which the lease can expire',
    },
  },
  {
    name: 'signal-not-aborted-on-loss',
    description:
      'A lock handle is marked as lost but its abort signal does not fire, so code that watches the signal keeps working.',
    source: 'consuldotnet issue 4: no event for a lost lock',
    edits: [
      {
        file: SESSION_HOLDS_FILE,
        before: '      for (const { holdState } of handles) holdState.triggerAbort();',
        after: '      for (const { holdState } of handles.slice(0, -1)) holdState.triggerAbort();',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/locks/client-locks-lost.test.ts',
      title: 'reports the loss no later than the earliest time at which the lease can expire',
    },
  },
  {
    name: 'late-grant-not-released',
    description:
      'A grant that arrives after its call was cancelled is not released, so the lock stays held with no user.',
    source: 'Jepsen, etcd lock test: locks become unavailable after a client has timed out',
    edits: [
      {
        file: SESSION_HOLDS_FILE,
        before: '{ toResult: acceptOrDefer, onLateResult: discard }',
        after: '{ toResult: acceptOrDefer }',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/locks/client-semaphores.test.ts',
      title: 'releases permits that were granted to a cancelled request',
    },
  },
  {
    name: 'lost-locks-not-released',
    description:
      'Locks that are reported lost because the session was suspended are not released, so they stay held if the session survives.',
    source: 'consul issue 4902: "Lock already held" after an outage',
    edits: [{ file: SESSION_HOLDS_FILE, before: '    this.releaseLost(this.#keepGuarding(handles));\n', after: '' }],
    caughtBy: {
      file: 'test/unit/protocol/client/locks/client-locks-lost.test.ts',
      title: 'releases the lost lock before acquiring a new lock, if the session has survived',
    },
  },
  {
    name: 'grant-accepted-while-session-suspended',
    description:
      'A grant that arrives while the session is suspended is returned to the caller as if the lease were valid.',
    source: 'etcd issue 11456: the lease is not checked after the wait',
    edits: [
      {
        file: SESSION_HOLDS_FILE,
        before: 'if (this.checkLease()) return accept(response);',
        after: 'if (this.checkLease() || deadline_ms > 0) return accept(response);',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/locks/client-locks-lost.test.ts',
      title: 'returns the lock once the session lease is confirmed',
    },
  },
  {
    name: 'release-not-retried-after-timeout',
    description: "A release is not retried after its caller's timeout, so the lock stays held.",
    source: 'Jepsen, etcd lock test: unlock can also time out',
    edits: [
      {
        file: SESSION_HOLDS_FILE,
        before: 'mustRun: true,',
        after: "mustRun: name === 'lock.convert',",
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/client/locks/client-with-lock.test.ts',
      title: 'resolves even if the release cannot be confirmed, because the lock was held throughout the callback',
    },
  },
];

export const LOCK_MUTATIONS: readonly Mutation[] = [
  ...HOLDER_MUTATIONS,
  ...WAITER_MUTATIONS,
  ...FENCING_MUTATIONS,
  ...LOCK_CLIENT_MUTATIONS,
];
