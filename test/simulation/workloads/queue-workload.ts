/**
 * Workload that pipelines queue commands and reads, cancels some of them, and checks that the history is linearizable.
 */
import { decodeEntry } from '../../../node/engine/log-entries.js';
import type { Cluster, OperationOptions } from '../../../protocol/client/types.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { CallChecker, type CallResult } from '../checkers/call-checker.js';
import { checkLinearizable } from '../checkers/history/check.js';
import { type HistoryOperation, HistoryRecorder } from '../checkers/history/history.js';
import { redeliveringQueueModel } from '../checkers/history/queue.js';
import type { QueueInput, QueueOutput } from '../checkers/history/queue-facts.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { CommittedEntry } from '../checkers/log-replay.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import type { Dice, SeedConfig } from '../seeds/seed-config.js';
import type { ClientWorkload } from './workload-runner.js';

/** Range of the random timeout of a call, in ms. */
const TIMEOUT_MS_MIN = 300;
const TIMEOUT_MS_MAX = 6000;
/** Timeout of a call that must succeed, in ms. It is longer than any fault lasts. */
const LONG_TIMEOUT_MS = 400_000;

/** Maximum time until the sessions of dead clients have expired, in ms. A new leader restarts their TTLs. */
const SESSION_EXPIRY_MS_MAX = 60_000;
const POLL_INTERVAL_MS = 100;

/**
 * Probability that an enqueue can choose among all queues. Other enqueues skip the last queue, so that it is mostly
 * empty.
 */
const ANY_QUEUE_PROBABILITY = 0.05;

/** Error code that is allowed if a call names a node that joined after the client started, or that was removed. */
const ALLOWED_NODE_ERRORS: ReadonlySet<string> = new Set(['UNKNOWN_NODE']);

/** The input and settings of one queue call. */
interface QueueCall {
  readonly queue: string;
  readonly input: QueueInput;
  readonly timeout_ms: number;
  readonly mustSucceed: boolean;
  /** Time after which the client cancels the call, in ms, or Infinity for never. */
  readonly cancelAfter_ms: number;
  /** The node to which the call is sent, or '' to let the client library choose. */
  readonly node: string;
}

const CALL_DEFAULTS = { mustSucceed: false, cancelAfter_ms: Number.POSITIVE_INFINITY, node: '' };

