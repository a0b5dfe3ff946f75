/** Clients that use queues: pipelines of commands and reads, some of them given up or cut short. Every call is recorded. */
import { decodeEntry } from '../../node/services/entry.js';
import type { Cluster, OperationOptions } from '../../protocol/client/types.js';
import { decode, encode } from '../../protocol/codec.js';
import { Calls, type Told } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import { checkLinearizable } from './history/check.js';
import { type Operation, Recorder } from './history/history.js';
import { lendingQueue } from './history/queue.js';
import type { QueueInput, QueueOutput } from './history/queue-facts.js';
import { BrokenPromise } from './promise.js';
import type { CommittedEntry } from './shadow.js';
import type { Dice, Swarm } from './swarm.js';
import type { Work } from './workload.js';

/** The time-out of a call is between these two, ms. */
const TIMEOUT_MS_MIN = 300;
const TIMEOUT_MS_MAX = 6000;
/** Time-out of a patient call, ms: longer than any fault lasts, so the call has to succeed. */
const PATIENT_MS = 400_000;

/** Longest time until the sessions of lost clients have ended, ms: a new leader begins their TTLs anew. */
const RETURN_MS_MAX = 60_000;
const LOOK_MS = 100;

/** How often a message goes to any queue, instead of one that gets messages all the time. */
const SELDOM = 0.05;

/** Errors that are allowed when a call names a node: the node joined after this client started, or was removed. */
const FAIR_OF_NODE: ReadonlySet<string> = new Set(['UNKNOWN_NODE']);

/** A call and its settings. */
interface Asking {
  readonly queue: string;
  readonly input: QueueInput;
  readonly timeout_ms: number;
  readonly patient: boolean;
  /** The client gives up after this, ms; Infinity: never. */
  readonly giveUp_ms: number;
  /** The node that is asked, or ''. */
  readonly node: string;
}

/** The settings of a call when all is well. */
const CALMLY = { patient: false, giveUp_ms: Number.POSITIVE_INFINITY, node: '' };

export class QueueWork implements Work {
  readonly calls: Calls;
  readonly atOnce_max = 64;
  readonly #cluster: SimulatedCluster;
  readonly #swarm: Swarm;
  readonly #dice: Dice;
  readonly #recorder = new Recorder<QueueInput, QueueOutput>();
  /** For each message that a client got, the session in which it got it. The same client may get the same message again in its next session. */
  readonly #receivedIn = new Map<QueueOutput, number>();
  /** Sessions that had ended by the index `#lookedAt` of `c`. */
  readonly #ended = new Set<number>();
  #lookedAt = 0;
  #bodies = 0;

  constructor(cluster: SimulatedCluster, swarm: Swarm, dice: Dice) {
    this.#cluster = cluster;
    this.#swarm = swarm;
    this.#dice = dice;
    this.calls = new Calls(cluster);
  }

  act(client: Cluster): Promise<unknown> {
    const asking = this.#draw();
    return this.#call(client, { ...asking, queue: this.#pick(asking.input) });
  }

  actPatiently(client: Cluster): Promise<unknown> {
    const asking: Asking = { ...CALMLY, queue: this.#pick(), input: this.#enqueue(), timeout_ms: PATIENT_MS };
    return this.#call(client, { ...asking, patient: true });
  }

  serve(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#call(client, { ...CALMLY, queue: this.#pick(), input: this.#enqueue(), timeout_ms });
  }

  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    // Messages of lost clients come back when their sessions end.
    const { time } = this.#cluster;
    for (const end = time.now() + RETURN_MS_MAX; this.#lent > 0; ) {
      if (time.now() > end)
        throw new BrokenPromise(`${this.#lent} deliveries are still unconfirmed although no client has them`);
      await new Promise<void>((resolve) => time.add(LOOK_MS, resolve, this.#cluster.tester));
    }
    for (const queue of this.#swarm.queues) {
      const asking: Asking = { ...CALMLY, queue, input: { op: 'dequeue' }, timeout_ms };
      for (let empty = false; !empty; ) {
        const ended = await this.#call(client, asking, (output) => {
          empty = output === null;
        });
        if (ended !== 'ok') throw new BrokenPromise(`a dequeue from the healed cluster failed with ${ended}`);
      }
    }
  }

