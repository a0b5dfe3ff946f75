/** Questions to and orders for one node: `status`, `log`, `transfer`, `trace`, `sessions`, `metrics`, `ring`, `cache`, `lines`, `evict`, `verify`, `repair`, `scrub`, `backup`, `invited`, `certificate`, `compare`, `skip`. Not part of any replicated state. */

import { ConcordError } from '../../protocol/errors.js';
import { FieldError, flag, orNull, text, u53 } from '../../protocol/fields.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { LIMITS } from '../../protocol/limits.js';
import type { MessageOf } from '../../protocol/messages.js';
import type { ComparisonResult } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';
import type { RequestTimings } from '../../protocol/told.js';
import { isCacheAdminRequest } from '../cache/orders.js';
import { type FaultCommand, type FaultInjection, isFaultCommand } from '../faults/injection.js';
import { isFileAdminRequest } from '../files/words.js';
import { type Client, RequestTrace, sendFailure } from '../network/client.js';
import { type EntryBatch, forEachEntry, lastIndexOf } from '../raft/run.js';
import { CONFIGURATION_ENTRY, NOOP_ENTRY } from '../raft/types.js';
import type { Replica } from '../replicas/replica.js';
import { explainEntry } from '../services/explain.js';
import type { SkippedEntry } from '../storage/identity.js';
import { INVITED } from './needs.js';
import { withLeader } from './redirects.js';
import { WorkBudget } from './work-budget.js';

/** Rows of one `log` answer. */
const LOG_ROWS_MAX = 500;
/** Longer than this no transfer is waited for, ms: the core has given it up by then, and one who asks again may succeed. */
const TRANSFER_MS_MAX = 5000;

/** Longest time for which admin requests are handled back to back, ms. */
const BURST_MS = 250;

type Argument = Readonly<Record<string, unknown>>;

/** Sends the response to an admin request. `value` is ignored if there is an error. */
export type Respond = (error: Error | null, value: unknown) => void;

export interface ReplicaSource {
  replica(group: string): Replica | undefined;
  notLeaderError(replica: Replica): ConcordError;
}

/** What the words need of their node. */
export interface AdminHost extends ReplicaSource {
  readonly self: string;
  now(): number;
  /** Reads a run from disk; null when it was given back meanwhile. */
  load(run: EntryBatch, done: (bytes: Buffer | null) => void): void;
  /** Index of the newest flushed checkpoint of a group; 0 while there is none. */
  checkpoint(group: string): number;
  /** Reports an exception, and returns the error for the request that caused it. */
  failed(what: string, error: unknown): ConcordError;
  /** Compares the replicas of a group that this node leads. `deadline`: monotonic ms. @throws ConcordError */
  compare(
    replica: Replica,
    deadline: number,
    done: (error: ConcordError | null, result: ComparisonResult | null) => void,
  ): void;
  /** Skips the entry at which the replicas of a group have stopped. @throws ConcordError INVALID */
  skip(replica: Replica, index: number, force: boolean, done: (entry: SkippedEntry) => void): void;
  status(): unknown;
  /** Rows of `sessions` whose ids are greater than `after`, as many as one answer holds; the leader of `c` knows them. */
  sessions(after: number): unknown;
  /**
   * Rows of the metrics whose names the pattern means: all of them, or with `from` the page that begins there.
   * @throws ConcordError INVALID when all are too many
   */
  metrics(pattern: string, from: number | null): unknown;
  /** How the shards lie on the members, or why the queue of that name is where it is. @throws ConcordError NOT_FOUNDED */
  ring(name: string): unknown;
  /** Carries an order for the cache out. @throws FieldError */
  cache(word: string, argument: Argument, deadline_ms: number, done: (value: unknown) => void): void;
  /** Looks at the bytes of files here. */
  files(word: string, argument: Argument, done: Respond): void;
  /** What a machine needs that was invited to become a node. */
  invited(argument: Argument, done: Respond): void;
  /** Tells the certificate of this node with its key, or has other files take their place. */
  certificate(argument: Argument, done: Respond): void;
  /** Gives what a backup is made of. */
  backup(argument: Argument, deadline_ms: number, done: Respond): void;
  wake(): void;
  /** Absent on a node that was started without. */
  readonly faults?: FaultInjection | undefined;
  /** Faults came or went. */
  broken?(word: string): void;
}

interface PendingTransfer {
  readonly replica: Replica;
  readonly to: string;
  readonly respond: Respond;
  readonly deadline: number;
}

