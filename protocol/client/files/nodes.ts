/** Reads and writes chunks on the nodes. It has links of its own, so that no keepalive of the session waits behind these bytes. */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import type { Env } from '../../env.js';
import { ConcordError, type ErrorCode, isUnknownCommand } from '../../errors.js';
import { COORDINATION_GROUP } from '../../groups.js';
import { FILES } from '../../services/files.js';
import { Backoff } from '../links/backoff.js';
import { onAbort } from '../session/abort.js';
import type { Terms } from '../session/arguments.js';
import { type Question, Questions } from '../session/ask.js';
import { givenUp } from '../session/ending.js';
import { type Kind, question } from '../session/question.js';
import type { CallResponse } from '../session/types.js';
import { Line } from './line.js';

/** Shortest time for a message with bytes, ms; and seconds without a sign of life after which a link is dropped. A chunk takes time on a slow line. */
const BYTES_MS_MIN = 60_000;
const PATIENCE = 10;
/** Time that a node has to answer, ms, when others are asked the same question. */
const GLANCE_MS = 1000;

/** Refusals that end when other nodes are back. */
const LATER: ReadonlySet<ErrorCode> = new Set(['TOO_FEW_COPIES', 'NO_COPY', 'STOPPING', 'UNREACHABLE', 'NO_LEADER']);
/** How often nodes are told that a chunk is still needed, ms: they keep a chunk that belongs to no file for an hour. */
const TOUCH_MS = 20 * 60_000;
/** Chunks that are asked for at a time, for all files together: so each answer comes in time over a slow line too. */
const READS_MAX = 32;
/** Chunks that are read ahead, for one file and for all files together. */
const AHEAD = 4;
const AHEAD_MAX = 64;
/** Pauses between attempts, ms. */
const PAUSE_FIRST_MS = 25;
const PAUSE_LAST_MS = 1000;

/** The options that questions about chunks use. */
export type ChunkTerms = Pick<Terms, 'timeout_ms' | 'signal' | 'node' | 'hops'>;

/** The nodes that have all chunks of a file, and the cluster time from which they surely keep them. `file.put` takes both. */
export type Spread = readonly [nodes: readonly string[], staged_at: number];

/** The version that is to be replaced, and the fields of the new one for `file.put`. */
export type Grown = readonly [
  version: number,
  root: Buffer,
  size: number,
  sha256: Buffer | null,
  state: Buffer | null,
  ...Spread,
];

export class ChunkNodes {
  readonly #questions: Questions;
  readonly #reads = new Line(READS_MAX);
  /** How many files are being read or written. */
  #held = 0;
  #closed = false;

  constructor(env: Env, settings: { readonly clientId: string; readonly cluster: string }, nodes: readonly string[]) {
    this.#questions = new Questions(env, { ...settings, patience: PATIENCE });
    this.#questions.links.start(nodes);
  }

  /** A connected node that is not among `others`, if possible the node `wanted`; undefined when there is none. */
  pick(wanted: string, others: Pick<ReadonlySet<string>, 'has'>): string | undefined {
    const there = this.#questions.links.all.filter((link) => link.up && !others.has(link.node)).map(({ node }) => node);
    return there.includes(wanted) ? wanted : there[0];
  }

  /** Calls `run` again while too few nodes are there for it, within the time of the terms. */
  async persist<T>({ timeout_ms, signal }: ChunkTerms, run: () => Promise<T>): Promise<T> {
    const until_ms = this.#questions.alarms.now() + timeout_ms;
    const pauses = new Backoff(this.#questions.random, PAUSE_FIRST_MS, PAUSE_LAST_MS);
    for (;;) {
      try {
        return await run();
      } catch (error) {
        if (!(error instanceof ConcordError) || !LATER.has(error.code) || this.#questions.alarms.now() >= until_ms)
          throw error;
      }
      await pause(this.#questions.alarms, pauses.next(), signal);
    }
  }

  /** Resolves when any node can be reached. @throws ConcordError UNREACHABLE, CANCELLED */
  async some(terms: ChunkTerms): Promise<void> {
    await this.#question({ ...terms, node: '' }, LOOK, (correlation) => ({
      kind: 'chunks_have',
      correlation,
      hashes: [],
    }));
  }

