/** Tests the paths that read a small file in one round trip, and write one in two. */
import { Readable } from 'node:stream';
import { expect } from 'chai';
import { hashToString } from '../../../../node/services/files/rows.js';
import type { Files } from '../../../../protocol/client/files/types.js';
import { Link } from '../../../../protocol/client/links/link.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { type Permission, parsePermissions } from '../../../../protocol/schema/primitives/permissions.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import type { OutgoingMessage } from '../../../../protocol/wire/message-codec.js';
import { payloadBytesOf, type WireMessage } from '../../../../protocol/wire/messages.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, startCluster } from '../scenario-helpers.js';
import { FileClient, pseudoRandomBytes, sha256 } from './file-client.js';

const SMALL_FILE_BYTES_MAX = FILE_SERVICE.limits.small_file_bytes_max.value;
const ROUND_TRIP_MS = 200;
const DATA = pseudoRandomBytes(4000);

describe('small files', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let clientCount = 0;
  /** The messages that applications have sent. */
  let sent: { readonly link: Link; readonly message: OutgoingMessage }[];
  const { send } = Link.prototype;

  const run = <T>(call: Promise<T>) => cluster.result(call);
  const read = async (...args: Parameters<Files['get']>) => Buffer.concat(await client.files.get(...args).toArray());
  const countSent = (kind: WireMessage['kind']) => sent.filter(({ message }) => message.kind === kind).length;

  async function connectFromAfar(): Promise<void> {
    const name = `distant-${++clientCount}`;
    cluster.network.delayPackets(name, () => ROUND_TRIP_MS / 2);
    client = await run(cluster.client(name));
    await cluster.advance(3 * ROUND_TRIP_MS);
  }

  /** Simulated time is exact, so it counts the round trips. */
  async function countRoundTrips(call: () => Promise<unknown>): Promise<number> {
    const startedAt = cluster.time.now();
    await run(call());
    return Math.floor((cluster.time.now() - startedAt) / ROUND_TRIP_MS);
  }

  function corrupt(node: string): void {
    const { file = '', offset = 0 } = cluster.node(node).files.store.locate(hashToString(sha256(DATA))) ?? {};
    cluster.disk(node).flipBit(`/${node}/files/${file}`, 8 * offset + 5);
  }

  async function requestContents(path: string, bytes_max: number, node = 'n1'): Promise<Buffer | null> {
    const request = { kind: 'read', deadline_ms: 5000, group: 'c', name: '', fence: '' } as const;
    const reply = await (await FileClient.connect(cluster, `raw-${++clientCount}`)).request(node, {
      ...request,
      operation: OPERATIONS['file.read'].number,
      body: encode([path, 0, bytes_max]),
    });
    if (reply.kind !== 'reply') throw new Error(`unexpected response of kind ${reply.kind}`);
    const [_found, contents] = decode(reply.result) as [unknown, Buffer | null];
    return contents;
  }

  beforeEach(async () => {
    cluster = await startCluster();
    client = await run(cluster.client('near'));
    await run(client.files.put('f', DATA, { copies: 'all', contentType: 'image/png', metadata: { owner: 'ada' } }));
    await cluster.advance(1000);
    sent = [];
    Link.prototype.send = function (message, bytes) {
      const isAtNode = cluster.time.recentlyRunProcesses.some(({ name }) => cluster.ids.includes(name));
      if (!isAtNode || message.kind === 'file_stage') sent.push({ link: this, message });
      send.call(this, message, bytes);
    };
  });

  afterEach(() => {
    Link.prototype.send = send;
  });

  const WRITES: Readonly<Record<string, (files: Files, version: number) => Promise<unknown>>> = {
    'a buffer': (files) => files.put('f', pseudoRandomBytes(4000, 2)),
    'an empty buffer': (files) => files.put('f', Buffer.alloc(0)),
    'a stream': (files) => files.put('f', Readable.from([DATA, DATA])),
    'a content type': (files) => files.put('f', DATA, { contentType: 'text/plain' }),
    'a stream, `ifVersion` and a content type': (files, ifVersion) =>
      files.put('f', Readable.from([DATA]), { ifVersion, contentType: 'text/plain' }),
    'copies on all nodes': (files) => files.put('f', DATA, { copies: 'all' }),
    'an append': (files) => files.append('f', Buffer.from('more')),
  };
  for (const [title, write] of Object.entries(WRITES))
    it(`writes in two round trips with ${title}, from a client's first call on`, async () => {
      const observer = client;
      await connectFromAfar();
      for (const call of ['first', 'second', 'third']) {
        const { version = 0 } = (await run(observer.files.stat('f'))) ?? {};
        expect(await countRoundTrips(() => write(client.files, version)), call).to.equal(2);
      }
    });

  const READS: Readonly<Record<string, readonly [Parameters<Files['get']>[1], Buffer]>> = {
    'the newest version': [{}, DATA],
    'a given version': [{ version: 1 }, DATA],
    'a range': [{ start: 10, end: 19 }, DATA.subarray(10, 20)],
    'a range after the end': [{ start: 5000 }, Buffer.alloc(0)],
    'from a given node': [{ node: 'n3' }, DATA],
  };
  for (const [title, [options, expected]] of Object.entries(READS))
    it(`reads ${title} in one round trip, from a client's first call on`, async () => {
      await connectFromAfar();
      const check = async () => expect(await read('f', options)).to.deep.equal(expected);
      for (let call = 1; call <= 5; call++) expect(await countRoundTrips(check), `call ${call}`).to.equal(1);
    });

  it('takes the short paths up to the size limit, and the general ones above it', async () => {
    for (const [size, count] of [
      [SMALL_FILE_BYTES_MAX, 0],
      [SMALL_FILE_BYTES_MAX + 1, 1],
    ] as const) {
      const data = pseudoRandomBytes(size, size);
      sent = [];
      await run(client.files.put('limit', Readable.from([data.subarray(0, 100), data.subarray(100)])));
      expect((await run(read('limit'))).equals(data)).to.equal(true);
      expect([countSent('chunks_spread'), countSent('chunk_read')]).to.deep.equal([count, count]);
    }
  });

  it('keeps the metadata if a conditional put sets only the content type, and rejects a stale version', async () => {
    await run(client.files.put('f', Buffer.from('new'), { ifVersion: 1, contentType: 'text/plain' }));
    const { contentType, metadata } = (await run(client.files.stat('f'))) ?? {};
    expect([contentType, metadata]).to.deep.equal(['text/plain', { owner: 'ada' }]);
    const { code, details } = await expectFailure(cluster, client.files.put('f', DATA, { ifVersion: 1 }));
    expect([code, details['version']]).to.deep.equal(['CONFLICT', 2]);
  });

  it('reads with a fencing token in one round trip, without contents in the log, and rejects a stale token', async () => {
    await connectFromAfar();
    const lock = client.lock('lock');
    const earlier = await run(lock.acquire());
    await run(earlier.release());
    const { fence } = await run(lock.acquire());
    const check = async () => expect(await read('f', { fence })).to.deep.equal(DATA);
    expect(await countRoundTrips(check)).to.equal(1);
    expect((await expectFailure(cluster, read('f', { fence: earlier.fence }))).code).to.equal('FENCED');
    for (const id of cluster.ids) {
      const disk = cluster.disk(id);
      const holders = disk.paths().filter((path) => disk.contents(path).includes(DATA.subarray(0, 32)));
      const pack = cluster.node(id).files.store.locate(hashToString(sha256(DATA)))?.file;
      expect(holders).to.deep.equal([`/${id}/files/${pack}`]);
    }
  });

  it('returns the contents that match the version, if the file changes during fenced reads', async () => {
    const writer = await run(cluster.client('writer'));
    const { fence } = await run(client.lock('lock').acquire());
    const write = async () => {
      for (let i = 2; i < 60; i++) await writer.files.put('f', Buffer.from(`version ${i}`));
    };
    const writing = write();
    await cluster.advance(100);
    for (let i = 0; i < 60; i++) {
      const stream = client.files.get('f', { fence });
      const contents = Buffer.concat(await run(stream.toArray()));
      expect(contents.toString()).to.equal(`version ${(await stream.file).version}`);
    }
    await run(writing);
  });

  it('does not serve a read on a node that is cut off from the majority', async () => {
    await run(read('f', { node: 'n3' }));
    cluster.isolate('n3');
    await run(client.files.put('f', Buffer.from('new')));
    const { definite } = await expectFailure(cluster, read('f', { node: 'n3', timeout_ms: 2000 }));
    expect(definite).to.equal(true);
    for (let i = 0; i < 6; i++) expect((await run(read('f'))).toString()).to.equal('new');
  });

  it('returns the right bytes in one request from a node whose copy is corrupt', async () => {
    corrupt('n2');
    expect(await requestContents('f', SMALL_FILE_BYTES_MAX, 'n2')).to.deep.equal(DATA);
    expect(cluster.node('n2').files.counts).to.include({ damaged: 1, fetched: 1 });
  });

  it('returns the contents from a node that is still writing its copy', async () => {
    cluster.disk('n3').faults.slow({ operation: 'open', path: '/files/', ms: 2000 });
    await run(client.files.put('new', Buffer.from('new')));
    expect(await requestContents('new', SMALL_FILE_BYTES_MAX, 'n3')).to.deep.equal(Buffer.from('new'));
  });

  it('answers the lookup without the contents if the disk is slow, and the client then reads the chunk', async () => {
    cluster.disk('n2').faults.slow({ operation: 'read', path: '/files/', ms: 2000 });
    expect(await run(read('f', { node: 'n2', timeout_ms: 1000 }))).to.deep.equal(DATA);
    expect(countSent('chunk_read')).to.equal(1);
  });

  it('returns no contents above the size that the request or the limit allows', async () => {
    await run(client.files.put('large', pseudoRandomBytes(SMALL_FILE_BYTES_MAX + 1)));
    expect(await requestContents('f', DATA.length)).to.deep.equal(DATA);
    expect(await requestContents('f', DATA.length - 1)).to.equal(null);
    expect(await requestContents('large', 2 ** 32 - 1)).to.equal(null);
  });

  it('returns no contents if a commit has understated the size of a large chunk', async () => {
    const raw = await FileClient.connect(cluster);
    const data = pseudoRandomBytes(SMALL_FILE_BYTES_MAX + 1);
    const [nodes, staged_at] = await raw.stageChunks(data, 'n1', 'all');
    await raw.runCommand('file.put', ['wrong', sha256(data), 10, null, null, staged_at, nodes, null]);
    expect(await requestContents('wrong', SMALL_FILE_BYTES_MAX)).to.equal(null);
  });

  it('restores a file by a new put after every copy has become corrupt', async () => {
    // n1 then remembers that all nodes have confirmed the chunk.
    await run(client.files.put('f', DATA, { node: 'n1', copies: 'all' }));
    for (const id of cluster.ids) corrupt(id);
    await run(client.files.put('f', DATA, { node: 'n1' }));
    expect(await run(read('f', { timeout_ms: 1000 }))).to.deep.equal(DATA);
  });

  it('stores a file through another node if the first one is cut off', async () => {
    cluster.isolate('n1');
    await run(client.files.put('f', Buffer.from('new'), { timeout_ms: 20_000 }));
    expect((await run(read('f'))).toString()).to.equal('new');
  });

  it("sends at most 32 KiB of a fresh client's files over the links that carry its keepalives", async () => {
    await connectFromAfar();
    await run(Promise.all(Array.from({ length: 50 }, (_, i) => client.files.put(`${i}`, pseudoRandomBytes(8192, i)))));
    await run(client.files.put('later', DATA));
    const mainLinks = new Set(sent.filter(({ message }) => message.kind === 'command').map(({ link }) => link));
    const staged = sent.filter(({ link, message }) => message.kind === 'file_stage' && mainLinks.has(link));
    expect(staged.reduce((bytes, { message }) => bytes + payloadBytesOf(message as WireMessage), 0)).to.equal(32 << 10);
  });

  it('spreads reads over the nodes', async () => {
    const countByNode = new Map<string, number>();
    for (let i = 0; i < 300; i++) {
      const stream = client.files.get('f');
      await run(stream.toArray());
      countByNode.set(stream.node, (countByNode.get(stream.node) ?? 0) + 1);
    }
    for (const id of cluster.ids) expect(countByNode.get(id) ?? 0, id).to.be.above(50);
  });
});

describe('small files with users', () => {
  it('checks the permission for the path before it reads or stores any contents', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    const operator = await cluster.result(cluster.client('operator'));
    const secret = `ann@sim/${'x'.repeat(43)}`;
    const rights = packPermissions(parsePermissions(['write', 'file=own*']) as Permission[]);
    await cluster.result(operator.command('user.set', ['ann', rights, 0, hashSecret(secret), 0]));
    await cluster.result(operator.files.put('foreign', Buffer.from('secret')));
    await cluster.advance(200);
    const identity = { user: 'ann', secret: () => Buffer.from(secret), trust: null };
    const { files } = await cluster.result(cluster.client('ann', {}, identity));
    await cluster.result(files.put('own', Buffer.from('mine')));
    expect(await cluster.result(files.get('own').toArray())).to.deep.equal([Buffer.from('mine')]);
    expect((await expectFailure(cluster, files.get('foreign').toArray())).code).to.equal('FORBIDDEN');
    expect((await expectFailure(cluster, files.put('foreign', DATA))).code).to.equal('FORBIDDEN');
    await cluster.advance(200);
    expect(cluster.node('n1').files.store.locate(hashToString(sha256(DATA)))).to.equal(undefined);
  });
});
