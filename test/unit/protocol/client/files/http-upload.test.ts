/**
 * Tests an HTTP request body as the source of a file. Whatever the outcome, the server can respond and reuse the
 * connection.
 */
import { once } from 'node:events';
import { Agent, createServer, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import express from 'express';
import { openSource, readFirstChunk } from '../../../../../protocol/client/files/chunks.js';

describe('HTTP request body as a file source', () => {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  let server: Server;
  /** The server's upload handler. Returns the HTTP status. */
  let handleUpload: (source: Awaited<ReturnType<typeof openSource>>) => Promise<number>;
  let connectionCount = 0;

  before(async () => {
    server = createServer(async (upload, response) => {
      const source = await openSource(upload);
      response.statusCode = await handleUpload(source).catch(() => 500);
      source.close();
      response.end('told');
    });
    server.on('connection', () => connectionCount++);
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
  });

  after(() => {
    agent.destroy();
    server.close();
  });

  async function sendUpload(bytes: number): Promise<number | undefined> {
    const { port } = server.address() as AddressInfo;
    const outgoing = request({ port, host: '127.0.0.1', method: 'PUT', agent });
    outgoing.end(Buffer.alloc(bytes, 7));
    const [response] = await once(outgoing, 'response');
    response.resume();
    await once(response, 'end');
    return response.statusCode;
  }

  it('lets the server respond after reading all, part or none of the body', async () => {
    const readAll = async ({ pieces }: Awaited<ReturnType<typeof openSource>>) => {
      let length = 0;
      for await (const piece of pieces) length += (piece as Buffer).length;
      return length === 3_000_000 ? 201 : 500;
    };
    const readPart = async ({ pieces }: Awaited<ReturnType<typeof openSource>>) => {
      const { first, remaining } = await readFirstChunk(pieces);
      await remaining[Symbol.asyncIterator]().return?.();
      return first.length > 0 ? 413 : 500;
    };
    const statuses: unknown[] = [];
    for (const handler of [readAll, readPart, async () => 409, readAll]) {
      handleUpload = handler;
      statuses.push(await sendUpload(3_000_000));
    }
    expect(statuses).to.deep.equal([201, 413, 409, 201]);
    expect(connectionCount, 'all uploads share one connection').to.equal(1);
  });
});

describe('HTTP request body as a file source behind express.json()', () => {
  let server: Server;

  before(async () => {
    const app = express().use(express.json());
    app.put('/', async (upload, response) => {
      try {
        const { pieces, close } = await openSource(upload);
        response.end(`stored "${await text(pieces).finally(close)}"`);
      } catch (error) {
        response.end(String(error));
      }
    });
    server = createServer(app).listen(0, '127.0.0.1');
    await once(server, 'listening');
  });

  after(() => void server.close());

  async function sendUpload(type: string, body: string): Promise<string> {
    const { port } = server.address() as AddressInfo;
    // The parser also reads an empty body if it is chunked.
    const headers = { 'content-type': type, 'transfer-encoding': 'chunked' };
    const outgoing = request({ port, host: '127.0.0.1', method: 'PUT', headers, agent: false }).end(body);
    const [response] = await once(outgoing, 'response');
    return text(response);
  }

  it('rejects a body that the parser has read', async () => {
    expect(await sendUpload('application/json', '{"a":1}')).to.include('already consumed');
  });

  it('accepts an empty body that the parser has read', async () => {
    expect(await sendUpload('application/json', '')).to.equal('stored ""');
  });

  it('accepts a body that the parser has skipped', async () => {
    expect(await sendUpload('text/plain', 'plain')).to.equal('stored "plain"');
  });
});
