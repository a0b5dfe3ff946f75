/** Tests real sources that end before, during and after an upload: it gets all their bytes, or fails. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, open, rm, writeFile } from 'node:fs/promises';
import http from 'node:http';
import http2 from 'node:http2';
import { type AddressInfo, connect, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { openSource, toBuffer } from '../../../../../protocol/client/files/chunks.js';
import type { FileSource } from '../../../../../protocol/client/index.js';

const HALF = 'x'.repeat(3000);
const ALL = 2 * HALF.length;
const FAILED = 'failed';
/** Lets pending I/O happen. A shorter time could only make a test check an earlier moment. */
const settle = () => sleep(25);

const MOMENTS = ['before the call', 'while the upload waits', 'while the upload reads'] as const;
type Moment = (typeof MOMENTS)[number];

/** Reads a source as an upload does, with `event` at `moment`. Returns the number of bytes, or `FAILED`. */
async function upload(source: FileSource, moment: Moment, event: () => unknown): Promise<number | typeof FAILED> {
  const reach = async (now: Moment) => {
    if (now !== moment) return;
    await event();
    await settle();
  };
  await reach('before the call');
  const opened = await openSource(source).catch(() => undefined);
  if (opened === undefined) return FAILED;
  await reach('while the upload waits');
  const count = async () => {
    let bytes = 0;
    for await (const piece of opened.pieces) bytes += toBuffer(piece).length;
    return bytes;
  };
  const result = count().catch(() => FAILED as typeof FAILED);
  await settle();
  await reach('while the upload reads');
  return await result.finally(opened.close);
}

/** A transfer of which the first half is on its way. */
interface Exchange {
  readonly source: Readable;
  finish(): void;
  respond(): void;
  readonly interruptions: Readonly<Record<string, () => void>>;
}

