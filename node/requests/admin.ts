/** Handles admin requests, such as `status`, `log` and `transfer`. They address one node and are not replicated. */

import { FieldError, flag, list, orNull, text, u53 } from '../../protocol/encoding/fields.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { SEARCH_TEXT_LENGTH_MAX, SEARCH_TEXTS_MAX } from '../../protocol/schema/compaction.js';
import type { ComparisonResult } from '../../protocol/schema/node-state.js';
import { encodeQuorumReport, type QuorumReport } from '../../protocol/schema/quorum.js';
import type { RaftMessageReport } from '../../protocol/schema/raft-messages.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import type { RequestTimings } from '../../protocol/schema/trace-data.js';
import { ownValue } from '../../protocol/util/records.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import { isCacheAdminRequest } from '../cache/admin-requests.js';
import { type FaultCommand, type FaultInjection, isFaultCommand } from '../faults/injection.js';
import { isFileAdminRequest } from '../files/file-admin.js';
import { type Requester, RequestTrace, sendFailure } from '../network/client.js';
import { decodeConfiguration } from '../raft/configuration.js';
import { type EntryBatch, forEachEntry, lastIndexOf } from '../raft/entry-batch.js';
import { CONFIGURATION_ENTRY, type Configuration, NOOP_ENTRY } from '../raft/types.js';
import type { Replica } from '../replication/replicas/replica.js';
import { explainEntry } from '../state-machine/explain.js';
import type { SkippedEntry } from '../storage/identity.js';
import { INVITED_COMMAND } from './admin-permissions.js';
import type { Compactor } from './compaction.js';
import { withLeaderHint } from './redirects.js';
import { WorkBudget } from './work-budget.js';

const LOG_ROWS_MAX = 500;
/** Maximum wait for a leadership transfer. By then the Raft core has aborted it, and a retry can succeed. */
const TRANSFER_WAIT_MS_MAX = 5000;

/** The share of its request's timeout after which `prune_tokens` reports the Raft groups that have finished. */
const PRUNE_TIME_SHARE = 0.9;

/** Longest time that the node spends on consecutive admin requests before it rejects further ones as OVERLOADED. */
const ADMIN_BURST_MS = 250;

type AdminRequestArgument = Readonly<Record<string, unknown>>;

/** Sends the response to an admin request. `value` is ignored if there is an error. */
export type AdminResponder = (error: Error | null, value: unknown) => void;

export interface ReplicaSource {
  replica(group: string): Replica | undefined;
  notLeaderError(replica: Replica): ConcordError;
}

export interface AdminHost extends ReplicaSource {
  readonly self: string;
  now(): number;
  /** Reads an entry batch from disk. `done` gets null if the batch was compacted before it could be read. */
  loadBatch(batch: EntryBatch, done: (bytes: Buffer | null) => void): void;
  /** Returns the index of a Raft group's newest flushed checkpoint, or 0 if there is none. */
  checkpointIndex(group: string): number;
  /** Reports an exception, and returns the error for the request that caused it. */
  reportException(what: string, error: unknown): ConcordError;
  /** Compares the replicas of a Raft group that this node leads. `deadline` is in monotonic ms. @throws ConcordError */
  compareReplicas(
    replica: Replica,
    deadline: number,
    done: (error: ConcordError | null, result: ComparisonResult | null) => void,
  ): void;
  /** Skips the log entry at which the replicas of a Raft group have stopped. @throws ConcordError INVALID */
  skip(replica: Replica, index: number, force: boolean, done: (entry: SkippedEntry) => void): void;
  /** Returns the node's status, as far as `user` may see it. */
  status(user: string | undefined): unknown;
  /** Starts or prolongs the recording of a replica's messages, and returns the records from the number `from` on. */
  readMessages(replica: Replica, from: number): RaftMessageReport;
  reportQuorum(groups: readonly string[]): QuorumReport;
  /** Returns one page of the sessions whose IDs are greater than `after`. Only for the leader of group `c`. */
  listSessions(after: number): unknown;
  /** Reports the clients that are connected to this node as `user`. */
  listLogins(user: string, done: AdminResponder): void;
  /** Returns all matching metrics, or the page at `from`. @throws ConcordError INVALID if they exceed one response */
  metrics(pattern: string, from: number | null, user: string | undefined): unknown;
  /** Describes the placement of all shards, or explains that of the named queue. @throws ConcordError NOT_FOUNDED */
  describePlacement(name: string): unknown;
  /** Handles an admin request for this node's cache. @throws FieldError */
  handleCache(
    command: string,
    argument: AdminRequestArgument,
    deadline_ms: number,
    done: (value: unknown) => void,
  ): void;
  /** Handles an admin request that checks or repairs the file contents on this node. */
  handleFiles(command: string, argument: AdminRequestArgument, done: AdminResponder): void;
  /** Handles the request of an invited machine for the certificate and settings that it needs to join. */
  handleInvitation(argument: AdminRequestArgument, done: AdminResponder): void;
  /** Returns this node's certificate files, including the private key, or replaces them. */
  handleCertificate(argument: AdminRequestArgument, done: AdminResponder): void;
  /** Returns a piece of a backup: state of a Raft group, or a chunk of a file. */
  handleBackup(argument: AdminRequestArgument, deadline_ms: number, done: AdminResponder): void;
  /** Runs a step of skipping time. @throws ConcordError NOT_TEMPORARY */
  handleAdvance(argument: AdminRequestArgument, deadline_ms: number, done: (value: unknown) => void): void;
  /** Discards the fencing tokens of released locks. `done` gets the Raft groups in which this leader has finished. */
  pruneTokens(deadline: number, done: (groups: string[]) => void): void;
  readonly compactor: Pick<Compactor, 'start' | 'state' | 'readReport'>;
  wake(): void;
  readonly faults?: FaultInjection | undefined;
  onFaultsChanged?(command: string): void;
}

