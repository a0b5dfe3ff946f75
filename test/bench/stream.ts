/**
 * Baseline for `concord bench file`: a client streams bytes over plain sockets to one process, which forwards them to
 * two others. Each process hashes the bytes, writes them to a file, syncs the file once, and responds.
 *
 * Usage: `npm run stream -- 268435456 10000`, with the size of one large file in bytes and the number of small files.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, open, rm } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const HEADER_BYTES = 8;
const HASH_BYTES = 32;
const SMALL_FILE_BYTES = 4096;
const WRITE_BYTES = 1 << 16;
/** The maximum number of client connections. Each has one file in flight. */
const CONNECTIONS_MAX = 64;

/** Writes to a socket, and waits for it to drain if its buffer is full. */
async function send(socket: Socket, bytes: Buffer): Promise<void> {
  if (!socket.write(bytes)) await once(socket, 'drain');
}

/** Yields the responses that arrive on a socket. Each response is the hash of one file. */
async function* readHashes(socket: Socket): AsyncGenerator<Buffer, void> {
  let rest = Buffer.alloc(0);
  for await (const chunk of socket) {
    rest = Buffer.concat([rest, chunk as Buffer]);
    for (; rest.length >= HASH_BYTES; rest = rest.subarray(HASH_BYTES)) yield rest.subarray(0, HASH_BYTES);
  }
}

async function dial(port: number): Promise<{ socket: Socket; responses: AsyncGenerator<Buffer, void> }> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  await once(socket, 'connect');
  return { socket, responses: readHashes(socket) };
}

/** Receives length-prefixed files from one connection, stores them, and forwards them to the replicas at `ports`. */
async function receiveFiles(socket: Socket, directory: string, ports: readonly number[]): Promise<void> {
  const followers = await Promise.all(ports.map(dial));
  const name = join(directory, `${process.pid}-${randomBytes(6).toString('hex')}`);
  let header = Buffer.alloc(0);
  let remaining = 0;
  let count = 0;
  let hash = createHash('sha256');
  let file = await open(`${name}-0`, 'w');
  for await (const chunk of socket) {
    const forwarding = followers.map((follower) => send(follower.socket, chunk as Buffer));
    for (let rest = chunk as Buffer; rest.length > 0; ) {
      if (remaining === 0) {
        const part = rest.subarray(0, HEADER_BYTES - header.length);
        header = Buffer.concat([header, part]);
        rest = rest.subarray(part.length);
        if (header.length < HEADER_BYTES) continue;
        remaining = Number(header.readBigUInt64BE());
        header = Buffer.alloc(0);
      }
      const part = rest.subarray(0, remaining);
      rest = rest.subarray(part.length);
      remaining -= part.length;
      hash.update(part);
      await file.write(part);
      if (remaining > 0) continue;
      const written = file;
      const digest = hash.digest();
      // The next file's data may already have been forwarded to the followers.
      await Promise.all([
        written.datasync().then(() => written.close()),
        ...followers.map(({ responses }) => responses.next()),
      ]);
      await send(socket, digest);
      hash = createHash('sha256');
      file = await open(`${name}-${++count}`, 'w');
    }
    await Promise.all(forwarding);
  }
  await file.close();
  for (const { socket } of followers) socket.end();
}

/** Runs one of the three replicas. Gets its directory and downstream ports over IPC, and replies with its own port. */
async function runReplica(): Promise<void> {
  const [{ directory, ports }] = (await once(process, 'message')) as [{ directory: string; ports: number[] }];
  const server = createServer({ noDelay: true }, (socket) => {
    receiveFiles(socket, directory, ports).catch((error: unknown) => {
      process.stderr.write(`${error}\n`);
      process.exit(1);
    });
  });
  server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
}

async function startReplica(
  directory: string,
  ports: readonly number[],
): Promise<{ child: ChildProcess; port: number }> {
  const child = fork(fileURLToPath(import.meta.url), ['serve']);
  child.send({ directory, ports });
  const [port] = (await once(child, 'message')) as [number];
  return { child, port };
}

/** Uploads `files` files of `size` bytes, one at a time on each connection. Resolves with the elapsed time in ms. */
async function uploadFiles(port: number, files: number, size: number): Promise<number> {
  const payload = randomBytes(Math.min(size, WRITE_BYTES));
  const connections = await Promise.all(Array.from({ length: Math.min(files, CONNECTIONS_MAX) }, () => dial(port)));
  let remaining = files;
  const startedAt = performance.now();
  await Promise.all(
    connections.map(async ({ socket, responses }) => {
      while (remaining-- > 0) {
        const header = Buffer.alloc(HEADER_BYTES);
        header.writeBigUInt64BE(BigInt(size));
        await send(socket, header);
        const hash = createHash('sha256');
        for (let offset = 0; offset < size; offset += payload.length) {
          const piece = payload.subarray(0, size - offset);
          hash.update(piece);
          await send(socket, piece);
        }
        const { value } = await responses.next();
        if (!hash.digest().equals(value as Buffer))
          throw new Error('hash mismatch: the server received different bytes');
      }
      socket.end();
    }),
  );
  return performance.now() - startedAt;
}

async function main(size: number, files: number): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'stream-'));
  const followers = await Promise.all([startReplica(directory, []), startReplica(directory, [])]);
  const leader = await startReplica(
    directory,
    followers.map(({ port }) => port),
  );
  try {
    for (const [count, bytes] of [
      [1, size],
      [files, SMALL_FILE_BYTES],
    ] as const) {
      const seconds = (await uploadFiles(leader.port, count, bytes)) / 1000;
      const rates = `${((count * bytes) / seconds / 1e6).toFixed(1)} MB/s, ${(count / seconds).toFixed(1)} files/s`;
      process.stdout.write(`${count} files of ${bytes} bytes: ${seconds.toFixed(2)} s, ${rates}\n`);
    }
  } finally {
    for (const { child } of [leader, ...followers]) child.kill();
    await rm(directory, { recursive: true });
  }
}

const [, , modeOrSize = '', files = ''] = process.argv;
await (modeOrSize === 'serve' ? runReplica() : main(Number(modeOrSize) || 256 << 20, Number(files) || 10_000));
