/** Tests that an upload never stores a consumed stream as an empty or partial file. */
import { once } from 'node:events';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect } from 'chai';
import { type Cluster, type ConcordError, connect, type FileSource } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { FakeFiles } from '../../../../support/client/fake-files.js';

const PIECES = ['head,', 'middle,', 'tail'];

async function* generate(pieces = PIECES): AsyncGenerator<Buffer> {
  for (const piece of pieces) yield Buffer.from(piece);
}

const nodeStream = (pieces = PIECES) => Readable.from(generate(pieces));
const webStream = () => Readable.toWeb(nodeStream()) as ReadableStream<Uint8Array>;
/** Marks a stream as an HTTP request, which an upload drains instead of destroying it. */
const asRequest = <T extends Readable>(stream: T) => Object.assign(stream, { httpVersion: '1.1', method: 'PUT' });

/** Imitates a stream of another library, which is not an instance of Node's `Readable`. */
function foreignStream(state: object, pieces: string[]): FileSource {
  const stream = { ...state, pipe() {}, [Symbol.asyncIterator]: () => generate(pieces) };
  return stream;
}

async function consume<T extends AsyncIterable<Uint8Array>>(source: T): Promise<T> {
  await text(source);
  return source;
}

describe('a stream as the source of a file', () => {
  let env: FakeEnv;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(7);
    const fake = new FakeCluster(env);
    new FakeFiles(fake);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await put('kept', Buffer.from('original'));
  });

  afterEach(() => env.result(cluster.close()));

  const put = (path: string, source: FileSource, options = {}) => env.result(cluster.files.put(path, source, options));
  const read = (path: string) => env.result(text(cluster.files.get(path)));

  /** Expects that `write` to the file `kept` fails because of `problem`, and leaves the file unchanged. */
  async function expectRejected(write: Promise<unknown>, problem: string): Promise<void> {
    const error = await env.failure<ConcordError>(write);
    expect(error).to.include({ code: 'INVALID', definite: true });
    expect(error.message).to.include(problem).and.include('pass a new stream');
    expect(await env.result(cluster.files.versions('kept'))).to.have.lengthOf(1);
  }

  const unusable: readonly (readonly [string, string, () => Promise<FileSource>])[] = [
    ['a stream that was read to its end', 'consumed', () => consume(nodeStream())],
    [
      'a stream whose bytes were all read before its end event',
      'consumed',
      async () => {
        const stream = new PassThrough();
        stream.write('all');
        stream.read();
        return stream.end();
      },
    ],
    ['a destroyed stream', 'destroyed', async () => nodeStream().destroy()],
    [
      'a stream whose beginning has flowed to a listener that is still reading',
      'in use',
      async () => {
        const stream = new PassThrough().on('data', () => {});
        stream.write('head,');
        await nextTurn();
        return stream.end('tail');
      },
    ],
    ['a web stream that was read to its end', 'consumed', () => consume(webStream())],
    [
      'a cancelled web stream',
      'consumed',
      async () => {
        const stream = webStream();
        await stream.cancel();
        return stream;
      },
    ],
    [
      'a locked web stream',
      'locked',
      async () => {
        const stream = webStream();
        stream.getReader();
        return stream;
      },
    ],
    ['a consumed stream of readable-stream 3', 'consumed', async () => foreignStream({ readable: false }, [])],
    ['a consumed stream of readable-stream 4', 'consumed', async () => foreignStream({ readableDidRead: true }, [])],
  ];
  for (const method of ['put', 'append'] as const)
    for (const [name, problem, create] of unusable)
      it(`makes ${method}() reject ${name}`, async () => {
        await expectRejected(cluster.files[method]('kept', await create()), problem);
      });

  const readableOnce: Readonly<Record<string, () => FileSource>> = {
    stream: nodeStream,
    request: () => asRequest(nodeStream()),
    'web stream': webStream,
    generator: generate,
    'third-party stream': () => {
      const pieces = generate();
      return { pipe() {}, [Symbol.asyncIterator]: () => pieces };
    },
  };
  for (const [name, create] of Object.entries(readableOnce)) {
    it(`rejects a ${name} that an earlier upload has stored`, async () => {
      const source = create();
      await put('first', source);
      await expectRejected(cluster.files.put('kept', source), 'consumed');
    });

    it(`stores all of a ${name} in the first of two concurrent uploads, and rejects the second`, async () => {
      const source = create();
      const first = cluster.files.put('first', source);
      await expectRejected(cluster.files.put('kept', source), 'another reader or upload');
      await env.result(first);
      expect(await read('first')).to.equal(PIECES.join(''));
    });
  }

  for (const [moment, delay_ms] of [
    ['before', 0],
    ['after', 100],
  ] as const)
    it(`rejects a stream of which another reader takes a piece ${moment} the upload starts to read`, async () => {
      const stream = new PassThrough();
      const write = cluster.files.put('kept', stream, { ifVersion: 1 });
      await env.pass(delay_ms);
      stream.write('head,');
      stream.read();
      stream.end('tail');
      await expectRejected(write, 'in use');
    });

  it('rejects the rest of a request whose beginning a failed upload has discarded', async () => {
    const request = asRequest(new PassThrough());
    request.write('head,');
    await env.failure(cluster.files.put('kept', request, { ifVersion: 0 }));
    await nextTurn();
    await expectRejected(cluster.files.put('kept', request.pause().end('tail')), 'consumed');
  });

  it('stores a request in an immediate retry, if the failed upload has discarded nothing', async () => {
    const request = asRequest(new PassThrough()).end('all');
    const write = (ifVersion: number) => cluster.files.put('kept', request, { ifVersion });
    await env.result(write(0).catch(({ details }: ConcordError) => write(Number(details['version']))));
    expect(await read('kept')).to.equal('all');
  });

  it("reports a failed stream's own error", async () => {
    const cause = new Error('disk failure');
    expect(await env.failure(cluster.files.put('kept', nodeStream().destroy(cause)))).to.equal(cause);
    expect(await read('kept')).to.equal('original');
  });

  it('stores all of a stream that a listener observes, although the upload first waits for the cluster', async () => {
    const observed: string[] = [];
    const stream = nodeStream().on('data', (piece) => observed.push(`${piece}`));
    await put('new', stream, { ifVersion: 0 });
    expect(await read('new')).to.equal(PIECES.join(''));
    expect(observed).to.deep.equal(PIECES);
  });

  const withoutHead: Readonly<Record<string, () => Promise<FileSource>>> = {
    'stream after read()': async () => {
      const stream = nodeStream();
      await once(stream, 'readable');
      stream.read();
      return stream;
    },
    'stream that its listener has paused': async () => {
      const stream = nodeStream();
      await once(
        stream.once('data', () => stream.pause()),
        'pause',
      );
      return stream;
    },
    'web stream': async () => {
      const stream = webStream();
      const reader = stream.getReader();
      await reader.read();
      reader.releaseLock();
      return stream;
    },
    generator: async () => {
      const pieces = generate();
      await pieces.next();
      return pieces;
    },
  };
  for (const [name, create] of Object.entries(withoutHead))
    it(`stores the rest of a partly read ${name}`, async () => {
      await put('new', await create());
      expect(await read('new')).to.equal('middle,tail');
    });

  it('stores an empty stream or generator as an empty file, even twice', async () => {
    for (const source of [nodeStream([]), generate([])])
      for (const path of ['first', 'second']) expect(await put(path, source)).to.include({ size: 0 });
  });

  it('stores an iterable that restarts for each reader in concurrent uploads', async () => {
    const source = { [Symbol.asyncIterator]: () => generate() };
    await env.result(Promise.all(['first', 'second'].map((path) => cluster.files.put(path, source))));
    for (const path of ['first', 'second']) expect(await read(path)).to.equal(PIECES.join(''));
  });
});