  check(): void {
    const ended = endedSessions(this.#cluster.judge.entries('c'));
    const history = this.#recorder.history().map((operation) => {
      if (operation.ending !== 'ok' || typeof operation.output !== 'object' || operation.output === null)
        return operation;
      const { output } = operation;
      const session = this.#receivedIn.get(output) ?? 0;
      return ended.has(session) ? { ...operation, output: { ...output, ended: true as const } } : operation;
    });
    // These checks come first: the search would take long to find such obvious errors.
    checkPipelines(history);
    checkNothingLost(history);
    const { verdict, explanation } = checkLinearizable(lendingQueue, history);
    if (verdict !== 'ok') throw new BrokenPromise(`Linearizable: ${explanation}`);
  }

  /** Number of messages that clients have, according to the leaders of the shards. */
  get #lent(): number {
    let lent = 0;
    for (const group of this.#cluster.groups.slice(1))
      for (const id of this.#cluster.leaders(group)) {
        const [messages] = this.#cluster.node(id).groups.messageStoresOf(group);
        for (const queue of this.#swarm.queues) {
          const backlog = messages?.find(queue);
          lent += (backlog?.size ?? 0) - (backlog?.readyCount ?? 0);
        }
      }
    return lent;
  }

  #call(client: Cluster, asking: Asking, got: (output: QueueOutput) => void = () => {}): Promise<string> {
    const { queue, input, timeout_ms, patient } = asking;
    const { time } = this.#cluster;
    const recorder = this.#recorder;
    const handle = recorder.call(client.clientId, queue, input, time.now());
    const where = this.#swarm.queues.length > 1 ? ` ${queue}` : '';
    const what = `${input.op === 'enqueue' ? `enqueue ${input.body.replace(/\.+$/, '')}` : input.op}${where}`;
    // A call that waits for a message may take its time-out in addition.
    const time_ms = input.op === 'dequeue' ? timeout_ms + (input.wait_ms ?? 0) : timeout_ms;
    return this.calls.call(client, { what, time_ms, patient, fair: FAIR_OF_NODE }, () => this.#ask(client, asking), {
      ok: (output) => {
        recorder.ok(handle, output, time.now());
        got(output);
      },
      refused: () => recorder.refused(handle, time.now()),
      unknown: () => recorder.unknown(handle),
    });
  }

  async #ask(client: Cluster, { queue, input, timeout_ms, giveUp_ms, node }: Asking): Promise<Told<QueueOutput>> {
    const options: OperationOptions = {
      queue,
      timeout_ms,
      ...(node !== '' && { node }),
      ...(giveUp_ms < Number.POSITIVE_INFINITY && { signal: this.#giveUpAfter(giveUp_ms) }),
    };
    switch (input.op) {
      case 'enqueue': {
        const { value, ...from } = await client.command('queue.enqueue', [encode(input.body)], options);
        return { output: Number(value), from };
      }
      case 'dequeue': {
        const wait_ms = input.wait_ms ?? 0;
        const waiting = { ...options, timeout_ms: timeout_ms + wait_ms };
        const { value, ...from } = await client.command('queue.dequeue', [wait_ms], waiting);
        if (value === null) return { output: null, from };
        const [id, body] = value as [number, Buffer];
        const output = { id, body: String(decode(body)) };
        const session = client.session.id;
        this.#receivedIn.set(output, session);
        // From the end of its session on, the message may belong to another client.
        if (this.#hasEnded(session))
          throw new BrokenPromise(`${client.clientId} received message ${id} in session ${session}, which has expired`);
        return { output, from };
      }
      case 'size': {
        const { value, ...from } = await client.read('queue.size', [], options);
        return { output: Number(value), from };
      }
    }
  }

  #hasEnded(session: number): boolean {
    const { judge } = this.#cluster;
    const committed = judge.committed('c');
    for (const one of endedSessions(judge.entries('c', this.#lookedAt, committed))) this.#ended.add(one);
    this.#lookedAt = committed;
    return this.#ended.has(session);
  }

  #giveUpAfter(ms: number): AbortSignal {
    const controller = new AbortController();
    this.#cluster.time.add(ms, () => controller.abort(), this.#cluster.tester);
    return controller.signal;
  }

  // Draws nothing when there is no choice. The last of several queues seldom gets messages: there, some clients wait until their sessions have ended.
  #pick(input?: QueueInput): string {
    const { queues } = this.#swarm;
    const [first, ...more] = queues;
    if (more.length === 0) return first;
    const isFed = input?.op === 'enqueue' && !this.#dice.happens(SELDOM);
    return this.#dice.one(isFed ? [first, ...more.slice(0, -1)] : queues);
  }

  #draw(): Omit<Asking, 'queue'> {
    const dice = this.#dice;
    const what = dice.chance();
    // Many of the clients that wait for a message have to be answered in the end, whatever happens meanwhile.
    const waits = what >= 0.6 && what < 0.7;
    const patient = dice.happens(waits ? 0.4 : 0.05);
    const timeout_ms = patient ? PATIENT_MS : Math.round(dice.between(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX));
    const giveUp_ms = !patient && dice.happens(0.08) ? dice.below(300) : Number.POSITIVE_INFINITY;
    const named = dice.one(['', ...this.#cluster.ids]);
    const node = !patient && dice.happens(0.1) ? named : '';
    const how = { timeout_ms, patient, giveUp_ms, node };
    if (what < 0.4) return { ...how, input: this.#enqueue() };
    if (what < 0.6) return { ...how, input: { op: 'dequeue' } };
    const wait_ms = dice.below(dice.one([500, 2000, 2 * this.#swarm.ttl_ms]));
    if (waits) return { ...how, input: { op: 'dequeue', wait_ms } };
    return { ...how, input: { op: 'size' }, node: patient ? '' : named };
  }

  #enqueue(): QueueInput {
    const filling = this.#dice.below(this.#swarm.body_bytes + 1);
    return { op: 'enqueue', body: `m${this.#bodies++}`.padEnd(filling, '.') };
  }
}

// A client's calls to one queue that do not wait are executed in order. Linearizability alone does not require that.
function checkPipelines(history: readonly Operation<QueueInput, QueueOutput>[]): void {
  const last = new Map<string, number>();
  for (const { client, object, input, ...operation } of history) {
    if (input.op !== 'enqueue' || operation.ending !== 'ok') continue;
    const id = Number(operation.output);
    const pipeline = `${client} ${object}`;
    const before = last.get(pipeline) ?? 0;
    if (id < before)
      throw new BrokenPromise(
        `Ordering: ${input.body} of ${pipeline} got ID ${id}, but an earlier enqueue got ID ${before}`,
      );
    last.set(pipeline, id);
  }
}

/** Sessions that a committed entry has ended. */
export function endedSessions(entries: readonly CommittedEntry[]): ReadonlySet<number> {
  const ended = new Set<number>();
  for (const { entry } of entries) {
    const decoded = decodeEntry(entry);
    if (decoded?.kind === 'expire') for (const session of decoded.sessions) ended.add(session);
  }
  return ended;
}

// All queues are drained, so every acknowledged message must have been received by a client that was told so.
function checkNothingLost(history: readonly Operation<QueueInput, QueueOutput>[]): void {
  const received = new Set<string>();
  for (const { object, input, ...operation } of history)
    if (input.op === 'dequeue' && operation.ending === 'ok' && typeof operation.output === 'object')
      received.add(`${object} ${operation.output?.id}`);
  for (const { client, object, input, ...operation } of history)
    if (input.op === 'enqueue' && operation.ending === 'ok' && !received.has(`${object} ${operation.output}`))
      throw new BrokenPromise(
        `Durability: message ${operation.output} of ${object} was acknowledged to ${client} but never delivered`,
      );
}
