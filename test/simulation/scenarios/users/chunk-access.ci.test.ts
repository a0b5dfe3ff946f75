/** Tests that a hash gives a restricted user no access to a file, and that such a user's own transfers work. */
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { type Permission, parsePermissions } from '../../../../protocol/schema/primitives/permissions.js';
import { FILE_SERVICE, HASH_BYTES, VOUCHER_BYTES } from '../../../../protocol/schema/services/files.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import type { MessageName, MessageOf } from '../../../../protocol/wire/messages.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { pseudoRandomBytes, sha256, splitIntoChunks } from '../files/file-client.js';
import { expectFailure, makeLeader, RawClient, waitForLeader } from '../scenario-helpers.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
const SECRET_DATA = Buffer.from('ada,120000');
const LARGE_SECRET = pseudoRandomBytes(CHUNK_BYTES + 10, 7);
const LARGE = pseudoRandomBytes(2 * CHUNK_BYTES + 100, 8);
const deadline_ms = 5000;
const wanted = 'quorum';

type Request = { [N in MessageName]: Omit<MessageOf<N>, 'correlation'> }[MessageName];

describe('file chunks of restricted users', () => {
  let cluster: SimulatedCluster;
  let operator: Cluster;
  let ann: Cluster;
  let correlation = 0;

  const secretOf = (user: string) => `${user}@sim/${'x'.repeat(43)}`;
  const identityOf = (user: string) => ({ user, secret: () => Buffer.from(secretOf(user)), trust: null });

  async function grant(user: string, permissions: string): Promise<void> {
    const rights = packPermissions(parsePermissions(permissions.split(' ')) as Permission[]);
    await cluster.result(operator.command('user.set', [user, rights, 0, hashSecret(secretOf(user)), 0]));
    await cluster.advance(200);
  }

  /** Returns the value of the response, or the code of the failure. */
  async function send(request: Request, user = 'ann', node = 'n2'): Promise<unknown> {
    const hello = { id: user, auth: Buffer.from(secretOf(user)) };
    const raw = await new RawClient(cluster, node, hello, { asNobody: true }).waitUntilConnected();
    const response = await raw.request({ ...request, correlation: ++correlation } as MessageOf<'chunk_read'>);
    return response.kind === 'answer' ? response.value : response.kind === 'failure' && response.code;
  }

  async function write(data: Buffer, user = 'ann'): Promise<Buffer> {
    const answer = await send({ kind: 'chunk_write', hash: sha256(data), data, spread: true }, user);
    return (answer as [number, Buffer])[1];
  }

  async function expectContents(path: string, expected: Buffer, options = {}): Promise<void> {
    expect((await cluster.result(buffer(ann.files.get(path, options)))).equals(expected), path).to.equal(true);
  }

  beforeEach(async () => {
    cluster = new SimulatedCluster(1, { shards: 1 });
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    operator = await cluster.result(cluster.client('operator', { timeout_ms: 30_000 }));
    await grant('ann', 'write file=ann/*');
    await cluster.result(operator.files.put('hr/small', SECRET_DATA));
    await cluster.result(operator.files.put('hr/large', LARGE_SECRET));
    ann = await cluster.result(cluster.client('ann', { timeout_ms: 30_000 }, identityOf('ann')));
  });

  it('refuses each request that names only a hash, and hides which chunks exist', async () => {
    const hash = sha256(SECRET_DATA);
    const data = Buffer.from('!');
    const grown = sha256(Buffer.concat([SECRET_DATA, data]));
    const requests: Request[] = [
      { kind: 'chunk_read', deadline_ms, hash, fetch: true },
      { kind: 'chunk_piece', hash },
      { kind: 'chunk_grow', hash: grown, before: hash, kept: SECRET_DATA.length, data },
      { kind: 'chunks_spread', deadline_ms, root: hash, size: SECRET_DATA.length, wanted },
      { kind: 'file_chunk', deadline_ms, path: 'ann/a', hash, voucher: await write(data) },
      { kind: 'file_open', path: 'hr/small', version: 1, root: hash, first: 0, count: 1 },
      { kind: 'chunk_keys', keys: Buffer.alloc(0) },
    ];
    for (const request of requests) expect(await send(request), request.kind).to.equal('FORBIDDEN');
    expect(((await send({ kind: 'chunks_have', hashes: [hash] })) as unknown[])[1]).to.deep.equal([false]);
  });

  it('opens no version under the path of another file, even after its deletion', async () => {
    const open = {
      kind: 'file_open',
      path: 'ann/a',
      version: 1,
      root: sha256(SECRET_DATA),
      first: 0,
      count: 1,
    } as const;
    expect(await send(open)).to.equal('NO_COPY');
    await cluster.result(operator.files.remove('hr/small', { purge: true }));
    await cluster.advance(200);
    expect(await send(open)).to.equal('NO_COPY');
  });

  it('serves a hash to the users who can read all files, but no key', async () => {
    for (const permissions of ['read all', 'read file=*', 'backup read file=a', 'operate']) {
      await grant('bob', permissions);
      const read = { kind: 'chunk_read', deadline_ms, hash: sha256(SECRET_DATA), fetch: true } as const;
      expect(await send(read, 'bob'), permissions).to.deep.equal(SECRET_DATA);
    }
    expect(await send({ kind: 'chunk_keys', keys: Buffer.alloc(0) }, 'bob')).to.equal('FORBIDDEN');
  });

  it('accepts a voucher only from its user, at its path, and while the user can read that path', async () => {
    await grant('ann', 'write file=ann/* read file=hr/*');
    await grant('bob', 'read file=hr/*');
    const hash = sha256(SECRET_DATA);
    const pairs = await send({ kind: 'file_open', path: 'hr/small', version: 1, root: hash, first: 0, count: 1 });
    const voucher = (pairs as Buffer).subarray(HASH_BYTES, HASH_BYTES + VOUCHER_BYTES);
    const read = { kind: 'file_chunk', deadline_ms, path: 'hr/small', hash, voucher } as const;
    expect(await send(read, 'ann', 'n3')).to.deep.equal(SECRET_DATA);
    expect(await send(read, 'bob')).to.equal('FORBIDDEN');
    await grant('ann', 'write file=ann/*');
    expect([await send(read), await send({ ...read, path: 'ann/a' })]).to.deep.equal(['FORBIDDEN', 'FORBIDDEN']);
  });

  it('stages no index that lists a foreign chunk', async () => {
    const { chunks, root } = splitIntoChunks(LARGE_SECRET);
    const [, last, index] = chunks as [Buffer, Buffer, Buffer];
    const vouchers = Buffer.concat([await write(index), await write(last), await write(last)]);
    const size = LARGE_SECRET.length;
    const spread = { kind: 'file_spread', deadline_ms, path: 'ann/a', root, size, wanted, vouchers } as const;
    expect(await send(spread)).to.equal('FORBIDDEN');
  });

  it('commits only the root and size of the voucher, and tells a client without one to upgrade', async () => {
    const index = splitIntoChunks(LARGE_SECRET).chunks.at(-1) as Buffer;
    const staged = await send({ kind: 'file_stage', deadline_ms, path: 'ann/a', data: index, wanted });
    const [nodes, staged_at, voucher] = staged as [string[], number, Buffer];
    const put = (root: Buffer, size: number, proof: Buffer | null): ArgumentOf<'file.put'> => [
      'ann/a',
      root,
      size,
      root,
      null,
      staged_at,
      nodes,
      null,
      null,
      proof,
    ];
    for (const argument of [
      put(sha256(SECRET_DATA), SECRET_DATA.length, null),
      put(sha256(SECRET_DATA), SECRET_DATA.length, voucher),
      put(sha256(index), LARGE_SECRET.length, voucher),
    ]) {
      for (const call of [
        () => ann.command('file.put', argument),
        () => ann.command('file.describe', [argument, ['', []]]),
      ]) {
        const { code, message } = await expectFailure(cluster, call());
        expect([code, /Upgrade the client/.test(message)]).to.deep.equal(['FORBIDDEN', true]);
      }
    }
    await cluster.result(ann.command('file.put', put(sha256(index), index.length, voucher)));
    await expectContents('ann/a', index);
  });

  it('puts, appends and reads files of each size, with ranges and earlier versions', async () => {
    for (const copies of ['quorum', 'all'] as const)
      for (const size of [0, 10, 100_000, CHUNK_BYTES, LARGE.length]) {
        const [path, data] = [`ann/${copies}/${size}`, LARGE.subarray(0, size)];
        const { version } = await cluster.result(ann.files.put(path, data, { copies }));
        await cluster.result(ann.files.append(path, SECRET_DATA, { copies }));
        await cluster.result(ann.files.append(path, LARGE_SECRET, { copies }));
        const whole = Buffer.concat([data, SECRET_DATA, LARGE_SECRET]);
        await expectContents(path, whole);
        await expectContents(path, data, { version });
        await expectContents(path, whole.subarray(CHUNK_BYTES + 1), { start: CHUNK_BYTES + 1 });
      }
  });

  it('keeps both of two large appends that conflict', async () => {
    await cluster.result(Promise.all([ann.files.append('ann/a', LARGE), ann.files.append('ann/a', LARGE)]));
    await expectContents('ann/a', Buffer.concat([LARGE, LARGE]));
  });

  it('opens a version that was deleted after its lookup', async () => {
    const data = LARGE.subarray(0, 100_000);
    await cluster.result(operator.files.put('ann/a', data));
    const download = ann.files.get('ann/a');
    await cluster.result(download.file);
    await cluster.result(operator.files.move('ann/a', 'ann/b'));
    await cluster.advance(1000);
    expect((await cluster.result(buffer(download))).equals(data)).to.equal(true);
  });

  it('applies each append once while random nodes crash and restart', async () => {
    const random = cluster.streams.get('crashes');
    const pieces = Array.from({ length: 16 }, (_, i) => pseudoRandomBytes(i % 8 === 0 ? CHUNK_BYTES : 100, i));
    for (const piece of pieces) {
      const appended = ann.files.append('ann/log', piece);
      await cluster.advance(random.uint32() % 20);
      const victim = cluster.ids[random.uint32() % cluster.ids.length] as string;
      cluster.kill(victim);
      cluster.start(victim);
      await cluster.result(appended);
    }
    await expectContents('ann/log', Buffer.concat(pieces));
  });

  /** Runs `disturb` in the middle of an upload, and before the download of a file that has since moved. */
  async function expectTransfersToSurvive(disturb: () => Promise<void>): Promise<void> {
    await cluster.result(operator.files.put('ann/old', LARGE));
    const download = ann.files.get('ann/old');
    await cluster.result(download.file);
    await cluster.result(operator.files.move('ann/old', 'hr/moved'));
    const resumed = Promise.withResolvers<void>();
    async function* source() {
      yield LARGE.subarray(0, 2 * CHUNK_BYTES);
      await resumed.promise;
      yield LARGE.subarray(2 * CHUNK_BYTES);
    }
    let sentBytes = 0;
    const upload = ann.files.put('ann/new', source(), { node: 'n1', onProgress: ({ bytes }) => (sentBytes = bytes) });
    await cluster.until(() => sentBytes === 2 * CHUNK_BYTES, 10_000);
    await cluster.advance(500);
    await disturb();
    resumed.resolve();
    await cluster.result(upload);
    await expectContents('ann/new', LARGE);
    expect((await cluster.result(buffer(download))).equals(LARGE)).to.equal(true);
  }

  it('finishes transfers after the loss of the leader that issued vouchers', () =>
    expectTransfersToSurvive(async () => {
      cluster.kill('n1');
      await waitForLeader(cluster, 'c', 'n1');
    }));

  it('finishes transfers after all nodes have crashed at once', () =>
    expectTransfersToSurvive(async () => {
      for (const id of cluster.ids) cluster.kill(id);
      cluster.start(...cluster.ids);
      await waitForLeader(cluster, 'c');
    }));
});
