/** Tests the lookup of a connection's account in Linux's socket tables. */
import { once } from 'node:events';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import net from 'node:net';
import { endianness, networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { readSocketTables, SocketAccounts } from '../../../../../node/process/startup/socket-accounts.js';
import { formatAddress, remoteAddressOf } from '../../../../../protocol/platform/address.js';
import { describeIf, itIf, LINUX } from '../../../../support/conditional-tests.js';

const SERVER = '127.0.0.1:7101';
const HAS_IPV6 = Object.values(networkInterfaces()).some((entries) =>
  entries?.some(({ address }) => address === '::1'),
);

const clientAt = (port: number) => `127.0.0.1:${port}`;

function row(port: number, uid: number, { state = '01', inode = 4711, host = '0100007F' } = {}): string {
  const local = `${host}:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  return `  12: ${local} 0100007F:1BBD ${state} 00000000:00000000 00:00000000 00000000 ${String(uid).padStart(5)}        0 ${inode} 1 0000000069b50fcf 20 4 30 10 -1\n`;
}

/** Each scan reads the next of `tables`, and the last one repeats. */
function createAccounts(...tables: readonly (readonly string[] | Error)[]) {
  const counts = { scans: 0, pieces: 0 };
  const accounts = new SocketAccounts(async function* () {
    const table = tables[Math.min(counts.scans++, tables.length - 1)] ?? [];
    if (table instanceof Error) throw table;
    for (const piece of table) {
      counts.pieces++;
      yield piece;
    }
  });
  return { counts, findUid: (port: number) => accounts.findUid(clientAt(port), SERVER) };
}

describeIf({ 'a little-endian processor': endianness() === 'LE' }, 'the account of a connection', () => {
  it('is the user ID in the row with both addresses, and the rest of the tables is not read', async () => {
    const { counts, findUid } = createAccounts([
      row(40, 1, { host: '0200007F' }),
      row(41, 2),
      row(40, 1000),
      row(42, 3),
    ]);
    expect([await findUid(40), counts.pieces]).to.deep.equal([1000, 3]);
  });

  it('is unknown for a closed socket, whose row shows the user ID of root', async () => {
    const rows = [row(40, 0, { state: '06', inode: 0 }), row(41, 0, { inode: 0 }), row(42, 0, { state: '02' })];
    const { findUid } = createAccounts(rows);
    expect(await Promise.all([40, 41, 42].map(findUid))).to.deep.equal([undefined, undefined, undefined]);
  });

  it('is found if a scan has skipped its row, but is looked for in at most three scans', async () => {
    expect(await createAccounts([], [], [row(40, 7)]).findUid(40)).to.equal(7);
    expect(await createAccounts([], [], [], [row(40, 7)]).findUid(40)).to.equal(undefined);
  });

  it('takes two scans for a burst of connections', async () => {
    const ports = Array.from({ length: 500 }, (_, i) => 1000 + i);
    const { counts, findUid } = createAccounts(ports.map((port) => row(port, port)));
    expect([await Promise.all(ports.map(findUid)), counts.scans]).to.deep.equal([ports, 2]);
  });

  it('does not come from a scan that began before the lookup', async () => {
    const { findUid } = createAccounts([row(41, 0), row(40, 0)], [row(41, 1000)]);
    expect(await Promise.all([findUid(40), findUid(41)])).to.deep.equal([0, 1000]);
  });

  it('fails only the lookups of a scan that has failed', async () => {
    const { findUid } = createAccounts(new Error('EMFILE'), [row(41, 7)]);
    const outcomes = await Promise.all([findUid(40).catch(String), findUid(41)]);
    expect(outcomes).to.deep.equal(['Error: EMFILE', 7]);
  });

  it('is read from a large table in pieces of whole rows, if the other table is absent', async () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'concord-sockets-'));
    const path = join(directory.path, 'tcp6');
    const text = Array.from({ length: 1500 }, (_, port) => row(port, port)).join('');
    writeFileSync(path, text);
    const pieces = await Array.fromAsync(readSocketTables([join(directory.path, 'tcp'), path]));
    expect([pieces.join('') === text, pieces.map((piece) => piece.at(-1))]).to.deep.equal([true, [...'\n\n\n']]);
  });

  for (const [listen, host] of [
    ['127.0.0.1', '127.0.0.1'],
    ['127.0.0.1', '::ffff:127.0.0.1'],
    ['::1', '::1'],
  ] as const)
    itIf({ ...LINUX, IPv6: !host.includes(':') || HAS_IPV6 }, `is reported by the kernel for ${host}`, async () => {
      await using server = net.createServer().listen(0, listen);
      await once(server, 'listening');
      const { port } = server.address() as net.AddressInfo;
      const client = net.connect({ host, port });
      const [accepted] = (await once(server, 'connection')) as [net.Socket];
      const remote = remoteAddressOf(accepted);
      const findUid = () => new SocketAccounts().findUid(remote, formatAddress(listen, port));
      const whileOpen = await findUid();
      await once(client.destroy(), 'close');
      const afterClose = await findUid();
      accepted.destroy();
      expect([whileOpen, afterClose]).to.deep.equal([process.geteuid?.(), undefined]);
    });
});
