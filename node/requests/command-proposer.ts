/** Makes the last checks of a command, and passes its log entry to the replica. */
import { ConcordError } from '../../protocol/errors.js';
import { findOperation, OPERATIONS, traitsOf } from '../../protocol/schema/operations.js';
import { CACHE_SESSION_TTL_MS } from '../../protocol/schema/services/cache.js';
import { decodeEnvelope, encodeEnvelope } from '../../protocol/wire/envelope.js';
import { NULL_VALUE } from '../engine/fast-codec.js';
import {
  ENTRY_KINDS,
  encodeChunkReaderEntry,
  encodeCombinedCommandEntry,
  encodeFirstCommandEntry,
} from '../engine/log-entries.js';
import { RULES_V8 } from '../engine/rules.js';
import type { LogPosition } from '../engine/service.js';
import { UNSEQUENCED_SINCE } from '../engine/unsequenced.js';
import { sendFailure } from '../network/client.js';
import { outdatedMemberError } from '../network/entry-versions.js';
import type { Proposal } from '../raft/types.js';
import type { Groups } from '../replication/groups/groups.js';
import { type CommandWaiter, type Replica, toProposal } from '../replication/replicas/replica.js';
import { LINE_PEEK } from '../services/cache/line-request.js';
import { DEFERRED_CLOSE_SINCE, SESSION_USER_SINCE } from '../services/sessions/sessions.js';
import { REQUEST_OUTCOMES } from '../stats/request-counts.js';
import { isUncachedKey } from './bullmq-keys.js';
import { admitToDisk, type DiskHost } from './disk-admission.js';
import type { HeldCommands } from './held-commands.js';
import { type PendingCommand, rejectCommand } from './pending-command.js';
import { withLeaderHint } from './redirects.js';

const SESSION_OPEN = OPERATIONS['session.open'].number;
const LINE_TAKE = OPERATIONS['line.take'].number;
const QUEUE_DEQUEUE = OPERATIONS['queue.dequeue'].number;

export interface ProposerHost extends DiskHost {
  notLeaderError(replica: Replica): ConcordError;
}

/**
 * `rejected`: the client has received an error. `blocked`: the command must wait for a checkpoint. `requiredIndex`: it
 * must wait until this node has reached that log index of group `c`.
 */
export type ProposalOutcome = 'proposed' | 'rejected' | 'blocked' | { readonly requiredIndex: number };

export class CommandProposer {
  readonly #host: ProposerHost;
  readonly #groups: Groups;
  readonly #coordination: Replica;
  readonly #held: HeldCommands<PendingCommand>;

  /** A command takes the commands of its session in `held` along into its log entry. */
  constructor(host: ProposerHost, groups: Groups, held: HeldCommands<PendingCommand>) {
    this.#host = host;
    this.#groups = groups;
    this.#coordination = groups.coordination;
    this.#held = held;
  }

