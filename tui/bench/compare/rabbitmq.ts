/** Writes to RabbitMQ: messages for a quorum queue, each of which counts when the queue has confirmed it. */
import type { Socket } from 'node:net';
import type { ConcordError } from '../../../protocol/errors.js';
import type { Deferred } from '../../control-flow.js';
import {
  called,
  FRAME_MAX,
  GREETING,
  long,
  METHODS,
  methodsIn,
  name,
  octet,
  published,
  short,
  table,
  text,
} from './amqp.js';
import { connected, lost, refusal, type Writer, writeTogether } from './writer.js';

const NAME = 'RabbitMQ';
const QUEUE = 'bench';
/** Connections as such have number 0, and one channel is enough. */
const CONNECTION = 0;
const CHANNEL = 1;
/** By default it has this user, who is let in from the same machine only. */
const LOGIN = '\0guest\0guest';
/** What a queue is declared with, as bits. */
const PASSIVE = 1;
const DURABLE = 2;
/** It is led by the node where it is declared. */
const KIND = table({ 'x-queue-type': 'quorum', 'x-queue-leader-locator': 'client-local' });

type Waiting = Pick<Deferred, 'resolve' | 'reject'>;

/** Makes the queue. Returns the node that leads it. @throws ConcordError UNREACHABLE */
export async function leaderOfRabbitmq(addresses: readonly string[]): Promise<string> {
  const [leader = '', ...others] = addresses;
  const declare = async (address: string, how: number) => {
    const channel = await opened(address, 0);
    await channel.call(METHODS.queueDeclare, short(0), name(QUEUE), octet(how), KIND).finally(() => channel.close());
  };
  await declare(leader, DURABLE);
  // A node that found no other when it started is a cluster of its own, and would not take part.
  await Promise.all(others.map((other) => declare(other, DURABLE | PASSIVE)));
  return leader;
}

/** Opens a channel to a node, on which messages are confirmed. @throws ConcordError UNREACHABLE */
export async function connectRabbitmq(address: string, size: number): Promise<Writer> {
  const channel = await opened(address, size);
  await channel.call(METHODS.confirmSelect, octet(0));
  return channel;
}

async function opened(address: string, size: number): Promise<RabbitmqWriter> {
  const writer = new RabbitmqWriter(await connected(NAME, address), address, size);
  await writer.open();
  return writer;
}

class RabbitmqWriter implements Writer {
  readonly #socket: Socket;
  readonly #message: Buffer;
  /** Messages that are not confirmed, by number: the first one on a channel is 1. */
  readonly #waiting = new Map<number, Waiting>();
  #messages = 0;
  /** The method that is to be answered. There is one at a time. */
  #called: Waiting | null = null;
  /** Why it takes nothing any more. */
  #end: ConcordError | null = null;
  /** What has come of a frame that is not complete. */
  #rest: Buffer = Buffer.alloc(0);

  constructor(socket: Socket, address: string, size: number) {
    this.#socket = socket;
    this.#message = published(CHANNEL, QUEUE, Buffer.alloc(size, 'x'));
    socket.on('data', (chunk: Buffer) => {
      const all = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
      this.#rest = methodsIn(all, (method, fields) => this.#heard(method, fields));
    });
    socket.on('close', () => this.#fail(lost(NAME, address)));
  }

  async open(): Promise<void> {
    await this.#ask(GREETING);
    // Told when it is short of memory or disk, where it would otherwise just stop reading.
    const properties = table({ capabilities: table({ 'connection.blocked': true }) });
    await this.#ask(
      called(CONNECTION, METHODS.connectionStartOk, properties, name('PLAIN'), text(LOGIN), name('en_US')),
    );
    // One channel, and no heartbeats: connections of the load rest while fewer messages are in flight than there are of them.
    const tuned = called(CONNECTION, METHODS.connectionTuneOk, short(CHANNEL), long(FRAME_MAX), short(0));
    await this.#ask(Buffer.concat([tuned, called(CONNECTION, METHODS.connectionOpen, name('/'), name(''), octet(0))]));
    await this.call(METHODS.channelOpen, name(''));
  }

  /** Calls a method that is answered. @throws ConcordError */
  call(method: number, ...fields: readonly Buffer[]): Promise<void> {
    return this.#ask(called(CHANNEL, method, ...fields));
  }

  write(): Promise<void> {
    if (this.#end !== null) return Promise.reject(this.#end);
    writeTogether(this.#socket, this.#message);
    this.#messages++;
    return new Promise((resolve, reject) => this.#waiting.set(this.#messages, { resolve, reject }));
  }

  empty(): Promise<void> {
    return this.call(METHODS.queuePurge, short(0), name(QUEUE), octet(0));
  }

  leave(): Promise<void> {
    return this.call(METHODS.queueDelete, short(0), name(QUEUE), octet(0));
  }

  close(): void {
    this.#socket.destroy();
  }

  #ask(request: Buffer): Promise<void> {
    if (this.#end !== null) return Promise.reject(this.#end);
    this.#socket.write(request);
    return new Promise((resolve, reject) => {
      this.#called = { resolve, reject };
    });
  }

  #heard(method: number, fields: Buffer): void {
    switch (method) {
      case METHODS.basicAck:
        for (const { resolve } of this.#confirmed(fields)) resolve();
        break;
      case METHODS.basicNack:
        for (const { reject } of this.#confirmed(fields)) reject(refusal(NAME, 'the queue did not accept the message'));
        break;
      case METHODS.connectionBlocked:
        this.#refused(fields);
        break;
      case METHODS.connectionClose:
      case METHODS.channelClose:
        // Behind a number.
        this.#refused(fields.subarray(2));
        break;
      default:
        this.#called?.resolve();
    }
  }

  /** The messages that an answer is about: one, or all up to it. */
  #confirmed(fields: Buffer): readonly Waiting[] {
    const last = Number(fields.readBigUInt64BE());
    const isMultiple = (fields[8] ?? 0) & 1;
    const found: Waiting[] = [];
    for (const number of isMultiple ? this.#waiting.keys() : [last]) {
      if (number > last) break;
      const waiting = this.#waiting.get(number);
      if (waiting !== undefined) found.push(waiting);
      this.#waiting.delete(number);
    }
    return found;
  }

  #refused(why: Buffer): void {
    this.#fail(refusal(NAME, `${why.subarray(1, 1 + (why[0] ?? 0))}`));
    this.#socket.destroy();
  }

  #fail(error: ConcordError): void {
    this.#end ??= error;
    this.#called?.reject(this.#end);
    for (const { reject } of this.#waiting.values()) reject(this.#end);
    this.#waiting.clear();
  }
}
