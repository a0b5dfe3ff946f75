/**
 * Sends the requests of a backup. A Raft group counts as unavailable only if the cluster rejects its requests for the
 * whole `--timeout`. A missing response proves nothing, so a slow disk, checkpoint or link is waited for.
 */
import { createHash } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ProbeResponse } from '../../../../protocol/backup/backup-requests.js';
import { Client } from '../../../../protocol/client/cluster.js';
import type { CallResponse, Cluster } from '../../../../protocol/client/index.js';
import { problemOf } from '../../../../protocol/client/session/calls/call-errors.js';
import { ConcordError, isUnavailable } from '../../../../protocol/errors.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { formatDuration } from '../../../format/format.js';
import { advice, suggest } from '../../../syntax/advice.js';
import { BackupError } from './backup-error.js';

const RETRY_DELAY_MS = 100;
/** An unanswered probe is resent with twice this timeout, because another node may have become the leader. */
const PROBE_TIMEOUT_MS = 2000;
/** The longest wait for a response to a probe or a cache flush, unless `--timeout` is longer. */
const RESPONSE_WAIT_MS_MAX = 60_000;
/** The longest wait for a checkpoint or a piece of the backup from a node that is alive, so that a backup always ends. */
const WORK_WAIT_MS_MAX = 3_600_000;
/** Interval between checks that a pending request can still succeed. */
const CHECK_INTERVAL_MS = 1000;
const FIRST_NOTICE_MS = 2000;
const NOTICE_INTERVAL_MS = 5000;

const SLOW_CLUSTER_HINT = advice`Run ${suggest('health')}, check the network to the nodes, and run the backup again.`;

/** The export that has listed a backup's files. Its node keeps their chunks while it receives requests for them. */
export interface FilesExport {
  readonly node: string;
  readonly reading: number;
}

interface Leader {
  /** Undefined if the release has no probes and the client knows no leader. */
  readonly node: string | undefined;
  readonly lacksSpace: boolean;
}

export class BackupRequester {
  readonly #cluster: Cluster;
  readonly #call: CommandCall;
  /** When each subject was last reported, in monotonic ms. Concurrent requests for chunks share their notices. */
  readonly #noticeTimes = new Map<string, number>();

  constructor(cluster: Cluster, call: CommandCall) {
    this.#cluster = cluster;
    this.#call = call;
  }

  /** Returns null if the Raft group is unavailable. @throws ConcordError if it is unknown whether it is available */
  findLeader(group: string): Promise<Leader | null> {
    return this.#withNotices(`the leader of ${group}`, this.#probeUntilCertain(group));
  }