interface LogRow {
  readonly index: number;
  readonly term: number;
  readonly kind: string;
  readonly session: number | null;
  readonly command: string;
  readonly bytes: number;
  readonly on: string[];
}

const idText = text(LIMITS.id_length_max);
const nameText = text(LIMITS.name_length_max);
const groupText = text(LIMITS.group_length_max);

export class Admin {
  readonly #host: AdminHost;
  readonly #budget = new WorkBudget(() => this.#host.now(), BURST_MS);
  #transfers: PendingTransfer[] = [];

  constructor(host: AdminHost) {
    this.#host = host;
  }

  /** Answers, now or later, in every case. */
  ask(client: Client, message: MessageOf<'admin'>): void {
    const { word, correlation } = message;
    const respond: Respond = (error, value) => {
      if (error === null) client.respond({ kind: 'answer', correlation, value });
      else sendFailure(client, correlation, this.#errorFor(word, error));
    };
    try {
      // Status and metrics take milliseconds each, and a client can pipeline thousands of requests.
      if (this.#budget.isExhausted)
        throw new ConcordError('OVERLOADED', 'too many concurrent admin requests: retry shortly');
      this.#budget.spend(() => this.#dispatch(client, message, respond));
    } catch (error) {
      sendFailure(client, correlation, this.#errorFor(word, error));
    }
  }

  #dispatch(client: Client, { word, argument: given, deadline_ms }: MessageOf<'admin'>, respond: Respond): void {
    const host = this.#host;
    const argument = asRecord(given);
    if (word === 'status') respond(null, host.status());
    else if (word === 'sessions') {
      ledReplicaOf(host, COORDINATION_GROUP);
      respond(null, host.sessions(u53.check(argument['after'] ?? 0)));
    } else if (word === 'metrics') {
      const pattern = nameText.check(argument['pattern'] ?? '');
      respond(null, host.metrics(pattern, orNull(u53).check(argument['from'] ?? null)));
    } else if (word === 'ring') respond(null, host.ring(nameText.check(argument['name'] ?? '')));
    else if (word === 'log') this.#log(argument, respond);
    else if (word === 'trace') this.#trace(client, argument, respond);
    else if (word === 'compare') this.#compare(argument, deadline_ms, respond);
    else if (word === 'skip') this.#skip(argument, respond);
    else if (word === 'transfer') this.#transfer(argument, Math.min(deadline_ms, TRANSFER_MS_MAX), respond);
    else if (word === INVITED) host.invited(argument, respond);
    else if (word === 'certificate') host.certificate(argument, respond);
    else if (word === 'backup') host.backup(argument, deadline_ms, respond);
    else if (isCacheAdminRequest(word)) host.cache(word, argument, deadline_ms, (value) => respond(null, value));
    else if (isFileAdminRequest(word)) host.files(word, argument, respond);
    else if (isFaultCommand(word)) this.#break(word, argument, respond);
    else throw new ConcordError('UNKNOWN_COMMAND', `unknown admin request ${word}`);
  }

  #errorFor(word: string, error: unknown): ConcordError {
    if (error instanceof FieldError) return new ConcordError('INVALID', `${word}: ${error.message}`);
    return error instanceof ConcordError ? error : this.#host.failed(word, error);
  }

  /** Looks at transfers that are under way. Called at the end of each turn. */
  turn(now: number): void {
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

  #break(word: FaultCommand, argument: Argument, respond: Respond): void {
    const { faults, self } = this.#host;
    if (faults === undefined)
      throw new ConcordError('FAULTS_OFF', `${self} was started without --faults`, { details: { node: self } });
    faults.runAdminRequest(word, argument, (error, value) => {
      respond(error, value);
      this.#host.broken?.(word);
    });
  }

  #compare(argument: Argument, deadline_ms: number, respond: Respond): void {
    const replica = ledReplicaOf(this.#host, groupText.check(argument['group']));
    const notLeader = () => this.#host.notLeaderError(replica);
    this.#host.compare(replica, this.#host.now() + deadline_ms, (error, result) =>
      respond(error && withLeader(error, notLeader), { group: replica.raft.id, ...result }),
    );
  }

  #skip(argument: Argument, respond: Respond): void {
    const replica = replicaOf(this.#host, groupText.check(argument['group']));
    const operation = replica.stopped?.operation;
    const at = u53.check(argument['index']);
    const force = flag.check(argument['force'] ?? false);
    this.#host.skip(replica, at, force, ([group, index, term]) => respond(null, { group, index, term, operation }));
  }