interface PendingTransfer {
  readonly replica: Replica;
  readonly to: string;
  readonly respond: AdminResponder;
  readonly deadline: number;
}

interface LogEntryRow {
  readonly index: number;
  readonly term: number;
  readonly kind: string;
  readonly session: number | null;
  readonly command: string;
  readonly bytes: number;
  readonly on: string[];
  readonly summary: string;
  /** True for a retry of a command that had already run, which therefore had no second effect. */
  readonly deduplicated: boolean;
}

const idField = text(LIMITS.id_length_max);
const nameField = text(LIMITS.name_length_max);
const groupField = text(LIMITS.group_length_max);
const groupsField = list(groupField, LIMITS.groups_max);
const searchTextsField = list(text(SEARCH_TEXT_LENGTH_MAX), SEARCH_TEXTS_MAX);

export class AdminHandler {
  readonly #host: AdminHost;
  readonly #budget = new WorkBudget(() => this.#host.now(), ADMIN_BURST_MS);
  #transfers: PendingTransfer[] = [];

  constructor(host: AdminHost) {
    this.#host = host;
  }

  /** Always responds to the client, immediately or later. */
  handle(client: Requester, message: MessageOf<'admin'>): void {
    const { word: command, correlation } = message;
    const respond: AdminResponder = (error, value) => {
      if (error === null) client.respond({ kind: 'answer', correlation, value });
      else sendFailure(client, correlation, this.#errorFor(command, error));
    };
    try {
      // Status and metrics take milliseconds each, and a client can pipeline thousands of requests.
      if (this.#budget.isExhausted)
        throw new ConcordError('OVERLOADED', 'too many concurrent admin requests: retry shortly');
      this.#budget.spend(() => this.#dispatch(client, message, respond));
    } catch (error) {
      sendFailure(client, correlation, this.#errorFor(command, error));
    }
  }

  #dispatch(
    client: Requester,
    { word: command, argument: rawArgument, deadline_ms }: MessageOf<'admin'>,
    respond: AdminResponder,
  ): void {
    const host = this.#host;
    const argument = asRecord(rawArgument);
    if (command === 'status') respond(null, host.status(client.user));
    else if (command === 'quorum')
      respond(null, encodeQuorumReport(host.reportQuorum(groupsField.check(argument['groups']))));
    else if (command === 'sessions') {
      requireLeader(host, COORDINATION_GROUP);
      respond(null, host.listSessions(u53.check(argument['after'] ?? 0)));
    } else if (command === 'logins') host.listLogins(nameField.check(argument['user']), respond);
    else if (command === 'metrics') {
      const pattern = nameField.check(argument['pattern'] ?? '');
      respond(null, host.metrics(pattern, orNull(u53).check(argument['from'] ?? null), client.user));
    } else if (command === 'ring') respond(null, host.describePlacement(nameField.check(argument['name'] ?? '')));
    else if (command === 'log') this.#readLog(argument, respond);
    else if (command === 'messages') {
      const replica = requireReplica(host, groupField.check(argument['group']));
      respond(null, host.readMessages(replica, u53.check(argument['from'] ?? 0)));
    } else if (command === 'trace') this.#trace(client, argument, respond);
    else if (command === 'compare') this.#compare(argument, deadline_ms, respond);
    else if (command === 'skip') this.#skip(argument, respond);
    else if (command === 'transfer') this.#transfer(argument, Math.min(deadline_ms, TRANSFER_WAIT_MS_MAX), respond);
    else if (command === INVITED_COMMAND) host.handleInvitation(argument, respond);
    else if (command === 'certificate') host.handleCertificate(argument, respond);
    else if (command === 'backup') host.handleBackup(argument, deadline_ms, respond);
    else if (command === 'advance') host.handleAdvance(argument, deadline_ms, (value) => respond(null, value));
    else if (command === 'prune_tokens')
      host.pruneTokens(host.now() + deadline_ms * PRUNE_TIME_SHARE, (groups) => respond(null, groups));
    else if (command === 'compact' || command === 'compaction') {
      if (command === 'compact') this.#compact(argument);
      respond(null, host.compactor.state);
    } else if (command === 'findings')
      respond(null, host.compactor.readReport(nameField.check(argument['search']), u53.check(argument['from'] ?? 0)));
    else if (isCacheAdminRequest(command))
      host.handleCache(command, argument, deadline_ms, (value) => respond(null, value));
    else if (isFileAdminRequest(command)) host.handleFiles(command, argument, respond);
    else if (isFaultCommand(command)) this.#handleFault(command, argument, respond);
    else throw new ConcordError('UNKNOWN_COMMAND', `unknown admin request ${command}`);
  }

  #errorFor(command: string, error: unknown): ConcordError {
    if (error instanceof FieldError) return new ConcordError('INVALID', `${command}: ${error.message}`);
    return error instanceof ConcordError ? error : this.#host.reportException(command, error);
  }

  /** Responds to leadership transfers that have completed or timed out. Called at the end of each loop iteration. */
  checkTransfers(now: number): void {
    if (this.#transfers.length === 0) return;
    this.#transfers = this.#transfers.filter(({ replica: { raft }, to, respond, deadline }) => {
      if (raft.leader === to) respond(null, { group: raft.id, from: this.#host.self, to, term: raft.term });
      else if (now < deadline) return true;
      else respond(new ConcordError('TRANSFER_FAILED', `${to} did not become leader of ${raft.id} in time`), null);
      return false;
    });
  }

  deadline(): number {
    return this.#transfers.reduce((earliest, { deadline }) => Math.min(earliest, deadline), Number.POSITIVE_INFINITY);
  }

  #handleFault(command: FaultCommand, argument: AdminRequestArgument, respond: AdminResponder): void {
    const { faults, self } = this.#host;
    if (faults === undefined)
      throw new ConcordError('FAULTS_OFF', `${self} was started without --faults`, { details: { node: self } });
    const forceTimeout = (group: string) => {
      requireReplica(this.#host, group).raft.forceElectionTimeout(this.#host.now());
      this.#host.wake();
    };
    faults.runAdminRequest(command, argument, forceTimeout, (error, value) => {
      respond(error, value);
      this.#host.onFaultsChanged?.(command);
    });
  }

  #compact(argument: AdminRequestArgument): void {
    const purge = flag.check(argument['purge'] ?? false);
    const texts = searchTextsField.check(argument['absent'] ?? []);
    if (texts.includes('') || (texts.length > 0 && !purge))
      throw new FieldError('`absent` needs `purge`, and none of its texts can be empty');
    const search = texts.length === 0 ? undefined : { id: nameField.check(argument['search']), texts };
    this.#host.compactor.start(purge, u53.check(argument['waited_ms'] ?? 0), search);
  }

  #compare(argument: AdminRequestArgument, deadline_ms: number, respond: AdminResponder): void {
    const replica = requireLeader(this.#host, groupField.check(argument['group']));
    const notLeader = () => this.#host.notLeaderError(replica);
    this.#host.compareReplicas(replica, this.#host.now() + deadline_ms, (error, result) =>
      respond(error && withLeaderHint(error, notLeader), { group: replica.raft.id, ...result }),
    );
  }

