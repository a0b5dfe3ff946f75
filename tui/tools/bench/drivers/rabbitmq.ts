/** Writes messages to a RabbitMQ quorum queue. A write counts when its publisher confirm arrives. */
import type { Socket } from 'node:net';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { Deferred } from '../../../platform/control-flow.js';
import {
  decodeMethods,
  encodeMethod,
  encodePersistentPublish,
  FRAME_BYTES_MAX,
  fieldTable,
  longString,
  METHODS,
  PROTOCOL_HEADER,
  shortString,
  uint8,
  uint16,
  uint32,
} from './amqp.js';
import { connectionError, connectToServer, type ServerWriter, writeCoalesced, writeRejectedError } from './writer.js';

const SERVER_NAME = 'RabbitMQ';
const QUEUE_NAME = 'bench';
/** AMQP reserves channel 0 for connection methods. The benchmark needs only one other channel. */
const CONTROL_CHANNEL = 0;
const PUBLISH_CHANNEL = 1;
/** Credentials of RabbitMQ's default user, which can log in only from the same machine. */
const CREDENTIALS = '\0guest\0guest';
const DECLARE_FLAG_PASSIVE = 1;
const DECLARE_FLAG_DURABLE = 2;
/** Declares a quorum queue whose leader is the node that receives the declaration. */
const QUEUE_ARGUMENTS = fieldTable({ 'x-queue-type': 'quorum', 'x-queue-leader-locator': 'client-local' });

type PendingCall = Pick<Deferred, 'resolve' | 'reject'>;

/** Declares the queue, and returns the address of its leader. @throws ConcordError UNREACHABLE */
export async function declareRabbitmqQueue(addresses: readonly string[]): Promise<string> {
  const [leader = '', ...others] = addresses;
  const declare = async (address: string, flags: number) => {
    const channel = await openWriter(address, 0);
    await channel
      .call(METHODS.queueDeclare, uint16(0), shortString(QUEUE_NAME), uint8(flags), QUEUE_ARGUMENTS)
      .finally(() => channel.close());
  };
  await declare(leader, DECLARE_FLAG_DURABLE);
  // Check that every node knows the queue: a node that found no peers at startup forms its own cluster.
  await Promise.all(others.map((other) => declare(other, DECLARE_FLAG_DURABLE | DECLARE_FLAG_PASSIVE)));
  return leader;
}

/** Opens a channel to a node, with publisher confirms enabled. @throws ConcordError UNREACHABLE */
export async function connectRabbitmq(address: string, size: number): Promise<ServerWriter> {
  const channel = await openWriter(address, size);
  await channel.call(METHODS.confirmSelect, uint8(0));
  return channel;
}

async function openWriter(address: string, size: number): Promise<RabbitmqWriter> {
  const writer = new RabbitmqWriter(await connectToServer(SERVER_NAME, address), address, size);
  await writer.open();
  return writer;
}

class RabbitmqWriter implements ServerWriter {
  readonly #socket: Socket;
  readonly #message: Buffer;
  /** Unconfirmed messages by delivery tag. The first tag on a channel is 1. */
  readonly #unconfirmed = new Map<number, PendingCall>();
  #lastDeliveryTag = 0;
  /** The method call that awaits its response. Only one is in flight at a time. */
  #pendingCall: PendingCall | null = null;
  #closeError: ConcordError | null = null;
  #partialFrame: Buffer = Buffer.alloc(0);