export class QueueWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 64;
  readonly #cluster: SimulatedCluster;
  readonly #config: SeedConfig;
  readonly #dice: Dice;
  readonly #recorder = new HistoryRecorder<QueueInput, QueueOutput>();
  /**
   * The session in which each dequeued message was received. A client can receive the same message again in its next
   * session.
   */
  readonly #sessionByOutput = new Map<QueueOutput, number>();
  /** Sessions that had expired up to index `#expiryCheckedIndex` of the coordination group. */
  readonly #expiredSessions = new Set<number>();
  #expiryCheckedIndex = 0;
  #bodyCount = 0;

  constructor(cluster: SimulatedCluster, config: SeedConfig, dice: Dice) {
    this.#cluster = cluster;
    this.#config = config;
    this.#dice = dice;
    this.calls = new CallChecker(cluster);
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const request = this.#drawCall();
    return this.#call(client, { ...request, queue: this.#pickQueue(request.input) });
  }

  runWithLongTimeout(client: Cluster): Promise<unknown> {
    const request: QueueCall = {
      ...CALL_DEFAULTS,
      queue: this.#pickQueue(),
      input: this.#drawEnqueue(),
      timeout_ms: LONG_TIMEOUT_MS,
    };
    return this.#call(client, { ...request, mustSucceed: true });
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#call(client, { ...CALL_DEFAULTS, queue: this.#pickQueue(), input: this.#drawEnqueue(), timeout_ms });
  }

  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    // Unconfirmed deliveries of dead clients return to their queues when the sessions expire.
    const { time } = this.#cluster;
    for (const end = time.now() + SESSION_EXPIRY_MS_MAX; this.#unconfirmedCount > 0;) {
      if (time.now() > end)
        throw new InvariantViolation(
          `${this.#unconfirmedCount} deliveries are still unconfirmed although no client has them`,
        );
      await new Promise<void>((resolve) => time.schedule(POLL_INTERVAL_MS, resolve, this.#cluster.testProcess));
    }
    for (const queue of this.#config.queues) {
      const request: QueueCall = { ...CALL_DEFAULTS, queue, input: { op: 'dequeue' }, timeout_ms };
      for (let empty = false; !empty;) {
        const code = await this.#call(client, request, (output) => {
          empty = output === null;
        });
        if (code !== 'ok') throw new InvariantViolation(`a dequeue from the healed cluster failed with ${code}`);
      }
    }
  }

  check(): void {
    const ended = findExpiredSessions(this.#cluster.raftChecker.entries('c'));
    const history = this.#recorder.history().map((operation) => {
      if (operation.ending !== 'ok' || typeof operation.output !== 'object' || operation.output === null)
        return operation;
      const { output } = operation;
      const session = this.#sessionByOutput.get(output) ?? 0;
      return ended.has(session) ? { ...operation, output: { ...output, ended: true as const } } : operation;
    });
    // Run the cheap checks first, because the linearizability search would take long to find such obvious errors.
    checkPipelineOrder(history);
    checkNothingLost(history);
    const { verdict, explanation } = checkLinearizable(redeliveringQueueModel, history);
    if (verdict !== 'ok') throw new InvariantViolation(`Linearizable: ${explanation}`);
  }

  /** Number of messages that are delivered but not yet confirmed, according to the shard leaders. */
  get #unconfirmedCount(): number {
    let count = 0;
    for (const group of this.#cluster.groups.slice(1))
      for (const id of this.#cluster.leaders(group)) {
        const [messages] = this.#cluster.node(id).groups.messageStoresOf(group);
        for (const queue of this.#config.queues) {
          const backlog = messages?.find(queue);
          count += (backlog?.size ?? 0) - (backlog?.readyCount ?? 0);
        }
      }
    return count;
  }

  #call(client: Cluster, request: QueueCall, onOutput: (output: QueueOutput) => void = () => {}): Promise<string> {
    const { queue, input, timeout_ms, mustSucceed } = request;
    const { time } = this.#cluster;
    const recorder = this.#recorder;
    const handle = recorder.call(client.clientId, queue, input, time.now());
    const where = this.#config.queues.length > 1 ? ` ${queue}` : '';
    const description = `${input.op === 'enqueue' ? `enqueue ${input.body.replace(/\.+$/, '')}` : input.op}${where}`;
    // A dequeue can take its wait time in addition to its timeout.
    const durationMax_ms = input.op === 'dequeue' ? timeout_ms + (input.wait_ms ?? 0) : timeout_ms;
    return this.calls.call(
      client,
      { description, durationMax_ms, mustSucceed, allowedErrors: ALLOWED_NODE_ERRORS },
      () => this.#send(client, request),
      {
        ok: (output) => {
          recorder.ok(handle, output, time.now());
          onOutput(output);
        },
        rejected: () => recorder.rejected(handle, time.now()),
        unknown: () => recorder.unknown(handle),
      },
    );
  }

  async #send(
    client: Cluster,
    { queue, input, timeout_ms, cancelAfter_ms, node }: QueueCall,
  ): Promise<CallResult<QueueOutput>> {
    const options: OperationOptions = {
      queue,
      timeout_ms,
      ...(node !== '' && { node }),
      ...(cancelAfter_ms < Number.POSITIVE_INFINITY && { signal: this.#abortAfter(cancelAfter_ms) }),
    };
    switch (input.op) {
      case 'enqueue': {
        const { value, ...logPosition } = await client.command('queue.enqueue', [encode(input.body)], options);
        return { output: Number(value), logPosition };
      }
      case 'dequeue': {
        const wait_ms = input.wait_ms ?? 0;
        const waiting = { ...options, timeout_ms: timeout_ms + wait_ms };
        const { value, ...logPosition } = await client.command('queue.dequeue', [wait_ms], waiting);
        if (value === null) return { output: null, logPosition };
        const [id, body] = value as [number, Buffer];
        const output = { id, body: String(decode(body)) };
        const session = client.session.id;
        this.#sessionByOutput.set(output, session);
        // Once the session has expired, the message can be delivered to another client.
        if (this.#hasExpired(session))
          throw new InvariantViolation(
            `${client.clientId} received message ${id} in session ${session}, which has expired`,
          );
        return { output, logPosition };
      }
      case 'size': {
        const { value, ...logPosition } = await client.read('queue.size', [], options);
        return { output: Number(value), logPosition };
      }
    }
  }

  #hasExpired(session: number): boolean {
    const { raftChecker } = this.#cluster;
    const committed = raftChecker.committed('c');
    for (const expired of findExpiredSessions(raftChecker.entries('c', this.#expiryCheckedIndex, committed)))
      this.#expiredSessions.add(expired);
    this.#expiryCheckedIndex = committed;
    return this.#expiredSessions.has(session);
  }

  #abortAfter(ms: number): AbortSignal {
    const controller = new AbortController();
    this.#cluster.time.schedule(ms, () => controller.abort(), this.#cluster.testProcess);
    return controller.signal;
  }

  // Uses no random number if there is only one queue. The last of several queues rarely gets messages, so that some
  // clients wait on it until their sessions expire.
  #pickQueue(input?: QueueInput): string {
    const { queues } = this.#config;
    const [first, ...more] = queues;
    if (more.length === 0) return first;
    const skipsLastQueue = input?.op === 'enqueue' && !this.#dice.happens(ANY_QUEUE_PROBABILITY);
    return this.#dice.pick(skipsLastQueue ? [first, ...more.slice(0, -1)] : queues);
  }

  #drawCall(): Omit<QueueCall, 'queue'> {
    const dice = this.#dice;
    const roll = dice.fraction();
    // Give many of the waiting dequeues a long timeout, so that they must complete despite all faults.
    const waits = roll >= 0.6 && roll < 0.7;
    const mustSucceed = dice.happens(waits ? 0.4 : 0.05);
    const timeout_ms = mustSucceed ? LONG_TIMEOUT_MS : Math.round(dice.between(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX));
    const cancelAfter_ms = !mustSucceed && dice.happens(0.08) ? dice.below(300) : Number.POSITIVE_INFINITY;
    const named = dice.pick(['', ...this.#cluster.ids]);
    const node = !mustSucceed && dice.happens(0.1) ? named : '';
    const settings = { timeout_ms, mustSucceed, cancelAfter_ms, node };
    if (roll < 0.4) return { ...settings, input: this.#drawEnqueue() };
    if (roll < 0.6) return { ...settings, input: { op: 'dequeue' } };
    const wait_ms = dice.below(dice.pick([500, 2000, 2 * this.#config.ttl_ms]));
    if (waits) return { ...settings, input: { op: 'dequeue', wait_ms } };
    return { ...settings, input: { op: 'size' }, node: mustSucceed ? '' : named };
  }

  #drawEnqueue(): QueueInput {
    const length = this.#dice.below(this.#config.body_bytes + 1);
    return { op: 'enqueue', body: `m${this.#bodyCount++}`.padEnd(length, '.') };
  }
}

// A client's non-waiting calls to one queue must execute in call order, which linearizability alone does not require.
function checkPipelineOrder(history: readonly HistoryOperation<QueueInput, QueueOutput>[]): void {
  const last = new Map<string, number>();
  for (const { client, object, input, ...operation } of history) {
    if (input.op !== 'enqueue' || operation.ending !== 'ok') continue;
    const id = Number(operation.output);
    const pipeline = `${client} ${object}`;
    const before = last.get(pipeline) ?? 0;
    if (id < before)
      throw new InvariantViolation(
        `Ordering: ${input.body} of ${pipeline} got ID ${id}, but an earlier enqueue got ID ${before}`,
      );
    last.set(pipeline, id);
  }
}

/** Returns the sessions that the committed entries have expired. */
export function findExpiredSessions(entries: readonly CommittedEntry[]): ReadonlySet<number> {
  const ended = new Set<number>();
  for (const { entry } of entries) {
    const decoded = decodeEntry(entry);
    if (decoded?.kind === 'expire') for (const session of decoded.sessions) ended.add(session);
  }
  return ended;
}

// All queues have been drained, so every acknowledged message must have been returned by a successful dequeue.
function checkNothingLost(history: readonly HistoryOperation<QueueInput, QueueOutput>[]): void {
  const received = new Set<string>();
  for (const { object, input, ...operation } of history)
    if (input.op === 'dequeue' && operation.ending === 'ok' && typeof operation.output === 'object')
      received.add(`${object} ${operation.output?.id}`);
  for (const { client, object, input, ...operation } of history)
    if (input.op === 'enqueue' && operation.ending === 'ok' && !received.has(`${object} ${operation.output}`))
      throw new InvariantViolation(
        `Durability: message ${operation.output} of ${object} was acknowledged to ${client} but never delivered`,
      );
}