  #skip(argument: AdminRequestArgument, respond: AdminResponder): void {
    const replica = requireReplica(this.#host, groupField.check(argument['group']));
    const operation = replica.stopped?.operation;
    const entryIndex = u53.check(argument['index']);
    const force = flag.check(argument['force'] ?? false);
    this.#host.skip(replica, entryIndex, force, ([group, index, term]) =>
      respond(null, { group, index, term, operation }),
    );
  }

  #transfer(argument: AdminRequestArgument, deadline_ms: number, respond: AdminResponder): void {
    const replica = requireLeader(this.#host, groupField.check(argument['group']));
    const to = idField.check(argument['to']);
    if (to === this.#host.self) throw new ConcordError('ALREADY', `${to} is already the leader of ${replica.raft.id}`);
    if (!replica.raft.transferLeadership(to, this.#host.now()))
      throw new ConcordError(
        'TRANSFER_FAILED',
        `${to} cannot lead ${replica.raft.id} now: it is not a voter, is lagging or is unresponsive, or another leadership transfer is in progress`,
      );
    this.#transfers.push({ replica, to, respond, deadline: this.#host.now() + deadline_ms });
    this.#host.wake();
  }

  #readLog(argument: AdminRequestArgument, respond: AdminResponder): void {
    const replica = requireReplica(this.#host, groupField.check(argument['group']));
    const count = Math.min(LOG_ROWS_MAX, u53.check(argument['count']));
    const { log } = replica.raft;
    const from = Math.max(1, argument['from'] == null ? log.last - count + 1 : u53.check(argument['from']));
    // A single row represents all compacted entries.
    const to = Math.min(log.last, Math.max(from, log.first) + count - 1);
    const matches = replica.raft.isLeader ? replica.raft.matchIndexes() : { [this.#host.self]: log.durable };
    const holders = (index: number) =>
      Object.keys(matches)
        .filter((id) => (ownValue(matches, id) ?? 0) >= index)
        .sort();
    const rows: LogEntryRow[] = [];
    const end = () => {
      const retained = rows.filter(({ index }) => index >= log.first);
      respond(null, from < log.first ? [this.#compactedRow(replica), ...retained] : retained);
    };
    const next = (index: number): void => {
      const batch = index > to ? undefined : log.batchAt(index);
      if (batch === undefined) {
        end();
        return;
      }
      const read = (bytes: Buffer | null) => {
        if (bytes !== null)
          forEachEntry(bytes, index, Math.min(to, lastIndexOf(batch)), (entryIndex, entry) => {
            const { summary, ...released } = describeEntry(entry);
            const deduplicated = replica.machine.deduplicatedIndexes.has(entryIndex);
            rows.push({
              index: entryIndex,
              term: batch.term,
              ...released,
              on: holders(entryIndex),
              summary,
              deduplicated,
            });
          });
        next(Math.max(lastIndexOf(batch) + 1, log.first));
      };
      if (batch.bytes === null) this.#host.loadBatch(batch, read);
      else read(batch.bytes);
    };
    next(Math.max(from, log.first));
  }

  #compactedRow({ raft }: Replica): LogEntryRow {
    const { start } = raft.log;
    const checkpoint = this.#host.checkpointIndex(raft.id);
    const command = `entries up to ${start.index} were compacted; the checkpoint at ${checkpoint} replaces them`;
    const { index, term } = start;
    return {
      index,
      term,
      kind: 'released',
      session: null,
      command,
      bytes: 0,
      on: [],
      summary: command,
      deduplicated: false,
    };
  }

  /**
   * Reports the timings of a log entry, or of a request that this client is about to send, once it has a response. The
   * times are on this node's clock, so only differences between them are meaningful on other machines.
   */
  #trace(client: Requester, argument: AdminRequestArgument, respond: AdminResponder): void {
    const { now } = this.#host;
    if (argument['group'] !== undefined) {
      const { raft } = requireReplica(this.#host, groupField.check(argument['group']));
      respond(null, raft.entryTimes(u53.check(argument['index'])));
      return;
    }
    const arrived = now();
    const traced = new RequestTrace(() => {
      const { awaitedMember, wroteToDisk, hops } = traced;
      respond(null, {
        arrived,
        answered: now(),
        by: awaitedMember,
        stored: wroteToDisk,
        hops: hops?.hops ?? [],
      } satisfies RequestTimings);
    });
    client.startTrace(u53.check(argument['request']), traced);
  }
}

function requireReplica(source: ReplicaSource, group: string): Replica {
  const replica = source.replica(group);
  if (replica === undefined) throw new ConcordError('NO_SUCH_GROUP', `this node has no Raft group ${group}`);
  return replica;
}

/** @throws ConcordError if this node does not lead the Raft group */
export function requireLeader(source: ReplicaSource, group: string): Replica {
  const replica = requireReplica(source, group);
  if (!replica.raft.isLeader) throw source.notLeaderError(replica);
  return replica;
}

function describeEntry(entry: Buffer): Pick<LogEntryRow, 'kind' | 'session' | 'command' | 'bytes' | 'summary'> {
  if (entry[0] === NOOP_ENTRY) {
    const command = 'a new leader begins its term';
    return { kind: 'noop', session: null, command, bytes: 0, summary: command };
  }
  if (entry[0] === CONFIGURATION_ENTRY) {
    const command = entry.toString('utf8', 1);
    const summary = summarizeConfiguration(decodeConfiguration(entry.subarray(1)));
    return { kind: 'configuration', session: null, command, bytes: entry.length - 1, summary };
  }
  const { kind, session, command, bytes, summary } = explainEntry(entry);
  return { kind, session: session === 0 ? null : session, command, bytes, summary };
}

function summarizeConfiguration({ voters, outgoing, learners }: Configuration): string {
  const joint = outgoing.length === 0 ? '' : ` (jointly with ${outgoing.join(' ')})`;
  return `membership: voters ${voters.join(' ')}${joint}${learners.length === 0 ? '' : `, learners ${learners.join(' ')}`}`;
}

function asRecord(value: unknown): AdminRequestArgument {
  return typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as AdminRequestArgument) : {};
}