describe('real sources of an upload', function () {
  this.timeout(20_000);
  let cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups) await cleanup();
    cleanups = [];
  });

  async function listen(server: Server): Promise<number> {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    cleanups.push(() => server.close());
    return (server.address() as AddressInfo).port;
  }

  async function sendHttp1(hasLength: boolean): Promise<Exchange> {
    const server = http.createServer();
    const socket = connect(await listen(server), '127.0.0.1').on('error', () => {});
    cleanups.push(() => socket.destroy());
    const half = hasLength ? HALF : `${HALF.length.toString(16)}\r\n${HALF}\r\n`;
    const framing = hasLength ? `content-length: ${ALL}` : 'transfer-encoding: chunked';
    socket.resume().write(`PUT / HTTP/1.1\r\nhost: test\r\n${framing}\r\n\r\n${half}`);
    const [source, response] = await once(server, 'request');
    return {
      source,
      finish: () => socket.write(hasLength ? half : `${half}0\r\n\r\n`),
      respond: () => response.end(),
      interruptions: { disconnects: () => socket.destroy() },
    };
  }

  async function startHttp2(server: http2.Http2Server, headers: http2.OutgoingHttpHeaders) {
    const session = http2.connect(`http://127.0.0.1:${await listen(server)}`).on('error', () => {});
    cleanups.push(() => session.destroy());
    const cancel = new AbortController();
    const request = session.request(headers, { signal: cancel.signal }).on('error', () => {});
    return { session, request, cancel };
  }

  async function sendHttp2(hasLength: boolean, event: 'request' | 'stream'): Promise<Exchange> {
    const server = http2.createServer();
    const headers = { ':method': 'PUT', ...(hasLength && { 'content-length': ALL }) };
    const { session, request, cancel } = await startHttp2(server, headers);
    request.resume().write(HALF);
    const [source, response] = await once(server, event);
    const stream: http2.ServerHttp2Stream = (source.stream ?? source).on('error', () => {});
    return {
      source,
      finish: () => request.end(HALF),
      respond: () => (event === 'request' ? response.end() : stream.respond({}, { endStream: true })),
      interruptions: {
        'is cancelled': () => cancel.abort(),
        disconnects: () => session.destroy(),
        'is closed by the server': () => stream.close(),
      },
    };
  }

  const requests: Record<string, [(hasLength: boolean) => Promise<Exchange>, string[]]> = {
    'an HTTP/1 request': [sendHttp1, ['disconnects']],
    'an HTTP/2 request': [
      (hasLength) => sendHttp2(hasLength, 'request'),
      ['is cancelled', 'disconnects', 'is closed by the server'],
    ],
    'an HTTP/2 stream': [
      (hasLength) => sendHttp2(hasLength, 'stream'),
      ['is cancelled', 'disconnects', 'is closed by the server'],
    ],
  };
  for (const [name, [send, interruptions]] of Object.entries(requests))
    for (const moment of MOMENTS) {
      /** Runs the event with and without `Content-Length`. */
      const outcomesOf = (event: (exchange: Exchange) => unknown) =>
        Promise.all(
          [true, false].map(async (hasLength) => {
            const exchange = await send(hasLength);
            return upload(exchange.source, moment, () => event(exchange));
          }),
        );

      it(`gets all of ${name} that ends ${moment}`, async () => {
        expect(await outcomesOf(({ finish }) => finish())).to.deep.equal([ALL, ALL]);
      });

      it(`${moment === MOMENTS[0] ? 'rejects' : 'gets all of'} ${name} that is answered ${moment}`, async () => {
        const expected = moment === MOMENTS[0] ? FAILED : ALL;
        const outcomes = await outcomesOf(async ({ respond, finish }) => {
          respond();
          await settle();
          finish();
        });
        expect(outcomes).to.deep.equal([expected, expected]);
      });

      for (const interruption of interruptions)
        it(`rejects ${name} that ${interruption} ${moment}, whether or not it was answered`, async () => {
          for (const isAnswered of [false, true]) {
            const outcomes = await outcomesOf(async (exchange) => {
              if (isAnswered) exchange.respond();
              await settle();
              exchange.interruptions[interruption]?.();
            });
            expect(outcomes, `answered: ${isAnswered}`).to.deep.equal([FAILED, FAILED]);
          }
        });
    }

  for (const name of Object.keys(requests))
    it(`lets the server respond to ${name} after the upload`, async () => {
      const { source, finish, respond } = await (requests[name] as (typeof requests)[string])[0](true);
      expect(await upload(source, 'while the upload reads', finish)).to.equal(ALL);
      await settle();
      respond();
    });

  for (const moment of MOMENTS)
    for (const isComplete of [true, false])
      it(`${isComplete ? 'gets all of an HTTP/2 response that ends' : 'rejects an HTTP/2 response whose session is destroyed'} ${moment}`, async () => {
        const server = http2.createServer();
        const { session, request } = await startHttp2(server, {});
        const [stream] = await once(server, 'stream');
        stream.on('error', () => {}).respond();
        stream.write(HALF);
        await once(request, 'response');
        const end = () => (isComplete ? stream.end(HALF) : session.destroy());
        expect(await upload(request, moment, end)).to.equal(isComplete ? ALL : FAILED);
      });

  for (const moment of MOMENTS)
    it(`${moment === MOMENTS[0] ? 'rejects' : 'gets all of'} the output of a child process that exits ${moment}`, async () => {
      const child = spawn('cat');
      const exit = () => once(child.stdin.end(HALF) && child, 'exit');
      child.stdin.write(HALF);
      expect(await upload(child.stdout, moment, exit)).to.equal(moment === MOMENTS[0] ? FAILED : ALL);
    });

  it('rejects the output of a child process that has exited, although a descendant continues it', async () => {
    const child = spawn('sh', ['-c', 'echo head; (read line <&3; echo tail) &'], {
      stdio: ['ignore', 'pipe', 'ignore', 'pipe'],
    });
    await once(child, 'exit');
    await settle();
    const finish = () => void child.stdio[3]?.destroy();
    cleanups.push(finish);
    expect(await upload(child.stdout as Readable, 'while the upload reads', finish)).to.equal(FAILED);
  });

  it('cancels the source of a TransformStream if the upload fails', async () => {
    const { promise: cancelled, resolve: cancel } = Promise.withResolvers<unknown>();
    const source = new ReadableStream<Uint8Array>({
      pull: (controller) => controller.enqueue(Buffer.alloc(1)),
      cancel,
    });
    const { pieces, close } = await openSource(source.pipeThrough(new TransformStream()));
    await pieces[Symbol.asyncIterator]().next();
    close();
    expect(await cancelled).to.equal(undefined);
  });

  for (const options of [{}, { type: 'bytes' }])
    describe(`the web stream of a FileHandle with ${JSON.stringify(options)}`, () => {
      const SIZE = 1_000_000;
      async function openFile() {
        const directory = await mkdtemp(`${tmpdir()}/source-`);
        await writeFile(`${directory}/file`, Buffer.alloc(SIZE));
        const handle = await open(`${directory}/file`);
        cleanups.push(() => handle.close().then(() => rm(directory, { recursive: true })));
        const source = handle.readableWebStream(options as never) as ReadableStream<Uint8Array>;
        return { source, closeHandle: () => handle.close() };
      }

      it('is read completely', async () => {
        expect(await upload((await openFile()).source, 'before the call', () => {})).to.equal(SIZE);
      });

      for (const moment of MOMENTS.slice(0, 2))
        it(`is rejected if the handle closes ${moment}`, async () => {
          const { closeHandle, source } = await openFile();
          expect(await upload(source, moment, closeHandle)).to.equal(FAILED);
        });

      it('lets the application close the handle after a failed upload', async () => {
        const { closeHandle, source } = await openFile();
        const { pieces, close } = await openSource(source);
        await pieces[Symbol.asyncIterator]().next();
        close();
        await closeHandle();
      });

      it('is rejected if the handle closes after the first piece', async () => {
        const { closeHandle, source } = await openFile();
        const { pieces, close } = await openSource(source);
        const read = async () => {
          for await (const _ of pieces) await closeHandle();
        };
        expect(await read().then(String, String).finally(close)).to.include('closed before its end');
      });
    });
});
