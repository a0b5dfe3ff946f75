/** Reads and writes chunks on other nodes, over separate client connections so that chunks never delay heartbeats. */

import type { Link } from '../../protocol/client/links/link.js';
import type { LinkPool, LinksWatcher } from '../../protocol/client/links/links.js';
import { Queries, Query } from '../../protocol/client/session/calls/query.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Env } from '../../protocol/platform/env.js';
import type { TimerHeap } from '../../protocol/platform/timer-heap.js';
import { FILE_CLIENT_PREFIX } from '../../protocol/schema/services/files.js';
import { getOrInsert } from '../../protocol/util/maps.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import { hashToBuffer } from '../services/files/rows.js';
import type { ChunkData } from './pack.js';

/** Limits the chunk bytes in flight to one node. */
const IN_FLIGHT_BYTES_MAX = 8 << 20;
/** A request fails once its node has made no progress towards it for this long. */
const RESPONSE_TIMEOUT_MS = 10_000;

export type PeerResponseCallback = (error: ConcordError | null, value: unknown) => void;

interface PeerSendQueue {
  in_flight_bytes: number;
  queued_bytes: number;
  readonly queued: { readonly bytes: number; readonly send: () => void }[];
}

interface PeerProgress {
  /** The callbacks of the requests in flight, oldest first. */
  readonly inFlight: Set<PeerResponseCallback>;
  /** When the node last responded to its oldest request, in monotonic ms. A later request can overtake a hung one. */
  advancedAt: number;
}

export interface PeerChunksHost {
  readonly self: string;
  /** Limits the chunk bytes that are queued for one node. A slow node fetches the other chunks later. */
  readonly queued_bytes_max: number;
  /** The addresses through which this node connects to the cluster. */
  nodes(): readonly string[];
  onReachabilityChanged(): void;
  onConnectionLost(node: string): void;
}

export class PeerChunks implements LinksWatcher {
  readonly timers: TimerHeap;
  readonly links: LinkPool;
  /** The size of all chunks that this node has sent to other nodes or fetched from them. */
  transferredBytes = 0;
  readonly #queries: Queries;
  readonly #host: PeerChunksHost;
  readonly #sendQueues = new Map<string, PeerSendQueue>();
  readonly #progressByNode = new Map<string, PeerProgress>();
  #isStarted = false;

  constructor(env: Env, host: PeerChunksHost) {
    this.#host = host;
    this.#queries = new Queries(env, { cluster: '', clientId: FILE_CLIENT_PREFIX + host.self });
    this.timers = this.#queries.timers;
    this.links = this.#queries.links;
    this.links.watch(this);
  }

  /** Connects to the other nodes. Repeated calls have no effect. */
  start(): void {
    if (this.#isStarted) return;
    this.#isStarted = true;
    this.links.start(this.#host.nodes());
  }

  halt(): void {
    this.#queries.stop();
  }

  isUp(node: string): boolean {
    return node !== this.#host.self && this.links.connectedLink(node) !== undefined;
  }

  /** Sends a request to a node. `done` is never called synchronously. */
  request(
    node: string,
    buildMessage: (correlation: number, deadline_ms: number) => WireMessage,
    done: PeerResponseCallback,
  ): void {
    if (!this.isUp(node)) {
      this.timers.defer(() => done(new ConcordError('UNREACHABLE', `no connection to ${node}`), null));
      return;
    }
    const progress = getOrInsert(this.#progressByNode, node, () => ({
      inFlight: new Set<PeerResponseCallback>(),
      advancedAt: Number.NEGATIVE_INFINITY,
    }));
    const finish: PeerResponseCallback = (error, value) => {
      const [oldest] = progress.inFlight;
      if (error === null && oldest === finish) progress.advancedAt = this.timers.now();
      progress.inFlight.delete(finish);
      if (Buffer.isBuffer(value)) this.transferredBytes += value.length;
      done(error, value);
    };
    progress.inFlight.add(finish);
    new Query(
      this.#queries,
      {
        node,
        group: '',
        needsLeader: false,
        followsRedirects: false,
        hasEffect: false,
        shouldKeepWaiting: (link) => link.isSlow || this.timers.now() - progress.advancedAt < RESPONSE_TIMEOUT_MS,
        buildMessage,
        onResponse: (response) => finish(null, response.kind === 'answer' ? response.value : null),
        onFailure: (error) => finish(error, null),
      },
      RESPONSE_TIMEOUT_MS,
    );
  }

  /** Writes a chunk to a node. The response is the cluster time from which the node retains the chunk. */
  write(node: string, { chunk, data, prefix }: ChunkData, done: PeerResponseCallback): void {
    const queue = getOrInsert(this.#sendQueues, node, () => ({ in_flight_bytes: 0, queued_bytes: 0, queued: [] }));
    const bytes = data.length;
    const hash = hashToBuffer(chunk);
    const createRequest = (correlation: number): WireMessage =>
      prefix === null
        ? { kind: 'chunk_write', correlation, hash, data, spread: false }
        : {
            kind: 'chunk_grow',
            correlation,
            hash,
            before: hashToBuffer(prefix.parent),
            kept: prefix.parentBytes,
            data,
          };
    const send = () => {
      queue.in_flight_bytes += bytes;
      this.transferredBytes += bytes;
      this.request(node, createRequest, (error, value) => {
        queue.in_flight_bytes -= bytes;
        this.#sendNext(queue);
        done(error, value);
      });
    };
    if (hasCapacity(queue)) send();
    else if (queue.queued_bytes + bytes <= this.#host.queued_bytes_max) {
      queue.queued_bytes += bytes;
      queue.queued.push({ bytes, send });
    } else
      this.timers.defer(() =>
        done(new ConcordError('OVERLOADED', `too many file chunks are waiting to be sent to ${node}`), null),
      );
  }

  #sendNext(queue: PeerSendQueue): void {
    while (hasCapacity(queue)) {
      const next = queue.queued.shift();
      if (next === undefined) return;
      queue.queued_bytes -= next.bytes;
      next.send();
    }
  }

  onLinksChanged(): void {
    this.#host.onReachabilityChanged();
  }

  onLinkDown({ node }: Link, wasUp: boolean): void {
    if (wasUp) this.#host.onConnectionLost(node);
  }

  onMemberRemoved(node: string): void {
    this.#sendQueues.delete(node);
    this.#progressByNode.delete(node);
  }
}

function hasCapacity({ in_flight_bytes }: PeerSendQueue): boolean {
  return in_flight_bytes < IN_FLIGHT_BYTES_MAX;
}