  constructor(socket: Socket, address: string, size: number) {
    this.#socket = socket;
    this.#message = encodePersistentPublish(PUBLISH_CHANNEL, QUEUE_NAME, Buffer.alloc(size, 'x'));
    socket.on('data', (chunk: Buffer) => {
      const all = this.#partialFrame.length === 0 ? chunk : Buffer.concat([this.#partialFrame, chunk]);
      this.#partialFrame = decodeMethods(all, (method, fields) => this.#onMethod(method, fields));
    });
    socket.on('close', () => this.#fail(connectionError(SERVER_NAME, address)));
  }

  async open(): Promise<void> {
    await this.#request(PROTOCOL_HEADER);
    // Request a notification if the server runs low on memory or disk. Otherwise it silently stops reading.
    const properties = fieldTable({ capabilities: fieldTable({ 'connection.blocked': true }) });
    await this.#request(
      encodeMethod(
        CONTROL_CHANNEL,
        METHODS.connectionStartOk,
        properties,
        shortString('PLAIN'),
        longString(CREDENTIALS),
        shortString('en_US'),
      ),
    );
    // Disable heartbeats, because some connections are idle if there are more connections than messages in flight.
    const tuneOk = encodeMethod(
      CONTROL_CHANNEL,
      METHODS.connectionTuneOk,
      uint16(PUBLISH_CHANNEL),
      uint32(FRAME_BYTES_MAX),
      uint16(0),
    );
    await this.#request(
      Buffer.concat([
        tuneOk,
        encodeMethod(CONTROL_CHANNEL, METHODS.connectionOpen, shortString('/'), shortString(''), uint8(0)),
      ]),
    );
    await this.call(METHODS.channelOpen, shortString(''));
  }

  /** Calls an AMQP method and waits for its response. @throws ConcordError */
  call(method: number, ...fields: readonly Buffer[]): Promise<void> {
    return this.#request(encodeMethod(PUBLISH_CHANNEL, method, ...fields));
  }

  write(): Promise<void> {
    if (this.#closeError !== null) return Promise.reject(this.#closeError);
    writeCoalesced(this.#socket, this.#message);
    this.#lastDeliveryTag++;
    return new Promise((resolve, reject) => this.#unconfirmed.set(this.#lastDeliveryTag, { resolve, reject }));
  }

  purge(): Promise<void> {
    return this.call(METHODS.queuePurge, uint16(0), shortString(QUEUE_NAME), uint8(0));
  }

  cleanUp(): Promise<void> {
    return this.call(METHODS.queueDelete, uint16(0), shortString(QUEUE_NAME), uint8(0));
  }

  close(): void {
    this.#socket.destroy();
  }

  #request(request: Buffer): Promise<void> {
    if (this.#closeError !== null) return Promise.reject(this.#closeError);
    this.#socket.write(request);
    return new Promise((resolve, reject) => {
      this.#pendingCall = { resolve, reject };
    });
  }

  #onMethod(method: number, fields: Buffer): void {
    switch (method) {
      case METHODS.basicAck:
        for (const { resolve } of this.#takeConfirmed(fields)) resolve();
        break;
      case METHODS.basicNack:
        for (const { reject } of this.#takeConfirmed(fields))
          reject(writeRejectedError(SERVER_NAME, 'the queue did not accept the message'));
        break;
      case METHODS.connectionBlocked:
        this.#failWithReason(fields);
        break;
      case METHODS.connectionClose:
      case METHODS.channelClose:
        // The reason text follows a two-byte reply code.
        this.#failWithReason(fields.subarray(2));
        break;
      default:
        this.#pendingCall?.resolve();
    }
  }

  /** Removes and returns the messages that an ack or nack covers: one delivery tag, or all tags up to it. */
  #takeConfirmed(fields: Buffer): readonly PendingCall[] {
    const last = Number(fields.readBigUInt64BE());
    const isMultiple = (fields[8] ?? 0) & 1;
    const covered: PendingCall[] = [];
    for (const tag of isMultiple ? this.#unconfirmed.keys() : [last]) {
      if (tag > last) break;
      const pending = this.#unconfirmed.get(tag);
      if (pending !== undefined) covered.push(pending);
      this.#unconfirmed.delete(tag);
    }
    return covered;
  }

  #failWithReason(reason: Buffer): void {
    this.#fail(writeRejectedError(SERVER_NAME, `${reason.subarray(1, 1 + (reason[0] ?? 0))}`));
    this.#socket.destroy();
  }

  #fail(error: ConcordError): void {
    this.#closeError ??= error;
    this.#pendingCall?.reject(this.#closeError);
    for (const { reject } of this.#unconfirmed.values()) reject(this.#closeError);
    this.#unconfirmed.clear();
  }
}