  /** A client that connected before the bootstrap learns the cluster's identity only from its next handshake. */
  async waitForIdentity(): Promise<string> {
    const deadline = new Deadline(Math.max(this.#call.timeout_ms, RESPONSE_WAIT_MS_MAX));
    for (;;) {
      const identity = this.#cluster instanceof Client ? this.#cluster.clusterIdentity : null;
      if (identity !== null) return identity;
      if (deadline.hasPassedAfterFailure())
        throw new BackupError(
          'DEADLINE',
          "cannot back up, because no node has sent the cluster's identity",
          SLOW_CLUSTER_HINT,
        );
      await this.#call.awaitOrCancel(sleep(RETRY_DELAY_MS), true);
    }
  }

  /** Makes the leader write a checkpoint and start an export. Returns null if the Raft group is unavailable. */
  async beginExport(group: string): Promise<CallResponse | null> {
    const failureDeadline = new Deadline(this.#call.timeout_ms);
    for (let leader = await this.findLeader(group); leader !== null; leader = await this.findLeader(group)) {
      try {
        return await this.#awaitCheckpoint(group, leader.node);
      } catch (error) {
        if (error instanceof BackupError || !isUnavailable(error)) throw error;
        if (failureDeadline.hasPassedAfterFailure())
          throw new BackupError(
            error.code,
            `the backup of ${group} could not begin: ${problemOf(error)}`,
            SLOW_CLUSTER_HINT,
          );
      }
      await sleep(RETRY_DELAY_MS);
    }
    return null;
  }

  /** Reads a part of an export or a file chunk from `node`, or from any node. Waits as long as that is connected. */
  async read(argument: object, node: string | undefined): Promise<unknown> {
    const deadline = new Deadline(this.#call.timeout_ms);
    const name = node ?? 'the cluster';
    const { value } = await this.#request(`data from ${name}`, argument, node, async () => {
      if (this.#isConnected(node)) deadline.reset();
      else if (deadline.hasPassedAfterFailure())
        throw new ConcordError('UNREACHABLE', `lost the connection to ${name}`);
    });
    return value;
  }

  /**
   * Returns null if no reachable node has the chunk. Tries every member, because some may not reach its holder.
   * @throws ConcordError if no node responds
   */
  async readChunk(hash: Buffer, source?: FilesExport): Promise<Buffer | null> {
    let failure: ConcordError | undefined;
    let hasResponse = false;
    for (const node of [source?.node, ...this.#cluster.members.map(({ id }) => id)]) {
      if (node !== undefined && !this.#isConnected(node)) continue;
      const argument =
        source !== undefined && node === source.node ? { chunk: hash, reading: source.reading } : { chunk: hash };
      const data = (await this.read(argument, node).catch((error: unknown) => {
        if (error instanceof ConcordError && error.code === 'NO_COPY') hasResponse = true;
        else if (isUnavailable(error)) failure = error;
        else throw error;
        return null;
      })) as Buffer | null;
      if (data === null) continue;
      if (createHash('sha256').update(data).digest().equals(hash)) return data;
      throw new ConcordError('NO_COPY', `file chunk ${hash.toString('hex')} arrived corrupt`);
    }
    if (hasResponse) return null;
    // The export's node may have been skipped. A request to any node waits for a connection, or fails.
    if (failure === undefined) return this.readChunk(hash);
    throw failure;
  }

  /** Waits up to `--timeout` for the members that are unreachable, because one may have the only copy of a chunk. */
  async waitForAllNodes(): Promise<void> {
    const deadline = new Deadline(this.#call.timeout_ms);
    const poll = async () => {
      while (this.#cluster.members.some(({ connected }) => !connected) && !deadline.hasPassedAfterFailure())
        await this.#call.awaitOrCancel(sleep(RETRY_DELAY_MS), true);
    };
    await this.#withNotices('the unreachable nodes, which may have the missing file chunks', poll());
  }

  /**
   * Makes the node write the cache values that it has only in memory to the Raft log, and returns false if it has not.
   * A slow flush is waited for if `isServing` resolves with true: it cannot end while a shard is unavailable.
   */
  async flushCache(node: string, isServing: Promise<boolean>): Promise<boolean> {
    const flush = (extra_ms: number) =>
      this.#cluster.admin('cache', { flush: true }, this.#call.callOptions(node, extra_ms)).then(
        () => null,
        (error: unknown) => {
          if (!(error instanceof ConcordError) || error.code === 'CANCELLED' || error.code === 'FORBIDDEN') throw error;
          return error;
        },
      );
    const error = await flush(0);
    if (error === null) return true;
    if (!isUnanswered(error) || !this.#isConnected(node) || !(await isServing)) return false;
    return (await this.#withNotices(`${node} to flush its cache`, flush(RESPONSE_WAIT_MS_MAX))) === null;
  }

  async #probeUntilCertain(group: string): Promise<Leader | null> {
    const { timeout_ms } = this.#call;
    const giveUpAt = performance.now() + Math.max(timeout_ms, RESPONSE_WAIT_MS_MAX);
    let unavailableAt = Number.POSITIVE_INFINITY;
    for (let attempt_ms = Math.min(timeout_ms, PROBE_TIMEOUT_MS); ; await sleep(RETRY_DELAY_MS)) {
      const sentAt = performance.now();
      const result = await this.#probe(group, attempt_ms);
      if (!(result instanceof ConcordError)) return result;
      const now = performance.now();
      if (isUnanswered(result)) {
        if (now >= giveUpAt)
          throw new BackupError(
            'DEADLINE',
            `cannot back up, because the leader of ${group} does not respond: ${problemOf(result)}`,
            SLOW_CLUSTER_HINT,
            { group },
          );
        attempt_ms = Math.ceil(Math.min(2 * attempt_ms, Math.max(PROBE_TIMEOUT_MS, giveUpAt - now)));
        continue;
      }
      unavailableAt = Math.min(unavailableAt, sentAt + timeout_ms);
      if (now + RETRY_DELAY_MS < unavailableAt) continue;
      // If no node is reachable, the fault may be on this side, and the Raft group may be serving.
      if (result.code === 'UNREACHABLE') throw new BackupError(result.code, result.message, SLOW_CLUSTER_HINT);
      return null;
    }
  }

  /** Returns the error if the Raft group did not confirm its leader. */
  async #probe(group: string, timeout_ms: number): Promise<Leader | ConcordError> {
    const probe = async (node: string | undefined) => {
      try {
        const options = { ...this.#call.callOptions(node), timeout_ms };
        const receipt = await this.#cluster.admin('backup', { probe: group }, options);
        return { node: receipt.node, lacksSpace: (receipt.value as ProbeResponse).lacks_space };
      } catch (error) {
        if (isUnavailable(error)) return error;
        throw error;
      }
    };
    const leader = this.#cluster.leaderOf(group) || undefined;
    const result = await probe(leader);
    if (leader === undefined || !(result instanceof ConcordError) || result.code !== 'UNREACHABLE') return result;
    // Only the other nodes know whether the leader is down, or only this client cannot reach it.
    const second = await probe(undefined);
    const hasLeader =
      second instanceof ConcordError && second.code === 'NOT_LEADER' && second.details['leader'] === leader;
    return hasLeader ? new ConcordError('DEADLINE', result.message) : second;
  }

  /** Sends a single request, because under steady writes each new one would wait for a newer checkpoint. */
  #awaitCheckpoint(group: string, node: string | undefined): Promise<CallResponse> {
    const spaceDeadline = new Deadline(this.#call.timeout_ms);
    return this.#request(`${node ?? 'the leader'} to write a checkpoint of ${group}`, { group }, node, async () => {
      const leader = await this.#probe(group, PROBE_TIMEOUT_MS);
      if (leader instanceof ConcordError) {
        if (!isUnanswered(leader) || !this.#isConnected(node)) throw leader;
      } else if (leader.node !== node) throw new ConcordError('NOT_LEADER', 'its leader keeps changing');
      else if (!leader.lacksSpace) spaceDeadline.reset();
      else if (spaceDeadline.hasPassedAfterFailure())
        throw new BackupError(
          'NO_SPACE',
          `cannot back up ${group}, because the disk of ${node} has no space for a checkpoint`,
          `Enlarge the disk of ${node}, or delete the files of other programs from it, and run the backup again.`,
          { group, node },
        );
    });
  }

  /** Waits for the response, and calls `check` periodically meanwhile. The request fails if `check` throws. */
  async #request(
    subject: string,
    argument: object,
    node: string | undefined,
    check: () => Promise<void>,
  ): Promise<CallResponse> {
    const options = this.#call.callOptions(node, WORK_WAIT_MS_MAX);
    const ended = new AbortController();
    const cancel = () => ended.abort();
    if (options.signal?.aborted) cancel();
    // Each concurrent request adds a listener, and Node.js warns of a leak at the eleventh.
    if (options.signal !== undefined) setMaxListeners(0, options.signal);
    options.signal?.addEventListener('abort', cancel);
    let timer: NodeJS.Timeout | undefined;
    const failure = new Promise<never>((_, reject) => {
      const schedule = () => {
        if (!ended.signal.aborted) timer = setTimeout(() => check().then(schedule, reject), CHECK_INTERVAL_MS);
      };
      schedule();
    });
    try {
      const response = this.#cluster.admin('backup', argument, { ...options, signal: ended.signal });
      return await this.#withNotices(subject, Promise.race([response, failure]));
    } finally {
      options.signal?.removeEventListener('abort', cancel);
      clearTimeout(timer);
      cancel();
    }
  }

  async #withNotices<T>(subject: string, promise: Promise<T>): Promise<T> {
    const startedAt = performance.now();
    const notify = () => {
      const now = performance.now();
      timer = setTimeout(notify, NOTICE_INTERVAL_MS);
      if (now - (this.#noticeTimes.get(subject) ?? Number.NEGATIVE_INFINITY) < FIRST_NOTICE_MS) return;
      this.#noticeTimes.set(subject, now);
      this.#call.updateMeter('');
      this.#call.reportProgress(`waiting for ${subject} (${formatDuration(now - startedAt)})`);
    };
    let timer = setTimeout(notify, FIRST_NOTICE_MS);
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
    }
  }

  #isConnected(node: string | undefined): boolean {
    return this.#cluster.members.some(({ id, connected }) => connected && (node ?? id) === id);
  }
}

function isUnanswered({ code }: ConcordError): boolean {
  return code === 'TIMEOUT' || code === 'DEADLINE';
}

/** A time limit that starts with the first failure. */
class Deadline {
  readonly #duration_ms: number;
  #at: number | undefined;

  constructor(duration_ms: number) {
    this.#duration_ms = duration_ms;
  }

  /** Records a failure. Returns true if the first failure since the last `reset` is older than the limit. */
  hasPassedAfterFailure(): boolean {
    this.#at ??= performance.now() + this.#duration_ms;
    return performance.now() >= this.#at;
  }

  reset(): void {
    this.#at = undefined;
  }
}
