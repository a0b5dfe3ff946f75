/**
 * Writes to etcd over gRPC: each call is an HTTP/2 stream whose status is in the trailers. etcd's JSON gateway would
 * only add a translation to gRPC. See https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md
 */
import { type ClientHttp2Session, connect, constants, type IncomingHttpHeaders } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectionError, type ServerWriter, writeRejectedError } from './writer.js';

const SERVER_NAME = 'etcd';
const GRPC_HEADERS = {
  [constants.HTTP2_HEADER_METHOD]: 'POST',
  [constants.HTTP2_HEADER_CONTENT_TYPE]: 'application/grpc',
  [constants.HTTP2_HEADER_TE]: 'trailers',
};
/** Protobuf tags of the fields of a PutRequest: the field number, and wire type 2 (length-delimited). */
const KEY_TAG = (1 << 3) | 2;
const VALUE_TAG = (2 << 3) | 2;
const ELECTION_TIMEOUT_MS = 30_000;
const PROBE_TIMEOUT_MS = 5000;
const POLL_INTERVAL_MS = 50;

/** Finds the leader, so that writes are not forwarded. Skips nodes that fail the probe. @throws ConcordError */
export async function findEtcdLeader(addresses: readonly string[]): Promise<string> {
  const isLeader = async (address: string) => {
    const metrics = await fetch(`http://${address}/metrics`, { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    return /^etcd_server_is_leader 1$/m.test(await metrics.text());
  };
  const deadline = performance.now() + ELECTION_TIMEOUT_MS;
  while (performance.now() < deadline) {
    const leads = await Promise.all(addresses.map((address) => isLeader(address).catch(() => false)));
    const leader = addresses.find((_, i) => leads[i]);
    if (leader !== undefined) return leader;
    await sleep(POLL_INTERVAL_MS);
  }
  const reason = `no leader was elected within ${ELECTION_TIMEOUT_MS / 1000} s`;
  throw connectionError(SERVER_NAME, addresses.join(', '), reason);
}

/** @throws ConcordError UNREACHABLE */
export function connectEtcd(address: string, size: number): Promise<ServerWriter> {
  return new Promise((resolve, reject) => {
    const session = connect(`http://${address}`);
    session.on('error', (error) => reject(connectionError(SERVER_NAME, address, error.message)));
    session.once('connect', () => resolve(new EtcdWriter(session, address, size)));
  });
}

class EtcdWriter implements ServerWriter {
  readonly #session: ClientHttp2Session;
  readonly #address: string;
  readonly #value: Buffer;

  constructor(session: ClientHttp2Session, address: string, size: number) {
    this.#session = session;
    this.#address = address;
    this.#value = Buffer.concat([encodeFieldHeader(VALUE_TAG, size), Buffer.alloc(size, 'x')]);
  }

  write(key: string): Promise<void> {
    const message = Buffer.concat([encodeFieldHeader(KEY_TAG, key.length), Buffer.from(key), this.#value]);
    return callEtcd(this.#session, this.#address, '/etcdserverpb.KV/Put', message);
  }

  close(): void {
    this.#session.destroy();
  }
}

/** Calls a gRPC method, and discards the response's message. */
export function callEtcd(session: ClientHttp2Session, address: string, method: string, message: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    if (session.destroyed || session.closed) throw connectionError(SERVER_NAME, address);
    const stream = session.request({ [constants.HTTP2_HEADER_PATH]: method, ...GRPC_HEADERS });
    const onHeaders = (headers: IncomingHttpHeaders) => {
      const status = headers['grpc-status'];
      if (status === '0') resolve();
      else if (status !== undefined)
        reject(writeRejectedError(SERVER_NAME, `${headers['grpc-message'] ?? `status ${status}`}`));
    };
    // A response without a message carries its status in the headers instead of the trailers.
    stream.on('response', onHeaders);
    stream.on('trailers', onHeaders);
    stream.on('error', (error) => reject(connectionError(SERVER_NAME, address, error.message)));
    // This rejection has no effect if a response has already settled the promise.
    stream.on('close', () => reject(connectionError(SERVER_NAME, address)));
    stream.resume();
    stream.end(encodeGrpcFrame(message));
  });
}

/** Adds the gRPC prefix to a message: the compression flag (off) and the length. */
function encodeGrpcFrame(message: Buffer): Buffer {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** Encodes the header of a length-delimited protobuf field: its tag, and its length as a varint. */
export function encodeFieldHeader(tag: number, length: number): Buffer {
  const bytes = [tag];
  let remaining = length;
  for (; remaining > 127; remaining >>>= 7) bytes.push((remaining & 127) | 128);
  return Buffer.from([...bytes, remaining]);
}