  /** Returns `blocked` only if `canWait`. */
  tryPropose(command: PendingCommand, now: number, canWait = false): ProposalOutcome {
    const {
      client,
      correlation,
      session,
      operation,
      replacedOperation,
      needsSpace,
      requiredSession,
      bytes,
      replica,
      arrivedAt,
      deadline,
    } = command;
    const { machine, raft } = replica;
    const notLeader = () => this.#host.notLeaderError(replica);
    const onFailure = (error: ConcordError) => sendFailure(client, correlation, withLeaderHint(error, notLeader));
    const waiter = {
      client,
      correlation,
      session,
      operation: replacedOperation || operation,
      batchOperations: command.batchOperations,
      arrivedAt,
      reject: onFailure,
    };
    const hasLane = session === 0 || machine.hasLane(session);
    // For a session's first command in this group, this node's replica of group `c` must show that the session is open.
    const knownIndex = this.#coordination.readableIndex;
    const requiredIndex = Math.max(requiredSession, hasLane ? 0 : Math.max(session, machine.sessionSweepIndex));
    const remaining_ms = deadline - now;
    const version = this.#requiredEntryVersion(command);
    const outdated = replica.findOutdatedMember(version);
    if (!raft.isLeader) return rejectCommand(command, notLeader());
    if (outdated !== '') return rejectCommand(command, outdatedMemberError(outdated));
    if (remaining_ms < 0 || (remaining_ms === 0 && requiredIndex > knownIndex)) {
      const timeout = `timed out waiting for this node to learn of session ${Math.max(session, requiredSession)}`;
      const cause = `: this node, the leader of Raft group ${raft.id}, is cut off from Raft group ${this.#coordination.raft.id}`;
      const message = timeout + (this.#coordination.raft.leader === '' ? cause : '');
      return rejectCommand(command, new ConcordError('DEADLINE', message));
    }
    if (requiredIndex > knownIndex) return { requiredIndex };
    if (this.mustPeek(command)) {
      const peek = encodeEnvelope({ ...decodeEnvelope(bytes), ...LINE_PEEK });
      return this.tryPropose({ ...command, operation: LINE_PEEK.operation, bytes: peek }, now);
    }
    if (client.user !== undefined && session > 0 && this.#groups.sessions.userOf(session) !== client.user)
      return rejectCommand(command, this.#ownershipError(session, client.user));
    const spaceError = needsSpace ? admitToDisk(this.#host, command) : undefined;
    if (spaceError === 'backlog') return canWait ? 'blocked' : rejectCommand(command, backlogError());
    if (spaceError !== undefined) return rejectCommand(command, spaceError);
    const held = hasLane ? this.#held.takeAll(command) : undefined;
    if (held !== undefined) proposeCombined(held, command, waiter, version);
    else if (hasLane) propose(command, { kind: ENTRY_KINDS.command, payload: bytes, version }, waiter);
    else if (this.#groups.sessions.isOpen(session))
      propose(command, toProposal(encodeFirstCommandEntry(knownIndex, bytes), version), waiter);
    else return rejectCommand(command, new ConcordError('SESSION_EXPIRED', `session ${session} has ended`));
    return 'proposed';
  }

  /**
   * True for a `line.take` that must not be granted. A cache that misses a recall serves its copy until its lease ends,
   * so a writer would wait for the session's whole TTL. Only group `c` stores the TTL, so the shard cannot decide this.
   * Some keys of BullMQ are never granted, whatever the TTL.
   */
  mustPeek({ operation, session, replica, bytes }: PendingCommand): boolean {
    return (
      operation === LINE_TAKE &&
      ((this.#groups.sessions.find(session)?.ttl_ms ?? 0) > CACHE_SESSION_TTL_MS ||
        (!replica.suspended && isUncachedKey(replica.machine, decodeEnvelope(bytes).name)))
    );
  }

  #ownershipError(session: number, user: string): ConcordError {
    if (!this.#groups.sessions.isOpen(session))
      return new ConcordError('SESSION_EXPIRED', `session ${session} has ended`);
    return new ConcordError('FORBIDDEN', `session ${session} does not belong to user ${user}`);
  }

  #requiredEntryVersion({ client, operation, session, closedSession, isUnsequenced }: PendingCommand): number {
    if (isUnsequenced) return UNSEQUENCED_SINCE;
    if (operation === SESSION_OPEN && client.user !== undefined) return SESSION_USER_SINCE;
    return closedSession > 0 && this.#groups.sessions.shouldDeferClose(closedSession, session)
      ? DEFERRED_CLOSE_SINCE
      : (findOperation(operation)?.operation.since ?? 1);
  }
}

/** Only the connection shows whether a consumer can download chunks, so the leader logs that once for each session. */
function propose(
  { client, session, operation, replica }: PendingCommand,
  proposal: Proposal,
  waiter: CommandWaiter,
): void {
  const isNewReader =
    client.acceptsChunkedValues &&
    (traitsOf(operation).reservesMessages || operation === QUEUE_DEQUEUE) &&
    !replica.machine.isChunkReader(session);
  if (isNewReader) {
    const entry = encodeChunkReaderEntry(Buffer.concat([Buffer.of(proposal.kind), proposal.payload]));
    replica.propose(toProposal(entry, Math.max(proposal.version ?? 1, RULES_V8)), waiter);
  } else replica.propose(proposal, waiter);
}

/** Proposes unsequenced commands and the next command of their session as one log entry. */
function proposeCombined(
  held: readonly PendingCommand[],
  command: PendingCommand,
  waiter: CommandWaiter,
  version: number,
): void {
  const { replica, bytes } = command;
  const entry = encodeCombinedCommandEntry([...held.map((command) => command.bytes), bytes]);
  const onApplied = ({ term, index }: LogPosition) => {
    for (const { client, correlation, operation } of held) {
      replica.counts.commands.increment(operation, REQUEST_OUTCOMES.done);
      client.respond({ kind: 'reply', correlation, group: replica.raft.id, term, index, ok: true, result: NULL_VALUE });
    }
  };
  const reject = (error: ConcordError) => {
    for (const command of held) rejectCommand(command, error);
    waiter.reject(error);
  };
  propose(command, toProposal(entry, Math.max(version, UNSEQUENCED_SINCE)), { ...waiter, onApplied, reject });
}

function backlogError(): ConcordError {
  return new ConcordError('OVERLOADED', 'the leader has little disk space and is freeing its log: retry shortly');
}