  #transfer(argument: Argument, deadline_ms: number, respond: Respond): void {
    const replica = ledReplicaOf(this.#host, groupText.check(argument['group']));
    const to = idText.check(argument['to']);
    if (to === this.#host.self) throw new ConcordError('ALREADY', `${to} is already the leader of ${replica.raft.id}`);
    if (!replica.raft.transferLeadership(to, this.#host.now()))
      throw new ConcordError(
        'TRANSFER_FAILED',
        `${to} cannot lead ${replica.raft.id} now: it is not a voter, is lagging or is unresponsive, or another leadership transfer is in progress`,
      );
    this.#transfers.push({ replica, to, respond, deadline: this.#host.now() + deadline_ms });
    this.#host.wake();
  }

  #log(argument: Argument, respond: Respond): void {
    const replica = replicaOf(this.#host, groupText.check(argument['group']));
    const count = Math.min(LOG_ROWS_MAX, u53.check(argument['count']));
    const { log } = replica.raft;
    const from = Math.max(1, argument['from'] == null ? log.last - count + 1 : u53.check(argument['from']));
    // Of the entries that were given back one row tells.
    const to = Math.min(log.last, Math.max(from, log.first) + count - 1);
    const matches = replica.raft.isLeader ? replica.raft.matchIndexes() : { [this.#host.self]: log.durable };
    const holders = (index: number) =>
      Object.keys(matches)
        .filter((id) => (ownValue(matches, id) ?? 0) >= index)
        .sort();
    const rows: LogRow[] = [];
    const end = () => {
      const kept = rows.filter(({ index }) => index >= log.first);
      respond(null, from < log.first ? [this.#released(replica), ...kept] : kept);
    };
    const next = (index: number): void => {
      const run = index > to ? undefined : log.batchAt(index);
      if (run === undefined) {
        end();
        return;
      }
      const read = (bytes: Buffer | null) => {
        if (bytes !== null)
          forEachEntry(bytes, index, Math.min(to, lastIndexOf(run)), (at, entry) =>
            rows.push({ index: at, term: run.term, ...explain(entry), on: holders(at) }),
          );
        next(Math.max(lastIndexOf(run) + 1, log.first));
      };
      if (run.bytes === null) this.#host.load(run, read);
      else read(run.bytes);
    };
    next(Math.max(from, log.first));
  }

  /** The row that stands for all that was given back. */
  #released({ raft }: Replica): LogRow {
    const { start } = raft.log;
    const checkpoint = this.#host.checkpoint(raft.id);
    const command = `entries up to ${start.index} were compacted; the checkpoint at ${checkpoint} replaces them`;
    return { index: start.index, term: start.term, kind: 'released', session: null, command, bytes: 0, on: [] };
  }

  /**
   * What became of an entry here; or of a request that the same client is about to send, once that is answered. A node tells its own times: no two clocks
   * agree, so only what lies between two of them means anything elsewhere.
   */
  #trace(client: Client, argument: Argument, respond: Respond): void {
    const { now } = this.#host;
    if (argument['group'] !== undefined) {
      const { raft } = replicaOf(this.#host, groupText.check(argument['group']));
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

function replicaOf(source: ReplicaSource, group: string): Replica {
  const replica = source.replica(group);
  if (replica === undefined) throw new ConcordError('NO_SUCH_GROUP', `this node has no Raft group ${group}`);
  return replica;
}

/** @throws ConcordError if this node does not lead the Raft group */
export function ledReplicaOf(source: ReplicaSource, group: string): Replica {
  const replica = replicaOf(source, group);
  if (!replica.raft.isLeader) throw source.notLeaderError(replica);
  return replica;
}

function explain(entry: Buffer): { kind: string; session: number | null; command: string; bytes: number } {
  if (entry[0] === NOOP_ENTRY)
    return { kind: 'noop', session: null, command: 'a new leader begins its term', bytes: 0 };
  if (entry[0] === CONFIGURATION_ENTRY)
    return { kind: 'configuration', session: null, command: entry.toString('utf8', 1), bytes: entry.length - 1 };
  const { kind, session, command, bytes } = explainEntry(entry);
  return { kind, session: session === 0 ? null : session, command, bytes };
}

function asRecord(value: unknown): Argument {
  return typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Argument) : {};
}