  /** True when two nodes have the chunk, so that any one of them may be lost. In a cluster of one node that one is enough. */
  twoHave(hash: Buffer, signal: AbortSignal | undefined): Promise<boolean> {
    const there = this.#questions.links.all.filter(({ up }) => up);
    let missing = this.#questions.links.members.length === 1 ? 1 : 2;
    let left = there.length;
    if (left < missing) return Promise.resolve(false);
    return new Promise((resolve) => {
      const heard = (has: boolean) => {
        left--;
        if (has) missing--;
        if (missing === 0 || left < missing) resolve(missing === 0);
      };
      for (const { node } of there)
        this.#have(node, [hash], { timeout_ms: GLANCE_MS, signal, node }).then(
          ([, [has = false]]) => heard(has),
          () => heard(false),
        );
    });
  }

  /** Has the nodes keep these chunks, also chunks that are added to `hashes` later. Returns a function that ends this. */
  hold(hashes: readonly Buffer[], signal: AbortSignal): () => void {
    const again = new CallbackTimer(() => {
      void this.#touch(hashes, signal);
      this.#questions.alarms.set(again, TOUCH_MS);
    });
    this.#questions.alarms.set(again, TOUCH_MS);
    this.#held++;
    let isOver = false;
    return () => {
      if (!isOver) this.#held--;
      isOver = true;
      this.#questions.alarms.clear(again);
    };
  }

  /** How many chunks of a file may be read ahead now. */
  get ahead(): number {
    return Math.max(1, Math.min(AHEAD, Math.floor(AHEAD_MAX / Math.max(1, this.#held))));
  }

  async #touch(hashes: readonly Buffer[], signal: AbortSignal): Promise<void> {
    const { value: most } = FILES.limits.hashes_per_message_max;
    for (const { node } of this.#questions.links.all.filter(({ up }) => up))
      for (let i = 0; i < hashes.length; i += most)
        await this.#have(node, hashes.slice(i, i + most), { timeout_ms: BYTES_MS_MIN, signal, node }).catch(() => {});
  }

  #have(node: string, hashes: readonly Buffer[], terms: ChunkTerms): Promise<readonly [number, readonly boolean[]]> {
    return this.#ask(node, terms, (correlation) => ({ kind: 'chunks_have', correlation, hashes: [...hashes] }));
  }

  /** Has `node` keep a chunk, and hand it to a second node. @throws ConcordError, also UNREACHABLE as soon as the connection is lost */
  async write(node: string, hash: Buffer, data: Buffer, terms: ChunkTerms): Promise<void> {
    await this.#ask(node, patient(terms), (correlation) => ({
      kind: 'chunk_write',
      correlation,
      hash,
      data,
      spread: true,
    }));
  }

  /** Reads a chunk, from the node in `terms` or from any. @throws ConcordError NO_COPY */
  read(hash: Buffer, terms: ChunkTerms): Promise<CallResponse> {
    const message: Question['message'] = (correlation, deadline_ms) =>
      ({ kind: 'chunk_read', correlation, deadline_ms, hash, fetch: true }) as const;
    const ask = () => this.#question(patient(terms), LOOK, message);
    return this.persist(terms, () => this.#reads.take(ask, terms.signal));
  }

  /** Has enough nodes keep all chunks of a file. @throws ConcordError TOO_FEW_COPIES, NO_COPY */
  async spread(root: Buffer, size: number, wanted: 'quorum' | 'all', terms: ChunkTerms): Promise<Spread> {
    const message: Question['message'] = (correlation, deadline_ms) =>
      ({ kind: 'chunks_spread', correlation, deadline_ms, root, size, wanted }) as const;
    const { value } = await this.persist(terms, () => this.#question(patient(terms), LOOK, message));
    return value as Spread;
  }

  /**
   * Has enough nodes append bytes to a file. Returns null when a node would need all bytes of the file for that, or is of an earlier release. All clients ask
   * the leader of `c`, so that they do not overtake each other. `least`: the newest version that is known. @throws ConcordError TOO_FEW_COPIES, NO_COPY, TOO_BIG
   */
  async append(
    path: string,
    data: Buffer,
    least: number,
    wanted: 'quorum' | 'all',
    terms: ChunkTerms,
  ): Promise<Grown | null> {
    const message: Question['message'] = (correlation, deadline_ms) =>
      ({ kind: 'file_append', correlation, deadline_ms, path, data, least, wanted }) as const;
    const ask = () => {
      const { node = '' } =
        this.#questions.links.get(terms.node) ?? this.#questions.links.leader(COORDINATION_GROUP) ?? {};
      return this.#question({ ...patient(terms), node }, LOOK, message);
    };
    try {
      return (await this.persist(terms, ask)).value as Grown | null;
    } catch (error) {
      if (isUnknownCommand(error)) return null;
      throw error;
    }
  }

  async #ask<T>(node: string, terms: ChunkTerms, message: Question['message']): Promise<T> {
    // With an effect, so that a lost connection ends the question: the caller decides which node to ask next.
    const kind = { effect: true, answers: 'answer', group: '' } as const;
    return (await this.#question({ ...terms, node }, kind, message)).value as T;
  }

  /** Asks the node in `terms`, and gives up when there is no connection to it. Without a node there, asks any. */
  #question(
    { timeout_ms, signal, node, hops }: ChunkTerms,
    kind: Kind,
    message: Question['message'],
  ): Promise<CallResponse> {
    // This may be another attempt after a pause, and all connections may be closed by now: no answer would ever come.
    if (this.#closed) return Promise.reject(givenUp('CLOSED', true));
    const terms = { timeout_ms, signal, node, fence: '', onReceipt: undefined, hops };
    return question(this.#questions, terms, kind, node === '', message);
  }

  close(): void {
    this.#closed = true;
    this.#questions.abandon();
    this.#questions.stop();
  }
}

/** Waits for `ms`, or until the caller gives up. */
export function pause(alarms: TimerHeap, ms: number, signal: AbortSignal | undefined): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const end = () => {
      unlisten();
      timer.cancel();
      resolve();
    };
    const timer = alarms.setStrict(ms, end);
    const unlisten = onAbort(signal, end);
  });
}

/** A question that changes nothing, and can be put to one node after the other. */
const LOOK = { effect: false, answers: 'answer', group: '' } as const;

function patient(terms: ChunkTerms): ChunkTerms {
  return { ...terms, timeout_ms: Math.max(terms.timeout_ms, BYTES_MS_MIN) };
}
